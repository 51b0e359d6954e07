//! Tests of damage in tables that no client reads. The simulator follows the healing, which takes minutes.

use super::cluster::{Cluster, esker, esker_cluster, http, printed};
use super::connection::Answer;
use super::process::{Process, Settings};
use std::path::Path;

const KEYS: usize = 100;

/// It compresses badly, so that the records make the largest table.
fn value(n: usize) -> String {
    esker::layers::random::Random::new(n as u64).bytes(100).iter().map(|byte| format!("{byte:02x}")).collect()
}

/// Writes keys, and restarts the first node with a damaged table.
fn damaged(nodes: usize, flags: &[&str]) -> Cluster {
    harmed(nodes, flags, |table| {
        let mut bytes = std::fs::read(table).unwrap();
        bytes[100] ^= 1;
        std::fs::write(table, bytes).unwrap();
    })
}

/// Writes keys, and restarts the first node after `harm` has changed its largest table.
fn harmed(nodes: usize, flags: &[&str], harm: fn(&Path)) -> Cluster {
    let mut cluster = Cluster::start_with(nodes, flags);
    cluster.nodes[0].say("SET begin 1").unwrap();
    cluster.heal();
    let mut connection = cluster.nodes[0].connect().unwrap();
    for n in 0..KEYS {
        assert_eq!(connection.say(&format!("SET key-{n} {}", value(n))).unwrap().text(), "OK");
    }
    let node = &mut cluster.nodes[0];
    node.signal("TERM");
    node.ends();
    assert!(esker(&["compact", "--db", node.data().to_str().unwrap()]).status.success());
    let files = std::fs::read_dir(node.data()).unwrap().map(|entry| entry.unwrap().path());
    let tables = files.filter(|path| path.extension().is_some_and(|ending| ending == "sst"));
    let largest = tables.max_by_key(|path| path.metadata().unwrap().len()).unwrap();
    harm(&largest);
    cluster.restart(0);
    cluster.nodes[0].until("be ready", |node| http(node, "/readyz").0 == 200);
    cluster
}

fn status(node: &Process) -> String {
    printed(&esker_cluster(node.settings.addresses.http, &["status"]))
}

#[test]
fn a_repair_that_scrubs_finds_damage_and_no_node_may_stop() {
    let mut cluster = damaged(3, &["--scrub-rate", "0"]);
    let node = &cluster.nodes[0];
    assert!(status(node).contains("has not read all its tables yet"), "{}", status(node));
    let output = esker_cluster(node.settings.addresses.http, &["repair", "--scrub"]);
    assert_eq!(output.status.code(), Some(1), "{output:?}");
    assert!(printed(&output).contains("damaged tables: 1."), "{output:?}");
    assert!(status(node).contains("has read all its tables within the last 0 h"), "{}", status(node));
    assert!(http(node, "/metrics").1.contains("\nesker_scrub_all_read_timestamp_seconds 1"));
    cluster.nodes[1].until("forbid a stop", |node| {
        let (code, why) = http(node, "/safe-to-stop");
        code != 200 && why.contains("damaged table")
    });
}

#[test]
fn a_join_waits_until_the_loss_of_unreadable_keys_is_accepted() {
    let mut cluster = damaged(1, &[]);
    cluster.nodes[0].until("find the damage", |node| http(node, "/status").1.contains("damaged_table"));
    let mut settings = Settings::new(cluster.scratch.path().join("second"));
    settings.join = vec![cluster.nodes[0].settings.addresses.peer];
    let mut second = Process::start(settings);
    second.until("say why it waits", |node| http(node, "/status").1.contains("cannot copy some keys"));
    let mut failed = 0;
    for n in 0..KEYS {
        match cluster.nodes[0].say(&format!("GET key-{n}")).unwrap() {
            Answer::Error(_) => failed += 1,
            answer => assert_eq!(answer.text(), value(n)),
        }
    }
    assert!(failed > 0);
    let accepted = esker_cluster(second.settings.addresses.http, &["accept-loss"]);
    assert!(accepted.status.success(), "{accepted:?}");
    second.until("join", |node| http(node, "/readyz").0 == 200);
}

#[test]
fn a_member_starts_without_a_table_and_gets_its_keys_back() {
    let mut cluster = harmed(3, &["--scrub-rate", "0"], |table| std::fs::remove_file(table).unwrap());
    cluster.nodes[0].until("report the table", |node| http(node, "/status").1.contains("damaged_table"));
    for n in 0..KEYS {
        assert_eq!(cluster.nodes[0].say(&format!("GET key-{n}")).unwrap().text(), value(n));
    }
}
