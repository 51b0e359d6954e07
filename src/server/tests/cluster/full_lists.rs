//! 0.1.1 took any list that fits into one pair. Every command must still make such a list, in every kind of
//! keyspace.

use super::cluster::{Cluster, esker, esker_cluster, printed};
use super::process::{Process, Settings};

/// What 0.1.1 stored of a list with one element, besides its key and the element.
const LIST_BYTES: usize = 27 + 4;

/// Commands and their replies. `A` and `B` are the keys, and `E` is the element. In the end, `B` has only
/// `E`.
const STEPS: &[(&str, &str)] = &[
    ("RPUSH A E", "1"),
    ("LPOP A", "E"),
    ("LPUSH A E", "1"),
    ("LSET A 0 short", "OK"),
    ("LSET A 0 E", "OK"),
    ("LMOVE A B LEFT RIGHT", "E"),
    ("BLMOVE B A LEFT RIGHT 0", "E"),
    ("RPOPLPUSH A B", "E"),
    ("BRPOPLPUSH B A 0", "E"),
    ("RENAME A B", "OK"),
    ("COPY B A", "1"),
    ("SORT A ALPHA STORE B", "1"),
    ("RPOP A", "E"),
    ("EVAL return(redis.call('RPUSH',KEYS[1],ARGV[1])) 1 A E", "1"),
    ("MULTI", "OK"),
    ("LSET A 0 E", "QUEUED"),
    ("EXEC", "OK"),
    ("LRANGE B 0 -1", "E"),
];

/// If the keys leave room for pages, a list takes any number of such elements.
const MORE_STEPS: &[(&str, &str)] = &[
    ("LPUSHX A E", "2"),
    ("RPUSHX A short E", "4"),
    ("LINSERT A BEFORE short E", "5"),
    ("LRANGE A 0 -1", "E E E short E"),
];

/// Runs the steps with the longest element that 0.1.1 took under keys of this length.
fn run(node: &Process, limit: usize, key_bytes: usize, steps: &[(&str, &str)]) {
    let fill = |word: &str| match word {
        "A" | "B" => format!("{{{}}}{word}", "k".repeat(key_bytes - 3)),
        "E" => "e".repeat(limit - key_bytes - LIST_BYTES),
        word => word.to_owned(),
    };
    let mut connection = node.connect().unwrap();
    for (command, expected) in steps {
        let words = Vec::from_iter(command.split(' ').map(fill));
        let reply = connection.ask(&Vec::from_iter(words.iter().map(String::as_bytes))).unwrap().text();
        let expected = Vec::from_iter(expected.split(' ').map(fill)).join(" ");
        assert!(reply == expected, "{command}, limit {limit}, key of {key_bytes} bytes: {reply:.200}");
    }
}

/// `paged` and `whole` are lengths of keys that leave room for pages, and that do not.
fn check_limit(limit: usize, paged: &[usize], whole: &[usize]) {
    let flags = ["--conflicts=linearizable", "--request-timeout=20s", &format!("--max-pair-bytes={limit}")];
    let run_all = |node: &Process| {
        paged.iter().for_each(|key| run(node, limit, *key, &[STEPS, MORE_STEPS].concat()));
        whole.iter().for_each(|key| run(node, limit, *key, STEPS));
    };
    let check_kept = |node: &Process| {
        paged.iter().chain(whole).for_each(|key| run(node, limit, *key, &[("LRANGE B 0 -1", "E")]));
        assert_eq!(node.say("FLUSHDB").unwrap().text(), "OK");
    };
    let operate = |node: &Process, arguments: &[&str]| {
        let output = esker_cluster(node.settings.addresses.http, arguments);
        assert!(output.status.success(), "{}", printed(&output));
    };
    let single = Cluster::start_at(1, |scratch, _| {
        let (data, flags) = (scratch.join("plain"), flags.map(str::to_owned).to_vec());
        assert!(esker(&["put", "--db", data.to_str().unwrap(), "first", "1"]).status.success());
        Settings { flags, ..Settings::new(data) }
    });
    run_all(&single.nodes[0]);
    operate(&single.nodes[0], &["adopt", "default"]);
    check_kept(&single.nodes[0]);
    run_all(&single.nodes[0]);

    let (backup, cluster) = (single.scratch.path().join("backup"), Cluster::start_with(3, &flags));
    operate(&single.nodes[0], &["backup", backup.to_str().unwrap()]);
    operate(&cluster.nodes[0], &["restore", backup.to_str().unwrap()]);
    check_kept(&cluster.nodes[1]);
    run_all(&cluster.nodes[1]);
}

#[test]
fn a_list_fills_a_large_pair() {
    check_limit(esker_test_depth::by_depth(128 << 10, 1 << 20), &[4, 32_000], &[40_000]);
}

#[test]
fn a_list_fills_a_small_pair() {
    check_limit(1024, &[4, 432], &[433, 600, 980]);
}
