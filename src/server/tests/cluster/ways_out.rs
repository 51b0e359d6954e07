//! Tests of the commands that end a state which the cluster cannot leave by itself. The simulation has many
//! more such states.

use super::cluster::{Cluster, esker_cluster, http, info, printed};
use super::growing::{joins, own_id, wait_until_grown};
use super::process::Process;

/// Runs `esker cluster` at a node. Returns whether it succeeded, and what it printed.
pub(super) fn command(at: &Process, arguments: &[&str]) -> (bool, String) {
    let output = esker_cluster(at.settings.addresses.http, arguments);
    (output.status.success(), printed(&output))
}

fn status(node: &Process) -> String {
    command(node, &["status"]).1
}

#[test]
fn the_last_node_of_three_goes_on_by_force_and_the_others_cannot_return() {
    let mut cluster = Cluster::start(3);
    cluster.nodes[0].say("SET a b").unwrap();
    cluster.nodes[2].until("be whole", |node| http(node, "/safe-to-stop").0 == 200);
    let mut ids = [own_id(&cluster.nodes[0]), own_id(&cluster.nodes[1])];
    ids.sort();
    let mut gone: Vec<Process> = cluster.nodes.drain(..2).collect();
    gone.iter_mut().for_each(Process::kill);
    let advice = format!("`esker cluster forget {} {} --force`", ids[0], ids[1]);
    cluster.nodes[0].until("advise to force", |node| status(node).contains(&advice));
    let (is_done, refusal) = command(&cluster.nodes[0], &["forget", &ids[0], &ids[1]]);
    assert!(!is_done && refusal.contains("100 % of the keys") && refusal.contains("--force"), "{refusal}");
    let (is_done, said) = command(&cluster.nodes[0], &["forget", &ids[0], &ids[1], "--force"]);
    assert!(is_done && said.contains("warning: only 1 of 3 members are up"), "{said}");
    assert_eq!(cluster.nodes[0].say("GET a").unwrap().text(), "b");
    let new = Process::start(joins(&cluster, "new"));
    cluster.nodes.push(new);
    wait_until_grown(&mut cluster, 2);
    assert_eq!(cluster.nodes[1].say("GET a").unwrap().text(), "b");
    // The two would be a majority of the old cluster.
    let mut returned: Vec<Process> = gone.iter().map(|node| Process::spawn(node.settings.clone())).collect();
    for node in &mut returned {
        assert_ne!(node.ends(), Some(0));
        assert!(node.last_words().contains("an operator took it out"), "{}", node.log());
    }
}

#[test]
fn a_drain_names_the_node_that_it_waits_for_and_can_be_cancelled() {
    let mut cluster = Cluster::start(4);
    cluster.nodes[0].say("SET a b").unwrap();
    cluster.heal();
    cluster.nodes[3].kill();
    cluster.nodes[2].until("miss one", |node| info(node, "cluster_nodes_down").as_deref() == Some("1"));
    let (at, down) = (cluster.nodes[2].settings.addresses.http, cluster.nodes[3].settings.addresses.peer);
    let drain = std::thread::spawn(move || esker_cluster(at, &["drain"]));
    let waits = format!("at {down}, which is down");
    cluster.nodes[2].until("name the node", |node| {
        status(node).lines().any(|line| line.contains("is to leave") && line.contains(&waits))
    });
    let (is_done, said) = command(&cluster.nodes[0], &["drain", "--cancel", &own_id(&cluster.nodes[2])]);
    assert!(is_done && said.contains("stays in the cluster"), "{said}");
    assert!(printed(&drain.join().unwrap()).contains("its drain was cancelled"));
    assert!(!status(&cluster.nodes[2]).contains("is to leave"));
}

#[test]
fn writes_that_only_lost_disks_had_are_not_dropped_in_silence() {
    let mut cluster = Cluster::start_with(3, &["--conflicts", "linearizable"]);
    cluster.nodes[0].say("SET n 0").unwrap();
    cluster.nodes[0].until("be whole", |node| http(node, "/safe-to-stop").0 == 200);
    cluster.nodes[0].kill();
    cluster.nodes[1]
        .until("count", |node| node.say("INCR n").is_ok_and(|answer| answer.text().parse::<u32>().is_ok()));
    for node in &mut cluster.nodes[1..] {
        node.kill();
        std::fs::remove_dir_all(node.data()).unwrap();
    }
    (0..3).for_each(|number| cluster.restart(number));
    for node in &mut cluster.nodes[1..] {
        node.until("advise to accept the loss", |node| status(node).contains("accept-loss"));
        node.until("know of the loss", |node| {
            let status = status(node);
            assert!(status.contains("accept-loss"), "the advice is gone again: {status}");
            status.contains("acknowledged writes may be gone")
        });
    }
    let id = own_id(&cluster.nodes[1]);
    let advice = format!("`esker cluster accept-loss {id}`");
    cluster.nodes[0].until("advise to accept the loss", |node| status(node).contains(&advice));
    assert_eq!(
        (http(&cluster.nodes[0], "/readyz").0, http(&cluster.nodes[0], "/safe-to-stop").0),
        (503, 503)
    );
    assert!(cluster.nodes[0].say("GET n").unwrap().text().contains("CLUSTERDOWN"));
    assert!(status(&cluster.nodes[1]).contains(&advice), "the advice stays");
    let (is_done, said) = command(&cluster.nodes[0], &["accept-loss", &id]);
    assert!(is_done, "{said}");
    cluster.heal();
    assert_eq!(cluster.nodes[0].say("GET n").unwrap().text(), "0");
}
