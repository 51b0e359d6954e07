//! Model checker tests of the commit pipeline: real commits, memtables and log, on a simulated device that
//! checks each step.

mod conflicts;
mod pages;
mod store;
mod watches;

use crate::batch::DEFAULT_KEYSPACE;
use crate::manifest::{SortedRun, Version};
use crate::options::Durability::{Buffered, Synced};
use crate::sync::std_lock;
use loom::thread;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use store::{Ground, Setup, Store};

/// Runs each function in `work` on its own thread (the last one on the main thread), and then runs `after`.
/// Repeats this for every interleaving with at most `preemptions` preemptions.
fn check<const N: usize>(preemptions: usize, setup: Setup, work: [fn(&Store); N], after: fn(&Store)) {
    let ground = Ground::new();
    let executions = Arc::new(AtomicUsize::new(0));
    let count = executions.clone();
    let mut model = loom::model::Builder::new();
    model.preemption_bound = Some(preemptions);
    model.max_branches = 10_000;
    model.check(move || {
        count.fetch_add(1, Ordering::Relaxed);
        let store = Arc::new(Store::new(&ground, setup));
        let Some((mine, others)) = work.split_last() else { return };
        let threads: Vec<_> = others
            .iter()
            .map(|&part| {
                let store = store.clone();
                thread::spawn(move || part(&store))
            })
            .collect();
        mine(&store);
        for thread in threads {
            thread.join().unwrap();
        }
        after(&store);
    });
    println!("{} executions", executions.load(Ordering::Relaxed));
}

fn buffered(store: &Store) {
    store.write(Buffered);
}

fn synced(store: &Store) {
    store.write(Synced);
}

/// Checks that every write was acknowledged and is in the log, at the cost of at most one write and one sync
/// each.
fn all_went_well(store: &Store) {
    let (acknowledged, refused) = *std_lock(&store.outcome);
    let (writes, syncs, idle) = store.log.calls();
    assert_eq!((store.log.records(), refused), (acknowledged, 0));
    // A record that is written while a sync begins cannot count on that one, although it may be covered.
    assert!(idle <= syncs.saturating_sub(1));
    assert!(writes <= acknowledged as u64 && syncs <= acknowledged as u64);
}

#[test]
fn loom_buffered_writes_are_written_once_acknowledged() {
    check(3, Setup::default(), [buffered, buffered], all_went_well);
    check(2, Setup::default(), [buffered, buffered, buffered], all_went_well);
}

#[test]
fn loom_synced_writes_are_synced_once_acknowledged() {
    check(3, Setup::default(), [synced, synced], all_went_well);
    check(2, Setup::default(), [synced, buffered], all_went_well);
    // In some interleavings, this record is written during a sync that does not cover it.
    let written_first: fn(&Store) = |store| {
        let committed = store.commit(Synced).unwrap();
        store.committer.write_to_os(committed.lsn).unwrap();
        store.committer.sync_to_device(committed.lsn).unwrap();
        store.log.assert_holds(committed.last_seqno, Synced);
    };
    check(3, Setup::default(), [synced, written_first], |store| assert_eq!(store.log.records(), 2));
}

/// The first write begins a lease. A record has 19 bytes at most.
#[test]
fn loom_records_in_place_are_acknowledged_without_holes() {
    let all_are_logged: fn(&Store) = |store| {
        assert_eq!(*std_lock(&store.outcome), (store.log.records(), 0));
        let (_, segment, offset) = store.committer.log_end();
        assert_eq!(store.committer.written_end(), Some((segment, offset)));
    };
    let two: fn(&Store) = |store| {
        store.write(Buffered);
        store.write(Buffered);
    };
    let mapped = Setup { ready_end: 1 << 20, ..Setup::default() };
    check(3, mapped, [buffered, two], all_are_logged);
    assert!(pages::HOLES.load(Ordering::Relaxed) > 0, "no record was ever filled before an earlier one");
    check(2, mapped, [synced, two], all_are_logged);
    // The third record does not fit into the pages, or into the segment.
    let two_records = crate::record::HEADER_LEN as u64 + 2 * 19;
    check(2, Setup { ready_end: two_records, ..mapped }, [two, two], all_are_logged);
    check(2, Setup { segment_bytes: 150, ..mapped }, [two, two], all_are_logged);
}

/// Each segment holds only one record here, so a sync must also cover all segments that were closed before
/// it.
#[test]
fn loom_a_sync_is_of_all_segments_that_were_left() {
    let setup = Setup { segment_bytes: 1, ..Setup::default() };
    let after: fn(&Store) = |store| {
        let (acknowledged, refused) = *std_lock(&store.outcome);
        assert_eq!((store.log.records(), refused), (acknowledged, 0));
        // The empty record after a sync of several segments may fill one too.
        assert!((acknowledged..=acknowledged + 1).contains(&store.log.segments()));
    };
    check(3, setup, [buffered, synced], after);
    check(2, setup, [synced, synced], after);
    check(1, setup, [buffered, synced, buffered], after);
}

/// Each segment holds two records, so the log can switch to a new segment while the previous one is being
/// synced. Records in the new segment must not claim that a part of the new segment is synced.
#[test]
fn loom_records_claim_nothing_of_another_segment() {
    let setup = Setup { segment_bytes: 150, ..Setup::default() };
    let two: fn(&Store) = |store| {
        drop(store.commit(Buffered));
        store.write(Synced);
    };
    check(2, setup, [two, two], |store| {
        assert_eq!((store.log.records(), store.log.segments()), (4, 2));
    });
}

/// Background work prepares the successor of a nearly full segment, unless writers need it first.
#[test]
fn loom_a_segment_is_created_in_the_background_or_by_who_needs_it() {
    static PREPARED: AtomicUsize = AtomicUsize::new(0);
    let setup = Setup { segment_bytes: 120, ..Setup::default() };
    let tend: fn(&Store) = |store| {
        // Loom does not know the flag that asks for a segment. The lock lets it run the writers first.
        drop(store.committer.state.lock());
        store.committer.prepare_next_segment().unwrap();
        let is_prepared = store.committer.log.prepared_segment().is_some();
        PREPARED.fetch_add(usize::from(is_prepared), Ordering::Relaxed);
    };
    let two: fn(&Store) = |store| {
        store.write(Buffered);
        store.write(Synced);
    };
    let after: fn(&Store) = |store| {
        let (acknowledged, refused) = *std_lock(&store.outcome);
        assert_eq!((store.log.records(), refused), (acknowledged, 0));
    };
    // There is space for two records, so only background work creates another segment.
    check(3, setup, [two, tend], after);
    check(2, setup, [buffered, synced, tend], after);
    assert!(PREPARED.swap(0, Ordering::Relaxed) > 0, "background work never prepared one");
    // There is no space for a third record.
    let three: fn(&Store) = |store| {
        store.write(Buffered);
        store.write(Buffered);
        store.write(Synced);
    };
    check(2, setup, [three, tend], |store| {
        assert_eq!(store.log.records(), 3);
        assert!(store.log.segments() > 1);
    });
    assert!(PREPARED.load(Ordering::Relaxed) > 0, "no writer ever found one prepared");
}

/// [`Store::write`] checks acknowledgements and errors as they happen. This checks that no writer is left
/// waiting, that a failure was reported, and that the store then accepts no more writes.
fn after_a_failure(store: &Store) {
    let (acknowledged, refused) = *std_lock(&store.outcome);
    let failed = store.log.failed();
    assert_eq!(refused > 0, failed, "{acknowledged} acknowledged");
    assert_eq!(store.commit(Buffered).is_err(), failed);
    assert!(acknowledged < 2 || !failed);
}

#[test]
fn loom_a_failed_write_fails_all_that_it_concerns() {
    for failing_write in [1, 2] {
        let setup = Setup { failing_write, ..Setup::default() };
        check(3, setup, [buffered, buffered], after_a_failure);
        check(3, setup, [synced, buffered], after_a_failure);
    }
}

#[test]
fn loom_a_failed_sync_fails_all_that_it_concerns() {
    for failing_sync in [1, 2] {
        let setup = Setup { failing_sync, ..Setup::default() };
        check(3, setup, [synced, synced], after_a_failure);
    }
}

/// The failing sync may be that of a closed segment.
#[test]
fn loom_a_segment_that_was_left_and_could_not_be_synced_ends_writing() {
    let setup = Setup { segment_bytes: 1, failing_sync: 1, ..Setup::default() };
    check(3, setup, [synced, buffered], |store| assert!(store.log.failed()));
}

/// In at least one interleaving, a single sync makes the writes of all three waiting writers durable.
#[test]
fn loom_syncs_are_shared() {
    static LARGEST: AtomicUsize = AtomicUsize::new(0);
    check(2, Setup::default(), [synced, synced, synced], |store| {
        all_went_well(store);
        LARGEST.fetch_max(store.log.largest_group(), Ordering::Relaxed);
    });
    assert_eq!(LARGEST.load(Ordering::Relaxed), 3);
    // A sync also covers records that no thread has written yet.
    check(2, Setup::default(), [|_| ()], |store| {
        let first = store.commit(Synced).unwrap();
        store.committer.write_to_os(first.lsn).unwrap();
        let second = store.commit(Synced).unwrap();
        store.committer.sync_to_device(first.lsn).unwrap();
        store.log.assert_holds(second.last_seqno, Synced);
    });
}

const SYNC_THREAD: fn(&Store) = |store| store.committer.run_sync_thread(|| ());

const SUBMIT_TWO: fn(&Store) = |store| {
    store.submit();
    store.submit();
    store.wait_called(2);
    store.committer.requests.stop();
};

/// Like [`SUBMIT_TWO`], but does not stop the sync thread after a failure. The thread must then exit by
/// itself.
const SUBMIT_TWO_AND_LEAVE: fn(&Store) = |store| {
    store.submit();
    store.submit();
    store.wait_called(2);
    if !store.log.failed() {
        store.committer.requests.stop();
    }
};

const SUBMIT_AND_WAIT: fn(&Store) = |store| {
    store.submit();
    store.wait_called(2);
    store.committer.requests.stop();
};

/// Only the sync thread syncs here. So a lost wake-up or callback shows as a deadlock.
#[test]
fn loom_every_callback_is_called_once() {
    let after: fn(&Store) = |store| {
        assert_eq!(*crate::sync::lock(&store.called.0), [true, true]);
        assert_eq!(store.log.records(), 2);
    };
    check(3, Setup::default(), [SYNC_THREAD, SUBMIT_TWO], after);
    check(2, Setup::default(), [SYNC_THREAD, Store::submit, SUBMIT_AND_WAIT], after);
}

/// Here only the failure ends the sync thread.
#[test]
fn loom_every_callback_is_told_of_a_failure() {
    for failing_sync in [1, 2] {
        let setup = Setup { failing_sync, ..Setup::default() };
        check(3, setup, [SYNC_THREAD, SUBMIT_TWO_AND_LEAVE], |store| {
            let called = crate::sync::lock(&store.called.0);
            assert_eq!(called.len(), 2);
            assert_eq!(called.contains(&false), store.log.failed());
        });
    }
}

/// Every visible write is already in the log's buffer. So a thread that reads the visible sequence number and
/// then syncs the log to its end has made all of these writes durable. Flushes rely on this.
#[test]
fn loom_what_is_visible_is_in_the_log() {
    check(
        3,
        Setup::default(),
        [
            |store| drop(store.commit(Buffered)),
            |store| {
                let visible = store.committer.visible();
                store.committer.sync_to_device(store.committer.log_end().0).unwrap();
                (1..=visible).for_each(|seqno| store.log.assert_holds(seqno, Synced));
            },
        ],
        |_| (),
    );
}

/// Closing makes every accepted write durable, and nothing is written afterwards.
#[test]
fn loom_nobody_writes_after_the_end() {
    check(
        3,
        Setup::default(),
        [buffered, |store| {
            let pause = store.committer.pause();
            store.committer.close_log(false).unwrap();
            store.committer.store.health.close();
            let end = store.log.len();
            drop(pause);
            store.log.step();
            (1..=store.log.records() as u64).for_each(|seqno| store.log.assert_holds(seqno, Synced));
            assert_eq!(store.log.len(), end);
        }],
        |store| {
            let (acknowledged, refused) = *std_lock(&store.outcome);
            assert_eq!((store.log.records(), acknowledged + refused), (acknowledged, 1));
            assert_eq!(store.committer.visible(), acknowledged as u64);
            (1..=acknowledged as u64).for_each(|seqno| store.log.assert_holds(seqno, Synced));
        },
    );
}

/// Returns all sequence numbers in the keyspace's memtables, and the highest sequence number in its tables.
fn contents(state: &crate::read::ReadState) -> (Vec<u64>, u64) {
    let mut seqnos = Vec::new();
    for memtable in state.memtables() {
        let mut cursor = memtable.cursor();
        let mut more = cursor.first();
        while more {
            seqnos.push(cursor.trailer().seqno());
            more = cursor.next();
        }
    }
    seqnos.sort_unstable();
    let in_tables = state.slots().map(|(_, slot)| slot.meta().max_seqno).max().unwrap_or(0);
    (seqnos, in_tables)
}

/// Seals the memtable and replaces it by a table.
const FLUSH: fn(&Store) = |store| {
    store.committer.seal(DEFAULT_KEYSPACE);
    let sealed = store.keyspace.sealed();
    let Some(last) = sealed.last() else { return };
    store.committer.wait_visible(last.seqno);
    let mut entries = 0;
    for sealed in &sealed {
        entries += sealed.mem.entries();
    }
    assert_eq!(entries, last.seqno, "the table would miss an entry");
    let mut version = Version::default();
    version.levels[0].runs = vec![SortedRun { id: 1, tables: vec![store.table(last.seqno)].into() }];
    store.keyspace.install(Arc::new(version), sealed.len());
};

/// A reader with a snapshot takes the visible sequence number first and then the read state. Every entry up
/// to that number must be in the state's memtables or table, even while the memtable is sealed and replaced
/// by a table.
const READ: fn(&Store) = |store| {
    let visible = store.committer.visible();
    let state = store.keyspace.read_state();
    let (seqnos, in_tables) = contents(&state);
    for seqno in in_tables + 1..=visible {
        assert!(seqnos.contains(&seqno), "{seqno} is not in {seqnos:?} nor in the table, {in_tables}");
    }
    // If the read state is taken first, only the newest entries may be missing.
    let until = store.committer.visible();
    let (seqnos, in_tables) = contents(&state);
    let mut next = in_tables + 1;
    for seqno in seqnos.into_iter().filter(|&seqno| seqno > in_tables && seqno <= until) {
        assert_eq!(seqno, next);
        next += 1;
    }
};

/// Every entry is in a memtable that readers see or in the table.
const AFTER_FLUSH: fn(&Store) = |store| {
    let (seqnos, in_tables) = contents(&store.keyspace.read_state());
    let missing = (in_tables + 1..=store.committer.visible()).find(|seqno| !seqnos.contains(seqno));
    assert_eq!(missing, None);
};

/// Sealing and flushing change the read state at the same time.
#[test]
fn loom_a_memtable_sealed_while_another_is_flushed_stays() {
    let seal_between: fn(&Store) = |store| {
        store.commit(Buffered).unwrap();
        store.commit(Buffered).unwrap();
        store.committer.seal(DEFAULT_KEYSPACE);
        store.commit(Synced).unwrap();
    };
    check(3, Setup::default(), [seal_between, FLUSH], AFTER_FLUSH);
}

/// The first memtable has room for one entry, and its writer may still be inserting that.
#[test]
fn loom_a_memtable_that_grows_keeps_every_entry() {
    let commit: fn(&Store) = |store| _ = store.commit(Buffered).unwrap();
    check(2, Setup { memtable_bytes: 100, ..Setup::default() }, [commit, commit, READ], AFTER_FLUSH);
}

#[test]
fn loom_readers_miss_nothing_while_the_memtable_is_sealed_and_flushed() {
    let two_writes: fn(&Store) = |store| {
        store.commit(Buffered).unwrap();
        store.commit(Synced).unwrap();
    };
    check(2, Setup::default(), [two_writes, FLUSH, READ], AFTER_FLUSH);
}
