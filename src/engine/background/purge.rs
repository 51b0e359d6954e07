//! Removes the expired keys of a keyspace from the disk, even if nobody writes. See
//! [`Keyspace::purge_expired_keys`](crate::Keyspace::purge_expired_keys).
//!
//! Reads hide an expired key at once, but only a flush or a compaction removes and counts it, and an idle
//! store runs neither. So a purge starts one when a key has expired. A small keyspace is compacted, which
//! removes every expired key. A large one is only flushed: its tables are rewritten when half of their bytes
//! have expired.

use super::flush::flush_keyspace;
use super::manual::compact_range;
use super::space::is_fifo;
use crate::error::Result;
use crate::keyspaces::KeyspaceState;
use crate::read::{Bounds, Cursor, ReadOptions};
use crate::store::Core;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

/// A keyspace of at most this many bytes is *small*.
const SMALL_BYTES: u64 = 16 << 20;

/// The shortest pause between two purges of a keyspace.
const MIN_PAUSE: Duration = Duration::from_millis(500);

/// A purge adds the keyspace's size divided by this rate to the pause. That limits write amplification: even
/// a small flush may lead to a compaction with most of the keyspace.
const BYTES_PER_SECOND: u64 = 256 << 10;

/// Whether the program has asked for purges of the keyspace.
pub(super) fn is_purged(keyspace: &KeyspaceState) -> bool {
    keyspace.purge_at.try_lock().is_none_or(|at| at.is_some())
}

/// Purges each of these keyspaces in which a key has expired, once. Returns whether there was any work.
pub(super) fn purge_due(core: &Core, keyspaces: &[Arc<KeyspaceState>]) -> bool {
    let (env, mut has_worked) = (&core.store.env, false);
    for keyspace in keyspaces {
        // The lock keeps other threads from the same purge.
        let Some(mut purge_at) = keyspace.purge_at.try_lock() else { continue };
        // FIFO compaction never joins runs, so extra flushes would pile up small tables.
        let Some(at) = purge_at.filter(|&at| at <= env.monotonic() && !is_fifo(keyspace)) else { continue };
        // Errors are not reported here, because reads and writes meet the same ones.
        let bytes = if at.is_zero() {
            // No writer has noted the expiries that were stored before the store was opened.
            drop(note_stored_expiries(core, keyspace));
            0
        } else if keyspace.next_expiry.load(Ordering::Relaxed) <= env.now_millis() {
            purge(core, keyspace).unwrap_or(0)
        } else {
            continue;
        };
        *purge_at = Some(env.monotonic() + MIN_PAUSE + Duration::from_secs(bytes / BYTES_PER_SECOND));
        has_worked = true;
    }
    has_worked
}

/// Compacts a small keyspace, or flushes a large one. Returns the size of the keyspace before that.
fn purge(core: &Core, keyspace: &Arc<KeyspaceState>) -> Result<u64> {
    // A writer lowers `next_expiry` under the commit lock, where it also takes its sequence number. So after
    // this wait, each write is either visible, or lowers `next_expiry` after the reset.
    keyspace.next_expiry.store(u64::MAX, Ordering::Relaxed);
    core.committer.wait_visible(core.committer.log_end_and_seqnos().2);
    // Scan before compacting. The scan skips expired keys, so in the opposite order both steps would miss a
    // key that expires between them.
    let bytes = note_stored_expiries(core, keyspace)?;
    flush_keyspace(core, keyspace)?;
    if bytes <= SMALL_BYTES && !keyspace.is_paused() {
        compact_range(core, keyspace, &Bounds::all(), &mut |_, _| true)?;
    }
    Ok(bytes)
}

/// If the keyspace is small, scans it and lowers `next_expiry` to the earliest expiry. Returns the size of
/// the keyspace.
fn note_stored_expiries(core: &Core, keyspace: &KeyspaceState) -> Result<u64> {
    let _survey = core.survey();
    let (state, point) = keyspace.begin_read(None, || core.committer.visible());
    let bytes = state.approximate_size(&Bounds::all())?;
    let mut cursor = Cursor::at(state, point, Bounds::all(), &ReadOptions::new().fill_cache(false));
    let mut more = bytes <= SMALL_BYTES && cursor.seek_first()?;
    while more {
        cursor.own_expiry().inspect(|&at| keyspace.note_expiry(at));
        more = cursor.next()?;
    }
    Ok(bytes)
}

#[cfg(test)]
#[cfg(not(loom))]
mod tests {
    use super::*;
    use crate::fs::simulated::SimEnv;
    use crate::options::{ByLevel, Compression};
    use crate::{Db, KeyspaceOptions};
    use std::time::SystemTime;

    const SECOND: Duration = Duration::from_secs(1);

    /// Creates a store with one table, which holds a value of `bytes` bytes that never expires.
    fn store(env: &SimEnv, bytes: u64) -> Db {
        let options = KeyspaceOptions::new().compression(ByLevel::all(Compression::None));
        let db = Db::builder().env(Arc::new(env.clone())).keyspace_defaults(options).open("/db").unwrap();
        db.put("lasting", vec![0; bytes as usize]).and_then(|()| db.flush()).unwrap();
        db
    }

    /// Lets time pass, and does all background work. Returns how many expired keys have been removed.
    fn expired_after(env: &SimEnv, db: &Db, time: Duration) -> u64 {
        env.advance(time);
        while db.step_background().unwrap() {}
        db.stats().expired
    }

    #[test]
    fn a_small_keyspace_loses_a_key_that_expires_in_a_table() {
        let env = SimEnv::new();
        let db = store(&env, 10_000);
        db.put_expiring("later", "", 3 * SECOND).unwrap();
        db.put_expiring("past", "", SystemTime::UNIX_EPOCH).unwrap();
        assert_eq!(expired_after(&env, &db, SECOND), 0, "nobody has asked for purges");
        db.purge_expired_keys();
        let expired = [Duration::ZERO, SECOND, SECOND].map(|time| expired_after(&env, &db, time));
        assert_eq!(expired, [0, 1, 2]);
        let compactions = db.stats().compactions;
        expired_after(&env, &db, SECOND);
        assert_eq!(db.stats().compactions, compactions, "nothing more expires");
    }

    #[test]
    fn a_key_that_was_stored_before_the_opening_is_purged() {
        let env = SimEnv::new();
        let db = store(&env, 10_000);
        db.put_expiring("later", "", SECOND).and_then(|()| db.close()).unwrap();
        let db = store(&env, 10_000);
        db.purge_expired_keys();
        assert_eq!([Duration::ZERO, SECOND].map(|time| expired_after(&env, &db, time)), [0, 1]);
    }

    #[test]
    fn purges_that_are_always_due_hold_up_neither_each_other_nor_compactions() {
        let env = SimEnv::new();
        let db = store(&env, 0);
        let purged = ["a", "b"].map(|name| db.create_keyspace(name, KeyspaceOptions::new()).unwrap());
        purged.iter().for_each(|keyspace| keyspace.purge_expired_keys());
        db.step_background().unwrap();
        for round in 1..=12 {
            for keyspace in &purged {
                keyspace.put_expiring("key", "", SECOND).unwrap();
            }
            db.put("lasting", [round as u8]).and_then(|()| db.keyspace("default")?.flush()).unwrap();
            env.advance(2 * SECOND);
            db.step_background().unwrap();
            assert_eq!(db.stats().expired, 2 * round);
        }
        let levels = db.stats().keyspaces.into_iter().flat_map(|keyspace| keyspace.levels);
        assert!(levels.map(|level| level.tables).sum::<u64>() < 8);
    }

    #[test]
    fn a_large_keyspace_is_not_rewritten() {
        let env = SimEnv::new();
        let db = store(&env, SMALL_BYTES + 1);
        db.purge_expired_keys();
        // The new table overlaps the old one.
        for (key, seconds) in [("a", 1000), ("b", 1), ("z", 1000)] {
            db.put_expiring(key, "", seconds * SECOND).unwrap();
        }
        assert_eq!([Duration::ZERO, SECOND].map(|time| expired_after(&env, &db, time)), [0, 1]);
        assert_eq!(db.stats().compaction_bytes, 0);
    }
}
