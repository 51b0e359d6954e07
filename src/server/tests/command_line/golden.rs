//! Tests that stores of earlier releases open without loss, and stay intact after writes.

use crate::archive::{unpack, unpack_archive};
use crate::node::Node;
use crate::ports::{GOLDEN_PORTS, free_address};
use crate::process::{Scratch, esker, without_times};
use esker::tools::{Backups, Until};
use esker_cluster::store::Offline;
use rustls::crypto::ring::cipher_suite::TLS13_AES_128_GCM_SHA256;
use serde_json::json;
use std::collections::BTreeMap;
use std::time::{Duration, UNIX_EPOCH};

#[test]
fn stores_of_0_1_0_open_whole() {
    let scratch = Scratch::new();
    let files = unpack(scratch.dir.path());
    let stores: Vec<_> = files.iter().filter(|path| path.ends_with("CURRENT")).collect();
    assert_eq!(stores.len(), 8, "{files:?}");
    for store in stores.into_iter().map(|current| current.parent().unwrap()) {
        let db = store.to_str().unwrap();
        // Four stores differ only in the format of their tables, and have the same content.
        let own = store.with_extension("tsv");
        let is_one_of_four = !own.exists();
        let default = if is_one_of_four { scratch.dir.path().join("default.tsv") } else { own };
        let mut keyspaces = vec![("default", std::fs::read_to_string(default).unwrap())];
        if is_one_of_four {
            let second = std::fs::read_to_string(scratch.dir.path().join("second.tsv")).unwrap();
            keyspaces.push(("second", second));
        }
        let is_whole = |what: &str| {
            for (keyspace, content) in &keyspaces {
                let ended = esker(&["scan", "--db", db, "--keyspace", keyspace]);
                // That release printed no expiry times.
                let found = without_times(ended.text(0));
                assert!(found == *content, "{db}, {keyspace}, {what}: {} lines", found.lines().count());
            }
        };
        is_whole("as it was written");
        esker(&["verify", "--db", db]).text(0);
        esker(&["put", "--db", db, "--keyspace", "third", "key", "value"]).text(0);
        is_whole("opened for writing");
        esker(&["compact", "--db", db]).text(0);
        is_whole("written anew");
        esker(&["verify", "--db", db]).text(0);
    }
}

#[test]
fn operands_expiries_subscriptions_and_backups_of_their_first_version_open_whole() {
    let scratch = Scratch::new();
    unpack_archive("operands-v1.tar.zst", scratch.dir.path());
    let [store, backups, restored] =
        ["store", "backups", "restored"].map(|name| scratch.dir.path().join(name));
    esker(&["restore", "--db", restored.to_str().unwrap(), backups.to_str().unwrap()]).text(0);
    for (path, has_subscription) in [(store, true), (restored, false)] {
        let db = esker::Db::open(path).unwrap();
        if has_subscription {
            let mut feed = db.changes(db.keep_changes("reader").unwrap()).unwrap();
            assert_eq!(std::iter::from_fn(|| feed.try_next().unwrap()).count(), 28);
        }
        for _ in ["as it was written", "written anew"] {
            let value = |keyspace| db.keyspace(keyspace).unwrap().get("k").unwrap().unwrap();
            assert_eq!(value("counter"), 21i64.to_be_bytes());
            assert_eq!(value("append"), "123456");
            assert_eq!(value("set"), b"\x012\x013\x014\x015\x016");
            let year_3000 = std::time::UNIX_EPOCH + std::time::Duration::from_secs(32_503_680_000);
            for key in ["flushed", "logged"] {
                assert_eq!(db.get_expiring(key).unwrap(), Some(("v".into(), Some(year_3000))));
            }
            assert_eq!(db.range(..).count(), 2);
            db.keyspaces().iter().for_each(|name| db.keyspace(name).unwrap().compact(..).unwrap());
        }
    }
}

/// Checks a store that has the first `rounds` rounds of `library`. See the README of the archives.
fn has_rounds(path: &str, rounds: u8) {
    let db = esker::Db::open(path).unwrap();
    assert!(db.verify().unwrap().is_intact());
    let far = Some(UNIX_EPOCH + Duration::from_secs(4_000_000_000));
    for _ in ["as it was written", "written anew"] {
        let [counts, logs, sets, plain] =
            ["counts", "logs", "sets", "plain"].map(|name| db.keyspace(name).unwrap());
        for i in 0..500i64 {
            let value =
                |keyspace: &esker::Keyspace, kind| keyspace.get(format!("{kind}{i}")).unwrap().unwrap();
            assert_eq!(value(&counts, "c"), (i * i64::from(rounds)).to_be_bytes());
            assert_eq!(value(&logs, "l"), b"012"[..rounds.into()]);
            assert_eq!(value(&sets, "s"), b"\x02m0\x02m1\x02m2"[..3 * usize::from(rounds)]);
            for round in 0..rounds {
                let expiring = Some((format!("v{i}").as_str().into(), far));
                assert_eq!(db.get_expiring(format!("far/{round}/{i}")).unwrap(), expiring);
                assert_eq!(plain.get_expiring(format!("p/{round}/{i}")).unwrap(), expiring);
            }
        }
        (0..rounds).for_each(|round| {
            assert!(db.get(format!("tx/{round}")).unwrap().unwrap() == vec![round; 200_000])
        });
        assert_eq!(db.range(..).count(), 501 * usize::from(rounds));
        db.keyspaces().iter().for_each(|name| db.keyspace(name).unwrap().compact(..).unwrap());
    }
}

#[test]
fn the_store_and_the_backups_of_the_second_release_open_whole() {
    let scratch = Scratch::new();
    unpack_archive("esker-v2.tar.zst", scratch.dir.path());
    let (store, backups) = (&scratch.path("library"), &scratch.path("library-backup"));
    let db = esker::Db::open(store).unwrap();
    let mut feed = db.changes(db.keep_changes("reader").unwrap()).unwrap();
    assert_eq!(
        std::iter::from_fn(|| feed.try_next().unwrap()).map(|batch| batch.changes.len()).sum::<usize>(),
        6002
    );
    drop((feed, db));

    let create = || esker(&["backup", "create", "--json", "--keep", "1", "--db", store, backups]).json(0);
    let (third, fourth) = (create(), create());
    assert!(third["copied_bytes"].as_u64().unwrap() < 5000, "the old files are shared: {third}");
    assert_eq!((&fourth["removed"], &fourth["others"]), (&json!([3]), &json!([1, 2])));
    has_rounds(store, 3);
    for (generation, rounds) in [("1", 1), ("2", 3), ("4", 3)] {
        esker(&["restore", "--db", &scratch.path(generation), "--generation", generation, backups]).text(0);
        has_rounds(&scratch.path(generation), rounds);
    }
    assert_eq!(
        esker(&["backup", "remove", "--json", "--generation", "2,1", backups]).json(0)["removed"],
        json!([1, 2])
    );
}

/// Checks the keys that all nodes of the second release have.
fn has_keys_of_a_node(node: &Node) {
    node.until(|status| status["ready"] == true);
    (21..=300).for_each(|i| assert_eq!(node.ask(&["GET", &format!("k:{i}")]), format!("v{i}")));
    (1..=50).for_each(|i| assert_eq!(node.ask(&["EXPIRETIME", &format!("e:{i}")]), ":4000000000"));
    (0..39)
        .for_each(|i| assert_eq!(node.ask(&["LINDEX", "{q}list", &i.to_string()]), format!("item{}", i + 2)));
    assert_eq!([node.ask(&["GET", "k:20"]), node.ask(&["GET", "{q}n"])], ["$-1", "26"]);
    assert_eq!(node.ask(&["GET", "long"]), "x".repeat(5000));
}

/// Starts the members of the cluster of format `version` in `scratch`, at the ports that they have recorded.
fn start_cluster(scratch: &Scratch, version: usize) -> Vec<Node> {
    let start = |number: u16| {
        let peer = format!("127.0.0.1:{}", GOLDEN_PORTS[version - 1] + number);
        let [resp, http] = [(); 2].map(|()| free_address().to_string());
        Node::start_at(&scratch.path(&format!("cluster/n{}", number + 1)), &[&resp, &peer, &http], &[])
    };
    let nodes = Vec::from_iter((0..3).map(start));
    for node in &nodes {
        node.until(|status| status["ready"] == true && status["safe_to_stop"]["safe"] == true);
    }
    nodes
}

#[test]
fn the_cluster_of_0_1_0_starts_and_its_third_node_gets_what_it_had_missed() {
    let scratch = Scratch::new();
    unpack(scratch.dir.path());
    let nodes = start_cluster(&scratch, 1);
    esker(&["cluster", "repair", "--at", &nodes[2].http]).text(0);
    nodes.into_iter().for_each(Node::stop);
    let first = std::fs::read_to_string(scratch.path("cluster/n1.tsv")).unwrap();
    let mut expected = Vec::from_iter(first.lines());
    expected.sort_unstable();
    for member in ["cluster/n1", "cluster/n2", "cluster/n3"] {
        let found = without_times(&sorted_pairs(&scratch.path(member)).join("\n"));
        assert!(found.lines().eq(expected.iter().copied()), "{member} has {} pairs", found.lines().count());
    }
}

#[test]
fn the_cluster_of_the_second_release_starts_whole() {
    let scratch = Scratch::new();
    unpack_archive("esker-v2.tar.zst", scratch.dir.path());
    let nodes = start_cluster(&scratch, 2);
    has_keys_of_a_node(&nodes[2]);
    assert_eq!(nodes[1].ask(&["INCR", "{q}n"]), ":27");
}

#[test]
fn the_clusters_of_later_releases_start_whole() {
    for version in 3..=5 {
        let scratch = Scratch::new();
        unpack_archive(&format!("esker-v{version}.tar.zst"), scratch.dir.path());
        has_collections(&start_cluster(&scratch, version)[2], &scratch, 0);
    }
}

fn sorted_pairs(db: &str) -> Vec<String> {
    let mut pairs: Vec<String> = esker(&["scan", "--db", db]).text(0).lines().map(str::to_owned).collect();
    pairs.sort_unstable();
    pairs
}

#[test]
fn the_nodes_of_the_second_release_open_whole() {
    let scratch = Scratch::new();
    unpack_archive("esker-v2.tar.zst", scratch.dir.path());
    let pairs = sorted_pairs(&scratch.path("node-plain"));
    for name in ["node", "node-plain"] {
        has_keys_of_a_node(&Node::start(&scratch.path(name), &[]));
    }
    assert_eq!(
        esker(&["get", "--db", &scratch.path("node"), "--keyspace", "default.3", "other"]).text(0),
        "db3\n"
    );
    for member in ["cluster/n1", "cluster/n2", "cluster/n3"].map(|name| scratch.path(name)) {
        assert!(sorted_pairs(&member) == pairs, "{member}");
        esker(&["compact", "--db", &member]).text(0);
        assert!(sorted_pairs(&member) == pairs, "{member}, written anew");
    }
}

#[test]
fn a_cluster_backup_of_the_second_release_is_restored_and_stays_beside_new_ones() {
    let scratch = Scratch::new();
    unpack_archive("esker-v2.tar.zst", scratch.dir.path());
    let (node, backups) = (Node::start(&scratch.db(), &[]), &scratch.path("cluster-backup"));
    let cluster =
        |arguments: &[&str]| esker(&[&["cluster"], arguments, &[backups, "--at", &node.http]].concat());
    assert!(esker(&["backup", "list", backups]).sentence(2).contains("--dry-run"));
    assert!(cluster(&["restore"]).text(0).contains("334 keys; conflicts linearizable"));
    has_keys_of_a_node(&node);

    // A damaged backup is neither converted nor removed.
    let log = format!("{backups}/generation-1/c8bb6251737374ec/000002.wal");
    let intact = std::fs::read(&log).unwrap();
    std::fs::write(&log, &intact[1..]).unwrap();
    assert!(cluster(&["restore"]).err.contains("000002.wal has changed"));
    assert!(cluster(&["backup"]).err.contains("stays as it is"));
    std::fs::write(&log, intact).unwrap();

    assert!(cluster(&["backup", "--keep", "1"]).err.contains("is now generation 2"));
    assert!(!std::fs::exists(log).unwrap());
    assert_eq!(esker(&["backup", "verify", "--json", backups]).json(0)["intact"], json!([2, 3]));
    let second = Node::start(&scratch.path("second"), &[]);
    esker(&["cluster", "restore", "--generation", "2", backups, "--at", &second.http]).text(0);
    has_keys_of_a_node(&second);
}

fn pairs_of(db: &esker::Db, keyspace: &str) -> Vec<(String, String)> {
    let text = |bytes: esker::Slice| String::from_utf8(bytes.to_vec()).unwrap();
    let keyspace = db.keyspace(keyspace).unwrap();
    keyspace.range(..).map(Result::unwrap).map(|(key, value)| (text(key), text(value))).collect()
}

/// Checks a store as it was written, and again after it was compacted and reopened.
fn check_twice(path: &str, check: impl Fn(&esker::Db)) {
    check_twice_with(&esker::Db::builder(), path, check);
}

fn check_twice_with(builder: &esker::Builder, path: &str, check: impl Fn(&esker::Db)) {
    for _ in 0..2 {
        let db = builder.clone().open(path).unwrap();
        assert!(db.verify().unwrap().is_intact());
        check(&db);
        db.keyspaces().iter().for_each(|name| db.keyspace(name).unwrap().compact(..).unwrap());
    }
}

/// Checks a store that has the first `rounds` rounds of the third release's `library`.
fn has_rows_and_long_values(db: &esker::Db, rounds: usize) {
    let row = |round: usize, i: i64| {
        let value = format!(
            r#"{{"round":{round},"number":{i},"state":"shipped","currency":"EUR","square":{}}}"#,
            i * i
        );
        ((format!("r{round}"), i), value)
    };
    let rows = db.typed_keyspace::<(String, i64), str>("rows", esker::KeyspaceOptions::new()).unwrap();
    let found = rows.range(..).map(Result::unwrap).map(|(key, value)| (key, value.to_string()));
    assert!(found.eq((0..rounds).flat_map(|round| (-1500..1500).map(move |i| row(round, i)))));

    let long = |i: usize| {
        let pattern = format!("{}/{i};", (i / 5).min(rounds - 1));
        (format!("long/{i:02}"), pattern.chars().cycle().take(9000 + 1000 * i).collect())
    };
    assert!(pairs_of(db, "default").into_iter().eq((0..30).map(long)));
    assert!(pairs_of(db, "large").into_iter().eq((0..10_000).map(|i| (format!("{i:05}"), "x".repeat(1000)))));
    assert_eq!(
        db.keyspace("century").unwrap().get("rounds").unwrap().unwrap(),
        (rounds as i64).to_be_bytes()
    );
}

#[test]
fn the_store_and_the_backups_of_the_third_release_open_whole() {
    let scratch = Scratch::new();
    unpack_archive("esker-v3.tar.zst", scratch.dir.path());
    check_twice(&scratch.path("library"), |db| has_rows_and_long_values(db, 3));
    for rounds in 1..=3 {
        let (generation, backups) = (&rounds.to_string(), &scratch.path("library-backup"));
        esker(&["restore", "--db", &scratch.path(generation), "--generation", generation, backups]).text(0);
        check_twice(&scratch.path(generation), |db| has_rows_and_long_values(db, rounds));
    }
}

#[test]
fn the_attached_tables_of_the_third_release_open_whole() {
    let scratch = Scratch::new();
    unpack_archive("esker-v3.tar.zst", scratch.dir.path());
    let sha256 = TLS13_AES_128_GCM_SHA256.tls13().unwrap().common.hash_provider;
    let mut expected = String::new();
    for i in (0..10_000).filter(|i| i % 10 != 0) {
        let key = format!("key{i:08}");
        let digest: String =
            sha256.hash(key.as_bytes()).as_ref().iter().map(|byte| format!("{byte:02x}")).collect();
        let value =
            if i % 20 == 1 { "v2".to_owned() } else { digest + &" the quick brown fox ".repeat(i % 7) };
        expected += &format!("{key}\t{value}\n");
    }
    let db = &scratch.path("attached");
    for command in ["verify", "compact", "verify"] {
        esker(&[command, "--db", db]).text(0);
        assert!(esker(&["scan", "--db", db]).text(0) == expected, "after {command}");
    }
}

/// The hash and the sorted set that the `commands.txt` of an archive makes.
#[derive(Default)]
struct Replayed {
    fields: BTreeMap<String, String>,
    scores: BTreeMap<String, u64>,
}

impl Replayed {
    fn of(scratch: &Scratch) -> Replayed {
        let mut replayed = Replayed::default();
        for line in std::fs::read_to_string(scratch.path("commands.txt")).unwrap().lines() {
            replayed.apply(&Vec::from_iter(line.split_whitespace()));
        }
        replayed
    }

    fn apply(&mut self, command: &[&str]) {
        let number = |word: &str| word.parse::<u64>().unwrap();
        match *command {
            ["HSET", "{q}h", ref pairs @ ..] => {
                self.fields.extend(pairs.chunks(2).map(|pair| (pair[0].into(), pair[1].into())));
            }
            ["HDEL", "{q}h", field] => drop(self.fields.remove(field)),
            ["ZADD", "{q}z", ref pairs @ ..] => {
                self.scores.extend(pairs.chunks(2).map(|pair| (pair[1].into(), number(pair[0]))));
            }
            ["ZINCRBY", "{q}z", by, member] => *self.scores.entry(member.into()).or_default() += number(by),
            ["ZPOPMIN", "{q}z", count] => {
                for (_, member) in &self.ranked()[..number(count) as usize] {
                    self.scores.remove(member);
                }
            }
            _ => {}
        }
    }

    fn ranked(&self) -> Vec<(u64, String)> {
        let mut ranked = Vec::from_iter(self.scores.iter().map(|(member, score)| (*score, member.clone())));
        ranked.sort_unstable();
        ranked
    }
}

/// Checks that a node holds what Redis holds after the `commands.txt` in `scratch`, and `more_keys` others.
fn has_collections(node: &Node, scratch: &Scratch, more_keys: usize) {
    node.until(|status| status["ready"] == true);
    let ask = |line: &str| node.ask(&Vec::from_iter(line.split(' ')));
    let each = |first: usize, text: fn(usize) -> String| Vec::from_iter((first..=1500).map(text));
    let replayed = Replayed::of(scratch);
    let fields = Vec::from_iter(replayed.fields.iter().map(|(field, value)| format!("{field} {value}")));
    let mut members = each(1, |i| format!("m{i}"));
    members.sort_unstable();
    let scored = replayed.ranked();
    let ranked = Vec::from_iter(scored.iter().map(|(_, member)| member.as_str())).join(" ");
    for (command, expected) in [
        ("HGETALL {q}h", fields),
        ("SMEMBERS {q}s", members),
        (
            "ZRANGE {q}z 0 -1 WITHSCORES",
            scored.iter().map(|(score, member)| format!("{member} {score}")).collect(),
        ),
        (&format!("ZMSCORE {{q}}z {ranked}"), scored.iter().map(|(score, _)| score.to_string()).collect()),
        ("LRANGE {q}l 0 -1", each(11, |i| format!("item{i}"))),
        ("XRANGE {q}x - +", each(1, |i| format!("{i}-0 n {i}"))),
    ] {
        assert!(ask(command) == expected.join(" "), "{command:.30}");
    }
    assert_eq!(ask("XPENDING {q}x g"), ":298 3-0 300-0 c 298");
    assert_eq!(ask("XREADGROUP GROUP g c COUNT 1 STREAMS {q}x >"), "{q}x 301-0 n 301");
    assert_eq!([ask("HGETALL small"), ask("EXPIRETIME {q}s")], ["a 1", ":4000000000"]);
    assert_eq!(ask("GET long"), "x".repeat(9000));
    assert_eq!(ask("DBSIZE"), format!(":{}", 7 + more_keys));
}

/// The commands that would make the keys of a store, sorted.
fn sorted_commands(db: &str) -> Vec<String> {
    let mut lines =
        Vec::from_iter(esker(&["scan", "--db", db, "--format", "text"]).text(0).lines().map(str::to_owned));
    lines.sort_unstable();
    lines
}

#[test]
fn the_nodes_and_the_cluster_backup_of_the_third_release_open_whole() {
    let scratch = Scratch::new();
    unpack_archive("esker-v3.tar.zst", scratch.dir.path());
    has_collections(&Node::start(&scratch.path("node"), &[]), &scratch, 0);
    let plain = Node::start(&scratch.path("node-plain"), &[]);
    has_collections(&plain, &scratch, 1);
    assert_eq!(plain.ask(&["GET", "first"]), "1");
    cluster_has_collections(&scratch);
}

/// Checks the members of the cluster in `scratch`, and its backup.
fn cluster_has_collections(scratch: &Scratch) {
    let restored = Node::start(&scratch.db(), &[]);
    esker(&["cluster", "restore", &scratch.path("cluster-backup"), "--at", &restored.http]).text(0);
    restored.stop();
    let commands = sorted_commands(&scratch.db());
    has_collections(&Node::start(&scratch.db(), &[]), scratch, 0);
    for member in ["cluster/n1", "cluster/n2", "cluster/n3"].map(|name| scratch.path(name)) {
        for command in ["verify", "compact"] {
            esker(&[command, "--db", &member]).text(0);
            assert!(sorted_commands(&member) == commands, "{member}, after {command}");
            let db = esker::Db::builder().read_only(true).open(&member).unwrap();
            let set = Offline::of(&db).unwrap().get("default", b"{q}s").unwrap();
            assert_eq!(set.newest().unwrap().expires_at, Some(4_000_000_000_000));
        }
    }
}

/// The master key of all that the fourth release has encrypted.
const KEY: [u8; 32] = [2; 32];

fn long_value(i: usize) -> String {
    let pattern = format!("{i};");
    pattern.repeat(20_000 / pattern.len() + 1)[..20_000].to_owned()
}

/// Checks a store that has the first `rounds` rounds of the fourth release's `library`.
fn has_renamed_rows(db: &esker::Db, rounds: usize) {
    let rows =
        |i| (0..rounds).map(move |round| (format!("{i:04}/{round}"), format!("row {i} of round {round}")));
    assert_eq!(db.keyspaces(), ["default", "rows"]);
    assert!(pairs_of(db, "rows").into_iter().eq((0..4000).flat_map(rows)), "{rounds} rounds");
    assert!(
        pairs_of(db, "default").into_iter().eq((0..100).map(|i| (format!("long/{i:02}"), long_value(i))))
    );
}

#[test]
fn the_stores_and_the_continuous_backups_of_the_fourth_release_open_whole() {
    let scratch = Scratch::new();
    unpack_archive("esker-v4.tar.zst", scratch.dir.path());
    for (name, builder) in
        [("library", esker::Db::builder()), ("encrypted", esker::Db::builder().encryption_key(KEY))]
    {
        check_twice_with(&builder, &scratch.path(name), |db| has_renamed_rows(db, 10));
        let backups = Backups::open(scratch.path(&format!("{name}-backup"))).unwrap();
        assert!(backups.verify(None).unwrap().is_intact());
        let first = backups.generation(1).unwrap().seqno;
        let noted = std::fs::read_to_string(scratch.path(&format!("{name}-seqno"))).unwrap().parse().unwrap();
        for (until, rounds) in [(Until::Seqno(first), 8), (Until::Seqno(noted), 9), (Until::End, 10)] {
            let restored = scratch.path(&format!("{name}-{rounds}"));
            backups.restore_until(None, until, builder.clone(), &restored).unwrap();
            check_twice_with(&builder, &restored, |db| has_renamed_rows(db, rounds));
        }
    }
    check_twice(&scratch.path("segments"), |db| {
        assert!(
            pairs_of(db, "default").into_iter().eq((0..4000).map(|i| (format!("{i:04}"), long_value(i))))
        );
    });
}

#[test]
fn the_nodes_and_the_cluster_backup_of_the_fourth_release_open_whole() {
    let scratch = Scratch::new();
    unpack_archive("esker-v4.tar.zst", scratch.dir.path());
    let key_file = &scratch.path("key");
    std::fs::write(key_file, KEY.map(|byte| format!("{byte:02x}")).concat()).unwrap();
    has_collections(&Node::start(&scratch.path("node-encrypted"), &["--key-file", key_file]), &scratch, 0);
    cluster_has_collections(&scratch);
}

/// Checks a store that has these `rounds` of the fifth release's `library`.
fn has_numbered_keys(db: &esker::Db, rounds: &[usize]) {
    let keys =
        || rounds.iter().flat_map(|round| (0..600).map(move |i| (format!("{round}/{i:03}"), round, i)));
    let pairs = keys().map(|(key, round, i)| {
        let len = if i % 100 == 0 { 20_000 } else { 50 };
        (key, format!("{round}/{i};").repeat(len / 4 + 1)[..len].to_owned())
    });
    assert!(pairs_of(db, "default").into_iter().eq(pairs), "{rounds:?}");
    for (keyspace, value) in [("century", "c"), ("fifo", "f")] {
        assert!(pairs_of(db, keyspace).into_iter().eq(keys().map(|(key, ..)| (key, value.to_owned()))));
    }
    assert!(pairs_of(db, "ingested").into_iter().eq((0..1000).map(|i| (format!("{i:03}"), "i".to_owned()))));
}

#[test]
fn the_stores_and_the_histories_of_the_fifth_release_open_whole() {
    let scratch = Scratch::new();
    unpack_archive("esker-v5.tar.zst", scratch.dir.path());
    let key: [u8; 32] = std::array::from_fn(|i| (37 * i * i + 101 * i + 13) as u8);
    for (name, builder) in
        [("library", esker::Db::builder()), ("encrypted", esker::Db::builder().encryption_key(key))]
    {
        check_twice_with(&builder, &scratch.path(name), |db| has_numbered_keys(db, &[0, 2, 3]));
        let backups = Backups::open(scratch.path(&format!("{name}-backup"))).unwrap();
        assert!(backups.verify(None).unwrap().is_intact());
        let [first, last] = ["first", "last"].map(|history| scratch.path(&format!("{name}-{history}")));
        backups.restore_history(1, Until::End, builder.clone(), &first).unwrap();
        check_twice_with(&builder, &first, |db| has_numbered_keys(db, &[0, 1]));
        backups.restore_until(None, Until::End, builder.clone(), &last).unwrap();
        check_twice_with(&builder, &last, |db| has_numbered_keys(db, &[0, 2]));
    }
}

#[test]
fn the_nodes_and_the_cluster_backup_of_the_fifth_release_open_whole() {
    let scratch = Scratch::new();
    unpack_archive("esker-v5.tar.zst", scratch.dir.path());
    has_collections(&Node::start(&scratch.path("node"), &[]), &scratch, 0);
    cluster_has_collections(&scratch);
}

#[test]
fn repair_refuses_a_member_of_several_nodes_unless_forced() {
    let scratch = Scratch::new();
    unpack_archive("esker-v2.tar.zst", scratch.dir.path());
    let [in_log, in_table, alone] = ["cluster/n1", "cluster/n2", "node"].map(|name| scratch.path(name));
    esker(&["compact", "--db", &in_table]).text(0);
    for db in [&in_log, &in_table, &alone] {
        std::fs::remove_file(format!("{db}/CURRENT")).unwrap();
    }
    esker(&["repair", "--db", &alone]).text(0);
    for member in [&in_log, &in_table] {
        assert!(esker(&["repair", "--db", member]).sentence(2).contains("a cluster of 3 nodes"));
        assert!(!std::fs::exists(format!("{member}/CURRENT")).unwrap());
        esker(&["repair", "--force", "--db", member]).text(0);
        assert_eq!(sorted_pairs(member).len(), 334);
    }
}
