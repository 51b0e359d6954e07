//! [`Store`]: an open database.
//!
//! | part | what it is |
//! |---|---|
//! | this file | its families, and reads |
//! | [`open`], [`directory`] | opening, with the take-over; what is done to a store that is not open |
//! | [`writes`], [`upkeep`], [`ingests`], [`properties`] | its other calls |
//! | [`updates`], [`retention`] | reading the log, and keeping it for that |
//! | [`side_files`] | `LOG` and `OPTIONS` |

mod directory;
mod ingests;
mod open;
mod properties;
mod retention;
mod side_files;
mod updates;
mod upkeep;
mod writes;

pub use open::Access;
pub use properties::LiveFile;
pub(crate) use side_files::replace as replace_file;
pub use updates::Updates;

use crate::errands::Errands;
use crate::family::Family;
use crate::iterator::Iter;
use crate::listeners::Listeners;
use crate::lock;
use crate::options::{Options, ReadOptions};
use crate::quota::Share;
use crate::statistics::Timed;
use crate::status::{Code, Result};
use crate::threads::Threads;
use esker::layers::{KeptFiles, Origin};
use esker::{Db, Readable, Slice, Snapshot};
use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, PoisonError, RwLock, RwLockReadGuard};
use std::time::Instant;

/// An open store. Dropping it closes it, even if families, iterators or snapshots are left. A forked child
/// cannot use it.
#[derive(Debug)]
pub struct Store {
    db: Arc<Db>,
    origin: Origin,
    path: PathBuf,
    options: Options,
    is_writable: bool,
    /// Whether writes that ask for no log get one all the same.
    logs_all: bool,
    identity: String,
    /// The sequence number at the end of the take-over, if there was one.
    taken_over_at: Option<u64>,
    /// The sequence number of RocksDB's last write. No batch lies between this and `taken_over_at`.
    last_of_rocksdb: Option<u64>,
    default: Arc<Family>,
    /// By id.
    families: RwLock<BTreeMap<u32, Arc<Family>>>,
    kept_files: Mutex<Vec<KeptFiles>>,
    /// How often manual compactions were disabled, less how often they were enabled. RocksDB too only counts,
    /// and some programs enable them first.
    manual_pauses: Mutex<i32>,
    /// `None` unless it writes.
    threads: Mutex<Option<Threads>>,
    shares: Mutex<Vec<Share>>,
    listeners: Arc<Listeners>,
    /// The flushes and the compactions that nobody waits for.
    flushes: Errands,
    suggestions: Errands,
    /// Whether the options ask to keep the log for its readers.
    keeps_log: bool,
    retention: Mutex<Option<retention::Retention>>,
    has_unlogged: AtomicBool,
    /// Whether background work was cancelled, or the store is closing.
    is_stopping: Arc<AtomicBool>,
    is_closed: AtomicBool,
    /// Held while a family is created, dropped or changed.
    definitions: Mutex<()>,
}

impl Store {
    /// Lets threads share the store. Its [listeners](Options::listeners) are called from then on.
    pub fn shared(self) -> Arc<Store> {
        let store = Arc::new(self);
        store.listeners.begin(Arc::<Store>::downgrade(&store));
        store
    }

    /// The family `default`.
    #[inline]
    pub fn default_family(&self) -> &Arc<Family> {
        &self.default
    }

    /// Creates a family. In a store with a time to live, `ttl` is its own in seconds, or 0 for none.
    pub fn create_family(&self, name: &str, options: &Options, ttl: u64) -> Result<Arc<Family>> {
        self.check_writable().and_then(|()| options.check())?;
        let _one = lock(&self.definitions);
        let ttl = self.default.ttl.and(Some(ttl));
        let keyspace = self.db.create_keyspace(name, open::keyspace_options(options, ttl, true))?;
        let family = Family::new(&self.db, keyspace, options, ttl);
        family.change_options(|_| Ok(()))?;
        self.families.write().unwrap_or_else(PoisonError::into_inner).insert(family.id(), family.clone());
        self.record_options();
        Ok(family)
    }

    /// Drops a family with its data.
    pub fn drop_family(&self, family: &Family) -> Result<()> {
        self.check_writable()?;
        let one = lock(&self.definitions);
        // A later family may have the same name.
        if !self.families().contains_key(&family.id()) {
            return Err(
                Code::InvalidArgument.with(format!("column family `{}` is dropped already", family.name()))
            );
        }
        self.db.drop_keyspace(family.name())?;
        self.families.write().unwrap_or_else(PoisonError::into_inner).remove(&family.id());
        self.record_options();
        drop(one);
        // RocksDB removes the files in the caller's thread too, and programs then measure the directory.
        self.db.remove_unused_tables();
        Ok(())
    }

    #[inline]
    pub(crate) fn families(&self) -> RwLockReadGuard<'_, BTreeMap<u32, Arc<Family>>> {
        self.families.read().unwrap_or_else(PoisonError::into_inner)
    }

    pub(crate) fn db(&self) -> &Db {
        &self.db
    }

    /// A forked child may have inherited any lock as held, so this comes before all of them.
    #[inline]
    pub(crate) fn check_origin(&self) -> Result<()> {
        Ok(self.origin.check()?)
    }

    #[inline]
    fn check_writable(&self) -> Result<()> {
        self.check_origin()?;
        if self.is_writable {
            Ok(())
        } else {
            Err(Code::NotSupported.with("the store was opened in read only mode"))
        }
    }

    /// The value of a key.
    #[inline]
    pub fn get(&self, options: &ReadOptions, family: &Family, key: &[u8]) -> Result<Option<Slice>> {
        let began = self.options.statistics.as_ref().map(|statistics| (statistics, Instant::now()));
        let engine = options.checked()?;
        let value = if options.reads_only_memory {
            family.get_from_memory(key, &engine)?
        } else {
            family.shown(family.keyspace.with(&*engine).get(key))?
        };
        if let Some((statistics, began)) = began {
            statistics.count(
                Timed::Get,
                began,
                value.is_some().into(),
                value.as_ref().map_or(0, |value| value.len()),
            );
        }
        Ok(value)
    }

    /// The values of several keys, all from the same moment.
    pub fn multi_get(&self, options: &ReadOptions, keys: &[(&Family, &[u8])]) -> Vec<Result<Option<Slice>>> {
        let is_same = |a: &(&Family, &[u8]), b: &(&Family, &[u8])| a.0.id() == b.0.id();
        let is_one_read = !options.reads_only_memory && keys.chunk_by(is_same).count() < 2;
        let engine = match options.checked() {
            Ok(engine) if options.has_snapshot || is_one_read => engine.into_owned(),
            Ok(engine) => engine.into_owned().snapshot(&self.snapshot()),
            Err(status) => return vec![Err(status); keys.len()],
        };
        if options.reads_only_memory {
            return options.within_limit(
                keys.iter().map(|(family, key)| family.get_from_memory(key, &engine)).collect(),
            );
        }
        let mut values = Vec::with_capacity(keys.len());
        for keys in keys.chunk_by(is_same) {
            let found = keys[0].0.keyspace.with(&engine).multi_get(keys.iter().map(|(_, key)| key));
            values.extend(found.into_iter().map(|stored| keys[0].0.shown(stored)));
        }
        options.within_limit(values)
    }

    /// An iterator over a family as it is now, or in the snapshot of the options.
    #[inline]
    pub fn iter(&self, options: &ReadOptions, family: &Arc<Family>) -> Iter {
        Iter::new(family, options)
    }

    /// Iterators over several families, all from the same moment.
    pub fn iters(&self, options: &ReadOptions, families: &[&Arc<Family>]) -> Vec<Iter> {
        let mut options = options.clone();
        if !options.has_snapshot && !options.tailing {
            options.set_snapshot(Some(&self.snapshot()));
        }
        families.iter().map(|family| self.iter(&options, family)).collect()
    }

    /// A snapshot of all families.
    pub fn snapshot(&self) -> Snapshot {
        self.db.snapshot()
    }

    /// The sequence number of the newest write.
    pub fn seqno(&self) -> u64 {
        self.db.seqno()
    }

    /// A text that tells this store and its checkpoints from all others.
    pub fn identity(&self) -> &str {
        &self.identity
    }

    /// Moves a store that was opened for reading to the present.
    pub fn catch_up(&self) -> Result<()> {
        match self.db.catch_up() {
            Err(_) if self.is_writable => {
                Err(Code::NotSupported.with("only a secondary instance can catch up"))
            }
            Err(esker::Error::Invalid { .. }) if esker_migrate::Source::recognizes(&self.path) => {
                Err(Code::NotSupported.with(
                    "the store is still RocksDB's; close this instance, and let the primary take it over",
                ))
            }
            caught_up => Ok(caught_up.map(drop)?),
        }
    }

    /// Makes all writes durable, and releases the directory. Later calls fail with `Shutdown`.
    pub fn close(&self) {
        if self.origin.is_inherited() {
            // This only closes descriptors.
            let _ = Db::clone(&self.db).close();
            return;
        }
        if self.is_closed.swap(true, Ordering::AcqRel) {
            return;
        }
        self.is_stopping.store(true, Ordering::SeqCst);
        self.flushes.wait();
        if !self.options.listeners.is_empty() {
            // Listeners may read the store. The close repeats a flush that fails here.
            let _ = self.stop_background_work(true);
        }
        lock(&self.retention).take();
        lock(&self.kept_files).clear();
        lock(&self.threads).take();
        self.options.statistics.iter().for_each(|statistics| statistics.remove(&self.db));
        if let Some(env) = &self.options.env {
            lock(&env.0).entry(self.path.clone()).and_modify(|(_, is_open)| *is_open &= !self.is_writable);
        } else if let Err(error) = Db::clone(&self.db).close() {
            // The C interface has no way to return this.
            side_files::logger(&self.path, &self.options)(
                side_files::ERROR,
                &format!("closing has failed: {error}"),
            );
        }
        // The program may free its filters and listeners next.
        self.suggestions.wait();
        self.listeners.errands.wait();
        lock(&self.shares).clear();
    }
}

impl Drop for Store {
    fn drop(&mut self) {
        self.close();
        if self.origin.is_inherited() {
            // Its thread does not exist here.
            std::mem::forget(std::mem::take(&mut self.retention));
        }
    }
}
