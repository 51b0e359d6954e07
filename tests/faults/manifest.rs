//! An open store outlives a shortage while it writes its MANIFEST, and the removal of that file.

use crate::repair::{STORE, open_plainly, remove};
use esker::testing::{CrashMode, Fault, SimEnv};
use esker::{Db, KeyspaceOptions};
use std::time::Duration;

fn step(db: &Db) {
    while db.step_background().unwrap() {}
}

fn files(env: &SimEnv, part: &str) -> Vec<String> {
    env.files().into_iter().map(|(path, _)| path).filter(|path| path.contains(part)).collect()
}

/// A scrub that misses the mirror asks for a new MANIFEST.
#[test]
fn a_shortage_at_any_call_of_a_replacement_passes() {
    let options = || KeyspaceOptions::new().ttl(Duration::from_secs(1 << 20));
    for fault in [Fault::NoDescriptors, Fault::NoInodes, Fault::NoSpace] {
        let mut failures = 0;
        for call in 0..50 {
            let env = SimEnv::new();
            let db = open_plainly(&env);
            db.put("before", "").and_then(|()| db.sync()).unwrap();
            remove(&env, &files(&env, ".mirror")[0]);
            env.fail_from(env.calls() + call, fault);
            let _ = db.scrub_now().and_then(|_| db.step_background());
            if let Err(error) = db.create_keyspace("new", options()) {
                assert!(error.is_shortage(), "{fault:?} from call {call}: {error}");
                failures += 1;
                // The first attempt to go on meets the shortage too.
                env.advance(Duration::from_secs(60));
                let _ = db.step_background();
            }
            env.clear_faults();
            env.advance(Duration::from_secs(60));
            step(&db);
            db.scrub_now().unwrap();
            step(&db);
            db.keyspace_or_create("new", options())
                .unwrap()
                .put("after", "")
                .and_then(|()| db.sync())
                .unwrap();
            assert_eq!(["MANIFEST", ".mirror"].map(|part| files(&env, part).len()), [1, 1]);
            let db = open_plainly(&env.power_loss(CrashMode::LoseAll));
            assert!(
                db.contains_key("before").unwrap()
                    && db.keyspace("new").unwrap().contains_key("after").unwrap()
            );
        }
        assert!(failures > 2, "{fault:?}");
    }
}

#[test]
fn a_scrub_writes_a_removed_or_shortened_manifest_again() {
    let damages: [fn(&SimEnv, &str); 2] = [remove, |env, path| {
        let bytes = env.read_file(path).unwrap();
        env.write_file(path, &bytes[..bytes.len() / 2]).unwrap();
    }];
    for (part, damage) in ["CURRENT", "MANIFEST", ".mirror"].into_iter().flat_map(|p| damages.map(|d| (p, d)))
    {
        let env = SimEnv::new();
        let db = open_plainly(&env);
        db.put("key", "value").and_then(|()| db.flush()).unwrap();
        damage(&env, &files(&env, part)[0]);
        db.scrub_now().unwrap();
        step(&db);
        assert_eq!((db.scrub_stats().mended_files, files(&env, part).len()), (1, 1), "{part} of {STORE}");
        assert!(open_plainly(&env.power_loss(CrashMode::LoseAll)).contains_key("key").unwrap());
    }
}
