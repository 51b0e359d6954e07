//! Commands, transactions and scripts on a linearizable keyspace with three nodes.

use super::cluster::{Cluster, esker_cluster, info, printed};
use super::connection::Connection;
use super::process::{Addresses, Process, Settings};
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;

fn connections(cluster: &Cluster) -> Vec<Connection> {
    cluster.nodes.iter().map(|node| node.connect().unwrap()).collect()
}

/// The test script. Each line has a node's number, a command, `->` and the expected reply. A reply that ends
/// with `...` matches as a prefix.
const DIALOGUE: &str = "
    1 INCR before -> 42
    2 APPEND before 0 -> 3
    0 SET lock ada NX PX 600000 -> OK
    1 SET lock bob NX ->
    2 SET lock bob IFEQ eve ->
    2 SET lock bob IFEQ ada KEEPTTL GET -> ada
    0 SET lock eve IFNE bob ->
    0 SET lock eve IFEQ bob NX -> ERR syntax error
    0 PERSIST lock -> 1
    1 INCR lock -> ERR value is not an integer...
    1 GETDEL lock -> bob
    2 DEL lock -> 0
    0 MSETNX {a}x 1 {a}y 2 -> 1
    2 MSET {a}x 1 {a}y 2 -> OK
    1 RENAME {a}y {a}z -> OK
    2 MGET {a}x {a}y {a}z -> 1  2
    2 RENAME {a}x other -> CROSSSLOT...
    0 WATCH {a}x -> OK
    1 INCR {a}x -> 2
    0 MULTI -> OK
    0 SET {a}z 9 -> QUEUED
    0 EXEC ->
    0 MULTI -> OK
    0 DECR {a}x -> QUEUED
    0 INCR {a}z -> QUEUED
    0 EXEC -> 1 3
    0 MULTI -> OK
    0 MSET one 1 two 2 -> QUEUED
    0 EXEC -> CROSSSLOT...
    0 EXISTS one two -> 0
    1 EVAL return(redis.call('incrby',KEYS[1],redis.call('get',KEYS[2]))) 2 {a}x {a}z -> 4
    1 EVAL return(7) 0 -> 7
    1 EVAL return(redis.call('get','{a}x')) 0 -> 4
    1 EVAL return(redis.call('get','one')) 1 {a}x -> CROSSSLOT...
    2 MSET one 1 two 2 -> OK
    0 DEL one two {a}x before -> 4
    1 KEYS * -> {a}z
    2 FLUSHDB -> OK
    0 GET {a}z ->";

#[test]
fn a_keyspace_becomes_linearizable_and_takes_atomic_commands() {
    let mut cluster = Cluster::start(3);
    let mut clients = connections(&cluster);
    assert_eq!(clients[0].say("SET before 41").unwrap().text(), "OK");
    cluster.heal();
    assert!(clients[0].say("INCR before").unwrap().text().contains("--conflicts linearizable"));
    assert!(clients[0].say("MSET {a}x 1 {a}y 2").unwrap().text().contains("--conflicts linearizable"));
    assert_eq!(clients[0].say("EXISTS {a}x {a}y").unwrap().text(), "0");
    for promises_nothing in ["MSET {b}x 1 {b}x 2", "MSET {b}x 1 {c}x 2"] {
        assert_eq!(clients[0].say(promises_nothing).unwrap().text(), "OK");
    }
    assert_eq!(clients[0].say("DEL {b}x {c}x").unwrap().text(), "2");
    let http = cluster.nodes[1].settings.addresses.http;
    let changed = esker_cluster(http, &["keyspace", "default", "--conflicts", "linearizable"]);
    assert!(changed.status.success(), "{changed:?}");
    for node in &mut cluster.nodes {
        node.until("know the mode", |node| node.say("WATCH key").unwrap().text() == "OK");
    }
    for line in DIALOGUE.trim().lines().map(str::trim) {
        let (command, wanted) = line[2..].split_once("->").unwrap();
        let answer = clients[line[..1].parse::<usize>().unwrap()].say(command).unwrap().text();
        let fits = wanted.trim().strip_suffix("...").is_some_and(|prefix| answer.starts_with(prefix));
        assert!(fits || answer == wanted.trim(), "{line}: {answer}");
    }

    let context = clients[0].say("EK.GET key").unwrap();
    clients[1].say(&format!("EK.SET key first CTX {context}")).unwrap();
    assert!(
        clients[2].say(&format!("EK.SET key second CTX {context}")).unwrap().text().starts_with("CONFLICT")
    );

    let count =
        |mut client: Connection| (0..30).map(|_| client.say("INCR hits").unwrap().text()).collect::<Vec<_>>();
    let counters: Vec<_> = (0..2)
        .flat_map(|_| connections(&cluster))
        .map(|client| std::thread::spawn(move || count(client)))
        .collect();
    let answers = counters.into_iter().flat_map(|counter| counter.join().unwrap());
    let mut numbers: Vec<u32> = answers.map(|answer| answer.parse().expect(&answer)).collect();
    numbers.sort_unstable();
    assert!(numbers.into_iter().eq(1..=180));

    cluster.nodes[1].kill();
    cluster.nodes[2].kill();
    cluster.nodes[0].until("be alone", |node| info(node, "cluster_nodes_down").as_deref() == Some("2"));
    for command in ["INCR hits", "SET hits 0", "EK.GET hits LEVEL ONE"] {
        let answer = clients[0].say(command).unwrap().text();
        assert!(answer.starts_with("CLUSTERDOWN") && answer.contains("majority"), "{command}: {answer}");
    }
}

#[test]
fn a_single_node_takes_an_mset_of_one_tag_and_warns_before_a_join() {
    let cluster = Cluster::start(1);
    assert_eq!(cluster.nodes[0].say("MSET {a}x 1 {a}y 2").unwrap().text(), "OK");
    let plan = printed(&esker_cluster(cluster.nodes[0].settings.addresses.http, &["join", "--dry-run"]));
    assert!(plan.contains("in `default`, and a second node stops them"), "{plan}");
}

/// The script runs for longer than the writer waits for a proposer, so the writer does not respect its turn.
#[test]
fn a_long_script_ends_beside_a_steady_writer() {
    const SCRIPT: &str = "
        local function now() local time = redis.call('time') return time[1] + time[2] / 1e6 end
        local began, count = now(), redis.call('get', KEYS[1])
        while now() < began + 2 do end
        return redis.call('set', KEYS[2], count)";
    let mut cluster = Cluster::start_with(
        3,
        &["--conflicts=linearizable", "--request-timeout=2s", "--script-time-limit=60s"],
    );
    cluster.nodes[0].until("count", |node| node.say("SET {a}count 0").unwrap().text() == "OK");
    let (mut clients, is_over) = (connections(&cluster), AtomicBool::new(false));
    let mut writers = clients.split_off(1);
    let answer = thread::scope(|scope| {
        for writer in &mut writers {
            scope.spawn(|| {
                while !is_over.load(Ordering::Relaxed) {
                    writer.say("INCR {a}count").unwrap();
                    thread::sleep(super::pause());
                }
            });
        }
        let answer = clients[0].ask(&[b"EVAL", SCRIPT.as_bytes(), b"2", b"{a}count", b"{a}copy"]);
        is_over.store(true, Ordering::Relaxed);
        answer.expect("the script ends").text()
    });
    if answer.starts_with("TRYAGAIN") {
        cluster.nodes[0].until("have no copy", |node| node.say("EXISTS {a}copy").unwrap().text() == "0");
    }
    assert!(!answer.starts_with("ERR"), "{answer}");
}

#[test]
fn a_node_that_has_not_joined_refuses_nothing_for_good() {
    let scratch = tempfile::tempdir().unwrap();
    let (join, flags) = (vec![Addresses::free().peer], vec!["--conflicts=linearizable".to_owned()]);
    let mut node = Process::spawn(Settings { join, flags, ..Settings::new(scratch.path().join("node")) });
    node.until("answer", |node| node.say("PING").is_ok_and(|reply| reply.text() == "PONG"));
    let lines = "GET k,INCR k,SET k v NX,GETDEL k,EXPIRE k 9,RPUSH k v,BLPOP k 1,HGET k f,XADD k * f v,\
                 RENAME k l,COPY k l,MSETNX k v,WATCH k,SCAN 0";
    for select in ["SELECT 0", "SELECT 1"] {
        let mut connection = node.connect().unwrap();
        assert_eq!(connection.say(select).unwrap().text(), "OK");
        for line in lines.split(',') {
            let reply = connection.say(line).unwrap().text();
            assert!(reply.starts_with("CLUSTERDOWN"), "{select}, {line}: {reply}");
        }
    }
}
