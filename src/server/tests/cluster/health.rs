//! Tests that every node reports what is wrong with any other.

use super::cluster::{Cluster, certify, flags, http};
use super::process::{Addresses, Process, Settings};
use super::ways_out::command;
use std::time::{SystemTime, UNIX_EPOCH};

#[test]
fn options_that_differ_from_the_cluster_are_reported_and_stop_no_restart() {
    let mut cluster = Cluster::start_with(2, &["--cluster-secret=ours"]);
    cluster.nodes[0].say("SET a b").unwrap();
    cluster.heal();
    let options =
        "--password secret --zone other --replicas 5 --conflicts last_write_wins --max-pair-bytes 2MiB";
    cluster.nodes[1].settings.flags.extend(options.split(' ').map(str::to_owned));
    cluster.restart(1);
    let own =
        ["`zone` is other, but the cluster goes by z1", "`replicas` is 5", "`conflicts` is last_write_wins"];
    let shared = ["gives all keys to clients without a password", "another `max-pair-bytes`"];
    for (node, texts) in [(0, shared.to_vec()), (1, [&own[..], &shared].concat())] {
        let has_all = |said: String| texts.iter().all(|text| said.contains(text));
        cluster.nodes[node].until("report all", |node| {
            has_all(command(node, &["status", "--user=secret"]).1) && has_all(node.log())
        });
        assert!(
            http(&cluster.nodes[node], "/metrics")
                .1
                .contains(r#"esker_problems{kind="option_differs",severity="warning"}"#)
        );
        cluster.nodes[node].until("allow a restart", |node| http(node, "/safe-to-stop").0 == 200);
    }
}

#[test]
fn no_node_may_stop_while_one_could_not_start_again_with_its_certificate() {
    let mut cluster = Cluster::start_at(2, |scratch, number| {
        let (shared, own) = (scratch.join("tls"), scratch.join(format!("cert{number}.pem")));
        if number == 0 {
            certify(&shared);
        }
        std::fs::copy(shared.join("127.0.0.1/cert.pem"), &own).unwrap();
        let mut flags = flags(&shared);
        flags[1] = own.display().to_string();
        flags.extend(["--tls-optional".to_owned(), "http".to_owned()]);
        let (data, addresses) = (scratch.join(format!("node{number}")), Addresses::free());
        Settings { addresses, flags, ..Settings::new(data) }
    });
    let may_stop = |node: &Process| http(node, "/safe-to-stop");
    cluster.nodes[0].until("be whole", |node| may_stop(node).0 == 200);
    let metrics = http(&cluster.nodes[0], "/metrics").1;
    let expiry =
        metrics.lines().find_map(|line| line.strip_prefix("esker_certificate_expiry_timestamp_seconds "));
    let days = (expiry.unwrap().parse::<u64>().unwrap()
        - SystemTime::now().duration_since(UNIX_EPOCH).unwrap().as_secs())
        / 86_400;
    assert!((800..825).contains(&days), "{days} days");
    let (file, good) = (cluster.scratch.path().join("cert1.pem"), cluster.scratch.path().join("cert0.pem"));
    std::fs::write(&file, "half").unwrap();
    cluster.nodes[0].until("know of the other's certificate", |node| {
        may_stop(node).1.contains("has no usable certificate")
    });
    assert!(may_stop(&cluster.nodes[1]).1.contains("cert1.pem"));
    std::fs::copy(good, file).unwrap();
    cluster.nodes[0].until("be whole again", |node| may_stop(node).0 == 200);
}
