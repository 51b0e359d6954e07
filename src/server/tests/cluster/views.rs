//! Tests from the point of view of Redis Cluster clients: they find every key, count each key once, and can
//! continue scans.

use super::cluster::{Cluster, info};
use super::connection::{Answer, Connection};
use super::process::{Process, Settings};
use std::collections::BTreeSet;

/// The slot ranges of `CLUSTER SLOTS`, each with the ports of its nodes. The master's port is first.
fn slots(node: &Process) -> Vec<(i64, i64, Vec<i64>)> {
    let Answer::List(spans) = node.say("CLUSTER SLOTS").unwrap() else { panic!("no list") };
    let integer = |answer: &Answer| match answer {
        Answer::Integer(number) => *number,
        other => panic!("{other:?} is no number"),
    };
    let port = |named: &Answer| match named {
        Answer::List(parts) => integer(&parts[1]),
        other => panic!("{other:?} names no node"),
    };
    let span = |span: &Answer| match span {
        Answer::List(parts) => {
            (integer(&parts[0]), integer(&parts[1]), parts[2..].iter().map(port).collect())
        }
        other => panic!("{other:?} is no span"),
    };
    spans.iter().map(span).collect()
}

/// Calls `SCAN`, and returns the next cursor and the keys.
fn page(connection: &mut Connection, cursor: &str, rest: &str) -> (String, Vec<String>) {
    match connection.say(&format!("SCAN {cursor} {rest}")).unwrap() {
        Answer::List(parts) => match &parts[1] {
            Answer::List(keys) => (parts[0].text(), keys.iter().map(Answer::text).collect()),
            other => panic!("{other:?} are no keys"),
        },
        other => panic!("{other:?} is no page"),
    }
}

fn port(node: &Process) -> i64 {
    node.settings.addresses.resp.port().into()
}

#[test]
fn sums_over_masters_count_each_key_once() {
    let mut cluster = Cluster::start(3);
    let keys: BTreeSet<String> = (0..300).map(|n| format!("key:{n}")).collect();
    let mut connection = cluster.nodes[0].connect().unwrap();
    keys.iter().for_each(|key| assert_eq!(connection.say(&format!("SET {key} v")).unwrap().text(), "OK"));
    // Clients add up the counts of all masters, so each node must report only one master.
    for node in &cluster.nodes {
        let named = slots(node);
        assert_eq!(named.iter().map(|(first, last, _)| last - first + 1).sum::<i64>(), 16384);
        let masters: BTreeSet<i64> = named.iter().map(|(_, _, nodes)| nodes[0]).collect();
        assert_eq!(
            masters,
            BTreeSet::from([port(node)]),
            "clients that ask different nodes spread over them"
        );
        let (mut counted, mut seen) = (0, Vec::new());
        for master in cluster.nodes.iter().filter(|node| masters.contains(&port(node))) {
            counted += master.say("DBSIZE").unwrap().text().parse::<usize>().unwrap();
            let (mut connection, mut cursor) = (master.connect().unwrap(), "0".to_owned());
            loop {
                let (next, keys) = page(&mut connection, &cursor, "COUNT 50");
                seen.extend(keys);
                cursor = next;
                if cursor == "0" {
                    break;
                }
            }
        }
        assert_eq!((counted, seen.len()), (300, 300));
        assert_eq!(seen.into_iter().collect::<BTreeSet<_>>(), keys);
    }

    // When a node dies, the others no longer report it, and everything else continues.
    let gone = port(&cluster.nodes[0]);
    cluster.nodes[0].kill();
    let mut left: Vec<Process> = cluster.nodes.drain(1..).collect();
    for node in &mut left {
        assert!(slots(node).iter().all(|(_, _, nodes)| nodes[0] == port(node)));
        node.until("leave the dead one out", |node| {
            slots(node).iter().all(|(_, _, nodes)| !nodes.contains(&gone))
        });
        assert_eq!(info(node, "cluster_state").as_deref(), Some("ok"));
        assert_eq!(node.say("GET key:7").unwrap().text(), "v");
    }
    left[1].kill();
    left[0].until("say that most are gone", |node| info(node, "cluster_state").as_deref() == Some("fail"));
    assert_eq!(info(&left[0], "cluster_slots_ok").as_deref(), Some("0"));
}

#[test]
fn a_scan_continues_on_another_node_and_after_a_restart() {
    let mut cluster = Cluster::start(3);
    let keys: BTreeSet<String> = (0..400).map(|n| format!("key:{n}")).collect();
    let mut connection = cluster.nodes[0].connect().unwrap();
    keys.iter().for_each(|key| assert_eq!(connection.say(&format!("SET {key} v")).unwrap().text(), "OK"));
    let (mut cursor, mut seen, mut pages) = ("0".to_owned(), Vec::new(), 0);
    loop {
        let mut connection = cluster.nodes[pages % 3].connect().unwrap();
        let (next, keys) = page(&mut connection, &cursor, "COUNT 30");
        assert!(keys.len() >= 30 || next == "0");
        seen.extend(keys);
        (cursor, pages) = (next, pages + 1);
        if cursor == "0" {
            break;
        }
        if pages == 4 {
            cluster.restart(1);
            cluster.heal();
        }
    }
    seen.retain(|key| key.starts_with("key:"));
    assert_eq!(seen.len(), 400, "no key came twice");
    assert_eq!(seen.into_iter().collect::<BTreeSet<_>>(), keys);
}

#[test]
fn deleted_keys_are_skipped() {
    let cluster = Cluster::start(3);
    let mut connection = cluster.nodes[0].connect().unwrap();
    for chunk in (0..3000).collect::<Vec<_>>().chunks(500) {
        let pairs: String = chunk.iter().map(|n| format!(" k{n} v")).collect();
        assert_eq!(connection.say(&format!("MSET{pairs}")).unwrap().text(), "OK");
    }
    assert_eq!(connection.say("DBSIZE").unwrap(), Answer::Integer(3000));
    // A key that is named twice counts once. More keys than fit into a pipeline are deleted too.
    let keys: String = (0..2990).map(|n| format!(" k{n}")).collect();
    assert_eq!(connection.say(&format!("DEL k5 k5 none{keys}")).unwrap(), Answer::Integer(2990));
    assert_eq!(connection.say("EXISTS k5 k2995 k2995 k2996").unwrap(), Answer::Integer(3));
    let (next, keys) = page(&mut connection, "0", "COUNT 10");
    assert!(keys.len() == 10 || next != "0", "{keys:?}");
    let (mut calls, mut found, mut cursor) = (1, keys.len(), next);
    while cursor != "0" {
        let (next, keys) = page(&mut connection, &cursor, "COUNT 10");
        (calls, found, cursor) = (calls + 1, found + keys.len(), next);
    }
    assert_eq!(found, 10);
    assert!(calls <= 3, "{calls} calls for ten keys");
    for node in &cluster.nodes {
        assert_eq!(node.say("DBSIZE").unwrap(), Answer::Integer(10));
    }
    assert_eq!(connection.say("FLUSHALL").unwrap().text(), "OK");
    for node in &cluster.nodes {
        assert_eq!(node.say("DBSIZE").unwrap(), Answer::Integer(0));
        assert_eq!(node.say("RANDOMKEY").unwrap(), Answer::Nothing);
    }
}

#[test]
fn flushed_keys_do_not_return_with_an_absent_node() {
    let mut cluster = Cluster::start(3);
    let mut connection = cluster.nodes[0].connect().unwrap();
    let fill = |connection: &mut Connection, prefix: &str| {
        let pairs: String = (0..500).map(|n| format!(" {prefix}{n} v")).collect();
        assert_eq!(connection.say(&format!("MSET{pairs}")).unwrap().text(), "OK");
    };
    fill(&mut connection, "old");
    cluster.nodes[2].kill();
    // The other nodes store hints for the absent node. `FLUSHALL` deletes the hinted keys before that node
    // returns.
    fill(&mut connection, "missed");
    assert_eq!(connection.say("FLUSHALL").unwrap().text(), "OK");
    assert_eq!(connection.say("DBSIZE").unwrap(), Answer::Integer(0));
    assert_eq!(connection.say("SET new 1").unwrap().text(), "OK");
    cluster.restart(2);
    cluster.heal();
    for node in &mut cluster.nodes {
        node.until("have one key", |node| node.say("DBSIZE").is_ok_and(|count| count == Answer::Integer(1)));
        assert_eq!(node.say("GET old7").unwrap(), Answer::Nothing);
        assert_eq!(node.say("EXISTS old7 missed7 new").unwrap(), Answer::Integer(1));
        let (next, keys) = page(&mut node.connect().unwrap(), "0", "COUNT 1000");
        assert_eq!((next.as_str(), keys), ("0", vec!["new".to_owned()]));
    }
}

#[test]
fn a_plain_keyspace_is_reported_by_its_node_only_and_scans_survive_a_restart() {
    let mut cluster = Cluster::start_at(3, |scratch, number| {
        let data = scratch.join(format!("node{number}"));
        if number == 2 {
            let db = esker::Db::open(&data).unwrap();
            (0..300).for_each(|n| db.put(format!("a:common:beginning:{n}"), "v").unwrap());
            db.close().unwrap();
        }
        Settings::new(data)
    });
    let node = &cluster.nodes[2];
    assert_eq!(slots(node), [(0, 16383, vec![port(node)])]);
    assert_eq!(node.say("CLUSTER NODES").unwrap().text().lines().count(), 1);
    assert_eq!(info(node, "cluster_state").as_deref(), Some("ok"));
    assert_eq!(node.say("DBSIZE").unwrap(), Answer::Integer(300));
    let slot = node.say("CLUSTER KEYSLOT a:common:beginning:7").unwrap().text();
    let count = node.say(&format!("CLUSTER COUNTKEYSINSLOT {slot}")).unwrap();
    assert!(matches!(count, Answer::Integer(1..)), "{count:?}");
    let Answer::List(keys) = node.say(&format!("CLUSTER GETKEYSINSLOT {slot} 100")).unwrap() else {
        panic!()
    };
    assert!(keys.iter().any(|key| key.text() == "a:common:beginning:7"));
    let (next, mut seen) = page(&mut node.connect().unwrap(), "0", "COUNT 100");
    cluster.restart(2);
    let (next, more) = page(&mut cluster.nodes[2].connect().unwrap(), &next, "COUNT 100");
    seen.extend(more);
    let (next, more) = page(&mut cluster.nodes[2].connect().unwrap(), &next, "COUNT 100");
    seen.extend(more);
    assert_eq!((next.as_str(), seen.len()), ("0", 300));
    assert_eq!(seen.into_iter().collect::<BTreeSet<_>>().len(), 300);
}
