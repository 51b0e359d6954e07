//! A session token keeps a client from reading old values at level ONE.

use super::cluster::Cluster;

#[test]
fn a_replica_that_missed_a_write_does_not_answer_its_session() {
    let mut cluster = Cluster::start_with(2, &["--level=ONE", "--request-timeout=1s"]);
    cluster.nodes[0]
        .until("take a write", |node| !node.say("EK.SET key old LEVEL ALL").unwrap().text().contains(' '));
    cluster.nodes[1].kill();
    let token_of =
        |line: &str| cluster.nodes[0].say(line).unwrap().text().split(' ').next().unwrap().to_owned();
    let tokens = [token_of("EK.SET key new SESSION 0"), token_of("EK.GET key SESSION 0")];
    cluster.nodes[0].kill();
    cluster.restart(1);
    cluster.nodes[1].until("read alone", |node| node.say("GET key").unwrap().text() == "old");
    for token in &tokens {
        let answer = cluster.nodes[1].say(&format!("EK.GET key SESSION {token}")).unwrap().text();
        assert!(answer.starts_with("TIMEOUT"), "{answer}");
    }
    cluster.restart(0);
    cluster.nodes[1].until("read the write", |node| {
        node.say(&format!("EK.GET key SESSION {}", tokens[0])).unwrap().text().ends_with(" new")
    });
    assert!(cluster.nodes[1].say("EK.GET key SESSION 12").unwrap().text().contains("no session token"));
}

/// By default, gRPC clients refuse an answer whose headers have 8 KiB.
#[test]
fn a_token_stays_short_through_any_number_of_coordinators() {
    let mut cluster = Cluster::start(3);
    assert_eq!(cluster.nodes[0].say("SET begin 1").unwrap().text(), "OK");
    cluster.heal();
    let mut token = "0".to_owned();
    for (round, node) in cluster.nodes.iter().enumerate() {
        let mut connection = node.connect().unwrap();
        for key in 0..64 {
            let answer = connection.say(&format!("EK.SET key{key} {round} SESSION {token}")).unwrap().text();
            token = answer.split(' ').next().unwrap().to_owned();
            assert!(token.len() < 7 << 10, "round {round}, key {key}: {} bytes", token.len());
        }
    }
    let mut connection = cluster.nodes[0].connect().unwrap();
    for key in 0..64 {
        let answer = connection.say(&format!("EK.GET key{key} LEVEL ONE SESSION {token}")).unwrap().text();
        assert_eq!(answer.split(' ').skip(2).collect::<Vec<_>>(), ["2"], "key {key}");
    }
}

#[test]
fn a_write_without_a_context_replaces_what_its_session_has_not_seen() {
    let cluster = Cluster::start(2);
    let mut connection = cluster.nodes[0].connect().unwrap();
    let answer = connection.say("EK.SET key first SESSION 0").unwrap().text();
    let token = answer.split(' ').next().unwrap();
    assert_eq!(cluster.nodes[1].say("SET key other").unwrap().text(), "OK");
    connection.say(&format!("EK.SET key last SESSION {token}")).unwrap();
    let values = connection.say("EK.GET key").unwrap().text();
    assert_eq!(values.split(' ').skip(1).collect::<Vec<_>>(), ["last"]);
}
