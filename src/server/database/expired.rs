//! Removes the expired keys of a plain keyspace on disk, even if nobody writes.
//!
//! The engine hides an expired key at once, but removes and counts it only in a flush or a compaction. An idle server runs
//! neither. So this module starts a flush or a compaction when a key has expired.
//!
//! A small keyspace is compacted, which removes every expired key. A large one is only flushed: the engine rewrites its tables when
//! half of their bytes have expired.

use super::locks::Stripes;
use super::plain::PlainKeyspace;
use super::value::{millis_of, now_ms};
use esker::{CompactionStrategy, ReadOptions};
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

/// A keyspace of at most this many bytes is *small*: it is compacted to remove expired keys. A larger one is only flushed.
const SMALL_BYTES: u64 = 16 << 20;

/// How often the next expiry is compared with the clock.
const CHECK_EVERY: Duration = Duration::from_millis(500);

/// After each flush or compaction, the task pauses for the keyspace's size divided by this rate. The pause limits write
/// amplification: even a small flush may lead to a merge with most of the keyspace.
const BYTES_PER_SECOND: u64 = 256 << 10;

impl PlainKeyspace {
    /// Removes expired keys until the future is dropped.
    pub(crate) async fn remove_expired_keys(self: Arc<Self>) {
        // An in-memory cache counts its expired keys itself. FIFO compaction never merges, so extra flushes would pile up small
        // tables.
        let is_fifo = matches!(self.data.options().compaction, CompactionStrategy::Fifo { .. });
        if is_fifo || self.db.memory_usage().is_some() {
            return;
        }
        self.work(PlainKeyspace::note_stored_expiries).await;
        loop {
            tokio::time::sleep(CHECK_EVERY).await;
            if self.next_expiry.load(Ordering::Relaxed) <= now_ms() {
                let bytes = self.work(PlainKeyspace::remove_expired).await;
                tokio::time::sleep(Duration::from_secs(bytes / BYTES_PER_SECOND)).await;
            }
        }
    }

    /// Runs `work` on a blocking thread, and returns 0 if it fails. The error is not reported here, because clients get the same
    /// error when they read or write.
    async fn work(self: &Arc<Self>, work: fn(&PlainKeyspace) -> esker::Result<u64>) -> u64 {
        let keyspace = self.clone();
        tokio::task::spawn_blocking(move || work(&keyspace).unwrap_or(0)).await.unwrap_or(0)
    }

    /// Compacts a small keyspace, or flushes a large one. Returns the size of the keyspace before that.
    fn remove_expired(&self) -> esker::Result<u64> {
        // Writers lower `next_expiry` while they hold their key's lock. So with all locks held, each write is either visible
        // already, or will lower `next_expiry` after this reset.
        let held = self.locks.exclusive(Stripes::ALL);
        self.next_expiry.store(u64::MAX, Ordering::Relaxed);
        drop(held);
        // Scan before compacting. The scan skips expired keys, so in the opposite order both steps would miss a key that expires
        // between them.
        let bytes = self.note_stored_expiries()?;
        if bytes <= SMALL_BYTES { self.data.compact(..) } else { self.data.flush() }.map(|()| bytes)
    }

    /// If the keyspace is small, scans it and lowers `next_expiry` to the earliest expiry. Returns the size of the keyspace.
    fn note_stored_expiries(&self) -> esker::Result<u64> {
        let bytes = self.data.approximate_size(..)?;
        let mut cursor = self.data.cursor_with(&ReadOptions::new().fill_cache(false))?;
        let mut more = bytes <= SMALL_BYTES && cursor.seek_first()?;
        while more {
            self.note_expiry(cursor.expires_at().map(millis_of));
            more = cursor.next()?;
        }
        Ok(bytes)
    }

    /// Lowers `next_expiry` to `expires_at`, if that is earlier.
    pub(super) fn note_expiry(&self, expires_at: Option<u64>) {
        // Compare first, so that most writes need not modify the shared atomic.
        if let Some(at) = expires_at.filter(|at| *at < self.next_expiry.load(Ordering::Relaxed)) {
            self.next_expiry.fetch_min(at, Ordering::Relaxed);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::database::{Change, Expiry};
    use esker::testing::SimEnv;
    use esker::{Db, Durability};

    /// Creates a keyspace with one table, which holds a value of `bytes` bytes that never expires.
    fn keyspace(env: &SimEnv, bytes: u64) -> PlainKeyspace {
        let options =
            esker::KeyspaceOptions::new().compression(esker::ByLevel::all(esker::Compression::None));
        let db = Db::builder().env(Arc::new(env.clone())).keyspace_defaults(options).open("/db").unwrap();
        db.put("lasting", vec![0; bytes as usize]).and_then(|()| db.flush()).unwrap();
        PlainKeyspace::open(&db, "default", Durability::Buffered).unwrap()
    }

    fn set(keyspace: &PlainKeyspace, key: &[u8], at: u64) {
        let put = Change::Put(key.into(), Expiry::At(at));
        keyspace.modify::<_, esker::Error>(key, |_| Ok((put, ()))).unwrap();
    }

    #[test]
    fn a_small_keyspace_loses_a_key_that_expires_in_a_table() {
        let env = SimEnv::new();
        let (keyspace, later) = (keyspace(&env, 10_000), esker::Env::now_millis(&env) + 1000);
        let state = || (keyspace.db.stats().expired, keyspace.next_expiry.load(Ordering::Relaxed));
        set(&keyspace, b"later", later);
        set(&keyspace, b"past", 1);
        assert_eq!(state(), (0, 1));
        keyspace.remove_expired().unwrap();
        assert_eq!(state(), (1, later));
        env.advance(Duration::from_secs(1));
        keyspace.remove_expired().unwrap();
        assert_eq!(state(), (2, u64::MAX));
    }

    #[test]
    fn a_large_keyspace_is_not_rewritten() {
        let keyspace = keyspace(&SimEnv::new(), SMALL_BYTES + 1);
        // The new table overlaps the old one.
        for (key, at) in [(b"a", u64::MAX), (b"b", 1), (b"z", u64::MAX)] {
            set(&keyspace, key, at);
        }
        keyspace.remove_expired().unwrap();
        let stats = keyspace.db.stats();
        assert_eq!((stats.expired, stats.compaction_bytes), (1, 0));
    }
}
