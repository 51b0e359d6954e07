//! Large collections on linearizable keyspaces: they go wherever their keys go.

use super::cluster::{Cluster, esker_cluster, http, info, printed};
use super::connection::Answer;
use super::growing::{drain, joins, members, wait_until_grown};
use super::process::Process;
use super::repair::repair;
use esker_cluster::causality::Sibling;
use esker_cluster::store::{Offline, Record};
use esker_redis::is_patched_page;
use esker_redis::keyspace::is_page;
use esker_test_depth::by_depth;
use std::collections::BTreeSet;
use std::ops::Range;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};

const FLAGS: [&str; 2] = ["--conflicts=linearizable", "--request-timeout=20s"];

/// [`scatter`] changes one in this many fields.
const SCATTER_STEP: usize = 20;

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

/// Changes fields all over the hash that [`add`] has filled up to `fields`. Such changes wait in patches.
pub(crate) fn scatter(node: &Process, fields: usize) {
    let pairs: String =
        (0..=fields).step_by(SCATTER_STEP).map(|field| format!(" {field} {fields}")).collect();
    say(node, &format!("HSET hash{pairs}"));
}

/// Whether a node stores pages with patches.
pub(crate) fn has_patches(node: &Process) -> bool {
    let db = esker::Db::open_reader(node.data()).unwrap();
    let is_patched = |record: Record| {
        let value = record.set.newest().and_then(Sibling::bytes);
        is_page(&record.key) && value.is_some_and(|value| is_patched_page(&record.key, value))
    };
    Offline::of(&db).unwrap().records("default").map(Result::unwrap).any(is_patched)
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
        for node in [node, &model.nodes[0]] {
            add(node, numbers.clone());
            scatter(node, numbers.end);
        }
    };
    add_to_both(&cluster.nodes[0], 0..1500);
    grow(&mut cluster, "second");
    grow(&mut cluster, "third");
    assert!(has_patches(&cluster.nodes[2]));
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
    let members = 4 * 3000 - 3000 / SCATTER_STEP;
    assert_eq!((shown.matches("member-").count(), shown.matches("XADD").count()), (members, 3000));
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
    assert!(has_patches(&new.nodes[1]));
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
    let queues: Vec<String> =
        (0..8).flat_map(|queue| [format!("{{{queue}}}queue"), format!("queue{queue}")]).collect();
    let elements: Vec<String> = (0..ELEMENTS).map(|n| n.to_string()).collect();
    queues
        .iter()
        .for_each(|queue| drop(say(&cluster.nodes[0], &format!("RPUSH {queue} {}", elements.join(" ")))));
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

/// Adds so many members that the set needs pages. A list would stay short until the node knows that no member
/// is old.
fn add_paged(node: &Process, key: &str) {
    let members: String = (0..1000).map(|n| format!(" member-{n:020}")).collect();
    say(node, &format!("SADD {key}{members}"));
}

#[track_caller]
fn assert_whole(node: &Process, key: &str) {
    let members = say(node, &format!("SMEMBERS {key}")).matches("member").count();
    assert_eq!(members.to_string(), say(node, &format!("SCARD {key}")));
}

#[test]
fn a_flush_beside_writers_leaves_only_whole_collections() {
    let mut cluster = Cluster::start_with(3, &FLAGS);
    say(&cluster.nodes[0], "SET ready 1");
    cluster.heal();
    let keys: Vec<String> = (0..6).map(|key| format!("set{key}")).collect();
    for _ in 0..by_depth(3, 10) {
        keys.iter().for_each(|key| add_paged(&cluster.nodes[0], key));
        let (is_flushed, nodes) = (&AtomicBool::new(false), &cluster.nodes);
        std::thread::scope(|scope| {
            for (key, node) in keys.iter().zip(nodes.iter().cycle()) {
                let mut connection = node.connect().unwrap();
                scope.spawn(move || {
                    // Most of these change only the header.
                    for n in (0..).take_while(|_| !is_flushed.load(Ordering::Relaxed)) {
                        connection.say(&format!("SADD {key} member-{n}")).unwrap();
                    }
                });
            }
            let flushed = nodes[0].say("FLUSHDB");
            is_flushed.store(true, Ordering::Relaxed);
            assert_eq!(flushed.unwrap().text(), "OK");
        });
        keys.iter().zip(nodes.iter().cycle().skip(1)).for_each(|(key, node)| assert_whole(node, key));
    }
}

#[test]
fn a_join_that_stops_commands_says_so_and_one_command_mends_all_databases() {
    const REMEDY: &str = "`esker cluster keyspace --all --conflicts linearizable`";
    let mut cluster = Cluster::start(1);
    let at = cluster.nodes[0].settings.addresses.http;
    let mut other = cluster.nodes[0].connect().unwrap();
    assert_eq!(other.say("SELECT 1").unwrap().text(), "OK");
    assert_eq!(other.say("INCR visits").unwrap().text(), "1");
    say(&cluster.nodes[0], "SET plain string");
    let plan = printed(&esker_cluster(at, &["join", "--dry-run"]));
    assert!(plan.contains("in `default.1`, and a second node stops them") && plan.contains(REMEDY), "{plan}");

    cluster.nodes.push(Process::start(joins(&cluster, "second")));
    wait_until_grown(&mut cluster, 2);
    let refusal = other.say("INCR visits").unwrap().to_string();
    assert!(refusal.contains("`default.1`") && refusal.contains(REMEDY), "{refusal}");
    for node in &mut cluster.nodes {
        node.until("warn", |node| node.log().contains(REMEDY) && http(node, "/status").1.contains(REMEDY));
        node.until("see the change end", |node| members(node).1);
    }

    let changed = printed(&esker_cluster(at, &["keyspace", "--all", "--conflicts", "linearizable"]));
    assert_eq!(changed.matches("conflicts linearizable").count(), 2, "{changed}");
    assert_eq!(other.say("INCR visits").unwrap().text(), "2");
    cluster
        .nodes
        .iter_mut()
        .for_each(|node| node.until("stop warning", |node| !http(node, "/status").1.contains(REMEDY)));
}

#[test]
fn a_backup_that_lacks_a_page_says_so_and_removes_no_generation() {
    let mut cluster = Cluster::start(1);
    let (at, backup) = (cluster.nodes[0].settings.addresses.http, cluster.scratch.path().join("backup"));
    let back_up = || esker_cluster(at, &["backup", "--keep", "1", backup.to_str().unwrap()]);
    say(&cluster.nodes[0], &format!("RPUSH list{}", " element".repeat(2000)));
    assert!(back_up().status.success());

    cluster.nodes[0].kill();
    let db = esker::Db::builder().read_only(true).open(cluster.nodes[0].data()).unwrap();
    let stored =
        db.keyspaces().into_iter().flat_map(|name| db.keyspace(&name).unwrap().keys()).map(Result::unwrap);
    let page_in = |key: esker::Slice| (0..key.len()).map(|at| key[at..].to_vec()).find(|rest| is_page(rest));
    // The key of a separate value has more behind the page's key.
    let page = stored.filter_map(page_in).min_by_key(Vec::len).unwrap();
    drop(db);
    cluster.restart(0);
    assert_eq!(cluster.nodes[0].connect().unwrap().ask(&[b"DEL", &page]).unwrap(), Answer::Integer(1));

    let second = back_up();
    assert_eq!(second.status.code(), Some(1));
    assert!(String::from_utf8_lossy(&second.stderr).contains("the collection `list`"), "{second:?}");
    let first = esker_cluster(at, &["restore", "--dry-run", "--generation", "1", backup.to_str().unwrap()]);
    assert!(first.status.success(), "{first:?}");
}
