//! Tests of nodes that restart at another address, start from copied directories, all have the same `--join`,
//! or joined by mistake. They also check what the nodes report about themselves.

use super::cluster::{Cluster, esker_cluster, http, info};
use super::connection::Answer;
use super::process::{Addresses, PATIENCE, Process, Settings};
use std::process::{Command, Output};
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::thread;
use std::time::{Duration, Instant};

fn ok() -> Answer {
    Answer::Word("OK".to_owned())
}

/// Stops a node, and starts it with the same directory at other addresses.
fn move_node(cluster: &mut Cluster, number: usize, join: usize) {
    let mut settings = cluster.nodes[number].settings.clone();
    settings.addresses = Addresses::free();
    settings.join = vec![cluster.nodes[join].settings.addresses.peer];
    cluster.nodes[number].kill();
    cluster.nodes[number] = Process::start(settings);
}

#[test]
fn nodes_that_come_back_at_other_addresses_are_taken_back() {
    let mut cluster = Cluster::start(3);
    assert_eq!(cluster.nodes[0].say("SET key value").unwrap(), ok());
    // The node that started the cluster moves last.
    for number in [2, 1, 0] {
        move_node(&mut cluster, number, (number + 1) % 3);
        cluster.nodes[number]
            .until("be known where it is", |node| node.log().contains("the cluster knows this node at"));
        cluster.heal();
        assert_eq!(cluster.nodes[number].say("GET key").unwrap().text(), "value");
        assert_eq!(http(&cluster.nodes[number], "/readyz"), (200, "ready\n".to_owned()));
    }
    // All members work again, so any two of them are a quorum.
    cluster.nodes[2].kill();
    cluster.nodes[0]
        .until("write without the third", |node| node.say("SET key other").is_ok_and(|said| said == ok()));
    assert_eq!(cluster.nodes[1].say("GET key").unwrap().text(), "other");
}

/// Tests a circular dependency. The leader has forgotten its election promises, and needs the moved node to
/// recover them. The moved node needs the leader to record its new address.
#[test]
fn a_node_moves_while_the_leader_has_lost_its_directory() {
    let mut cluster = Cluster::start(3);
    assert_eq!(cluster.nodes[0].say("SET key value").unwrap(), ok());
    cluster.heal();
    cluster.nodes[0].kill();
    std::fs::remove_dir_all(cluster.nodes[0].data()).unwrap();
    move_node(&mut cluster, 2, 1);
    cluster.nodes[0].settings.join = vec![cluster.nodes[1].settings.addresses.peer];
    cluster.restart(0);
    cluster.heal();
    assert_eq!(cluster.nodes[0].say("GET key").unwrap().text(), "value");
}

/// The member that stayed has no majority without the promise of the one that moved.
#[test]
fn a_node_moves_while_the_leader_is_down() {
    let mut cluster = Cluster::start(3);
    assert_eq!(cluster.nodes[0].say("SET key value").unwrap(), ok());
    cluster.heal();
    cluster.nodes[0].kill();
    move_node(&mut cluster, 2, 1);
    cluster.nodes[2]
        .until("be known where it is", |node| node.log().contains("the cluster knows this node at"));
    cluster.nodes[2].until("read", |node| node.say("GET key").is_ok_and(|said| said.text() == "value"));
}

#[test]
fn copies_of_all_directories_form_a_cluster() {
    let mut cluster = Cluster::start(3);
    assert_eq!(cluster.nodes[0].say("SET key value").unwrap(), ok());
    let mut copies = Vec::new();
    for node in &mut cluster.nodes {
        node.signal("TERM");
        assert_eq!(node.ends(), Some(0));
        let data = node.data().with_extension("copy");
        assert!(Command::new("cp").arg("-a").arg(node.data()).arg(&data).status().unwrap().success());
        let addresses = Addresses::free();
        copies.push(Settings { data, addresses, join: Vec::new(), ..node.settings.clone() });
    }
    let first = copies[0].addresses.peer;
    copies[1..].iter_mut().for_each(|settings| settings.join = vec![first]);
    cluster.nodes = copies.into_iter().map(Process::start).collect();
    cluster.heal();
    for node in &cluster.nodes {
        assert_eq!(node.say("GET key").unwrap().text(), "value");
    }
}

/// Makes a checkpoint of each node while a client writes. Returns the output of each command, and the number
/// of keys written before the first checkpoint.
fn back_up(cluster: &Cluster, name: &str) -> (Vec<Output>, usize) {
    let (written, is_over) = (AtomicUsize::new(0), AtomicBool::new(false));
    thread::scope(|scope| {
        scope.spawn(|| {
            let mut connection = cluster.nodes[0].connect().unwrap();
            while !is_over.load(Ordering::Relaxed) {
                let key = written.load(Ordering::Relaxed);
                assert_eq!(connection.say(&format!("SET key{key} {key}")).unwrap(), ok());
                written.store(key + 1, Ordering::Relaxed);
                thread::sleep(super::pause());
            }
        });
        let end = Instant::now() + PATIENCE;
        while written.load(Ordering::Relaxed) < 20 && Instant::now() < end {
            thread::sleep(Duration::from_millis(50));
        }
        let before = written.load(Ordering::Relaxed);
        let make = |node: &Process| esker_cluster(node.settings.addresses.http, &["checkpoint", name]);
        let outputs = cluster.nodes.iter().map(make).collect();
        is_over.store(true, Ordering::Relaxed);
        (outputs, before)
    })
}

#[test]
fn checkpoints_of_running_nodes_form_a_cluster() {
    let mut cluster = Cluster::start(3);
    let (outputs, written) = back_up(&cluster, "monday");
    assert!(written > 0 && outputs.iter().all(|output| output.status.success()), "{outputs:?}");
    let again = esker_cluster(cluster.nodes[0].settings.addresses.http, &["checkpoint", "monday"]);
    assert!(!again.status.success(), "{again:?}");
    let mut copies = Vec::new();
    for node in &mut cluster.nodes {
        node.kill();
        let (data, addresses) = (node.data().join("checkpoints/monday"), Addresses::free());
        copies.push(Settings { data, addresses, join: Vec::new(), ..node.settings.clone() });
    }
    let first = copies[0].addresses.peer;
    copies[1..].iter_mut().for_each(|settings| settings.join = vec![first]);
    cluster.nodes = copies.into_iter().map(Process::start).collect();
    cluster.heal();
    for key in 0..written {
        let node = &cluster.nodes[key % 3];
        assert_eq!(node.say(&format!("GET key{key}")).unwrap().text(), key.to_string());
    }
}

#[test]
fn nodes_with_the_same_join_form_a_cluster() {
    let scratch = tempfile::tempdir().unwrap();
    let places: Vec<Addresses> = (0..3).map(|_| Addresses::free()).collect();
    let join: Vec<_> = places.iter().map(|place| place.peer).collect();
    let start = |(number, addresses): (usize, &Addresses)| {
        let data = scratch.path().join(format!("node{number}"));
        Process::start(Settings { addresses: *addresses, join: join.clone(), ..Settings::new(data) })
    };
    // A node that cannot join reports which addresses it has tried.
    let mut nodes = vec![start((2, &places[2]))];
    nodes[0].until("say what is missing", |node| {
        node.log().contains(&format!("{} cannot be reached", places[1].peer))
    });
    assert!(http(&nodes[0], "/readyz").1.contains("is of no cluster yet"));
    nodes.extend(places.iter().enumerate().take(2).map(start));
    for node in &mut nodes {
        node.until("know all", |node| info(node, "cluster_known_nodes").as_deref() == Some("3"));
    }
    assert_eq!(nodes[0].say("SET key value").unwrap(), ok());
    assert_eq!(nodes[2].say("GET key").unwrap().text(), "value");
}

#[test]
fn a_node_that_joined_by_mistake_gets_no_part_of_the_ring() {
    let mut cluster = Cluster::start(4);
    // A member whose gossip has not arrived yet is shown as down, although nobody has declared it so.
    for node in &mut cluster.nodes {
        node.until("hear all", |node| info(node, "cluster_nodes_down").as_deref() == Some("0"));
    }
    let mut trial = cluster.nodes.pop().unwrap();
    trial.kill();
    cluster.nodes[0].until("see one down", |node| info(node, "cluster_nodes_down").as_deref() == Some("1"));
    assert_eq!(cluster.nodes[0].say("SET key value").unwrap(), ok());
    assert_eq!(info(&cluster.nodes[0], "cluster_known_nodes").as_deref(), Some("3"));
    let mut trial = Process::spawn(trial.settings.clone());
    assert_ne!(trial.ends(), Some(0));
    assert!(trial.last_words().contains("goes on without it"), "{}", trial.log());
    cluster.heal();
}

#[test]
fn a_minority_reports_that_it_has_no_quorum() {
    let mut cluster = Cluster::start(3);
    assert_eq!(cluster.nodes[0].say("SET key value").unwrap(), ok());
    cluster.nodes[0].until("let one go", |node| http(node, "/safe-to-stop").0 == 200);
    cluster.nodes[1].kill();
    cluster.nodes[0].until("let no other go", |node| http(node, "/safe-to-stop").0 == 503);
    assert_eq!(http(&cluster.nodes[0], "/readyz").0, 200, "two of three answer");
    cluster.nodes[2].kill();
    cluster.nodes[0].until("not be ready", |node| http(node, "/readyz").0 == 503);
    println!("  {}", http(&cluster.nodes[0], "/readyz").1);
    // A restarted node is ready before it has seen the others. Otherwise a rolling start would wait forever.
    cluster.restart(0);
    cluster.nodes[0].until("be ready", |node| http(node, "/readyz").0 == 200);
    cluster.restart(1);
    cluster.restart(2);
    cluster.heal();
    cluster.nodes[1].until("let one go", |node| http(node, "/safe-to-stop").0 == 200);
}
