//! A store with a subscription is opened again and again, and nothing is written.

use esker::testing::{CrashMode, Fault, SimEnv};
use esker::{Builder, Db};
use std::sync::Arc;

const STORE: &str = "store";

fn builder(env: &SimEnv) -> Builder {
    Db::builder().env(Arc::new(env.clone()))
}

/// A closed store with one change that is not confirmed. Returns its position.
fn subscribed(env: &SimEnv, is_flushed: bool) -> u64 {
    let db = builder(env).open(STORE).unwrap();
    let since = db.keep_changes("mirror").unwrap();
    db.put("row", "1").unwrap();
    if is_flushed {
        db.flush().unwrap();
    }
    db.close().unwrap();
    since
}

fn changes(db: &Db, since: u64) -> usize {
    let mut feed = db.changes(since).unwrap();
    std::iter::from_fn(|| feed.try_next().unwrap()).count()
}

#[test]
fn no_number_of_restarts_on_a_full_disk_uses_up_the_reserve() {
    for (is_flushed, is_killed) in [(false, false), (false, true), (true, false), (true, true)] {
        let mut env = SimEnv::new();
        env.set_capacity(Some(64 << 20));
        let since = subscribed(&env, is_flushed);
        env.set_capacity(Some(env.used_space()));
        let mut files = Vec::new();
        for _ in 0..300 {
            let db = builder(&env).open(STORE).unwrap();
            assert!(db.put("row", "2").unwrap_err().is_out_of_space());
            files.push(env.files().len());
            if is_killed {
                env = env.kill();
            }
        }
        assert_eq!(files[10], files[299]);
        let db = builder(&env).open(STORE).unwrap();
        assert_eq!(changes(&db, since), 1);
        db.release_changes("mirror").unwrap();
        db.clear().unwrap();
    }
}

#[test]
fn an_opening_that_passes_over_a_segment_may_end_at_any_call() {
    for is_flushed in [false, true] {
        let before = SimEnv::new();
        let since = subscribed(&before, is_flushed);
        // This subscription begins in the segment that goes.
        let later = builder(&before).open(STORE).unwrap().keep_changes("later").unwrap();
        for call in 0.. {
            let env = before.kill();
            env.fail_at(call, Fault::Stop);
            drop(builder(&env).open(STORE));
            for env in
                [env.kill(), env.power_loss(CrashMode::LoseAll), env.power_loss(CrashMode::Subset(call))]
            {
                let db = builder(&env).read_only(true).open(STORE).unwrap();
                assert_eq!((changes(&db, since), changes(&db, later)), (1, 0), "call {call}");
                db.checkpoint("copy").unwrap();
                assert_eq!(builder(&env).open("copy").unwrap().get("row").unwrap().unwrap(), b"1");
                drop(db);
                let db = builder(&env).open(STORE).unwrap();
                db.put("row", "2").and_then(|()| db.sync()).unwrap();
                assert_eq!((changes(&db, since), changes(&db, later)), (2, 1), "call {call}");
                assert!(db.verify().unwrap().is_intact());
            }
            if !env.is_stopped() {
                break;
            }
        }
    }
}
