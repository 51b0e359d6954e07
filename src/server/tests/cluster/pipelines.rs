//! Tests of pipelines: many requests before the first reply.

use super::cluster::Cluster;
use super::connection::{Answer, request};
use super::process::Process;
use esker::layers::random::Random;
use esker_cluster::causality::Context;
use esker_cluster::formation::DEFAULT_KEYSPACE;
use esker_test_depth::by_depth;
use std::time::Duration;

/// The expected reply.
enum Expected {
    Exactly(Answer),
    /// A causal context, followed by this value.
    Context(Option<String>),
}

#[test]
fn pipelines_are_answered_in_order_and_see_their_own_writes() {
    let cluster = Cluster::start(3);
    let mut random = Random::new(11);
    for (round, node) in cluster.nodes.iter().cycle().take(by_depth(3, 9)).enumerate() {
        let mut values: Vec<Option<String>> = vec![None; 12];
        let (mut bytes, mut expected) = (Vec::new(), Vec::new());
        let mut say = |words: &[&str], answer: Option<Expected>| {
            bytes.extend(request(&words.iter().map(|word| word.as_bytes()).collect::<Vec<_>>()));
            expected.extend(answer.map(|answer| (words.join(" "), answer)));
        };
        let exactly = |answer| Some(Expected::Exactly(answer));
        let ok = || exactly(Answer::Word("OK".to_owned()));
        let shown = |value: &Option<String>| match value {
            Some(value) => Answer::Bytes(value.clone().into_bytes()),
            None => Answer::Nothing,
        };
        for number in 0..by_depth(400, 1200) {
            let which = random.below(12) as usize;
            let (key, value) = (format!("{round}-{which}"), format!("v{number}"));
            match random.below(13) {
                0..=3 => {
                    say(&["SET", &key, &value], ok());
                    values[which] = Some(value);
                }
                4..=6 => say(&["GET", &key], exactly(shown(&values[which]))),
                7 => {
                    // Deletes one key, or two keys of which one is named twice.
                    let next = (which + 1) % 12;
                    let mut gone = i64::from(values[which].take().is_some());
                    let other = format!("{round}-{next}");
                    let words: &[&str] = match random.below(2) {
                        0 => &["DEL", &key],
                        _ => {
                            gone += i64::from(values[next].take().is_some());
                            &["UNLINK", &key, &other, &key]
                        }
                    };
                    say(words, exactly(Answer::Integer(gone)));
                }
                8 => {
                    let (next, after) = ((which + 1) % 12, values[(which + 1) % 12].clone());
                    let both = Answer::List(vec![shown(&values[which]), shown(&after)]);
                    say(&["MGET", &key, &format!("{round}-{next}")], exactly(both));
                }
                9 => say(&["PING", &value], exactly(Answer::Bytes(value.clone().into_bytes()))),
                10 => {
                    let next = (which + 1) % 12;
                    let there = 2 * i64::from(values[which].is_some()) + i64::from(values[next].is_some());
                    let words = ["EXISTS", &key, &format!("{round}-{next}"), &key];
                    say(&words, exactly(Answer::Integer(there)));
                }
                11 => say(&["EK.GET", &key], Some(Expected::Context(values[which].clone()))),
                _ => {
                    // A command whose reply is suppressed is still executed.
                    say(&["CLIENT", "REPLY", "SKIP"], None);
                    say(&["SET", &key, &value], None);
                    values[which] = Some(value);
                }
            }
        }
        let mut connection = node.connect().unwrap();
        connection.send(&bytes).unwrap();
        for (at, (said, expected)) in expected.into_iter().enumerate() {
            let answer = connection.answer().unwrap();
            match expected {
                Expected::Exactly(wanted) => assert_eq!(answer, wanted, "round {round}, answer {at}: {said}"),
                Expected::Context(value) => {
                    let Answer::List(list) = &answer else {
                        panic!("round {round}, answer {at}: {said}: {answer:?}")
                    };
                    let values: Vec<String> = list[1..].iter().map(Answer::text).collect();
                    assert_eq!(
                        values,
                        value.into_iter().collect::<Vec<_>>(),
                        "round {round}, answer {at}: {said}"
                    );
                }
            }
        }
    }
}

#[test]
fn ready_replies_do_not_wait_for_slow_ones() {
    let mut cluster = Cluster::start(3);
    assert_eq!(cluster.nodes[0].say("SET a 1").unwrap(), Answer::Word("OK".to_owned()));
    cluster.nodes[2].kill();
    let mut connection = cluster.nodes[0].connect().unwrap();
    // At ALL the write waits for the dead node, or fails once the node is known to be down. The read before
    // it must not wait.
    let mut bytes = request(&[b"GET", b"a"]);
    bytes.extend(request(&[b"EK.SET", b"b", b"2", b"LEVEL", b"ALL"]));
    bytes.extend(request(&[b"GET", b"a"]));
    connection.send(&bytes).unwrap();
    assert_eq!(connection.answer().unwrap(), Answer::Bytes(b"1".to_vec()));
    assert!(matches!(connection.answer().unwrap(), Answer::Error(_)));
    assert_eq!(connection.answer().unwrap(), Answer::Bytes(b"1".to_vec()));
    // Clients that disconnect during a pipeline must not affect other clients.
    for _ in 0..50 {
        let mut leaver = cluster.nodes[0].connect().unwrap();
        leaver.send(&request(&[b"SET", b"c", b"3"]).repeat(100)).unwrap();
    }
    std::thread::sleep(Duration::from_millis(100));
    assert_eq!(cluster.nodes[1].say("SET d 4").unwrap(), Answer::Word("OK".to_owned()));
}

/// Sends all `commands` at once, and returns the text of each answer.
fn pipeline(node: &Process, commands: impl Iterator<Item = String>) -> Vec<String> {
    let encode = |line: String| request(&line.split(' ').map(str::as_bytes).collect::<Vec<_>>());
    let requests: Vec<Vec<u8>> = commands.map(encode).collect();
    let mut connection = node.connect().unwrap();
    connection.send(&requests.concat()).unwrap();
    requests.iter().map(|_| connection.answer().unwrap().text()).collect()
}

/// `DEL` reads a quorum before it writes, so a `SET` that ran beside it would be stored first. The counters
/// of one coordinator show the order of its writes.
#[test]
fn commands_with_one_hash_tag_keep_their_order() {
    let mut cluster = Cluster::start(2);
    assert_eq!(cluster.nodes[0].say("SET {order}:draft 1").unwrap().text(), "OK");
    cluster.heal();
    let commands = ["DEL {order}:draft", "SET {order}:state complete"].map(str::to_owned);
    assert_eq!(pipeline(&cluster.nodes[0], commands.into_iter()), ["1", "OK"]);
    let counter_of = |key: &str| {
        let answer = cluster.nodes[0].say(&format!("EK.GET {key}")).unwrap().text();
        let text = answer.split(' ').next().unwrap();
        Context::from_text(text, DEFAULT_KEYSPACE.context_key(key.as_bytes())).unwrap().clock().max_counter()
    };
    assert!(counter_of("{order}:draft") < counter_of("{order}:state"));
}

/// The node that has the hints is down, so the restarted node lacks the old values when it takes the new
/// ones.
#[test]
fn an_expiry_uncovers_no_value_that_the_coordinator_had_missed() {
    let mut cluster = Cluster::start(3);
    assert_eq!(cluster.nodes[0].say("SET begin 1").unwrap().text(), "OK");
    cluster.heal();
    let keys = || (0..200).map(|number| format!("key{number}"));
    let all_are =
        |answers: Vec<String>, wanted| assert!(answers.iter().all(|is| is == wanted), "{answers:?}");
    cluster.nodes[2].kill();
    all_are(pipeline(&cluster.nodes[0], keys().map(|key| format!("SET {key} old"))), "OK");
    cluster.nodes[0].kill();
    cluster.restart(2);
    cluster.nodes[2].until("take writes", |node| node.say("SET begin 2").unwrap().text() == "OK");
    cluster.nodes[2].until("answer reads", |node| node.say("GET begin").unwrap().text() == "2");
    all_are(pipeline(&cluster.nodes[2], keys().map(|key| format!("SET {key} new PX 1"))), "OK");
    let last = format!("EXISTS {}", keys().collect::<Vec<_>>().join(" "));
    cluster.nodes[1].until("see all keys expire", |node| node.say(&last).unwrap().text() == "0");
}

#[test]
fn overlapping_writes_through_all_nodes_succeed_and_leave_a_value() {
    let mut cluster = Cluster::start(3);
    assert_eq!(cluster.nodes[0].say("SET hot first").unwrap().text(), "OK");
    cluster.heal();
    std::thread::scope(|scope| {
        for node in cluster.nodes.iter().cycle().take(12) {
            let mut connection = node.connect().unwrap();
            scope.spawn(move || {
                for _ in 0..by_depth(30, 300) {
                    assert_eq!(connection.say("SET hot later").unwrap().text(), "OK");
                    assert_eq!(connection.say("GET hot").unwrap().text(), "later");
                }
            });
        }
    });
}
