//! A directory of the first release becomes a cluster of three nodes.

use super::archive::unpack;
use super::cluster::{Cluster, esker, esker_cluster};
use super::growing::{joins, text, wait_until_grown};
use super::process::{Addresses, Process, Settings};

fn sorted(pairs: &str) -> Vec<&str> {
    let mut lines: Vec<&str> = pairs.lines().collect();
    lines.sort_unstable();
    lines
}

#[test]
fn a_directory_of_the_first_release_grows_to_three_nodes() {
    let (keyspaces, flags) = (["default", "second"], vec!["--databases=default,second".to_owned()]);
    let mut cluster = Cluster::start_at(1, |scratch, _| {
        unpack(&scratch);
        let (data, addresses) = (scratch.join("block-lz4"), Addresses::free());
        Settings { data, addresses, join: Vec::new(), flags: flags.clone(), namespace: None, binary: None }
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
    // Each new node has exactly what the first release printed.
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
