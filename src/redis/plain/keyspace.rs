//! [`PlainKeyspace`]: a keyspace with keys and values as the user wrote them, and a single copy.
//!
//! The engine stores the expiry of a key with its value, hides the value once it has expired, and removes it
//! from disk.
//!
//! A write is acknowledged once it is durable. It becomes visible shortly before, so a reply that shows it
//! waits too. Reads run on the thread of the connection: they take microseconds, and the number of LSM levels
//! limits how much they read from the device.

use super::scan;
use super::watch::{KeyWatch, Watches};
use crate::args::Args;
use crate::error_reply::{EVICTED, ErrorReply};
use crate::keyspace::{
    Cleared, KeyCounts, KeyLocks, Keyspace, Later, Local, Matches, PageList, PageSource, Pages, Put, Reach,
    Scan, ScanPage, Stripes, Transaction, Watch, Work, scan_on_thread, wait_for_store,
};
use crate::value::{StoredValue, is_collection, millis_of, time_of};
use esker::memory::Eviction;
use esker::{Commit, Db, Durability, ReadOptions, Readable, Slice, Writable, WriteBatch, WriteOptions};
use std::borrow::Cow;
use std::cell::RefCell;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, OnceLock};

/// The most pages that one batch removes.
const REMOVED_AT_ONCE: usize = 256;

thread_local! {
    /// The batch of blind writes keeps its memory from one pipeline to the next.
    static BLIND_WRITES: RefCell<WriteBatch> = RefCell::default();
}

/// A keyspace of the engine, with keys and values as the user wrote them. All connections to it must share
/// one of these or its clones, because it has the locks.
#[derive(Clone, Debug)]
pub struct PlainKeyspace {
    db: Db,
    data: esker::Keyspace,
    locks: Arc<KeyLocks>,
    watches: Arc<Watches>,
    /// Whether writes are refused. A writer checks this flag while it holds its key's lock. So once `close`
    /// has set the flag and taken every lock, no write is in progress.
    closed: Arc<AtomicBool>,
    why_closed: Arc<OnceLock<ErrorReply>>,
    options: WriteOptions,
    is_cache: bool,
    /// Whether the commits of transactions are deferred.
    defers: bool,
}

impl PlainKeyspace {
    /// Opens the keyspace of this name, and creates it if it does not exist.
    pub fn open(db: &Db, name: &str, durability: Durability) -> esker::Result<PlainKeyspace> {
        let data = match db.keyspace(name) {
            Err(esker::Error::NoSuchKeyspace { .. }) => db.create_keyspace(name, Default::default())?,
            other => other?,
        };
        Ok(PlainKeyspace {
            db: db.clone(),
            data,
            locks: Arc::default(),
            watches: Arc::default(),
            closed: Arc::default(),
            why_closed: Arc::default(),
            options: WriteOptions::new(durability),
            is_cache: db.memory_usage().is_some(),
            defers: false,
        })
    }

    /// Makes the commits of transactions [deferred](WriteOptions::deferred), as those of blind writes are.
    /// Then connections that run their requests before any [confirms](crate::PipelineWrites::confirm) share a
    /// write of the log, and a sync.
    #[must_use]
    pub fn deferring(self) -> PlainKeyspace {
        PlainKeyspace { defers: true, ..self }
    }

    /// The store.
    pub fn db(&self) -> &Db {
        &self.db
    }

    /// The engine's keyspace. Writes through it take no lock and break no watch.
    pub fn data(&self) -> &esker::Keyspace {
        &self.data
    }

    /// Refuses writes from now on, with the first reason that was ever given. Earlier writes are visible when
    /// this returns.
    pub fn close(&self, why: ErrorReply) {
        self.why_closed.get_or_init(|| why);
        self.closed.store(true, Ordering::Release);
        drop(self.locks.exclusive(Stripes::ALL));
    }

    /// Accepts writes again.
    pub fn reopen(&self) {
        self.closed.store(false, Ordering::Release);
    }

    /// Returns up to `most` keys for which `is_wanted` is true. May read all keys.
    pub fn keys_where(
        self: Arc<Self>,
        most: usize,
        is_wanted: impl Fn(&[u8]) -> bool + Send + 'static,
    ) -> Later<Vec<Vec<u8>>> {
        blocking(self, move |plain| {
            let mut keys = Vec::new();
            scan::visit(&plain.data, &[], &mut |at| {
                if keys.len() < most && is_wanted(at.key()) {
                    keys.push(at.key().to_vec());
                }
                keys.len() < most
            })?;
            Ok(keys)
        })
    }

    fn get_with(&self, key: &[u8], options: &ReadOptions) -> Result<Option<StoredValue>, ErrorReply> {
        let found = self.data.with(options).get_expiring(key)?;
        Ok(found.map(|(value, time)| StoredValue { value, expires_at: time.map(millis_of) }))
    }

    fn put_to(&self, batch: &mut WriteBatch, Put { key, value, expires_at }: Put<'_>) -> esker::Result<()> {
        match expires_at {
            None => batch.keyspace(&self.data).put(key, value),
            Some(at) => batch.keyspace(&self.data).put_expiring(key, value, time_of(at)),
        }
    }

    fn submit_pages(
        &self,
        fill: impl FnOnce(&mut WriteBatch) -> esker::Result<()>,
    ) -> Result<(), ErrorReply> {
        BLIND_WRITES.with_borrow_mut(|batch| {
            batch.clear();
            fill(batch)?;
            // Any stripe will do to order the write with `close`.
            let _held = self.locks.shared(Stripes::of([&[][..]].into_iter()));
            self.submit(batch, true).map(drop)
        })
    }

    /// Writes `batch` and makes it visible, without waiting for durability. If `is_deferred`, it becomes
    /// durable only on request, such as a call of [`Commit::begin`]. Blocks during a write stall, but first
    /// moves this thread's other tasks to another.
    fn submit(&self, batch: &WriteBatch, is_deferred: bool) -> Result<Commit, ErrorReply> {
        self.submit_if_kept(batch, &[], is_deferred)
    }

    /// The same, unless a cache has lost one of the `needed` keys.
    fn submit_if_kept(
        &self,
        batch: &WriteBatch,
        needed: &[&[u8]],
        is_deferred: bool,
    ) -> Result<Commit, ErrorReply> {
        if self.closed.load(Ordering::Acquire)
            && let Some(why) = self.why_closed.get()
        {
            return Err(why.clone());
        }
        let options = self.options.deferred(is_deferred);
        let submit = |options| match needed {
            [] => self.db.submit(batch, options),
            needed => self.data.submit_if_kept(batch, needed, options),
        };
        let submitted = match submit(options.no_stall(true)) {
            Err(esker::Error::Busy { .. }) => wait_for_store(|| submit(options)),
            other => other,
        };
        match submitted {
            Err(esker::Error::Conflict { key, .. }) => {
                // An expired header is back if the clock has gone back, and the command would meet it again.
                let mut deletion = WriteBatch::new();
                deletion.keyspace(&self.data).delete(key)?;
                self.submit(&deletion, true).and(Err(EVICTED))
            }
            other => Ok(other?),
        }
    }
}

/// Runs `work` on a blocking thread.
fn blocking<R: Send + 'static>(
    plain: Arc<PlainKeyspace>,
    work: impl FnOnce(&PlainKeyspace) -> esker::Result<R> + Send + 'static,
) -> Later<R> {
    Box::pin(async { Ok(scan_on_thread(move || work(&plain)).await??) })
}

impl PageSource for PlainKeyspace {
    fn read_page(&self, key: &[u8]) -> Result<Option<Slice>, ErrorReply> {
        Ok(self.data.get(key)?)
    }
}

/// Writes become durable in their order, so these need no wait.
impl Pages for PlainKeyspace {
    fn write_pages(&self, pages: &[(Vec<u8>, Slice)]) -> Result<(), ErrorReply> {
        self.submit_pages(|batch| {
            pages.iter().try_for_each(|(key, page)| batch.keyspace(&self.data).put(key, page))
        })
    }

    fn remove_pages(&self, keys: &[Vec<u8>]) -> Result<(), ErrorReply> {
        let delete = |keys: &[Vec<u8>]| {
            self.submit_pages(|batch| keys.iter().try_for_each(|key| batch.keyspace(&self.data).delete(key)))
        };
        keys.chunks(REMOVED_AT_ONCE).try_for_each(delete)
    }

    fn list_pages(&self, from: &[u8]) -> Result<PageList, ErrorReply> {
        Ok(scan::pages(&self.data, from)?)
    }
}

impl Keyspace for PlainKeyspace {
    fn evicts(&self) -> bool {
        self.is_cache
    }

    fn may_evict(&self, stored: &StoredValue) -> bool {
        self.db.memory_usage().is_some_and(|usage| match usage.eviction {
            Eviction::None => false,
            Eviction::ByExpiry => stored.expires_at.is_some(),
            _ => true,
        })
    }

    fn without_limit(&self) -> Option<Arc<dyn Keyspace>> {
        self.is_cache
            .then(|| Arc::new(PlainKeyspace { options: self.options.unlimited(true), ..self.clone() }) as _)
    }

    fn reach(&self) -> Reach<'_> {
        Reach::Local(self)
    }

    fn scan(self: Arc<Self>, scan: Scan) -> Later<ScanPage> {
        blocking(self, |plain| scan::page(&plain.data, scan))
    }

    /// Keys outside of the pattern's prefix are not read.
    fn keys(self: Arc<Self>, mut matches: Matches) -> Later<Matches> {
        blocking(self, |plain| {
            let prefix = matches.pattern.prefix().to_vec();
            scan::visit(&plain.data, &prefix, &mut |at| {
                at.key().starts_with(&prefix) && matches.offer(at.key())
            })?;
            Ok(matches)
        })
    }

    fn random_key(self: Arc<Self>, random: u64) -> Later<Option<Vec<u8>>> {
        blocking(self, move |plain| scan::random_key(&plain.data, random))
    }

    fn count(self: Arc<Self>) -> Later<KeyCounts> {
        blocking(self, |plain| scan::count(&plain.data))
    }

    fn clear(self: Arc<Self>) -> Result<Cleared, ErrorReply> {
        let _held = self.locks.exclusive(Stripes::ALL);
        // If a key cannot be read, it counts as existing.
        self.watches.touch_all(|key| !matches!(self.get(key), Ok(None)));
        let mut batch = WriteBatch::new();
        batch.keyspace(&self.data).delete_range(..)?;
        Ok(Cleared::Now(Some(self.submit(&batch, false)?)))
    }
}

impl Local for PlainKeyspace {
    fn get(&self, key: &[u8]) -> Result<Option<StoredValue>, ErrorReply> {
        self.get_with(key, &ReadOptions::default())
    }

    fn get_all(&self, keys: Args<'_>) -> Result<Vec<Option<StoredValue>>, ErrorReply> {
        let options = ReadOptions::new().snapshot(&self.db.snapshot());
        keys.iter().map(|key| self.get_with(key, &options)).collect()
    }

    fn pending_sync(&self, key: Option<&[u8]>) -> Option<Commit> {
        self.data.pending_sync(key)
    }

    fn syncs_writes(&self) -> bool {
        self.options.durability == Durability::Synced
    }

    fn put_all(&self, puts: &[Put<'_>]) -> Result<Option<Commit>, ErrorReply> {
        BLIND_WRITES.with_borrow_mut(|batch| {
            batch.clear();
            puts.iter().try_for_each(|put| self.put_to(batch, *put))?;
            let _held = self.locks.shared(Stripes::of(puts.iter().map(|put| put.key)));
            puts.iter().for_each(|put| self.watches.touch(put.key));
            self.submit(batch, true).map(Some)
        })
    }

    /// No client sees a change, so watches stay intact.
    fn remove_expired(&self, key: &[u8]) -> Result<bool, ErrorReply> {
        let _held = self.locks.exclusive(Stripes::of([key].into_iter()));
        if self.get(key)?.is_some() {
            return Ok(false);
        }
        let mut batch = WriteBatch::new();
        batch.keyspace(&self.data).delete(key)?;
        self.submit(&batch, true).map(|_| true)
    }

    fn watch(&self, key: &[u8]) -> Result<Watch, ErrorReply> {
        let _held = self.locks.exclusive(Stripes::of([key].into_iter()));
        Ok(Box::new(KeyWatch::new(&self.watches, key, self.get(key)?.is_some())))
    }

    fn transact(&self, keys: &[&[u8]], work: Work<'_>) -> Result<Option<Commit>, ErrorReply> {
        let _held = self.locks.exclusive(Stripes::of(keys.iter().copied()));
        let mut locked = Locked { plain: self, batch: WriteBatch::new(), needed: Vec::new(), refused: None };
        if !(work(&mut locked) && locked.has_changes()) {
            return Ok(None);
        }
        if let Some(error) = locked.refused {
            return Err(error.into());
        }
        let needed: Vec<&[u8]> = locked.needed.iter().map(Vec::as_slice).collect();
        self.submit_if_kept(&locked.batch, &needed, self.defers).map(Some)
    }
}

/// A transaction on keys whose stripes are locked.
struct Locked<'a> {
    plain: &'a PlainKeyspace,
    batch: WriteBatch,
    /// In a cache, the headers and pages that the changes rest on. Evictions take no locks.
    needed: Vec<Vec<u8>>,
    /// Why the batch has refused a change. Then none is written.
    refused: Option<esker::Error>,
}

impl Transaction for Locked<'_> {
    fn get(&mut self, key: &[u8]) -> Result<Option<StoredValue>, ErrorReply> {
        let stored = self.plain.get(key)?;
        if stored.as_ref().is_some_and(|stored| is_collection(&stored.value)) {
            self.rest_on(key);
        }
        Ok(stored)
    }

    fn rest_on(&mut self, key: &[u8]) {
        if self.plain.is_cache {
            self.needed.push(key.to_vec());
        }
    }

    fn put(&mut self, key: &[u8], value: Cow<'_, [u8]>, expires_at: Option<u64>) {
        if let Err(error) = self.plain.put_to(&mut self.batch, Put { key, value: &value, expires_at }) {
            self.refused.get_or_insert(error);
        }
        self.plain.watches.touch(key);
    }

    fn delete(&mut self, key: &[u8]) {
        let added = self.batch.keyspace(&self.plain.data).delete(key);
        if let Err(error) = added {
            self.refused.get_or_insert(error);
        }
        self.plain.watches.touch(key);
    }

    fn has_changes(&self) -> bool {
        !self.batch.is_empty() || self.refused.is_some()
    }

    fn is_intact(&mut self, key: &[u8], watch: &Watch) -> Result<bool, ErrorReply> {
        let is_there = self.get(key)?.is_some();
        Ok(watch
            .downcast_ref::<KeyWatch>()
            .is_some_and(|watch| watch.is_intact(&self.plain.watches, is_there)))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::keyspace::{PageKey, owner_of_page};
    use crate::value::MARK;

    #[test]
    fn a_header_is_not_written_once_a_cache_has_taken_its_pages() {
        let builder = Db::builder().key_owner(owner_of_page);
        let db = builder.in_memory_limited(100_000, Eviction::LeastRecentlyUsed).unwrap();
        let plain = PlainKeyspace::open(&db, "default", Durability::Buffered).unwrap();
        let (header, page) = ([MARK, b"h"].concat(), PageKey { owner: b"k", tree: 1, page: 1 }.encode());
        let write = |meanwhile: &dyn Fn()| {
            plain.write_pages(&[(page.clone(), Slice::new())]).unwrap();
            let mut work = |transaction: &mut dyn Transaction| {
                if transaction.get(b"k").unwrap().is_none() {
                    transaction.rest_on(&page);
                }
                meanwhile();
                transaction.put(b"k", Cow::Borrowed(&header), None);
                true
            };
            (plain.transact(&[b"k"], &mut work).err(), db.contains_key("k").unwrap())
        };
        let evict_all = || (0..1000u32).for_each(|i| db.put(i.to_be_bytes(), [0; 1000]).unwrap());
        let set_and_delete = || db.put("k", "").and_then(|()| db.delete("k")).unwrap();
        assert_eq!(write(&|| ()), (None, true));
        assert_eq!(write(&evict_all), (Some(EVICTED), false));
        assert_eq!(write(&set_and_delete), (Some(EVICTED), false));
    }
}
