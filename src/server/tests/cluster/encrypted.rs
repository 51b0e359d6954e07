//! A cluster whose nodes have keys of their own.

use super::cluster::{Cluster, esker};
use super::growing::{drain, joins, members, wait_until_grown, while_writing};
use super::process::{Process, Settings};
use std::fs;
use std::path::Path;

/// Writes a key that is drawn from `seed` to the directory. Returns the flag that names it.
pub(super) fn key_flag(directory: &Path, seed: u8) -> String {
    let path = directory.join(format!("key{seed}"));
    fs::write(&path, esker::layers::random::Random::new(seed.into()).bytes(32)).unwrap();
    format!("--key-file={}", path.display())
}

/// Checks that no file at or below `path` has these bytes.
pub(super) fn assert_hidden(path: &Path, marker: &[u8]) {
    for entry in fs::read_dir(path).into_iter().flatten() {
        assert_hidden(&entry.unwrap().path(), marker);
    }
    let bytes = fs::read(path).unwrap_or_default();
    assert!(!bytes.windows(marker.len()).any(|part| part == marker), "{path:?}");
}

#[test]
fn a_cluster_is_encrypted_node_by_node_and_then_grows_and_shrinks() {
    let mut cluster = Cluster::start(3);
    assert_eq!(cluster.nodes[0].say("SET missed-0 value-0").unwrap().text(), "OK");
    let mut written = 1;
    for number in 0..3 {
        let mut node = cluster.nodes.remove(number);
        while_writing(&cluster.nodes[0], &mut written, || {
            node.kill();
            let (key, data) = (key_flag(cluster.scratch.path(), number as u8 + 200), node.data().to_owned());
            let encrypted = esker(&["encrypt", &key, "--db", data.to_str().unwrap()]);
            assert!(encrypted.status.success(), "{encrypted:?}");
            node.settings.flags.push(key);
        });
        cluster.nodes.insert(number, node);
        cluster.restart(number);
        wait_until_grown(&mut cluster, 3);
    }

    let fourth = Settings { flags: vec![key_flag(cluster.scratch.path(), 203)], ..joins(&cluster, "fourth") };
    let mut grown = Cluster { nodes: Vec::new(), scratch: tempfile::tempdir().unwrap() };
    while_writing(&cluster.nodes[0], &mut written, || {
        grown.nodes.push(Process::start(fourth));
        wait_until_grown(&mut grown, 4);
        grown.nodes[0].until("see the move end", |node| members(node).1);
        let drained = drain(&cluster.nodes[1]);
        assert!(drained.status.success(), "{drained:?}");
    });

    cluster.nodes[0].kill();
    grown.nodes[0].until("read all", |node| {
        (0..written).all(|n| {
            node.say(&format!("GET missed-{n}")).is_ok_and(|value| value.text() == format!("value-{n}"))
        })
    });
    assert_hidden(cluster.scratch.path(), b"missed-");
}
