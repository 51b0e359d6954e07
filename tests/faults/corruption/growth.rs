//! A damaged table stays where it is, and the overwrites above it are still compacted with each other.

use super::STORE;
use esker::layers::random::Random;
use esker::options::CompactionStrategy;
use esker::testing::SimEnv;
use esker::{Db, KeyspaceOptions};
use std::sync::Arc;

/// The keys fill about five memtables.
const KEYS: u64 = 4000;
const VALUE_BYTES: usize = 500;
const ROUNDS: u64 = 25;

fn overwrite(db: &Db, random: &mut Random) {
    for key in 0..KEYS {
        db.put(key.reverse_bits().to_be_bytes(), random.bytes(VALUE_BYTES)).unwrap();
        if key % 100 == 0 {
            while db.step_background().unwrap() {}
        }
    }
}

fn tables(env: &SimEnv) -> Vec<(String, u64)> {
    env.files().into_iter().filter(|(path, _)| path.ends_with(".sst")).collect()
}

/// Damages the newest table of a store that `prepare` has written.
fn check(strategy: CompactionStrategy, prepare: impl Fn(&Db, &mut Random)) {
    let (env, mut random) = (SimEnv::new(), Random::new(1));
    let builder = Db::builder().env(Arc::new(env.clone())).memory_budget(2 << 20);
    let builder = builder.keyspace_defaults(KeyspaceOptions::new().compaction(strategy));
    let db = builder.clone().open(STORE).unwrap();
    prepare(&db, &mut random);
    db.close().unwrap();
    let before: u64 = tables(&env).iter().map(|(_, len)| len).sum();
    let (path, len) = tables(&env).into_iter().max().unwrap();
    env.flip(path, len / 2, 1).unwrap();
    let db = builder.pause_compaction("default").open(STORE).unwrap();
    db.scrub_now().unwrap();
    while db.step_background().unwrap() {}
    assert_eq!(db.unreadable_tables().len(), 1);
    db.resume_compaction().unwrap();

    let live = KEYS * VALUE_BYTES as u64;
    for round in 0..ROUNDS {
        overwrite(&db, &mut random);
        let grown = tables(&env).iter().map(|(_, len)| len).sum::<u64>().saturating_sub(before);
        assert!(grown < 8 * live, "{strategy}: {grown} bytes more in round {round}");
    }
    let written = db.stats().compaction_bytes;
    assert!(written < 8 * ROUNDS * live, "{strategy}: compactions have written {written} bytes");
}

#[test]
fn overwrites_above_a_damaged_table_in_l0_free_each_other() {
    for strategy in [CompactionStrategy::default(), CompactionStrategy::tiered()] {
        check(strategy, |db, random| {
            db.pause_compaction().unwrap();
            overwrite(db, random);
            db.flush().unwrap();
        });
    }
}

#[test]
fn overwrites_above_a_damaged_table_in_the_last_level_free_each_other() {
    for strategy in [CompactionStrategy::default(), CompactionStrategy::tiered()] {
        check(strategy, |db, random| {
            overwrite(db, random);
            db.compact(..).unwrap();
        });
    }
}
