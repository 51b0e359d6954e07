//! Tests of a node whose disk is full.

use super::cluster::{Cluster, esker_cluster, printed};
use super::connection::Answer;
use super::growing::{drain_at, dry_run};
use super::history::History;
use super::load::Load;
use super::process::{Process, Settings};
use esker::layers::random::Random;
use esker_test_depth::skip;
use std::fs::File;
use std::io::Write as _;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::Arc;
use std::time::Duration;

/// A small file system in memory. It is unmounted when this is dropped.
struct Small(PathBuf);

impl Small {
    /// Mounts a tmpfs at `at`. Returns `None` if this user cannot mount file systems.
    fn mount(at: &Path, megabytes: u32) -> Option<Small> {
        std::fs::create_dir_all(at).unwrap();
        let size = format!("size={megabytes}m");
        let mounted = Command::new("mount").args(["-t", "tmpfs", "-o", &size, "tmpfs"]).arg(at).output();
        mounted.ok()?.status.success().then(|| Small(at.to_owned()))
    }

    fn filler(&self) -> PathBuf {
        self.0.join("filler")
    }

    fn fill(&self) {
        let mut filler = File::create(self.filler()).unwrap();
        while filler.write_all(&[0; 4096]).is_ok() {}
    }
}

impl Drop for Small {
    fn drop(&mut self) {
        let _ = Command::new("umount").arg("-l").arg(&self.0).status();
    }
}

#[test]
fn the_disk_of_one_node_is_full() {
    let mount = tempfile::tempdir().unwrap();
    let Some(small) = Small::mount(mount.path(), 96) else {
        return skip("this user cannot mount a small file system");
    };
    let mut cluster = Cluster::start_at(3, |scratch, number| {
        Settings::new(if number == 2 { small.0.join("node2") } else { scratch.join(format!("node{number}")) })
    });
    let history = Arc::new(History::begin(cluster.scratch.path(), "full-disk"));
    let load = Load::start(&cluster, &history, 4);
    std::thread::sleep(Duration::from_secs(1));
    small.fill();
    let (mut healthy, mut random) = (cluster.nodes[0].connect().unwrap(), Random::new(1));
    cluster.nodes[2].until("take no writes", |node| {
        // Overwrites alone may fit for ever into the space that the node had, so the data must grow.
        for _ in 0..100 {
            let key = format!("row{}", random.below(u64::MAX));
            healthy.ask(&[b"SET", key.as_bytes(), &random.bytes(8000)]).unwrap();
        }
        // At ALL the write also needs this node's own replica, which has no space once the end of its log is
        // used up.
        let answer = node.say(&format!("EK.SET probe {} LEVEL ALL", "x".repeat(60_000)));
        let Ok(Answer::Error(why)) = answer else { return false };
        println!("  {why}");
        // A write may also fail while the node frees space, and the next one fits.
        node.log().contains("no writes are taken here")
    });
    std::thread::sleep(Duration::from_secs(2));
    history.wait_for("add", 10);
    println!("  {}", cluster.nodes[2].last_words());
    assert!(cluster.nodes[2].is_running(), "{}", cluster.nodes[2].log());
    std::fs::remove_file(small.filler()).unwrap();
    cluster.restart(2);
    load.stop();
    cluster.heal();
    history.check(&cluster);
    drop(cluster);
}

#[test]
fn a_full_node_is_given_no_partitions_and_can_be_drained() {
    let mount = tempfile::tempdir().unwrap();
    let Some(small) = Small::mount(mount.path(), 8) else {
        return skip("this user cannot mount a small file system");
    };
    let mut cluster = Cluster::start_at(4, |scratch, number| {
        let data = if number == 3 { small.0.join("node3") } else { scratch.join(format!("node{number}")) };
        Settings { flags: vec!["--memory-budget=16MiB".to_owned()], ..Settings::new(data) }
    });
    let (mut client, mut random) = (cluster.nodes[0].connect().unwrap(), Random::new(1));
    // Three quarters of this are for the small disk, which is twice what it holds.
    let mut written = Vec::new();
    for key in (0..400).map(|number| format!("key{number}")) {
        let value = random.bytes(50_000);
        if client.ask(&[b"SET", key.as_bytes(), &value]).unwrap().text() == "OK" {
            written.push(key);
        }
    }
    assert!(written.len() > 300 && cluster.nodes[3].log().contains("no writes are taken here"));

    let full = format!("at {} would get about", cluster.nodes[3].settings.addresses.peer);
    let is_refused = |node: &Process| printed(&dry_run(node, &["drain"])).contains(&full);
    cluster.nodes[1].until("know that its data does not fit", is_refused);
    let http = cluster.nodes[1].settings.addresses.http;
    for refused in [drain_at(http), esker_cluster(http, &["keyspace", "default", "--replicas", "4"])] {
        assert!(!refused.status.success() && printed(&refused).contains(&full), "{}", printed(&refused));
    }

    let drained = drain_at(cluster.nodes[3].settings.addresses.http);
    assert!(drained.status.success(), "{}", printed(&drained));
    for key in written {
        assert_eq!(client.ask(&[b"STRLEN", key.as_bytes()]).unwrap().text(), "50000", "{key}");
    }
}
