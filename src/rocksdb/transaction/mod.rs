//! [`Transaction`]: both of RocksDB's kinds. They conflict on writes, and not on reads as the engine's own do.
//!
//! A transaction *tracks* each key that it writes or reads for update. An optimistic one checks at its commit that none has changed
//! since its snapshot, or without one since the key was first tracked. One of a [`LockingStore`] locks the key, and then checks it
//! against its snapshot at once. Plain reads see the newest data, unless their options have a snapshot.

mod locking_store;
mod locks;

pub use locking_store::{LockOptions, LockingStore};

use crate::batch::{Batch, Write};
use crate::family::Family;
use crate::iterator::Iter;
use crate::lock;
use crate::options::{ReadOptions, WriteOptions};
use crate::own_writes::OwnWrites;
use crate::status::{Code, Result, Status};
use crate::store::Store;
use esker::{Slice, Snapshot};
use locks::{Key, Owner};
use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

/// The options of a transaction. An optimistic one has only the first.
#[derive(Clone, Copy, Debug, Default)]
pub struct TransactionOptions {
    /// Whether it takes a snapshot when it begins. Changes since then are conflicts.
    pub set_snapshot: bool,
    /// Whether a wait that would be a deadlock fails at once with `Busy`.
    pub deadlock_detect: bool,
    /// How long it waits for a lock. By default, the store decides.
    pub lock_timeout: Option<Duration>,
    /// After this time, others may take its locks, and its commit fails.
    pub expiration: Option<Duration>,
    /// The most bytes of its batch. 0 means no limit.
    pub max_write_batch_size: usize,
    /// Whether it must be prepared before its commit. The commit is then refused.
    pub needs_prepare: bool,
}

/// Writes that take effect together. Dropping it discards them.
#[derive(Debug)]
pub struct Transaction {
    store: Arc<Store>,
    locking: Option<(Arc<LockingStore>, Owner)>,
    options: TransactionOptions,
    write_options: WriteOptions,
    /// The one that the options ask for. Without it, an optimistic transaction takes one with its first tracked key, so that
    /// compactions keep the traces of later changes.
    snapshot: Option<Snapshot>,
    /// Its iterators share them.
    writes: Arc<Mutex<OwnWrites>>,
    /// In the order in which they were first tracked.
    tracked: Vec<Tracked>,
    /// Whether the lock on each tracked key is exclusive, by family.
    is_exclusive: BTreeMap<u32, BTreeMap<Slice, bool>>,
    /// The number of tracked keys at each savepoint.
    savepoints: Vec<usize>,
    name: Vec<u8>,
    is_committed: bool,
}

#[derive(Debug)]
struct Tracked {
    key: Key,
    /// Changes after this sequence number are conflicts.
    since: u64,
}

impl Transaction {
    /// Begins an optimistic transaction.
    pub fn optimistic(
        store: &Arc<Store>,
        write_options: WriteOptions,
        options: TransactionOptions,
    ) -> Transaction {
        Transaction {
            store: store.clone(),
            locking: None,
            options,
            write_options,
            snapshot: options.set_snapshot.then(|| store.snapshot()),
            writes: Arc::default(),
            tracked: Vec::new(),
            is_exclusive: BTreeMap::new(),
            savepoints: Vec::new(),
            name: Vec::new(),
            is_committed: false,
        }
    }

    /// Begins a transaction that locks.
    pub fn locking(
        store: &Arc<LockingStore>,
        write_options: WriteOptions,
        options: TransactionOptions,
    ) -> Transaction {
        let expires = options.expiration.and_then(|expiration| Instant::now().checked_add(expiration));
        let owner = store.owner(options.lock_timeout.or(store.options.transaction_lock_timeout));
        let mut transaction = Transaction::optimistic(&store.store, write_options, options);
        transaction.locking =
            Some((store.clone(), Owner { expires, detects_deadlocks: options.deadlock_detect, ..owner }));
        transaction
    }

    /// Its store.
    pub fn store(&self) -> &Arc<Store> {
        &self.store
    }

    /// The snapshot that its options have asked for.
    pub fn snapshot(&self) -> Option<&Snapshot> {
        self.snapshot.as_ref().filter(|_| self.options.set_snapshot)
    }

    /// The value of a key, with the transaction's own writes.
    pub fn get(&self, options: &ReadOptions, family: &Family, key: &[u8]) -> Result<Option<Slice>> {
        lock(&self.writes).value(family, key, || self.store.get(options, family, key))
    }

    /// Tracks a key, and then reads it.
    pub fn get_for_update(
        &mut self,
        options: &ReadOptions,
        family: &Family,
        key: &[u8],
        exclusive: bool,
    ) -> Result<Option<Slice>> {
        self.track(family, key, exclusive).and_then(|()| self.get(options, family, key))
    }

    /// An iterator that also shows the transaction's own writes.
    pub fn iter(&self, options: &ReadOptions, family: &Arc<Family>) -> Iter {
        Iter::new(family, options, Some(self.writes.clone()))
    }

    /// Tracks a key, and adds a put, a merge or a delete of it.
    pub fn write(&mut self, write: Write, family: &Family, key: &[u8], value: &[u8]) -> Result<()> {
        if write == Write::DeleteRange {
            return Err(locking_store::no_ranges());
        }
        family.stored(write, key, value)?;
        self.track(family, key, true)?;
        let (mut writes, limit) = (lock(&self.writes), self.options.max_write_batch_size);
        if limit > 0 && writes.batch.data().len() + key.len() + value.len() + 3 > limit {
            return Err(
                Code::Aborted.with(format!("Memory limit reached: `max_write_batch_size` is {limit}"))
            );
        }
        writes.add(write, family.id(), key, value);
        Ok(())
    }

    /// Adds the operations of a batch.
    pub fn write_batch(&mut self, batch: &Batch) -> Result<()> {
        batch.each(|op| {
            let family = self.store.families().get(&op.family).cloned();
            let missing = || Code::InvalidArgument.with(format!("no column family has the id {}", op.family));
            self.write(op.write, &*family.ok_or_else(missing)?, op.key, op.value)
        })
    }

    /// A copy of its writes.
    pub fn batch(&self) -> Batch {
        Batch::from_data(lock(&self.writes).batch.data())
    }

    fn track(&mut self, family: &Family, key: &[u8], exclusive: bool) -> Result<()> {
        let was_exclusive = self.is_exclusive.get(&family.id()).and_then(|keys| keys.get(key)).copied();
        if was_exclusive >= Some(exclusive && self.locking.is_some()) {
            return Ok(());
        }
        let key: Key = (family.id(), key.into());
        let since = match &self.locking {
            None => {
                let first = self.snapshot.get_or_insert_with(|| self.store.snapshot()).seqno();
                if self.options.set_snapshot { first } else { self.store.seqno() }
            }
            Some((store, owner)) => {
                store.locks.acquire(owner, &key, exclusive)?;
                let unchecked = self.snapshot.as_ref().filter(|_| was_exclusive.is_none());
                let has_changed =
                    unchecked.map_or(Ok(false), |snapshot| snapshot.has_changed(&family.keyspace, &key.1));
                if !matches!(has_changed, Ok(false)) {
                    store.locks.release(owner, [&key].into_iter());
                    has_changed?;
                    return Err(Code::Busy.with(format!(
                        "the key `{}` has changed since the transaction's snapshot",
                        key.1.escape_ascii()
                    )));
                }
                0
            }
        };
        self.tracked.extend(was_exclusive.is_none().then(|| Tracked { key: key.clone(), since }));
        self.is_exclusive.entry(key.0).or_default().insert(key.1, exclusive);
        Ok(())
    }

    /// Stops tracking all keys but the first `count`.
    fn untrack(&mut self, count: usize) {
        if let Some((store, owner)) = self.locking.as_ref().filter(|_| count < self.tracked.len()) {
            store.locks.release(owner, self.tracked[count..].iter().map(|tracked| &tracked.key));
        }
        if count == 0 {
            self.is_exclusive.clear();
        }
        for Tracked { key: (family, key), .. } in self.tracked.drain(count..) {
            self.is_exclusive.get_mut(&family).map(|keys| keys.remove(&key));
        }
    }

    /// Sets a savepoint.
    pub fn set_savepoint(&mut self) {
        self.savepoints.push(self.tracked.len());
        lock(&self.writes).batch.set_savepoint();
    }

    /// Undoes the writes since the newest savepoint, stops tracking the keys since then, and removes the savepoint.
    pub fn rollback_to_savepoint(&mut self) -> Result<()> {
        lock(&self.writes).roll_back()?;
        let count = self.savepoints.pop().unwrap_or(0);
        self.untrack(count);
        Ok(())
    }

    /// Undoes everything. The transaction can be used again.
    pub fn rollback(&mut self) -> Result<()> {
        self.check_open().map(|()| self.clear())
    }

    fn clear(&mut self) {
        lock(&self.writes).clear();
        self.savepoints.clear();
        self.untrack(0);
        self.snapshot.take_if(|_| !self.options.set_snapshot);
    }

    fn check_open(&self) -> Result<()> {
        if self.is_committed {
            Err(Code::InvalidArgument.with("the transaction is committed already"))
        } else {
            Ok(())
        }
    }

    /// Writes everything. `Busy` after a conflict, and `Expired`: nothing was written.
    pub fn commit(&mut self) -> Result<()> {
        self.check_open()?;
        if self.options.needs_prepare {
            return Err(Status::refused("two-phase commit, which `skip_prepare=false` asks for"));
        }
        let (writes, options) = (lock(&self.writes), &self.write_options);
        match (&self.locking, &self.snapshot) {
            (Some((store, owner)), _) => {
                store.locks.pin(owner, self.tracked.iter().map(|tracked| &tracked.key))?;
                self.store.write(options, &writes.batch)?;
                self.is_committed = true;
            }
            (None, None) => self.store.write(options, &writes.batch)?,
            (None, Some(snapshot)) => {
                // The lock on the families must not be held while the write waits.
                let families = self.families_of_tracked()?;
                let keyspace = |id: u32| {
                    families
                        .binary_search_by_key(&id, |family| family.id())
                        .map(|at| &families[at].keyspace)
                        .ok()
                };
                let keys = self
                    .tracked
                    .iter()
                    .filter_map(|Tracked { key, since }| Some((keyspace(key.0)?, &*key.1, *since)));
                let keys = Vec::from_iter(keys);
                self.store.write_by(options, &writes.batch, |batch, engine| {
                    snapshot.write_if_unchanged(&keys, batch, engine)
                })?;
            }
        }
        drop(writes);
        self.clear();
        self.give_up_name();
        Ok(())
    }

    fn families_of_tracked(&self) -> Result<Vec<Arc<Family>>> {
        let (all, mut ids) =
            (self.store.families(), Vec::from_iter(self.tracked.iter().map(|tracked| tracked.key.0)));
        ids.sort_unstable();
        ids.dedup();
        let dropped = || Code::InvalidArgument.with("a column family of the transaction was dropped");
        ids.iter().map(|id| all.get(id).cloned().ok_or_else(dropped)).collect()
    }

    /// Its name. Empty if it has none.
    pub fn name(&self) -> &[u8] {
        &self.name
    }

    /// Names a locking transaction, once. No other may have the name.
    pub fn set_name(&mut self, name: &[u8]) -> Result<()> {
        let may = self.name.is_empty() && (1..=512).contains(&name.len());
        if !self.locking.as_ref().is_some_and(|(store, _)| may && lock(&store.names).insert(name.to_vec())) {
            return Err(Code::InvalidArgument
                .with("only a locking transaction takes a name: once, of 1 to 512 bytes, and unique"));
        }
        name.clone_into(&mut self.name);
        Ok(())
    }

    fn give_up_name(&self) {
        if let Some((store, _)) = self.locking.as_ref().filter(|_| !self.name.is_empty()) {
            lock(&store.names).remove(&self.name);
        }
    }

    /// Fails: Esker has no two-phase commit.
    pub fn prepare(&self) -> Result<()> {
        Err(Status::refused("two-phase commit"))
    }
}

impl Drop for Transaction {
    fn drop(&mut self) {
        self.untrack(0);
        if !self.is_committed {
            self.give_up_name();
        }
    }
}
