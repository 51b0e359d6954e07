//! Clusters of earlier releases are upgraded node by node. `tests/upgrade/run` builds the old binaries and
//! runs these tests.
//!
//! Afterwards the cluster must change like a new one: it elects another leader, gains a node and drains its
//! founder.

use super::cluster::{Cluster, esker, esker_cluster, http, info};
use super::collections::{add, contents, has_patches, scatter};
use super::growing::{drain, joins, members, own_id, wait_until_grown};
use super::process::{PATIENCE, Process, Settings};
use super::repair::{own_keys, repair, write_keys};
use std::path::PathBuf;

/// How many keys the test writes at each step.
const KEYS: usize = 500;

/// The path of the binary of a release.
fn binary_of(version: &str) -> PathBuf {
    let folder = std::env::var_os("RELEASED_BINARIES").expect("run this test by tests/upgrade/run");
    PathBuf::from(folder).join(format!("esker-{version}"))
}

/// Starts three nodes of a release.
fn start_old(version: &str, flags: &[&str]) -> Cluster {
    Cluster::start_at(3, |scratch, number| Settings {
        flags: flags.iter().map(|flag| flag.to_string()).collect(),
        binary: Some(binary_of(version)),
        ..Settings::new(scratch.join(format!("node{number}")))
    })
}

#[test]
#[ignore = "needs a binary of 0.1.2, which tests/upgrade/run builds"]
fn a_cluster_of_0_1_2_is_upgraded_while_its_collections_grow() {
    upgrade_while_collections_grow("0.1.2");
}

#[test]
#[ignore = "needs a binary of 0.1.3, which tests/upgrade/run builds"]
fn a_cluster_of_0_1_3_is_upgraded_while_its_collections_grow() {
    upgrade_while_collections_grow("0.1.3");
}

fn upgrade_while_collections_grow(version: &str) {
    let mut cluster = start_old(version, &["--conflicts=linearizable"]);
    let model = Cluster::start(1);
    let mut added = 0;
    let mut use_collections = |nodes: &mut [Process]| {
        for node in nodes {
            node.until("know that none is old", |node| {
                http(node, "/status").1.contains(r#""has_old_nodes":false"#)
            });
            // Scattered changes become patches, which a node of 0.1.2 must never meet.
            for node in [&*node, &model.nodes[0]] {
                scatter(node, added);
                add(node, added..added + KEYS);
            }
            added += KEYS;
            assert!(contents(node) == contents(&model.nodes[0]), "after {added} elements");
        }
    };
    use_collections(&mut cluster.nodes);
    for upgraded in 0..3 {
        cluster.nodes[upgraded].signal("TERM");
        assert_eq!(cluster.nodes[upgraded].ends(), Some(0));
        cluster.nodes[upgraded].settings.binary = None;
        cluster.restart(upgraded);
        cluster.heal();
        use_collections(&mut cluster.nodes);
    }
}

/// Starts a single node of this release, and gives it collections with patches.
fn with_patches() -> Cluster {
    let mut single = Cluster::start(1);
    single.nodes[0].until("know itself", |node| http(node, "/status").1.contains(r#""has_old_nodes":false"#));
    add(&single.nodes[0], 0..3 * KEYS);
    scatter(&single.nodes[0], 3 * KEYS);
    assert!(has_patches(&single.nodes[0]));
    single
}

#[test]
#[ignore = "needs a binary of 0.1.2, which tests/upgrade/run builds"]
fn no_patches_are_restored_or_adopted_beside_a_node_of_0_1_2() {
    let (source, mut cluster) = (with_patches(), start_old("0.1.2", &["--databases=default,old"]));
    let path = |name: &str| source.scratch.path().join(name).to_str().unwrap().to_owned();
    assert!(
        esker_cluster(source.nodes[0].settings.addresses.http, &["backup", &path("backup")]).status.success()
    );
    std::fs::write(path("export"), esker(&["scan", "--db", source.nodes[0].data().to_str().unwrap()]).stdout)
        .unwrap();
    let upgrade = |cluster: &mut Cluster, number: usize| {
        cluster.nodes[number].kill();
        cluster.nodes[number].settings.binary = None;
        cluster.restart(number);
        cluster.heal();
    };
    cluster.nodes[0].kill();
    let data = cluster.nodes[0].data().to_str().unwrap();
    assert!(esker(&["load", "--db", data, "--keyspace", "old", &path("export")]).status.success());
    upgrade(&mut cluster, 0);

    let (at, backup) = (cluster.nodes[0].settings.addresses.http, path("backup"));
    let commands = [["adopt", "old"], ["restore", &backup]];
    let old = cluster.nodes[1].settings.addresses.http;
    for (at, command) in [(at, &commands[0]), (at, &commands[1]), (old, &commands[1])] {
        let refused = esker_cluster(at, command);
        assert!(
            String::from_utf8_lossy(&refused.stderr).contains("upgrade and start all nodes"),
            "{refused:?}"
        );
        assert_eq!(cluster.nodes[1].say("DBSIZE").unwrap().text(), "0");
    }
    (1..3).for_each(|number| upgrade(&mut cluster, number));
    for command in commands.iter().rev() {
        let done = esker_cluster(at, command);
        assert!(done.status.success(), "{done:?}");
    }
    assert!(contents(&cluster.nodes[1]) == contents(&source.nodes[0]));
}

#[test]
#[ignore = "needs a binary of 0.1.2, which tests/upgrade/run builds"]
fn a_later_node_of_0_1_2_is_reported() {
    let mut cluster = with_patches();
    let binary = Some(binary_of("0.1.2"));
    cluster.nodes.push(Process::start(Settings { binary, ..joins(&cluster, "old") }));
    wait_until_grown(&mut cluster, 2);
    cluster.nodes[0].until("warn", |node| http(node, "/status").1.contains("older_release"));
    assert_eq!(cluster.nodes[0].say("HGET hash 20").unwrap().text(), (3 * KEYS).to_string());
}

#[test]
#[ignore = "needs a binary of 0.1.1, which tests/upgrade/run builds"]
fn nodes_of_0_1_1_share_a_long_list_with_upgraded_ones() {
    let mut cluster = start_old("0.1.1", &["--conflicts=linearizable"]);
    let (mut pushed, mut popped) = (0, 0);
    let mut use_list = |nodes: &[Process]| {
        for node in nodes {
            let say = |line: &str| node.say(line).unwrap().text();
            let elements: String = (pushed..pushed + KEYS).map(|n| format!(" {n}")).collect();
            pushed += KEYS;
            assert_eq!(say(&format!("RPUSH {{q}}{elements}")), (pushed - popped).to_string());
            assert_eq!([say("LPOP {q}"), say("KEYS *")], [&popped.to_string(), "{q}"]);
            popped += 1;
        }
    };
    use_list(&cluster.nodes);
    for upgraded in 0..3 {
        cluster.nodes[upgraded].signal("TERM");
        assert_eq!(cluster.nodes[upgraded].ends(), Some(0));
        cluster.nodes[upgraded].settings.binary = None;
        cluster.restart(upgraded);
        cluster.heal();
        let expected = format!(r#""has_old_nodes":{}"#, upgraded < 2);
        cluster.nodes[upgraded]
            .until("know the releases", |node| http(node, "/status").1.contains(&expected));
        assert_eq!(cluster.nodes[upgraded].say("PUBLISH channel text").unwrap().text(), "0");
        use_list(&cluster.nodes);
    }
}

#[test]
#[ignore = "needs a binary of 0.1.0, which tests/upgrade/run builds"]
fn a_cluster_of_0_1_0_is_upgraded_node_by_node() {
    upgrade_node_by_node("0.1.0");
}

#[test]
#[ignore = "needs a binary of 0.1.3, which tests/upgrade/run builds"]
fn a_cluster_of_0_1_3_is_upgraded_node_by_node() {
    upgrade_node_by_node("0.1.3");
}

fn upgrade_node_by_node(version: &str) {
    let mut cluster = start_old(version, &[]);
    let mut written = 0;
    let mut write = |nodes: &[Process], through: &[usize]| {
        for n in written..written + KEYS {
            let node = &nodes[through[n % through.len()]];
            assert_eq!(node.say(&format!("SET missed-{n} value-{n}")).unwrap().text(), "OK");
        }
        written += KEYS;
        written
    };
    write(&cluster.nodes, &[0, 1, 2]);
    for upgraded in 0..3 {
        let others: Vec<usize> = (0..3).filter(|node| *node != upgraded).collect();
        cluster.nodes[upgraded].signal("TERM");
        assert_eq!(cluster.nodes[upgraded].ends(), Some(0));
        write(&cluster.nodes, &others);
        cluster.nodes[upgraded].settings.binary = None;
        cluster.restart(upgraded);
        cluster.nodes[upgraded].until("be ready", |node| http(node, "/readyz").0 == 200);
        for node in &mut cluster.nodes {
            node.until("see all", |node| info(node, "cluster_nodes_down").as_deref() == Some("0"));
        }
        write(&cluster.nodes, &[0, 1, 2]);
        assert_eq!(cluster.nodes[upgraded].say(&format!("DEL missed-{upgraded}")).unwrap().text(), "1");
    }
    // The tables of 0.1.0 have no anti-entropy digests. Each node computes them before it compares its data
    // with other replicas.
    for node in &cluster.nodes {
        let said = repair(node);
        assert!(said.starts_with("all replicas are equal: "), "{said}");
    }
    let (all, founder) = (written, own_id(&cluster.nodes[0]));
    assert_eq!(leader(&cluster.nodes[2]).as_ref(), Some(&founder));
    cluster.nodes[0].kill();
    cluster.nodes[1].kill();
    assert_eq!(own_keys(&cluster.nodes[2], all), all - 3, "three keys were deleted");

    define_keyspace_without_founder(&mut cluster, &founder);
    let new = replace_founder_by_new_node(&mut cluster);
    cluster.nodes[0].until("read the new keyspace", |node| in_new_keyspace(node, "GET a", "b"));
    cluster.nodes.iter_mut().for_each(Process::kill);
    assert_eq!(own_keys(&new, all), all - 3, "the new node has every key that was not deleted");
}

#[test]
#[ignore = "needs a binary of 0.1.0, which tests/upgrade/run builds"]
fn a_node_joins_during_an_upgrade_of_0_1_0() {
    join_during_upgrade("0.1.0");
}

#[test]
#[ignore = "needs a binary of 0.1.1, which tests/upgrade/run builds"]
fn a_node_joins_during_an_upgrade_of_0_1_1() {
    join_during_upgrade("0.1.1");
}

#[test]
#[ignore = "needs a binary of 0.1.2, which tests/upgrade/run builds"]
fn a_node_joins_during_an_upgrade_of_0_1_2() {
    join_during_upgrade("0.1.2");
}

#[test]
#[ignore = "needs a binary of 0.1.3, which tests/upgrade/run builds"]
fn a_node_joins_during_an_upgrade_of_0_1_3() {
    join_during_upgrade("0.1.3");
}

/// The new node becomes a fourth replica of every key. Beside a node of 0.1.0, it waits for the end of the
/// upgrade.
fn join_during_upgrade(version: &str) {
    const ALL: usize = 20 * KEYS;
    let mut cluster = start_old(version, &["--replicas=4"]);
    write_keys(&cluster.nodes[0], 0..ALL - KEYS);
    let upgrade = |cluster: &mut Cluster, number: usize| {
        cluster.nodes[number].signal("TERM");
        assert_eq!(cluster.nodes[number].ends(), Some(0));
        cluster.nodes[number].settings.binary = None;
        cluster.restart(number);
        cluster.nodes[number].until("be ready", |node| http(node, "/readyz").0 == 200);
    };
    upgrade(&mut cluster, 0);
    cluster.heal();
    cluster.nodes.push(Process::start(joins(&cluster, "new")));
    write_keys(&cluster.nodes[1], ALL - KEYS..ALL);
    if version != "0.1.0" {
        wait_until_grown(&mut cluster, 4);
    }
    (1..3).for_each(|number| upgrade(&mut cluster, number));
    wait_until_grown(&mut cluster, 4);
    cluster.nodes[3].until("see the change end", |node| members(node).1);
    cluster.nodes[..3].iter_mut().for_each(Process::kill);
    assert_eq!(own_keys(&cluster.nodes[3], ALL), ALL);
}

/// Returns the id of the leader, according to `node`.
fn leader(node: &Process) -> Option<String> {
    let status: serde_json::Value = serde_json::from_str(&http(node, "/status").1).ok()?;
    status.pointer("/node/leader")?.as_str().map(str::to_owned)
}

/// Returns whether `node` answers `line` with `expected` in database 1.
fn in_new_keyspace(node: &Process, line: &str, expected: &str) -> bool {
    let mut connection = node.connect().unwrap();
    let mut answers =
        |line: &str, expected: &str| connection.say(line).is_ok_and(|said| said.text() == expected);
    answers("SELECT 1", "OK") && answers(line, expected)
}

/// Restarts node 1 with a new keyspace while the founder is down, and then restarts the founder. Only node 2
/// runs at the start. In 0.1.0, only the founder could define a keyspace.
fn define_keyspace_without_founder(cluster: &mut Cluster, founder: &str) {
    cluster.nodes[2].until("miss two", |node| info(node, "cluster_nodes_down").as_deref() == Some("2"));
    cluster.nodes[1].settings.flags.push("--databases=default,more".to_owned());
    cluster.restart(1);
    cluster.nodes[1].until("write to the new keyspace", |node| in_new_keyspace(node, "SET a b", "OK"));
    let successor = leader(&cluster.nodes[1]).unwrap();
    assert_ne!(successor, founder);

    cluster.restart(0);
    cluster.nodes[0].until("follow the new leader", |node| leader(node).is_some_and(|id| id != founder));
    cluster.nodes[0].until("know the new keyspace", |node| {
        esker_cluster(node.settings.addresses.http, &["keyspace", "more"]).status.success()
    });
}

/// Adds a fourth node, and then drains the founder. Returns the new node. Nodes 1 and 2 remain in `cluster`.
fn replace_founder_by_new_node(cluster: &mut Cluster) -> Process {
    let wait_until_stable = |cluster: &mut Cluster| {
        let count = cluster.nodes.len();
        wait_until_grown(cluster, count);
        for node in &mut cluster.nodes {
            node.until("see the change end", |node| members(node).1);
        }
    };
    let new = Process::start(joins(cluster, "new"));
    cluster.nodes.push(new);
    wait_until_stable(cluster);
    let founder = cluster.nodes.remove(0);
    let drained = drain(&founder);
    assert!(drained.status.success(), "{drained:?}");
    wait_until_stable(cluster);
    cluster.nodes.pop().unwrap()
}

#[test]
#[ignore = "needs the binaries of all releases, which tests/upgrade/run builds"]
fn repairs_of_0_1_2_and_earlier_leave_an_encrypted_store_alone() {
    let scratch = tempfile::tempdir().unwrap();
    let dir = scratch.path().join("store");
    let db = esker::Db::builder().encryption_key([1; 32]).open(&dir).unwrap();
    db.put("in a table", "").and_then(|()| db.flush()).and_then(|()| db.put("in the log", "")).unwrap();
    db.close().unwrap();
    let files = || {
        let paths = std::fs::read_dir(&dir).unwrap().map(|entry| entry.unwrap().path());
        std::collections::BTreeMap::from_iter(paths.map(|path| (path.clone(), std::fs::read(path).unwrap())))
    };
    for lost in ["nothing", "KEYS", "MANIFEST", "CURRENT", ".wal"] {
        files()
            .keys()
            .filter(|path| path.to_str().unwrap().contains(lost))
            .for_each(|path| std::fs::remove_file(path).unwrap());
        let before = files();
        for version in ["0.1.0", "0.1.1", "0.1.2"] {
            for command in [&["repair"][..], &["put", "k", "v"]] {
                let mut old = std::process::Command::new(binary_of(version));
                let output = old.args(command).arg("--db").arg(&dir).output().unwrap();
                assert!(
                    output.status.code() == Some(2) && files() == before,
                    "without {lost}: {version} {output:?}"
                );
            }
        }
    }
}

#[test]
#[ignore = "needs the binaries of all releases, which tests/upgrade/run builds"]
fn restores_of_0_1_2_and_earlier_refuse_a_continuous_backup() {
    let scratch = tempfile::tempdir().unwrap();
    let backups = scratch.path().join("backups");
    let db = esker::Db::open(scratch.path().join("store")).unwrap();
    let backup = db.back_up_continuously(&backups, esker::tools::ContinuousOptions::new()).unwrap();
    backup.wait(PATIENCE).unwrap();
    db.put("only in the log archive", "").unwrap();
    backup.finish(PATIENCE).unwrap();
    for version in ["0.1.1", "0.1.2"] {
        let restored = scratch.path().join(version);
        let mut old = std::process::Command::new(binary_of(version));
        let output = old.args(["restore", "--db"]).args([&restored, &backups]).output().unwrap();
        assert!(String::from_utf8_lossy(&output.stderr).contains("version"), "{version}: {output:?}");
        assert!(!output.status.success() && !restored.join("CURRENT").exists(), "{version}: {output:?}");
    }
}
