//! Tests of large collections on one node: crashes, the space of pages, exports and caches. The module
//! `redis` compares the replies.

use crate::client::{Client, request, words};
use crate::lists::esker;
use crate::process::Server;
use crate::transactions::on_both;
use esker_cluster::causality::Sibling;
use esker_cluster::store::{Offline, Record, is_collection_page};
use esker_redis::is_patched_page;
use esker_redis::keyspace::is_page;
use std::io::Write as _;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

const BUFFERED: [&str; 2] = ["--durability", "buffered"];

/// The commands that add the member `n` to a collection of each type.
fn additions(n: usize) -> [String; 5] {
    let member = format!("member-{:08x}", (n as u32).wrapping_mul(2_654_435_761));
    ["RPUSH list", "SADD set", "HSET hash", "ZADD zset", "XADD stream"].map(|start| match &start[..4] {
        "HSET" => format!("{start} {member} {n}"),
        "ZADD" => format!("{start} {} {member}", n % 97),
        "XADD" => format!("{start} {}-0 member {member}", n + 1),
        _ => format!("{start} {member}"),
    })
}

fn fill(client: &mut Client, members: usize) {
    for first in (0..members).step_by(100) {
        let commands: Vec<String> = (first..first + 100).flat_map(additions).collect();
        client.send(&commands.iter().flat_map(|line| request(&words(line))).collect::<Vec<_>>());
        commands.iter().for_each(|line| assert!(!client.answer().starts_with('-'), "{line}"));
    }
}

/// The count of each collection, and its members.
fn contents(client: &mut Client) -> [(usize, String); 5] {
    [
        ("LLEN list", "LRANGE list 0 -1"),
        ("SCARD set", "SMEMBERS set"),
        ("HLEN hash", "HGETALL hash"),
        ("ZCARD zset", "ZRANGE zset 0 -1 WITHSCORES"),
        ("XLEN stream", "XRANGE stream - +"),
    ]
    .map(|(count, all)| (client.say(count)[1..].parse().unwrap(), client.say(all)))
}

/// Counts the pages in the store of a server that has stopped.
fn stored_pages(path: &str) -> usize {
    let db = esker::Db::builder().read_only(true).open(path).unwrap();
    let mut keys: Vec<_> = db.range(..).map(|pair| pair.unwrap().0).collect();
    keys.extend(Offline::of(&db).unwrap().records("default").map(|record| record.unwrap().key));
    assert!(keys.iter().all(|key| is_page(key) == is_collection_page(key)));
    keys.iter().filter(|key| is_page(key)).count()
}

/// Whether the store of a server that has stopped has pages with patches.
fn has_patches(path: &str) -> bool {
    let db = esker::Db::builder().read_only(true).open(path).unwrap();
    let is_patched = |record: Record| {
        record.set.newest().and_then(Sibling::bytes).is_some_and(|value| is_patched_page(&record.key, value))
    };
    db.range(..).map(Result::unwrap).any(|(key, value)| is_patched_page(&key, &value))
        || Offline::of(&db).unwrap().records("default").map(Result::unwrap).any(is_patched)
}

#[test]
fn after_a_kill_each_count_equals_the_members_and_nothing_acknowledged_is_lost() {
    for start in [Server::start, Server::start_plain] {
        let (dir, flags) =
            (tempfile::tempdir().unwrap(), ["--durability", "buffered", "--memory-budget", "8MiB"]);
        let (mut server, mut next) = (start(&dir, &flags), 0);
        for round in 0..4 {
            let (mut client, acknowledged) = (server.client(), AtomicUsize::new(next));
            let mut sender = client.stream.try_clone().unwrap();
            let requests = |n| additions(n).iter().flat_map(|line| request(&words(line))).collect::<Vec<_>>();
            let path = std::thread::scope(|scope| {
                // The server always has more to do, so the kill falls into a write.
                scope.spawn(move || (next..).try_for_each(|n| sender.write_all(&requests(n))));
                scope.spawn(|| {
                    while (0..5).all(|_| client.try_answer().is_some()) {
                        acknowledged.fetch_add(1, Ordering::Relaxed);
                    }
                });
                while acknowledged.load(Ordering::Relaxed) < next + 300 + 37 * round {
                    std::thread::sleep(Duration::from_millis(1));
                }
                server.kill()
            });
            server = Server::start_in(&path, &flags);
            for (count, members) in contents(&mut server.client()) {
                assert_eq!(members.matches("member-").count(), count);
                assert!(count >= acknowledged.load(Ordering::Relaxed));
                next = next.max(count);
            }
            // The last member may have reached only the first collections.
            let mut client = server.client();
            additions(next - 1)[1..].iter().for_each(|line| drop(client.say(line)));
            assert_eq!(contents(&mut client).map(|(count, _)| count), [next; 5]);
        }
    }
}

#[test]
fn pages_are_hidden_and_go_after_their_collection() {
    for start in [Server::start, Server::start_plain] {
        let dir = tempfile::tempdir().unwrap();
        let server = start(&dir, &BUFFERED);
        fill(&mut server.client(), 1000);
        let path = server.kill();
        assert!(has_patches(&path));
        let server = Server::start_in(&path, &BUFFERED);
        let mut client = server.client();
        client.play("DBSIZE => :5\nKEYS *esker* => []\nSCAN 0 COUNT 1000 TYPE string => [$0, []]");
        let list = client.say("LRANGE list 0 -1");
        client.play("DEL set => :1\nSET hash text => +OK\nPEXPIRE zset 1 => :1\nRENAME list stream => +OK");
        let path = server.kill();
        // The list needs this many.
        let is_collected = (1..20).any(|tries| {
            let server = Server::start_in(&path, &BUFFERED);
            std::thread::sleep(Duration::from_millis(1000 + 200 * tries));
            assert_eq!(server.client().say("LRANGE stream 0 -1"), list);
            assert!(server.stop().0.success());
            (8..20).contains(&stored_pages(&path))
        });
        assert!(is_collected, "{} pages", stored_pages(&path));
    }
}

#[test]
fn large_collections_stay_whole_through_export_adoption_and_backup() {
    let dirs = [(); 3].map(|()| tempfile::tempdir().unwrap());
    let path = |dir: usize, name: &str| dirs[dir].path().join(name).to_str().unwrap().to_owned();
    let first = Server::start(&dirs[0], &BUFFERED);
    fill(&mut first.client(), 1000);
    let all = contents(&mut first.client());
    let (status, log) = first.stop();
    assert!(status.success(), "{status}: {log}");
    assert!(has_patches(&path(0, "db")));
    let scan = |more: &[&str]| esker(&[&["scan", "--db", &path(0, "db")], more].concat());
    let shown = String::from_utf8(scan(&["--format", "text", "--prefix", "li"])).unwrap();
    assert!(shown.starts_with("DEL list\nRPUSH list member-00000000 member-9e3779b1 "), "{shown}");
    assert_eq!((shown.lines().count(), shown.matches("member-").count()), (3, 1000));

    std::fs::write(path(0, "export"), scan(&[])).unwrap();
    esker(&["load", "--db", &path(1, "db"), &path(0, "export")]);
    let second = Server::start(&dirs[1], &BUFFERED);
    assert_eq!(contents(&mut second.client()), all);
    esker(&["cluster", "adopt", "default", "--at", &second.http.to_string()]);
    assert_eq!(contents(&mut second.client()), all);
    esker(&["cluster", "backup", &path(1, "backup"), "--at", &second.http.to_string()]);
    let third = Server::start(&dirs[2], &BUFFERED);
    let restored = esker(&["cluster", "restore", &path(1, "backup"), "--at", &third.http.to_string()]);
    assert!(String::from_utf8_lossy(&restored).contains("default: 5 keys"), "{}", restored.escape_ascii());
    let mut client = third.client();
    assert_eq!(contents(&mut client), all);

    client.play("FLUSHDB => +OK");
    client.send(&[scan(&["--format", "resp"]), request(&[b"PING"])].concat());
    while client.answer() != "+PONG" {}
    assert_eq!(contents(&mut client), all);
}

#[test]
fn a_refusal_in_a_pipeline_leaves_its_neighbours_done() {
    let dir = tempfile::tempdir().unwrap();
    let server = Server::start(&dir, &["--max-pair-bytes", "1KiB"]);
    let (mut client, large) = (server.client(), format!("RPUSH q x {}", "y".repeat(2000)));
    let lines = ["RPUSH q a", "SADD q b", &large, "RPUSH q c", "LRANGE q 0 -1"];
    client.send(&lines.map(|line| request(&words(line))).concat());
    for start in [":1", "-WRONGTYPE", "-ERR the element needs", ":2", "[$a, $c]"] {
        assert!(client.answer().starts_with(start), "{start}");
    }
}

#[test]
fn commands_scripts_and_expiries_on_one_collection_lose_no_change() {
    on_both(|server| {
        let script = "return(redis.call('hset',KEYS[1],ARGV[1],redis.call('hlen',KEYS[1])))";
        std::thread::scope(|scope| {
            for writer in 0..4 {
                let mut client = server.client();
                scope.spawn(move || {
                    for n in 0..300 {
                        match writer {
                            0 => client.play(&format!("EVAL {script} 1 h script-{n} => :1")),
                            1 => drop(client.say(&format!("EXPIRE h {}", 1000 + n))),
                            _ => client.play(&format!("HSET h {writer}-{n} {n:040} => :1")),
                        }
                    }
                });
            }
        });
        server.client().play("HLEN h => :900");
        assert_eq!(server.client().say("HKEYS h").matches('-').count(), 900);
    });
}

#[test]
fn a_collection_that_outgrows_its_cache_is_evicted() {
    let dir = tempfile::tempdir().unwrap();
    let server = Server::start(&dir, &["--maxmemory", "2mb", "--maxmemory-policy", "allkeys-lru"]);
    let (mut client, element) = (server.client(), "x".repeat(1000));
    for _ in 0..1000 {
        assert!(client.say(&format!("RPUSH q {element} {element} {element} {element}")).starts_with(':'));
    }
    let elements = client.say("LRANGE q 0 -1").matches('$').count();
    assert!(elements < 2000, "{elements}");
    assert_eq!(client.say("LLEN q"), format!(":{elements}"));
}

#[test]
fn collections_with_scattered_changes_are_evicted_whole() {
    let dirs = [(); 2].map(|()| tempfile::tempdir().unwrap());
    let model = Server::start(&dirs[0], &BUFFERED);
    let cache = Server::start(&dirs[1], &["--maxmemory", "2mb", "--maxmemory-policy", "allkeys-lru"]);
    let mut client = cache.client();
    fill(&mut model.client(), 1000);
    fill(&mut client, 1000);
    for n in 0..400 {
        client.play(&format!("SETRANGE {n} 20000 x => :20001\nEXISTS zset hash => :2"));
    }
    let [_, _, hash, zset, _] = contents(&mut model.client());
    let [_, set, kept_hash, kept_zset, _] = contents(&mut client);
    assert_eq!((set.0, kept_hash, kept_zset), (0, hash, zset));
}

#[test]
fn a_full_cache_can_be_drained() {
    let dir = tempfile::tempdir().unwrap();
    let server = Server::start(&dir, &["--maxmemory", "2mb", "--durability=none"]);
    let mut client = server.client();
    fill(&mut client, 500);
    for size in [100_000, 1000, 0] {
        assert!((0..200).any(|n| client.say(&format!("SETRANGE {size}-{n} {size} x")).starts_with("-OOM")));
    }
    client.play(&format!("RPUSH list {} => -OOM...", "x".repeat(5000)));
    for left in (0..500).step_by(10).rev() {
        for command in
            ["SPOP set 10", "ZPOPMIN zset 10", "LPOP list 10", &format!("XTRIM stream MAXLEN {left}")]
        {
            assert!(!client.say(command).starts_with('-'), "{command}");
        }
    }
    client.play("EXISTS set zset list => :0\nSETRANGE new 10000 x => :10001");
}

#[test]
fn a_cache_keeps_the_pages_of_a_collection_that_is_read() {
    let dir = tempfile::tempdir().unwrap();
    let server = Server::start(&dir, &["--maxmemory", "4mb", "--maxmemory-policy", "allkeys-lru"]);
    let mut client = server.client();
    client.play(&format!("RPUSH hot{} => :10", format!(" {}", "x".repeat(1000)).repeat(10)));
    for n in 0..500 {
        client.play(&format!("SETRANGE {n} 20000 x => :20001\nLPOS hot y => _"));
    }
    // This route reads the pages from the store.
    assert_eq!(crate::http::get(server.http, "/key?key=hot").1.matches(&"x".repeat(1000)).count(), 10);
}
