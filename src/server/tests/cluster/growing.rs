//! Tests of nodes that join a cluster with data.

use super::cluster::{Cluster, esker_cluster, http, info};
use super::connection::request;
use super::process::{Process, Settings};
use super::repair::own_keys;
use esker_test_depth::by_depth;
use std::net::SocketAddr;
use std::panic::{AssertUnwindSafe, catch_unwind, resume_unwind};
use std::process::Output;
use std::sync::atomic::{AtomicBool, Ordering};

pub(super) fn joins(cluster: &Cluster, name: &str) -> Settings {
    Settings {
        join: vec![cluster.nodes[0].settings.addresses.peer],
        ..Settings::new(cluster.scratch.path().join(name))
    }
}

/// Waits until each node of `cluster` knows `count` members, has all of its data, and reports that every
/// member owns part of the ring.
pub(super) fn wait_until_grown(cluster: &mut Cluster, count: usize) {
    let count = count.to_string();
    for node in &mut cluster.nodes {
        node.until("know all", |node| info(node, "cluster_known_nodes").as_ref() == Some(&count));
        node.until("have all data", |node| http(node, "/readyz").0 == 200);
        node.until("have them in the ring", |node| {
            let status: serde_json::Value =
                serde_json::from_str(&http(node, "/status").1).unwrap_or_default();
            let members = status.pointer("/node/members").and_then(|members| members.as_array().cloned());
            members.is_some_and(|members| {
                members.iter().all(|member| member["share_per_mille"].as_u64() > Some(0))
            })
        });
    }
}

#[test]
fn a_node_that_began_alone_gets_others_while_it_is_written_to() {
    let mut cluster = Cluster::start(1);
    let before = by_depth(200, 2000);
    for n in 0..before {
        assert_eq!(cluster.nodes[0].say(&format!("SET missed-{n} value-{n}")).unwrap().text(), "OK");
    }
    let mut written = before;
    for name in ["second", "third"] {
        let settings = joins(&cluster, name);
        let mut grown = Cluster { nodes: Vec::new(), scratch: tempfile::tempdir().unwrap() };
        while_writing(&cluster.nodes[0], &mut written, || {
            grown.nodes.push(Process::start(settings));
            wait_until_grown(&mut grown, cluster.nodes.len() + 1);
        });
        cluster.nodes.append(&mut grown.nodes);
        let count = cluster.nodes.len();
        wait_until_grown(&mut cluster, count);
    }
    println!("  {} writes meanwhile", written - before);
    // The first node is lost, and the other two are a quorum.
    cluster.nodes[0].kill();
    std::fs::remove_dir_all(cluster.nodes[0].data()).unwrap();
    cluster.nodes[1].until("read all", |node| {
        (0..written).all(|n| {
            node.say(&format!("GET missed-{n}")).is_ok_and(|value| value.text() == format!("value-{n}"))
        })
    });
    cluster.nodes[1].kill();
    assert_eq!(own_keys(&cluster.nodes[2], written), written);
}

#[test]
fn further_nodes_take_their_share_while_the_cluster_is_written_to() {
    let mut cluster = Cluster::start(3);
    let mut written = 0;
    for name in ["fourth", "fifth"] {
        let settings = joins(&cluster, name);
        let mut grown = Cluster { nodes: Vec::new(), scratch: tempfile::tempdir().unwrap() };
        while_writing(&cluster.nodes[0], &mut written, || {
            grown.nodes.push(Process::start(settings));
            wait_until_grown(&mut grown, cluster.nodes.len() + 1);
            grown.nodes[0].until("see the move end", |node| members(node).1);
        });
        cluster.nodes.append(&mut grown.nodes);
    }
    println!("  {written} writes");
    let (shares, _) = members(&cluster.nodes[4]);
    assert!(shares.iter().all(|share| (180..=220).contains(share)), "{shares:?}");
    // Each key is on three nodes, so any one can be lost.
    cluster.nodes[0].kill();
    cluster.nodes[4].until("read all", |node| {
        (0..written).all(|n| {
            node.say(&format!("GET missed-{n}")).is_ok_and(|value| value.text() == format!("value-{n}"))
        })
    });
}

#[test]
fn five_nodes_shrink_to_three_while_the_cluster_is_written_to() {
    let mut cluster = Cluster::start(5);
    let mut written = 0;
    // The second one to leave is the first node, which leads the cluster.
    for number in [4, 0] {
        let leaver = cluster.nodes.remove(number);
        if written > 0 {
            // Write more keys first, so that the existing keys far outnumber those written during the drain.
            write_together(&leaver, &mut written);
        }
        let (planned, before) = (planned(&leaver), written);
        while_writing(&cluster.nodes[1], &mut written, || {
            // The fifth node is asked itself. Another member is asked to drain the first node, by its id.
            let drained = match number {
                0 => esker_cluster(cluster.nodes[0].settings.addresses.http, &["drain", &own_id(&leaver)]),
                _ => drain(&leaver),
            };
            assert!(drained.status.success(), "{drained:?}");
        });
        assert!(planned as usize >= before / 2, "{planned} of {before}");
        let copied: u64 = cluster.nodes.iter().map(|node| copied_from(node, &own_id(&leaver))).sum();
        let meanwhile = (written - before) as u64;
        println!("  {planned} records planned, {copied} copied, {meanwhile} written meanwhile");
        assert!(copied >= planned * 9 / 10 && copied <= (planned + meanwhile) * 11 / 10);
    }
    println!("  {written} writes");
    cluster.nodes[1].until("have a third of the copies, like the others", |node| {
        let (shares, is_stable) = members(node);
        is_stable && shares.len() == 3 && shares.iter().all(|share| (330..=337).contains(share))
    });
    // Each key is on all three nodes.
    let last = cluster.nodes.pop().unwrap();
    cluster.nodes.iter_mut().for_each(Process::kill);
    assert_eq!(own_keys(&last, written), written);
}

/// Writes 2,000 further keys, without waiting for each reply.
fn write_together(node: &Process, written: &mut usize) {
    const KEYS: usize = 2000;
    let (mut connection, mut bytes) = (node.connect().unwrap(), Vec::new());
    for n in *written..*written + KEYS {
        bytes.extend(request(&[b"SET", format!("missed-{n}").as_bytes(), format!("value-{n}").as_bytes()]));
    }
    connection.send(&bytes).unwrap();
    (0..KEYS).for_each(|_| assert_eq!(connection.answer().unwrap().text(), "OK"));
    *written += KEYS;
}

/// Returns how many records the other nodes would copy if `leaver` left. Also checks that asking for the plan
/// does not change the cluster.
fn planned(leaver: &Process) -> u64 {
    let state = || {
        let status: serde_json::Value = serde_json::from_str(&http(leaver, "/status").1).unwrap();
        ["/node/epoch", "/node/ring_change"].map(|field| status.pointer(field).cloned())
    };
    let before = state();
    let said = dry_run(leaver, &["drain"]);
    assert!(said.status.success(), "{said:?}");
    let plan: serde_json::Value = serde_json::from_str(&http(leaver, "/plan?change=drain").1).unwrap();
    assert_eq!(state(), before);
    plan["records"].as_u64().unwrap_or(0)
}

/// Returns how many records `node` copied from the member with the id `leaver`, according to its log.
fn copied_from(node: &Process, leaver: &str) -> u64 {
    let log = node.log();
    let line = log.lines().find(|line| line.contains(&format!("copied from the member {leaver}")));
    line.and_then(|line| line.split(" records").next()?.rsplit(' ').next()?.parse().ok()).unwrap_or(0)
}

/// Returns each member's share of the ring in thousandths, and whether the ring is stable (no change is in
/// progress).
pub(super) fn members(node: &Process) -> (Vec<u64>, bool) {
    let status: serde_json::Value = serde_json::from_str(&http(node, "/status").1).unwrap_or_default();
    let members = status.pointer("/node/members").and_then(|members| members.as_array().cloned());
    let shares = members.iter().flatten().filter_map(|member| member["share_per_mille"].as_u64()).collect();
    (shares, status.pointer("/node/ring_change").is_some_and(serde_json::Value::is_null))
}

#[test]
fn a_node_joins_once_all_members_are_up() {
    let mut cluster = Cluster::start(2);
    assert_eq!(cluster.nodes[0].say("SET missed-0 value-0").unwrap().text(), "OK");
    cluster.nodes[1].kill();
    cluster.nodes[0].until("miss one", |node| info(node, "cluster_nodes_down").as_deref() == Some("1"));
    let not_now = dry_run(&cluster.nodes[0], &["join"]);
    let down = format!("{} is down", cluster.nodes[1].settings.addresses.peer);
    assert!(not_now.status.code() == Some(1) && text(&not_now.stdout).contains(&down), "{not_now:?}");
    let mut late = Process::start(joins(&cluster, "late"));
    // After some seconds the node logs which node it waits for.
    let needed = format!("{}, which is down", cluster.nodes[1].settings.addresses.peer);
    late.until("say that it waits", |node| node.log().contains(&needed));
    assert_eq!(info(&cluster.nodes[0], "cluster_known_nodes").as_deref(), Some("2"));
    cluster.restart(1);
    cluster.nodes.push(late);
    wait_until_grown(&mut cluster, 3);
    assert_eq!(cluster.nodes[2].say("GET missed-0").unwrap().text(), "value-0");
}

/// Writes new keys through `node` while `work` runs. No write may fail. `written` is the number of keys so
/// far, and is updated.
pub(super) fn while_writing(node: &Process, written: &mut usize, work: impl FnOnce()) {
    let mut connection = node.connect().unwrap();
    let (first, is_over) = (*written, AtomicBool::new(false));
    *written = std::thread::scope(|scope| {
        let writer = scope.spawn(|| {
            let mut n = first;
            while !is_over.load(Ordering::Relaxed) {
                let answer = connection.say(&format!("SET missed-{n} value-{n}")).unwrap();
                assert_eq!(answer.text(), "OK", "no write fails while the cluster changes");
                n += 1;
                std::thread::sleep(super::pause());
            }
            n
        });
        let worked = catch_unwind(AssertUnwindSafe(work));
        is_over.store(true, Ordering::Relaxed);
        let written = writer.join().unwrap();
        worked.map_or_else(|panic| resume_unwind(panic), |()| written)
    });
}

pub(super) fn drain(node: &Process) -> Output {
    drain_at(node.settings.addresses.http)
}

/// Drains `node` with `--allow-fewer-copies`. A cluster needs that flag if it has no more nodes than replicas
/// per key.
pub(super) fn drain_a_copy(node: &Process) -> Output {
    esker_cluster(node.settings.addresses.http, &["drain", "--allow-fewer-copies"])
}

pub(super) fn drain_at(http: SocketAddr) -> Output {
    esker_cluster(http, &["drain"])
}

pub(super) fn text(output: &[u8]) -> String {
    String::from_utf8_lossy(output).into_owned()
}

/// Asks a node what a change of the cluster would do.
pub(super) fn dry_run(node: &Process, change: &[&str]) -> Output {
    esker_cluster(node.settings.addresses.http, &[change, &["--dry-run"]].concat())
}

pub(super) fn own_id(node: &Process) -> String {
    let status: serde_json::Value = serde_json::from_str(&http(node, "/status").1).unwrap();
    status.pointer("/node/id").and_then(serde_json::Value::as_str).unwrap().to_owned()
}

#[test]
fn a_cluster_shrinks_to_its_first_node_while_it_is_written_to() {
    let mut cluster = Cluster::start(3);
    let mut written = 0;
    for left in (1..3).rev() {
        let leaver = cluster.nodes.pop().unwrap();
        while_writing(&cluster.nodes[0], &mut written, || {
            let drained = drain_a_copy(&leaver);
            assert!(drained.status.success(), "{drained:?}");
        });
        assert!(leaver.say("GET missed-0").unwrap().text().contains("has left the cluster"));
        assert!(text(&dry_run(&leaver, &["drain"]).stdout).contains("has left the cluster"));
        drop(leaver);
        let known = left.to_string();
        cluster.nodes[0]
            .until("forget it", |node| info(node, "cluster_known_nodes").as_ref() == Some(&known));
    }
    println!("  {written} writes");
    assert_eq!(own_keys(&cluster.nodes[0], written), written);
    // On a single node, read-modify-write commands are atomic again.
    assert_eq!(cluster.nodes[0].say("INCR count").unwrap().text(), "1");
    let refused = drain(&cluster.nodes[0]);
    assert!(text(&refused.stderr).contains("the only node"), "{refused:?}");
    assert!(text(&dry_run(&cluster.nodes[0], &["drain"]).stdout).contains("the only node"));
}
