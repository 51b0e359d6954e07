//! The small tables of many keyspaces share files.

use esker::env::Env;
use esker::testing::SimEnv;
use esker::tools::{InspectOptions, RepairOptions, inspect, repair};
use esker::{Builder, Db, KeyspaceOptions};
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

const TENANTS: usize = 200;

fn builder(env: &SimEnv) -> Builder {
    Db::builder().env(Arc::new(env.clone()))
}

/// It does not compress, so a search of the files finds it.
fn value(tenant: usize, round: usize) -> String {
    format!("<{:016x}>", esker_table::random::Random::new((tenant * 1000 + round) as u64).next_u64())
}

/// Gives each tenant one more key, and flushes.
fn write_round(db: &Db, round: usize) {
    for tenant in 0..TENANTS {
        let keyspace = db.keyspace_or_create(&tenant.to_string(), KeyspaceOptions::new()).unwrap();
        keyspace.put(format!("key {round}"), value(tenant, round)).unwrap();
    }
    db.flush().unwrap();
}

/// The tenants that lack one of their keys.
fn incomplete(db: &Db, rounds: usize) -> Vec<usize> {
    let has = |tenant: usize, round| {
        let found =
            db.keyspace(&tenant.to_string()).and_then(|keyspace| keyspace.get(format!("key {round}")));
        found.is_ok_and(|found| found.as_deref() == Some(value(tenant, round).as_bytes()))
    };
    (0..TENANTS).filter(|&tenant| !(0..rounds).all(|round| has(tenant, round))).collect()
}

fn table_files(env: &SimEnv) -> Vec<PathBuf> {
    let names = env.read_dir("/db".as_ref()).unwrap().into_iter().filter(|name| name.ends_with(".sst"));
    names.map(|name| PathBuf::from("/db").join(name)).collect()
}

/// The file and the offset at which a table has this text.
fn find(env: &SimEnv, text: &str) -> Option<(PathBuf, usize)> {
    table_files(env).into_iter().find_map(|path| {
        let at =
            env.read_file(&path).unwrap().windows(text.len()).position(|bytes| bytes == text.as_bytes())?;
        Some((path, at))
    })
}

fn rest(env: &SimEnv, db: &Db) {
    for _ in 0..10 {
        env.advance(Duration::from_secs(10));
        while db.step_background().unwrap() {}
    }
}

#[test]
fn flushes_and_compactions_of_many_keyspaces_take_few_files_and_syncs() {
    let env = SimEnv::new();
    let db = builder(&env).open("/db").unwrap();
    write_round(&db, 0);
    let before = db.stats().fsyncs;
    (1..6).for_each(|round| write_round(&db, round));
    rest(&env, &db);
    let stats = db.stats();
    assert!(stats.compactions >= TENANTS as u64, "{}", stats.compactions);
    assert!(stats.fsyncs - before < 100, "{} syncs", stats.fsyncs - before);
    assert!(table_files(&env).len() <= 8, "{:?}", table_files(&env));
    drop(db);
    assert_eq!(incomplete(&builder(&env).open("/db").unwrap(), 6), [0; 0]);
}

#[test]
fn deleted_data_leaves_a_bundle_but_stays_for_those_who_read_it() {
    let env = SimEnv::new();
    let db = builder(&env).open("/db").unwrap();
    write_round(&db, 0);
    assert!([7, 8].iter().all(|&tenant| find(&env, &value(tenant, 0)).is_some()));
    let seventh = db.keyspace("7").unwrap();
    seventh.delete("key 0").and_then(|()| seventh.compact(..)).unwrap();
    assert_eq!(find(&env, &value(7, 0)), None);

    let reader = builder(&env).open_reader("/db").unwrap();
    let mut ranges = [db.keyspace("9").unwrap().range(..), reader.keyspace("10").unwrap().range(..)];
    db.drop_keyspace("8").unwrap();
    rest(&env, &db);
    reader.catch_up().unwrap();
    assert_eq!([incomplete(&db, 1), incomplete(&reader, 1)], [[7, 8], [7, 8]]);
    for (range, tenant) in ranges.iter_mut().zip(9..) {
        assert_eq!(&*range.next().unwrap().unwrap().1, value(tenant, 0).as_bytes());
    }
    drop(ranges);
    rest(&env, &db);
    assert_eq!((find(&env, &value(8, 0)), table_files(&env).len()), (None, 1));
}

#[test]
fn damage_in_a_bundle_costs_only_its_table() {
    let env = SimEnv::new();
    let db = builder(&env).open("/db").unwrap();
    write_round(&db, 0);
    db.keyspace("0").unwrap().compact(..).unwrap();
    drop(db);
    let (path, at) = find(&env, &value(7, 0)).unwrap();
    let mut bytes = env.read_file(&path).unwrap();
    bytes[at] ^= 1;
    env.write_file(&path, &bytes).unwrap();

    let db = builder(&env).open("/db").unwrap();
    let problems = db.verify().unwrap().problems;
    assert!(
        problems.len() == 1 && problems[0].to_string().contains(&format!("{}#", path.display())),
        "{problems:?}"
    );
    assert_eq!(incomplete(&db, 1), [7]);
    drop(db);

    let damaged = env.kill();
    let report = repair("/db", RepairOptions::new().env(Arc::new(damaged.clone()))).unwrap();
    assert_eq!((report.damaged_tables.len(), report.set_aside.len()), (1, 1));
    let db = builder(&damaged).open("/db").unwrap();
    assert!(db.verify().unwrap().is_intact() && incomplete(&db, 1).iter().all(|&tenant| tenant == 7));
}

#[test]
fn the_intact_tables_leave_a_damaged_bundle_and_background_work_ends() {
    let env = SimEnv::new();
    let db = builder(&env).open("/db").unwrap();
    write_round(&db, 0);
    drop(db);
    let (path, at) = find(&env, &value(7, 0)).unwrap();
    let mut bytes = env.read_file(&path).unwrap();
    bytes[at] ^= 1;
    env.write_file(&path, &bytes).unwrap();
    let db = builder(&env).open("/db").unwrap();
    db.drop_keyspace("8").unwrap();
    rest(&env, &db);
    db.compact(..).unwrap();
    db.drop_keyspace("7").unwrap();
    rest(&env, &db);
    assert!(!table_files(&env).contains(&path));
    assert_eq!(incomplete(&db, 1), [7, 8]);
}

#[test]
fn a_repair_without_a_manifest_finds_the_tables_by_their_headers() {
    let env = SimEnv::new();
    let db = builder(&env).open("/db").unwrap();
    (0..2).for_each(|round| write_round(&db, round));
    drop(db);
    let names = env.read_dir("/db".as_ref()).unwrap();
    for name in
        names.iter().filter(|name| ["MANIFEST", "mirror", "wal"].iter().any(|part| name.contains(part)))
    {
        env.remove_file(&PathBuf::from("/db").join(name)).unwrap();
    }
    repair("/db", RepairOptions::new().env(Arc::new(env.clone()))).unwrap();
    assert_eq!(incomplete(&builder(&env).open("/db").unwrap(), 2), [0; 0]);
}

#[test]
fn inspect_shows_each_table_of_a_bundle() {
    let dir = tempfile::tempdir().unwrap();
    let db = Db::open(dir.path()).unwrap();
    write_round(&db, 0);
    let paths = std::fs::read_dir(dir.path()).unwrap().map(|entry| entry.unwrap().path());
    let mut text = String::new();
    for path in paths.filter(|path| path.extension().is_some_and(|ending| ending == "sst")) {
        inspect(path, InspectOptions::new().entries(true), &mut |said| text += &said.to_string()).unwrap();
    }
    assert!((0..TENANTS).all(|tenant| text.contains(&value(tenant, 0))), "{text}");
}

#[test]
fn a_repair_from_a_part_of_the_manifest_brings_no_dead_table_back() {
    let env = SimEnv::new();
    let db = builder(&env).open("/db").unwrap();
    write_round(&db, 0);
    let seventh = db.keyspace("7").unwrap();
    seventh.delete("key 0").and_then(|()| seventh.compact_while(.., || true)).unwrap();
    // The next opening begins a MANIFEST that has never heard of the dead table.
    let env = env.kill();
    let db = builder(&env).open("/db").unwrap();
    let mut names = env.read_dir("/db".as_ref()).unwrap();
    names.retain(|name| name.contains("MANIFEST") || name.contains("mirror"));
    let paths = names.iter().map(|name| PathBuf::from("/db").join(name));
    let early = Vec::from_iter(paths.map(|path| (env.read_file(&path).unwrap(), path)));
    write_round(&db, 1);
    let env = env.kill();
    early.iter().for_each(|(bytes, path)| env.write_file(path, bytes).unwrap());
    assert!(find(&env, &value(7, 0)).is_some());
    assert!(repair("/db", RepairOptions::new().env(Arc::new(env.clone()))).unwrap().has_losses);
    assert_eq!(incomplete(&builder(&env).open("/db").unwrap(), 2), [7]);
}
