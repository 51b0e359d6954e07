//! Restores to the last write before a change of a time to live or a FIFO limit.

use super::backed::{Backed, HOUR, PATIENCE};
use super::buckets::opened;
use super::{builder, contents};
use esker::KeyspaceOptions;
use esker::options::{ByLevel, CompactionStrategy};
use esker::testing::{CrashMode, SimEnv};
use esker::tools::{ContinuousOptions, RestoreWarning, Until};
use esker_tests::bucket::SimBucket;
use std::time::Duration;

fn brief() -> KeyspaceOptions {
    KeyspaceOptions::new().ttl(Duration::from_millis(1))
}

fn fifo() -> KeyspaceOptions {
    KeyspaceOptions::new().compaction(CompactionStrategy::Fifo { max_bytes: 1 << 20 })
}

fn change(backed: Backed, options: KeyspaceOptions) -> Backed {
    backed.db.keyspace_or_create("default", options).unwrap();
    backed
}

/// Ends the backup and the store. Opens the store with `options` while no backup runs, and then starts both.
fn restart(Backed { env, db, bucket, backup }: Backed, options: KeyspaceOptions) -> Backed {
    backup.finish(PATIENCE).and_then(|()| db.close()).unwrap();
    builder(&env).keyspace_options("default", options).open("store").unwrap().close().unwrap();
    Backed::start(env, &bucket, ContinuousOptions::new())
}

fn warnings(backed: &Backed, until: Until) -> Vec<RestoreWarning> {
    backed.report(until).unwrap().warnings
}

#[test]
fn a_restore_ends_before_the_change_unless_a_later_generation_is_chosen() {
    let changes: [fn(Backed) -> Backed; 4] = [
        |backed| change(backed, brief()),
        |backed| change(backed, fifo()),
        |backed| change(change(backed, brief()), KeyspaceOptions::new().ttl(HOUR)),
        |backed| restart(backed, brief()),
    ];
    for change in changes {
        let backed = Backed::new(ContinuousOptions::new());
        backed.put("sent").and_then(|()| backed.db.put("unsent", "v")).unwrap();
        let before = contents(&backed.db);
        let backed = change(backed);
        backed.wait();
        backed.put("later").unwrap();

        let changed = [RestoreWarning::LifetimesChanged { seqno: 2, generation: Some(1) }];
        let restored =
            backed.backups().restore_until(None, Until::Seqno(2), builder(&backed.env), "unchosen").unwrap();
        assert_eq!((restored.generation.number, restored.seqno), (1, 2));
        backed.env.advance(Duration::from_secs(1));
        assert_eq!(contents(&builder(&backed.env).open("unchosen").unwrap()), before);
        for until in [Until::Seqno(1), Until::Seqno(2), Until::Seqno(3), Until::End] {
            assert_eq!(warnings(&backed, until), []);
        }
        let from = |generation, to| {
            let builder = builder(&backed.env);
            let backups = backed.backups().accept_loss(generation == 2);
            backups.restore_until(Some(generation), Until::Seqno(2), builder, to).unwrap().warnings
        };
        assert_eq!((from(1, "old"), from(2, "new")), (vec![], changed.to_vec()));
        assert_eq!(contents(&builder(&backed.env).open("old").unwrap()), before);
    }
}

#[test]
fn a_restore_fails_if_the_state_before_the_change_is_missing() {
    let backed = Backed::new(ContinuousOptions::new());
    backed.db.ingest(|writer| writer.put("k", "v")).unwrap();
    let (seqno, backed) = (backed.db.seqno(), change(backed, brief()));
    backed.wait();
    let refused = backed.report(Until::Seqno(seqno)).unwrap_err();
    assert!(refused.to_string().contains("was narrowed after the write"), "{refused}");
}

#[test]
fn a_restore_keeps_a_limit_that_was_widened_after_its_last_write() {
    let backed = change(Backed::new(ContinuousOptions::new()), KeyspaceOptions::new().ttl(HOUR));
    backed.put("k").unwrap();
    let backed = change(backed, KeyspaceOptions::new().no_ttl());
    backed.wait();
    backed.backups().restore_until(None, Until::Seqno(1), builder(&backed.env), "wide").unwrap();
    assert_eq!(builder(&backed.env).open("wide").unwrap().options().ttl, None);
}

#[test]
fn a_restore_ends_before_the_change_also_if_a_power_loss_took_the_last_writes_before_the_change() {
    for is_read_only in [false, true] {
        let env = SimEnv::new();
        let (db, bucket) = (builder(&env).open("store").unwrap(), SimBucket::new(&env, 0));
        db.put("synced", "v").and_then(|()| db.sync()).unwrap();
        db.backup(bucket.place()).unwrap();
        db.put("lost", "v").unwrap();
        db.keyspace_or_create("default", fifo()).unwrap();

        let env = env.power_loss(CrashMode::LoseAll);
        let db = builder(&env).read_only(is_read_only).open("store").unwrap();
        assert_eq!(db.backup(bucket.place()).unwrap().generation.seqno, 1);
        let generation = |seqno, to| {
            opened(&env, &bucket)
                .restore_until(None, Until::Seqno(seqno), builder(&env), to)
                .unwrap()
                .generation
                .number
        };
        assert_eq!(generation(1, "one"), 1);
        if !is_read_only {
            // This write takes the number of the lost one, and follows the change.
            db.put("later", "v").unwrap();
            assert_eq!(db.backup(bucket.place()).unwrap().generation.seqno, 2);
            assert_eq!(generation(2, "two"), 3);
        }
    }
}

#[test]
fn other_options_new_keyspaces_and_restarts_give_no_warning() {
    let backed = change(Backed::new(ContinuousOptions::new()), KeyspaceOptions::new().ttl(HOUR));
    backed.put("k").unwrap();
    backed.db.create_keyspace("cache", brief()).unwrap();
    let backed = change(backed, KeyspaceOptions::new().format(ByLevel::all("plain".to_owned())));
    let backed = restart(backed, KeyspaceOptions::new().ttl(HOUR));
    backed.wait();
    let restored = backed.report(Until::Seqno(1)).unwrap();
    assert_eq!((restored.generation.seqno, restored.warnings), (1, vec![]));
}
