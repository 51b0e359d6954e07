//! Compatibility tests: nodes must run on the data directories in `tests/golden`.

use super::archive::{unpack, unpack_archive};
use super::cluster::{Cluster, esker, esker_cluster};
use super::growing::{drain_a_copy, joins, members, text, wait_until_grown};
use super::process::{Addresses, Process, Settings};

fn sorted(pairs: &str) -> Vec<&str> {
    let mut lines: Vec<&str> = pairs.lines().collect();
    lines.sort_unstable();
    lines
}

#[test]
fn a_directory_of_0_1_0_grows_to_three_nodes() {
    let (keyspaces, flags) = (["default", "second"], vec!["--databases=default,second".to_owned()]);
    let mut cluster = Cluster::start_at(1, |scratch, _| {
        unpack(&scratch);
        Settings { flags: flags.clone(), ..Settings::new(scratch.join("block-lz4")) }
    });
    for keyspace in keyspaces {
        let adopted = esker_cluster(cluster.nodes[0].settings.addresses.http, &["adopt", keyspace]);
        assert!(adopted.status.success(), "{adopted:?}");
    }
    for name in ["second", "third"] {
        cluster.nodes.push(Process::start(Settings { flags: flags.clone(), ..joins(&cluster, name) }));
    }
    wait_until_grown(&mut cluster, 3);
    cluster.nodes[0].kill();
    cluster.nodes[1].until("read without the first node", |node| {
        node.say("GET 00160f").is_ok_and(|value| value.text().starts_with("uuu"))
    });
    // Each new node must have exactly the pairs that `scan` printed in 0.1.0.
    for node in &mut cluster.nodes[1..] {
        node.kill();
        for keyspace in keyspaces {
            let expected =
                std::fs::read_to_string(cluster.scratch.path().join(format!("{keyspace}.tsv"))).unwrap();
            let scan = esker(&["scan", "--db", node.data().to_str().unwrap(), "--keyspace", keyspace]);
            let found = text(&scan.stdout);
            assert!(
                sorted(&found) == sorted(&expected),
                "{keyspace}: {} pairs. {}",
                found.lines().count(),
                text(&scan.stderr)
            );
        }
    }
}

/// Three nodes with a linearizable keyspace, whose last transaction is only in its journal.
fn with_open_transaction() -> Cluster {
    let scratch = tempfile::tempdir().unwrap();
    unpack_archive("linearizable-v1.tar.zst", scratch.path());
    let places = [(); 3].map(|()| Addresses::free());
    let start = |number: usize| {
        let (data, join) = (scratch.path().join(format!("n{}", number + 1)), vec![places[0].peer]);
        let join = if number == 0 { Vec::new() } else { join };
        Process::start(Settings { addresses: places[number], join, ..Settings::new(data) })
    };
    let mut cluster = Cluster { nodes: (0..3).map(start).collect(), scratch };
    cluster.heal();
    cluster
}

#[track_caller]
fn has_whole_transaction(node: &Process) {
    assert_eq!(node.say("MGET {t}plain {t}expires {t}deleted").unwrap().text(), "new new ");
    assert_eq!(node.say("PEXPIRETIME {t}expires").unwrap().text(), "4102444800123");
}

#[test]
fn a_switch_of_mode_completes_an_open_transaction() {
    let cluster = with_open_transaction();
    let node = &cluster.nodes[0];
    let switched =
        esker_cluster(node.settings.addresses.http, &["keyspace", "default", "--conflicts=causal"]);
    assert!(switched.status.success(), "{switched:?}");
    has_whole_transaction(node);
}

#[test]
fn the_last_node_completes_an_open_transaction() {
    let mut cluster = with_open_transaction();
    for leaver in cluster.nodes.split_off(1) {
        let drained = drain_a_copy(&leaver);
        assert!(drained.status.success(), "{drained:?}");
    }
    cluster.nodes[0].until("be alone", |node| members(node).0.len() == 1);
    has_whole_transaction(&cluster.nodes[0]);
}

#[test]
fn a_stored_linearizable_keyspace_completes_its_transaction_and_goes_on() {
    let cluster = with_open_transaction();
    for (number, (command, answer)) in [
        ("INCR hits", "42"),
        ("SET lock bob NX", ""),
        ("PEXPIRETIME lock", "4102444800123"),
        ("EXISTS deleted", "0"),
        ("STRLEN large", "2000"),
        // Only the journal has the changes of the last transaction.
        ("MGET {t}plain {t}expires {t}deleted", "new new "),
        ("PEXPIRETIME {t}expires", "4102444800123"),
        ("DBSIZE", "5"),
    ]
    .into_iter()
    .enumerate()
    {
        assert_eq!(cluster.nodes[number % 3].say(command).unwrap().text(), answer, "{command}");
    }
}
