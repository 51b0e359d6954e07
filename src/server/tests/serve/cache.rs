//! Tests of a server that runs as a cache, with `maxmemory`.

use crate::client::Client;
use crate::life::refused;
use crate::process::Server;

const OOM: &str = "-OOM command not allowed when used memory > 'maxmemory'.";

/// Starts a cache with room for 100 of the pairs that [`set`] writes.
fn start(dir: &tempfile::TempDir, policy: &str) -> Server {
    Server::start(dir, &["--maxmemory", "1m", "--maxmemory-policy", policy, "--durability=none"])
}

/// Writes a pair that counts as 10,000 bytes.
fn set(client: &mut Client, number: u32, options: &[&[u8]]) -> String {
    let key = format!("k{number:03}");
    client.ask(&[&[b"SET", key.as_bytes(), &[b'v'; 10_000 - 136]], options].concat())
}

fn assert_info(client: &mut Client, lines: &[&str]) {
    let info = client.say("INFO");
    lines.iter().for_each(|line| assert!(info.contains(&format!("\\n{line}\\r")), "no {line} in {info}"));
}

#[test]
fn a_full_cache_refuses_writes_until_keys_are_deleted_and_keeps_nothing_over_a_restart() {
    let dir = tempfile::tempdir().unwrap();
    let server = start(&dir, "noeviction");
    let mut client = server.client();
    (0..100).for_each(|number| assert_eq!(set(&mut client, number, &[]), "+OK"));
    assert_info(
        &mut client,
        &["used_memory:1000000", "maxmemory:1000000", "evicted_keys:0", "aof_enabled:0"],
    );
    client.play(&format!(
        "
        CONFIG GET durability => [$durability, $none]
        CONFIG GET appendfsync => [$appendfsync, $no]
        CONFIG GET maxmemory* => [$maxmemory, $1000000, $maxmemory-policy, $noeviction]
        SET new v => {OOM}
        INCR new => {OOM}
        MULTI => +OK
        DEL k000 => +QUEUED
        SET new v => +QUEUED
        EXEC => [:1, +OK]
        SETRANGE new 20000 v => {OOM}
        EXPIRE k001 100 => :1
        SELECT 15 => +OK
        SETRANGE other 20000 v => {OOM}
        FLUSHALL => +OK
        SETRANGE other 20000 v => :20001
        "
    ));
    let mut adopt = std::process::Command::new(env!("CARGO_BIN_EXE_esker"));
    let adopted =
        adopt.args(["cluster", "adopt", "default", "--at", &server.http.to_string()]).output().unwrap();
    assert!(String::from_utf8_lossy(&adopted.stderr).contains("`maxmemory`"), "{adopted:?}");
    assert!(std::net::TcpStream::connect(server.peer).is_err());
    let (status, log) = server.stop();
    assert!(status.success(), "{log}");
    start(&dir, "noeviction").client().play("SELECT 15 => +OK\nDBSIZE => :0");
}

#[test]
fn hot_keys_survive_and_an_eviction_breaks_a_watch() {
    for policy in ["allkeys-lru", "allkeys-lfu"] {
        let dir = tempfile::tempdir().unwrap();
        let server = start(&dir, policy);
        let (mut client, mut watcher) = (server.client(), server.client());
        for number in 0..500 {
            assert_eq!(set(&mut client, number, &[]), "+OK");
            client.play("EXISTS k000 => :1");
        }
        assert_info(&mut client, &["evicted_keys:400", &format!("maxmemory_policy:{policy}")]);
        client.play("DBSIZE => :100\nCONFIG RESETSTAT => +OK");
        assert_info(&mut client, &["evicted_keys:0"]);
        watcher.play("WATCH k499 => +OK\nMULTI => +OK\nDEL k499 => +QUEUED");
        client.play("SETRANGE large 995000 v => :995001");
        watcher.play("EXEC => _");
    }
}

#[test]
fn volatile_ttl_evicts_only_keys_that_expire() {
    let dir = tempfile::tempdir().unwrap();
    let server = start(&dir, "volatile-ttl");
    let mut client = server.client();
    assert_eq!(set(&mut client, 0, &[b"EX", b"2000"]) + &set(&mut client, 1, &[b"EX", b"1000"]), "+OK+OK");
    (2..=100).for_each(|number| assert_eq!(set(&mut client, number, &[]), "+OK"));
    client.play("EXISTS k000 => :1\nEXISTS k001 => :0");
    assert_eq!(set(&mut client, 101, &[]), "+OK");
    assert_eq!(set(&mut client, 102, &[]), OOM);
}

/// Adds 300 fields of a kilobyte to a hash, which takes three tenths of the cache.
fn fill_hash(client: &mut Client, key: &str) {
    for field in 0..300 {
        assert_eq!(client.say(&format!("HSET {key} {field} {}", "v".repeat(1000))), ":1");
    }
}

#[test]
fn a_collection_stays_or_goes_with_all_its_pages() {
    for policy in ["allkeys-lru", "allkeys-lfu", "volatile-ttl"] {
        let dir = tempfile::tempdir().unwrap();
        let server = start(&dir, policy);
        let mut client = server.client();
        for (key, seconds) in [("hot", 9000), ("cold", 1000)] {
            fill_hash(&mut client, key);
            client.play(&format!("EXPIRE {key} {seconds} => :1"));
        }
        // Only the header of the hot one is used. The strings are read so often that they outrank the cold
        // one.
        for number in 0..150 {
            assert_eq!(set(&mut client, number, &[b"EX", b"5000"]), "+OK");
            client.say(&format!("EXISTS {}", format!("hot k{number:03} ").repeat(255).trim_end()));
        }
        client.play("EXISTS cold => :0");
        assert_eq!(client.say("HVALS hot").matches("$v").count(), 300, "{policy}");
        let strings: usize = client.say("DBSIZE")[1..].parse().unwrap();
        assert!(strings > 50, "{policy}: pages of the cold one leave room for only {strings} keys");
    }
}

#[test]
fn a_full_cache_refuses_new_groups_and_has_room_once_a_collection_is_deleted() {
    let dir = tempfile::tempdir().unwrap();
    let server = start(&dir, "noeviction");
    let mut client = server.client();
    fill_hash(&mut client, "hash");
    let bytes: usize = client.say("MEMORY USAGE hash")[1..].parse().unwrap();
    assert!((300_000..310_000).contains(&bytes), "{bytes}");
    client.say("XADD stream * a 1");
    let mut create = |number| client.say(&format!("XGROUP CREATE stream {number}{} 0", "g".repeat(1000)));
    assert!((0..1000).any(|number| create(number) == OOM));
    assert_eq!(set(&mut client, 0, &[]), OOM);
    client.play("DEL hash => :1");
    (0..25).for_each(|number| assert_eq!(set(&mut client, number, &[]), "+OK"));
}

#[test]
fn a_restore_and_a_large_transaction_are_refused_with_the_option_as_the_reason() {
    let dirs = [(); 2].map(|()| tempfile::tempdir().unwrap());
    let backup = dirs[0].path().join("backup");
    let cluster = |command, server: &Server| {
        let mut esker = std::process::Command::new(env!("CARGO_BIN_EXE_esker"));
        esker.args(["cluster", command, "--at", &server.http.to_string()]).arg(&backup).output().unwrap()
    };
    let source = Server::start(&dirs[0], &["--durability", "buffered"]);
    source.client().play("SET k v => +OK");
    assert!(cluster("backup", &source).status.success());
    // The cache does not serve the backup's keyspace. If it accepted the restore, the pairs would end up on
    // its disk.
    let cache =
        Server::start(&dirs[1], &["--maxmemory", "16mb", "--durability=none", "--databases", "other"]);
    let restored = cluster("restore", &cache);
    assert!(String::from_utf8_lossy(&restored.stderr).contains("`maxmemory`"), "{restored:?}");

    let mut client = cache.client();
    client.play("MULTI => +OK");
    ["a", "b", "c"].iter().for_each(|key| client.play(&format!("SETRANGE {key} 900000 v => +QUEUED")));
    let answer = client.say("EXEC");
    assert!(answer.contains("2097152 bytes that maxmemory and memory-budget allow"), "{answer}");
}

#[test]
fn a_directory_with_pairs_is_refused_and_keeps_them() {
    for start in [Server::start_plain, Server::start] {
        let dir = tempfile::tempdir().unwrap();
        let server = start(&dir, &[]);
        server.client().play("SET k v => +OK");
        let sentence = refused(&server.kill(), &["--maxmemory", "1mb", "--maxmemory-policy", "allkeys-lru"]);
        assert!(sentence.contains("has durable pairs in the keyspace `default`"), "{sentence}");
        Server::start(&dir, &[]).client().play("GET k => $v");
    }
}

#[test]
fn a_node_of_a_cluster_is_refused() {
    let dirs = [(); 2].map(|()| tempfile::tempdir().unwrap());
    let first = Server::start(&dirs[0], &[]);
    let join = ["--join", &first.peer.to_string()];
    let sentence = refused(&first.dir, &[&join[..], &["--maxmemory", "1mb"]].concat());
    assert!(sentence.contains("`maxmemory`") && sentence.contains("`join`"), "{sentence}");
    let _second = Server::start(&dirs[1], &join);
    while !first.client().say("INFO cluster").contains("cluster_enabled:1") {
        std::thread::sleep(std::time::Duration::from_millis(20));
    }
    let path = first.dir.clone();
    assert!(first.stop().0.success());
    let sentence = refused(&path, &["--maxmemory", "1mb", "--durability=none"]);
    assert!(sentence.contains("belongs to a node of a cluster"), "{sentence}");
}
