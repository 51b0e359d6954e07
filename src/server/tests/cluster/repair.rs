//! Tests of anti-entropy: replicas become equal although nobody reads and the hints are lost.

use super::cluster::{Cluster, esker_cluster, http};
use super::connection::Answer;
use super::process::Process;

/// The number of keys that a node misses.
const MISSED: usize = 300;

/// Runs `esker cluster repair`, and returns what it prints.
pub(super) fn repair(node: &Process) -> String {
    let output = esker_cluster(node.settings.addresses.http, &["repair", "--keyspace", "default"]);
    assert!(output.status.success(), "{output:?}");
    String::from_utf8(output.stdout).unwrap()
}

/// Counts how many of the first `keys` keys (`missed-0`, `missed-1` and so on) `node` has with the right
/// value. The other nodes must be stopped.
pub(super) fn own_keys(node: &Process, keys: usize) -> usize {
    let mut connection = node.connect().unwrap();
    let has = |n: &usize| match connection.say(&format!("EK.GET missed-{n} LEVEL ONE")).unwrap() {
        Answer::List(list) => list.iter().any(|answer| answer.text().contains(&format!("value-{n}"))),
        other => panic!("{other}"),
    };
    (0..keys).filter(has).count()
}

/// Writes keys that [`own_keys`] counts.
pub(super) fn write_keys(node: &Process, keys: std::ops::Range<usize>) {
    let mut connection = node.connect().unwrap();
    for batch in Vec::from_iter(keys).chunks(100) {
        let requests = String::from_iter(batch.iter().map(|n| format!("SET missed-{n} value-{n}\r\n")));
        connection.send(requests.as_bytes()).unwrap();
        batch.iter().for_each(|_| assert_eq!(connection.answer().unwrap().text(), "OK"));
    }
}

#[test]
fn a_replica_gets_what_it_missed_though_the_hints_are_lost() {
    let mut cluster = Cluster::start(3);
    cluster.nodes[0].say("SET begin 1").unwrap();
    cluster.heal();
    cluster.nodes[2].kill();
    let mut connection = cluster.nodes[0].connect().unwrap();
    for n in 0..MISSED {
        assert_eq!(connection.say(&format!("SET missed-{n} value-{n}")).unwrap().text(), "OK");
    }
    // Lose the hints by wiping node 0, which coordinated the writes and so stores the hints.
    cluster.nodes[0].kill();
    std::fs::remove_dir_all(cluster.nodes[0].data()).unwrap();
    let second = cluster.nodes[1].settings.addresses.peer;
    cluster.nodes[0].settings.join = vec![second];
    cluster.restart(2);
    cluster.restart(0);
    cluster.nodes[2].until("see the others", |node| http(node, "/readyz").0 == 200);
    cluster.nodes[0].until("be rebuilt", |node| http(node, "/readyz").0 == 200);
    let said = repair(&cluster.nodes[2]);
    assert!(said.starts_with("all replicas are equal: "), "{said}");
    // Without the other nodes, each answer shows what this node has.
    cluster.nodes[0].kill();
    cluster.nodes[1].kill();
    assert_eq!(own_keys(&cluster.nodes[2], MISSED), MISSED, "{said}");
}

#[test]
fn a_replica_that_lacks_most_keys_copies_whole_ranges() {
    const KEYS: usize = 8000;
    let mut cluster = Cluster::start(3);
    cluster.nodes[0].say("SET begin 1").unwrap();
    cluster.heal();
    cluster.nodes[2].kill();
    write_keys(&cluster.nodes[0], 0..KEYS);
    // It has the hints.
    cluster.nodes[0].kill();
    cluster.restart(2);
    let returned = &mut cluster.nodes[2];
    returned.until("copy", |node| {
        esker_cluster(node.settings.addresses.http, &["repair"]);
        node.log().contains("lacks many keys")
    });
    esker_cluster(returned.settings.addresses.http, &["repair"]);
    cluster.nodes[1].kill();
    assert_eq!(own_keys(&cluster.nodes[2], KEYS), KEYS);
}
