//! Merge operators: what is recorded, what happens without the operator or when it fails, and how much work
//! reads take.

use esker::operator::{Append, Counter, MergeOperator, Set};
use esker::options::{ByLevel, Compression};
use esker::testing::SimEnv;
use esker::{Db, Error, Keyspace, KeyspaceOptions, Readable, Writable};
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};
use std::time::Duration;

fn open(env: &SimEnv) -> Db {
    Db::builder().env(Arc::new(env.clone())).open("store").unwrap()
}

fn with(db: &Db, operator: Arc<dyn MergeOperator>) -> esker::Result<Keyspace> {
    db.keyspace_or_create("merged", KeyspaceOptions::new().merge_operator(operator))
}

/// A counter of the program's own, which counts the operands that it is given.
#[derive(Default)]
struct Own(AtomicUsize);

impl MergeOperator for Own {
    fn name(&self) -> &str {
        "own"
    }

    fn merge(&self, key: &[u8], value: Option<&[u8]>, operands: &[&[u8]]) -> Result<Vec<u8>, String> {
        self.0.fetch_add(operands.len(), Relaxed);
        Counter.merge(key, value, operands)
    }
}

fn count(keyspace: &Keyspace, key: &str) -> Option<i64> {
    keyspace.get(key).unwrap().and_then(Counter::decode)
}

fn entries(keyspace: &Keyspace) -> u64 {
    keyspace.view().unwrap().tables().iter().map(|table| table.entries).sum()
}

#[test]
fn any_program_can_use_a_keyspace_with_a_built_in_operator_and_none_can_replace_it() {
    let env = SimEnv::new();
    with(&open(&env), Arc::new(Counter)).unwrap().merge("k", Counter::encode(i64::MAX)).unwrap();
    let db = open(&env);
    let merged = db.keyspace("merged").unwrap();
    merged.merge("k", Counter::encode(1)).unwrap();
    assert_eq!(count(&merged, "k"), Some(i64::MIN));
    let refused = with(&db, Arc::new(Append)).unwrap_err().to_string();
    assert!(
        refused.contains("has the operator `esker.counter`, and cannot take the operator `esker.append`"),
        "{refused}"
    );
    assert_eq!(
        merged.merge("k", "1").unwrap_err().to_string(),
        "operand: a counter has 8 bytes, not 1; make them with `Counter::encode`"
    );
    let expiring = merged.put_expiring("k", "", std::time::Duration::ZERO);
    assert!(matches!(expiring, Err(Error::Invalid { option: "expiry", .. })));
}

#[test]
fn a_program_without_the_operator_loses_no_operand() {
    let env = SimEnv::new();
    let merged = with(&open(&env), Arc::new(Own::default())).unwrap();
    merged.put("k", Counter::encode(10)).and(merged.put("plain", "value")).unwrap();
    for key in ["k", "k", "deleted"] {
        merged.merge(key, Counter::encode(1)).unwrap();
    }
    merged.delete_range("d".."e").unwrap();
    drop(merged);
    let db = open(&env);
    let merged = db.keyspace("merged").unwrap();
    merged.compact(..).unwrap();
    assert!(matches!(merged.get("k"), Err(Error::Unmergeable { key, .. }) if key == b"k"));
    assert!(matches!(merged.range(..).next(), Some(Err(Error::Unmergeable { .. }))));
    assert!(merged.merge("k", "").unwrap_err().to_string().contains("needs the merge operator `own`"));
    assert_eq!((merged.get("plain").unwrap().unwrap(), entries(&merged)), ("value".into(), 4));
    with(&db, Arc::new(Own::default())).unwrap();
    assert_eq!((count(&merged, "k"), count(&merged, "deleted")), (Some(12), None));
    merged.compact(..).unwrap();
    assert_eq!((count(&merged, "k"), entries(&merged)), (Some(12), 2));
}

#[test]
fn a_value_that_the_operator_refuses_fails_only_the_reads_of_its_key() {
    let merged = with(&open(&SimEnv::new()), Arc::new(Counter)).unwrap();
    merged.put("bad", "text").unwrap();
    for key in ["bad", "bad", "good"] {
        merged.merge(key, Counter::encode(1)).unwrap();
    }
    merged.compact(..).unwrap();
    let error = merged.get("bad").unwrap_err().to_string();
    assert!(
        error.starts_with("the operands of the key `bad` cannot be applied: a counter has 8 bytes, not 4"),
        "{error}"
    );
    assert_eq!((count(&merged, "good"), entries(&merged)), (Some(1), 3));
    merged.put("bad", Counter::encode(5)).unwrap();
    assert_eq!(count(&merged, "bad"), Some(5));
}

#[test]
fn a_counter_that_is_read_after_each_change_takes_linear_work() {
    let own = Arc::new(Own::default());
    let merged = with(&open(&SimEnv::new()), own.clone()).unwrap();
    for n in 1..=5000 {
        merged.merge("k", Counter::encode(1)).unwrap();
        assert_eq!(count(&merged, "k"), Some(n));
    }
    assert!(own.0.load(Relaxed) < 5000 * 8);
}

#[test]
fn a_set_is_the_same_wherever_its_operands_meet() {
    let operands = [Set::insert("b"), Set::insert(""), Set::remove("a"), Set::insert("a"), Set::remove("b")];
    for flushes in 0..1 << operands.len() {
        let merged = with(&open(&SimEnv::new()), Arc::new(Set)).unwrap();
        for (n, operand) in operands.iter().enumerate() {
            merged.merge("k", operand).unwrap();
            if flushes >> n & 1 == 1 {
                merged.flush().unwrap();
            }
        }
        assert_eq!(merged.get("k").unwrap().unwrap(), b"\0\x01a");
        assert!(merged.merge("k", "member").is_err() && merged.merge("k", [1, 5, 0]).is_err());
    }
}

#[test]
fn readers_that_are_behind_and_readers_of_their_own_operands_take_linear_work_too() {
    let (db, own) = (open(&SimEnv::new()), Arc::new(Own::default()));
    let (merged, long) = (with(&db, own.clone()).unwrap(), db.begin());
    for n in 0..500 {
        let behind = db.snapshot();
        (0..20).for_each(|_| merged.merge("k", Counter::encode(1)).unwrap());
        assert_eq!(count(&merged, "k"), Some(20 * n + 20));
        assert_eq!(behind.keyspace(&merged).get("k").unwrap().and_then(Counter::decode).unwrap_or(0), 20 * n);
        long.keyspace(&merged).merge("own", Counter::encode(1)).unwrap();
        assert_eq!(long.keyspace(&merged).get("own").unwrap().and_then(Counter::decode), Some(n + 1));
    }
    assert!(own.0.load(Relaxed) < 500 * 50);
}

#[test]
fn a_repair_takes_the_operands_of_a_lost_table_from_the_log_and_counts_none_twice() {
    for (lost, with_manifest) in (0..3).flat_map(|lost| [(lost, true), (lost, false)]) {
        let env = SimEnv::new();
        let db = open(&env);
        let merged = with(&db, Arc::new(Counter)).unwrap();
        db.put("keeps the log", "").and_then(|()| merged.merge("k", Counter::encode(5000))).unwrap();
        merged.delete_range(..).unwrap();
        for operands in [100, 10, 2] {
            (0..operands).for_each(|_| merged.merge("k", Counter::encode(1)).unwrap());
            merged.flush().unwrap();
        }
        let env = env.kill();
        let (tables, others): (Vec<_>, Vec<_>) =
            env.files().into_iter().partition(|(path, _)| path.ends_with(".sst"));
        let manifests = others
            .iter()
            .filter(|(path, _)| !with_manifest && (path.contains("MANIFEST") || path.ends_with(".mirror")));
        manifests
            .chain([&tables[lost]])
            .for_each(|(path, _)| esker::env::Env::remove_file(&env, path.as_ref()).unwrap());
        esker::tools::repair("store", esker::tools::RepairOptions::new().env(Arc::new(env.clone()))).unwrap();
        let merged = open(&env).keyspace("merged").unwrap();
        assert_eq!(count(&merged, "k"), Some(112), "table {lost}, with the MANIFEST: {with_manifest}");
        merged.compact(..).unwrap();
        assert_eq!(count(&merged, "k"), Some(112));
    }
}

#[test]
fn only_built_in_operators_may_have_a_name_that_begins_with_esker() {
    struct Named(&'static str);
    impl MergeOperator for Named {
        fn name(&self) -> &str {
            self.0
        }

        fn merge(&self, key: &[u8], value: Option<&[u8]>, operands: &[&[u8]]) -> Result<Vec<u8>, String> {
            Append.merge(key, value, operands)
        }
    }
    let db = open(&SimEnv::new());
    for name in ["esker.counter", "esker.mine"] {
        let options = KeyspaceOptions::new().merge_operator(Arc::new(Named(name)));
        let at_opening = Db::builder().keyspace_options("default", options.clone()).in_memory().err();
        for error in
            [at_opening, db.create_keyspace("k", options.clone()).err(), db.set_options(options).err()]
        {
            assert!(error.unwrap().to_string().ends_with(&format!("give `{name}` another name")));
        }
    }
    with(&db, Arc::new(Named("eskers"))).unwrap();
}

#[test]
fn many_counters_that_are_read_after_each_change_take_linear_work() {
    let own = Arc::new(Own::default());
    let merged = with(&open(&SimEnv::new()), own.clone()).unwrap();
    for round in 1..=32 {
        for key in (0..3000).map(|n| format!("user/{n}")) {
            merged.merge(&key, Counter::encode(1)).unwrap();
            assert_eq!(count(&merged, &key), Some(round));
        }
    }
    assert!(own.0.load(Relaxed) < 32 * 3000 * 5, "{} operands were applied", own.0.load(Relaxed));
}

#[test]
fn a_flush_leaves_no_long_chain_of_operands_above_a_short_value() {
    let set = with(&open(&SimEnv::new()), Arc::new(Set)).unwrap();
    set.merge("online", Set::insert("root")).and_then(|()| set.compact(..)).unwrap();
    for user in (0..5000u32).map(u32::to_be_bytes) {
        set.merge("online", Set::insert(user)).and(set.merge("online", Set::remove(user))).unwrap();
    }
    set.flush().unwrap();
    assert_eq!(Set::members(&set.get("online").unwrap().unwrap()).unwrap(), [b"root"]);
    assert!(set.approximate_size(..).unwrap() < 3000, "the removals are still there");

    // This operator cannot combine its operands, and a snapshot divides them.
    let db = open(&SimEnv::new());
    let merged = with(&db, Arc::new(Own::default())).unwrap();
    merged.put("k", Counter::encode(7)).and_then(|()| merged.flush()).unwrap();
    let add = || (0..1000).for_each(|_| merged.merge("k", Counter::encode(1)).unwrap());
    let ((), snapshot, ()) = (add(), db.snapshot(), add());
    merged.flush().unwrap();
    assert_eq!((count(&merged, "k"), entries(&merged)), (Some(2007), 3));
    assert_eq!(snapshot.keyspace(&merged).get("k").unwrap().and_then(Counter::decode), Some(1007));
}

#[test]
fn a_flush_replaces_a_chain_unless_a_part_of_its_result_expires_sooner_for_some_reader() {
    let minute = Duration::from_secs(60);
    for (past, is_replaced, later) in [
        ("other key expires", true, Some(1007)),
        ("has ttl", true, None),
        ("had ttl", true, Some(1007)),
        ("value expires", false, Some(1000)),
        ("value is older", false, None),
        ("value has ended", true, Some(1000)),
        ("snapshot sees value", false, Some(1000)),
    ] {
        let env = SimEnv::new();
        let db = open(&env);
        let set = |options| db.set_options(options).unwrap();
        match past {
            "other key expires" => db.put_expiring("other", "", minute).and(db.put("k", Counter::encode(7))),
            "value expires" => db.put_expiring("k", Counter::encode(7), minute),
            "had ttl" => {
                set(KeyspaceOptions::new().ttl(minute));
                db.put("other", "").unwrap();
                env.advance(2 * minute);
                set(KeyspaceOptions::new().no_ttl());
                db.put("k", Counter::encode(7))
            }
            _ => db.set_options(KeyspaceOptions::new().ttl(minute)).and(db.put("k", Counter::encode(7))),
        }
        .unwrap();
        set(KeyspaceOptions::new().merge_operator(Arc::new(Own::default())));
        db.flush().unwrap();
        env.advance(if past == "has ttl" { Duration::ZERO } else { minute / 2 });
        (0..1000).for_each(|_| db.merge("k", Counter::encode(1)).unwrap());
        let snapshot = (past == "snapshot sees value").then(|| db.snapshot());
        if snapshot.is_some() || past == "value has ended" {
            env.advance(minute * 3 / 4);
            set(KeyspaceOptions::new().no_ttl());
        }
        db.flush().unwrap();
        assert_eq!(entries(&db) < 1000, is_replaced, "{past}");
        env.advance(2 * minute);
        assert_eq!(count(&db, "k"), later, "{past}");
        assert!(snapshot.is_none_or(|then| then.get("k").unwrap().and_then(Counter::decode) == Some(1007)));
    }
}

#[test]
fn a_flush_does_not_write_a_long_value_again_for_a_few_operands() {
    let db = open(&SimEnv::new());
    let merged = with(&db, Arc::new(Append)).unwrap();
    merged.set_options(KeyspaceOptions::new().compression(ByLevel::all(Compression::None))).unwrap();
    merged.put("k", vec![1; 100_000]).and_then(|()| merged.flush()).unwrap();
    merged.merge("k", [7; 2000]).and_then(|()| merged.flush()).unwrap();
    assert!(db.stats().flush_bytes < 110_000);
    assert_eq!(merged.get("k").unwrap().unwrap().len(), 102_000);
}

#[test]
fn a_chain_that_must_stay_in_a_table_is_applied_once() {
    let (env, own) = (SimEnv::new(), Arc::new(Own::default()));
    let merged = with(&open(&env), own.clone()).unwrap();
    merged.set_options(KeyspaceOptions::new().ttl(Duration::from_secs(60))).unwrap();
    // It expires before the operands.
    merged.put("k", Counter::encode(0)).unwrap();
    env.advance(Duration::from_secs(10));
    (0..1000).for_each(|_| merged.merge("k", Counter::encode(1)).unwrap());
    merged.flush().unwrap();
    (0..10).for_each(|_| assert_eq!(count(&merged, "k"), Some(1000)));
    assert_eq!(own.0.load(Relaxed), 1000);
}
