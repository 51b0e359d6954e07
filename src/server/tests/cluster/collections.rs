//! Large collections on linearizable keyspaces: they go wherever their keys go.

use super::cluster::{Cluster, esker_cluster, http, info, printed};
use super::connection::Answer;
use super::growing::{drain, joins, members, wait_until_grown};
use super::process::Process;
use super::repair::repair;
use std::collections::BTreeSet;
use std::ops::Range;
use std::sync::atomic::{AtomicUsize, Ordering};

const FLAGS: [&str; 2] = ["--conflicts=linearizable", "--request-timeout=20s"];

#[track_caller]
fn say(node: &Process, line: &str) -> String {
    let answer = node.say(line).unwrap();
    assert!(!matches!(answer, Answer::Error(_)), "{}: {answer}", &line[..line.len().min(30)]);
    answer.text()
}

pub(crate) fn add(node: &Process, numbers: Range<usize>) {
    let pairs: String = numbers.clone().map(|n| format!(" {n} member-{n:020}")).collect();
    ["RPUSH list", "SADD {s}et", "HSET hash", "ZADD zset"]
        .iter()
        .for_each(|start| drop(say(node, &format!("{start}{pairs}"))));
    let script = "for n = ARGV[1], ARGV[2] do redis.call('xadd', '{s}tream', (n + 1) .. '-0', 'n', n) end";
    let (first, last) = (numbers.start.to_string(), (numbers.end - 1).to_string());
    let added =
        node.connect().unwrap().ask(&[b"EVAL", script.as_bytes(), b"0", first.as_bytes(), last.as_bytes()]);
    assert_eq!(added.unwrap(), Answer::Nothing);
}

pub(crate) fn contents(node: &Process) -> [String; 6] {
    [
        "LRANGE list 0 -1",
        "SMEMBERS {s}et",
        "HGETALL hash",
        "ZRANGE zset 0 -1",
        "XRANGE {s}tream - +",
        "DBSIZE",
    ]
    .map(|line| say(node, line))
}

fn grow(cluster: &mut Cluster, name: &str) {
    let mut settings = joins(cluster, name);
    settings.flags = FLAGS.map(str::to_owned).to_vec();
    cluster.nodes.push(Process::start(settings));
    wait_until_grown(cluster, cluster.nodes.len());
    cluster.nodes.iter_mut().for_each(|node| node.until("see the change end", |node| members(node).1));
}

#[test]
fn a_single_node_grows_and_repairs_moves_and_restores_keep_its_collections() {
    let (mut cluster, model) = (Cluster::start_with(1, &FLAGS), Cluster::start(1));
    let add_to_both = |node: &Process, numbers: Range<usize>| {
        add(node, numbers.clone());
        add(&model.nodes[0], numbers);
    };
    add_to_both(&cluster.nodes[0], 0..1500);
    grow(&mut cluster, "second");
    grow(&mut cluster, "third");
    assert_eq!(contents(&cluster.nodes[2]), contents(&model.nodes[0]));

    cluster.nodes[2].kill();
    add_to_both(&cluster.nodes[1], 1500..3000);
    cluster.restart(2);
    cluster.heal();
    repair(&cluster.nodes[0]);
    cluster.nodes[2].kill();
    // Without a server, the store can use only its own pages.
    let data = cluster.nodes[2].data().to_str().unwrap();
    let shown = printed(&super::cluster::esker(&["scan", "--db", data, "--format", "text"]));
    assert_eq!((shown.matches("member-").count(), shown.matches("XADD").count()), (4 * 3000, 3000));
    cluster.restart(2);
    cluster.heal();

    grow(&mut cluster, "fourth");
    let all = contents(&model.nodes[0]);
    cluster.nodes.iter().for_each(|node| assert_eq!(contents(node), all));
    assert!(drain(&cluster.nodes.remove(0)).status.success());
    assert_eq!(contents(&cluster.nodes[2]), all);

    let (backup, new) = (cluster.scratch.path().join("backup"), Cluster::start_with(2, &FLAGS));
    for (node, command) in [(&cluster.nodes[0], "backup"), (&new.nodes[0], "restore")] {
        let output = esker_cluster(node.settings.addresses.http, &[command, backup.to_str().unwrap()]);
        assert!(output.status.success(), "{output:?}");
    }
    add_to_both(&new.nodes[1], 3000..3600);
    assert_eq!(contents(&new.nodes[0]), contents(&model.nodes[0]));
}

#[test]
fn clients_of_all_nodes_share_a_queue_while_one_is_killed() {
    let mut cluster = Cluster::start_with(3, &FLAGS);
    say(&cluster.nodes[0], "SET ready 1");
    cluster.heal();
    // The long elements make many pages.
    let (done, padding) = (AtomicUsize::new(0), "x".repeat(400));
    let connections: Vec<_> = (0..9).map(|client| cluster.nodes[client % 3].connect().unwrap()).collect();
    let acknowledged: Vec<String> = std::thread::scope(|scope| {
        let (done, padding) = (&done, &padding);
        let start = |(client, mut connection): (usize, super::connection::Connection)| {
            scope.spawn(move || {
                let mut pushed = Vec::new();
                for n in 0..60 {
                    let job = format!("{client}-{n}-{padding}");
                    let Ok(answer) = connection.say(&format!("LPUSH {{q}}waiting {job}")) else { break };
                    if matches!(answer, Answer::Integer(_)) {
                        pushed.push(job);
                    }
                    (n % 2 == 1).then(|| connection.say("LMOVE {q}waiting {q}active RIGHT LEFT"));
                    done.fetch_add(1, Ordering::Relaxed);
                }
                pushed
            })
        };
        let clients: Vec<_> = connections.into_iter().enumerate().map(start).collect();
        while done.load(Ordering::Relaxed) < 250 {
            std::thread::sleep(std::time::Duration::from_millis(1));
        }
        cluster.nodes[1].kill();
        clients.into_iter().flat_map(|client| client.join().unwrap()).collect()
    });
    cluster.nodes[0].until("miss one", |node| info(node, "cluster_nodes_down").as_deref() == Some("1"));
    let both = ["waiting", "active"]
        .map(|list| say(&cluster.nodes[0], &format!("LRANGE {{q}}{list} 0 -1")))
        .join(" ");
    let jobs: BTreeSet<&str> = both.split(' ').collect();
    assert_eq!(jobs.len(), both.split(' ').count(), "a job is there twice");
    assert!(acknowledged.len() >= 240 && acknowledged.iter().all(|job| jobs.contains(&job[..])));
}

#[test]
fn pops_get_each_element_once_while_their_proposer_is_killed() {
    const ELEMENTS: usize = 40;
    let mut cluster = Cluster::start_with(3, &FLAGS);
    say(&cluster.nodes[0], "SET ready 1");
    cluster.heal();
    // Each node is the proposer of some of these.
    let queues: Vec<String> = (0..16).map(|queue| format!("{{{queue}}}queue")).collect();
    let elements: Vec<String> = (0..ELEMENTS).map(|n| n.to_string()).collect();
    queues
        .iter()
        .for_each(|queue| drop(say(&cluster.nodes[0], &format!("RPUSH {queue} {}", elements.join(" ")))));
    // The node looks at the releases of the others twice a second.
    std::thread::sleep(std::time::Duration::from_millis(600));
    cluster.nodes[0]
        .until("know that all are new", |node| http(node, "/status").1.contains(r#""has_old_nodes":false"#));
    let popped = AtomicUsize::new(0);
    std::thread::scope(|scope| {
        let mut clients = Vec::new();
        for queue in &queues {
            let (mut connection, popped, elements) =
                (cluster.nodes[0].connect().unwrap(), &popped, &elements);
            clients.push(scope.spawn(move || {
                let answers = (0..100 * ELEMENTS).map(|_| connection.say(&format!("LPOP {queue}")).unwrap());
                let taken = answers
                    .filter(|answer| !matches!(answer, Answer::Error(_)))
                    .take_while(|answer| *answer != Answer::Nothing);
                let taken = taken.inspect(|_| _ = popped.fetch_add(1, Ordering::Relaxed));
                assert_eq!(&taken.map(|answer| answer.text()).collect::<Vec<_>>(), elements);
            }));
        }
        while popped.load(Ordering::Relaxed) < 200 && !clients.iter().all(|client| client.is_finished()) {
            std::thread::sleep(std::time::Duration::from_millis(1));
        }
        cluster.nodes[1].kill();
    });
    // The receipts are hidden.
    assert_eq!([say(&cluster.nodes[0], "KEYS *"), say(&cluster.nodes[0], "DBSIZE")], ["ready", "1"]);
    cluster.nodes[0].kill();
    let data = cluster.nodes[0].data().to_str().unwrap();
    assert_eq!(printed(&super::cluster::esker(&["scan", "--db", data])).lines().count(), 1);
}
