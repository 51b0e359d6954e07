//! What is durable by default, and when.

use esker::env::Background;
use esker::layers::random::Random;
use esker::memory::Pool;
use esker::testing::{CrashMode, Fault, SimEnv};
use esker::{Atomic, Builder, Db, Durability};
use std::sync::Arc;
use std::time::Duration;

const SECOND: Duration = Duration::from_secs(1);

fn open(builder: Builder, env: &SimEnv) -> esker::Result<Db> {
    builder.env(Arc::new(env.clone())).open("store")
}

fn survives(env: &SimEnv, key: &str) -> bool {
    open(Db::builder(), &env.power_loss(CrashMode::LoseAll)).unwrap().contains_key(key).unwrap()
}

fn rest(db: &Db, env: &SimEnv, time: Duration) {
    env.advance(time);
    while db.step_background().unwrap() {}
}

#[test]
fn a_transaction_is_synced_at_once_and_other_writes_within_a_second() {
    let env = SimEnv::new();
    let db = open(Db::builder(), &env).unwrap();
    db.transaction(|tx| tx.put("transaction", "")).unwrap();
    db.put("put", "").and_then(|()| db.insert_if_absent("atomic", "")).unwrap();
    assert_eq!(["transaction", "put", "atomic"].map(|key| survives(&env, key)), [true, false, false]);
    // Later writes do not put the sync off.
    for _ in 0..9 {
        db.put("later", "").unwrap();
        rest(&db, &env, SECOND / 10);
    }
    assert!(survives(&env, "put") && survives(&env, "atomic"));
    rest(&db, &env, SECOND);
    env.start_trace();
    (0..10).for_each(|_| rest(&db, &env, SECOND));
    let changes = Vec::from_iter(env.trace().into_iter().filter(|call| call.op.changes() || call.op.syncs()));
    assert!(changes.is_empty(), "an idle store does I/O: {changes:?}");
}

#[test]
fn the_log_of_memtables_that_are_flushed_in_time_is_not_synced() {
    let env = SimEnv::new();
    let db = open(Db::builder().memory_budget(16 << 20), &env).unwrap();
    env.start_trace();
    // A memtable is full after a quarter of a second.
    for number in 0..1000u32 {
        db.put(number.to_be_bytes(), [7; 20_000]).unwrap();
        rest(&db, &env, SECOND / 500);
    }
    let syncs = env.trace().into_iter().filter(|call| call.op.syncs());
    let logs =
        Vec::from_iter(syncs.map(|call| call.path).filter(|path| path.extension() == Some("wal".as_ref())));
    // Each segment is synced when it is created.
    assert!(logs.len() > 5 && logs.is_sorted_by(|a, b| a < b), "{logs:?}");
}

#[test]
fn flushes_put_off_no_write_for_longer_than_a_second() {
    const TICKS: usize = 10;
    for seed in 0..8 {
        let (env, mut random) = (SimEnv::new(), Random::new(seed));
        let db = open(Db::builder().memory_budget(1 << 20), &env).unwrap();
        let keyspaces =
            ["default", "other"].map(|name| db.keyspace_or_create(name, Default::default()).unwrap());
        let mut written = Vec::new();
        for tick in 0..6 * TICKS {
            let keyspace = &keyspaces[usize::from(random.below(2 + 4 * seed) == 0)];
            keyspace.put(tick.to_be_bytes(), vec![7; random.below(80_000) as usize]).unwrap();
            written.push(keyspace.name());
            rest(&db, &env, SECOND / TICKS as u32);
            let Some(old) = (tick + 2).checked_sub(TICKS) else { continue };
            let left = open(Db::builder(), &env.power_loss(CrashMode::LoseAll)).unwrap();
            let has_survived = left.keyspace(written[old]).unwrap().contains_key(old.to_be_bytes()).unwrap();
            assert!(has_survived, "seed {seed}, write {old}");
        }
        assert!(db.stats().flushes > 5);
    }
}

#[test]
fn the_builder_sets_the_durability_of_both_kinds() {
    let env = SimEnv::new();
    let db = open(Db::builder().durability(Durability::Buffered), &env).unwrap();
    db.transaction(|tx| tx.put("transaction", "")).unwrap();
    assert!(!survives(&env, "transaction"));
    rest(&db, &env, SECOND);
    assert!(survives(&env, "transaction"));
}

#[test]
fn a_layer_can_leave_the_syncs_to_the_system() {
    let env = SimEnv::new();
    let db = open(Db::builder().without_timed_syncs(), &env).unwrap();
    db.put("put", "").unwrap();
    rest(&db, &env, 10 * SECOND);
    assert!(!survives(&env, "put"));
}

#[test]
fn the_threads_of_a_store_and_of_a_pool_make_the_sync() {
    let pool = Pool::of_threads(2).unwrap();
    for builder in [Db::builder(), Db::builder().pool(&pool)] {
        let env = SimEnv::new().with_background(Background::Threads);
        let db = open(builder, &env).unwrap();
        db.put("put", "").unwrap();
        env.advance(SECOND);
        let is_synced = (0..6000).any(|_| {
            std::thread::sleep(SECOND / 100);
            survives(&env, "put")
        });
        assert!(is_synced);
    }
}

#[test]
fn a_full_disk_does_not_keep_earlier_writes_from_their_sync() {
    let env = SimEnv::new();
    let db = open(Db::builder().segment_bytes(4096), &env).unwrap();
    db.put("before", "").unwrap();
    env.fail_from(env.calls(), Fault::NoSpace);
    assert!(db.put("refused", [0; 5000]).unwrap_err().is_out_of_space());
    env.advance(SECOND);
    let _ = db.step_background();
    assert!(survives(&env, "before"));
}

#[test]
fn damage_in_the_last_record_of_an_idle_log_is_no_torn_end() {
    for durability in [Durability::Synced, Durability::Buffered] {
        let env = SimEnv::new();
        let db = open(Db::builder().durability(durability), &env).unwrap();
        db.put("order", "open").and_then(|()| db.put("order", "paid")).unwrap();
        rest(&db, &env, SECOND);
        for left in [env.kill(), env.power_loss(CrashMode::LoseAll)] {
            for (path, _) in left.files() {
                let bytes = left.read_file(&path).unwrap();
                if let Some(offset) = bytes.windows(4).position(|window| window == b"paid") {
                    left.flip(&path, offset as u64, 1).unwrap();
                }
            }
            assert!(open(Db::builder(), &left).unwrap_err().is_corruption());
        }
    }
}
