//! [`Transaction`]: both of RocksDB's kinds. They conflict on writes, and not on reads as the engine's own
//! do.
//!
//! A transaction *tracks* each key that it writes or reads for update. An optimistic one checks at its commit
//! that none has changed since its snapshot, or without one since the key was first tracked. One of a
//! [`LockingStore`] locks the key, and then checks it against its snapshot at once. Plain reads see the
//! newest data, unless their options have a snapshot.

mod locking_store;

pub use locking_store::{LockOptions, LockingStore};

use crate::batch::{Batch, Write};
use crate::family::Family;
use crate::indexed_batch::IndexedBatch;
use crate::iterator::Iter;
use crate::lock;
use crate::options::{ReadOptions, WriteOptions};
use crate::status::{Code, Result, Status};
use crate::store::Store;
use esker::layers::{LockOwner, LockRequest};
use esker::{Slice, Snapshot};
use locking_store::FamilyId;
use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

/// The bytes of a short write in a batch, beside its key and its value: a tag and two lengths.
const RECORD_OVERHEAD: usize = 3;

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
    locking: Option<(Arc<LockingStore>, LockOwner)>,
    options: TransactionOptions,
    write_options: WriteOptions,
    /// The one that the options ask for. Without it, an optimistic transaction takes one with its first
    /// tracked key, so that compactions keep the traces of later changes.
    snapshot: Option<Snapshot>,
    /// Its iterators share them.
    writes: Arc<Mutex<IndexedBatch>>,
    /// In the order in which they were first tracked, which is the order of their locks.
    tracked: Vec<Tracked>,
    /// Whether the lock on each tracked key is exclusive, by family. It lacks the keys that only
    /// `track_write` has added.
    is_exclusive: BTreeMap<FamilyId, BTreeMap<Slice, bool>>,
    /// The number of tracked keys at each savepoint.
    savepoints: Vec<usize>,
    name: Vec<u8>,
    is_committed: bool,
}

#[derive(Debug)]
struct Tracked {
    family: FamilyId,
    key: Slice,
    /// Changes after this sequence number fail the commit. `None` for a locked key, which nobody else
    /// changes.
    since: Option<u64>,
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
        let owner = expires.map_or_else(LockOwner::default, LockOwner::expiring_at);
        let mut transaction = Transaction::optimistic(&store.store, write_options, options);
        transaction.locking = Some((store.clone(), owner));
        transaction
    }

    /// Its store.
    pub fn store(&self) -> &Arc<Store> {
        &self.store
    }

    /// The snapshot that its options have asked for.
    pub fn snapshot(&self) -> Option<&Snapshot> {
        if self.options.set_snapshot { self.snapshot.as_ref() } else { None }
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
        Iter::new(family, options).with_writes(self.writes.clone(), family.id(), options)
    }

    /// Tracks a key, and adds a put, a merge or a delete of it.
    pub fn write(&mut self, write: Write, family: &Family, key: &[u8], value: &[u8]) -> Result<()> {
        if write == Write::DeleteRange {
            return Err(locking_store::no_ranges());
        }
        family.stored(write, key, value)?;
        self.track_write(family, key)?;
        let (mut writes, limit) = (lock(&self.writes), self.options.max_write_batch_size);
        if limit > 0 && writes.batch.data().len() + key.len() + value.len() + RECORD_OVERHEAD > limit {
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

    /// Its writes. What is added to them here is not tracked.
    pub fn writes(&self) -> &Arc<Mutex<IndexedBatch>> {
        &self.writes
    }

    /// A copy of its writes.
    pub fn batch(&self) -> Batch {
        Batch::from_data(lock(&self.writes).batch.data())
    }

    /// With a snapshot and no locks, a key that is tracked twice is only checked twice. That costs less than
    /// an index of the keys, and the list grows no faster than the batch.
    fn track_write(&mut self, family: &Family, key: &[u8]) -> Result<()> {
        let (None, Some(snapshot)) = (&self.locking, self.snapshot()) else {
            return self.track(family, key, true);
        };
        let since = Some(snapshot.seqno());
        self.tracked.push(Tracked { family: FamilyId(family.id()), key: key.into(), since });
        Ok(())
    }

    fn track(&mut self, family: &Family, key: &[u8], exclusive: bool) -> Result<()> {
        let id = FamilyId(family.id());
        if let Some(&was_exclusive) = self.is_exclusive.get(&id).and_then(|keys| keys.get(key)) {
            if exclusive && !was_exclusive {
                self.lock_key(id, key, true)?;
                self.is_exclusive.entry(id).or_default().insert(key.into(), true);
            }
            return Ok(());
        }
        let since = if self.locking.is_some() {
            self.lock_key(id, key, exclusive)?;
            if let Err(status) = self.check_unchanged(family, key) {
                self.untrack(self.tracked.len());
                return Err(status);
            }
            None
        } else {
            let first = self.snapshot.get_or_insert_with(|| self.store.snapshot()).seqno();
            Some(if self.options.set_snapshot { first } else { self.store.seqno() })
        };
        let key = Slice::from(key);
        self.tracked.push(Tracked { family: id, key: key.clone(), since });
        self.is_exclusive.entry(id).or_default().insert(key, exclusive);
        Ok(())
    }

    /// Does nothing in an optimistic transaction.
    fn lock_key(&mut self, family: FamilyId, key: &[u8], is_exclusive: bool) -> Result<()> {
        let Some((store, owner)) = &mut self.locking else { return Ok(()) };
        let timeout =
            self.options.lock_timeout.or(store.options.transaction_lock_timeout).unwrap_or(Duration::MAX);
        // A transaction that never waits is in no deadlock: it times out.
        let detects_deadlocks = self.options.deadlock_detect && !timeout.is_zero();
        store.acquire(owner, family, key, LockRequest { is_exclusive, timeout, detects_deadlocks })
    }

    fn check_unchanged(&self, family: &Family, key: &[u8]) -> Result<()> {
        if let Some(snapshot) = &self.snapshot
            && snapshot.has_changed(&family.keyspace, key)?
        {
            let key = key.escape_ascii();
            return Err(
                Code::Busy.with(format!("the key `{key}` has changed since the transaction's snapshot"))
            );
        }
        Ok(())
    }

    /// Unlocks and stops tracking all keys but the first `count`.
    fn untrack(&mut self, count: usize) {
        if let Some((store, owner)) = &mut self.locking {
            store.locks.release_after(owner, count);
        }
        if count == 0 {
            self.is_exclusive.clear();
        }
        for Tracked { family, key, .. } in self.tracked.drain(count..) {
            if let Some(keys) = self.is_exclusive.get_mut(&family) {
                keys.remove(&key);
            }
        }
    }

    /// Sets a savepoint.
    pub fn set_savepoint(&mut self) {
        self.savepoints.push(self.tracked.len());
        lock(&self.writes).set_savepoint();
    }

    /// Undoes the writes since the newest savepoint, stops tracking the keys since then, and removes the
    /// savepoint.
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
        if !self.options.set_snapshot {
            self.snapshot = None;
        }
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
                if !store.locks.pin(owner) {
                    return Err(
                        Code::Expired.with("the transaction has outlived its expiration; run it again")
                    );
                }
                self.store.write(options, &writes.batch)?;
                self.is_committed = true;
            }
            (None, None) => self.store.write(options, &writes.batch)?,
            (None, Some(snapshot)) => {
                // The lock on the families must not be held while the write waits.
                let families = self.families_of_tracked()?;
                let keyspace = |FamilyId(id)| {
                    families
                        .binary_search_by_key(&id, |family| family.id())
                        .map(|at| &families[at].keyspace)
                        .ok()
                };
                let keys = self
                    .tracked
                    .iter()
                    .filter_map(|tracked| Some((keyspace(tracked.family)?, &*tracked.key, tracked.since?)));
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
            (self.store.families(), Vec::from_iter(self.tracked.iter().map(|tracked| tracked.family)));
        ids.sort_unstable();
        ids.dedup();
        let dropped = || Code::InvalidArgument.with("a column family of the transaction was dropped");
        ids.iter().map(|id| all.get(&id.0).cloned().ok_or_else(dropped)).collect()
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
        if let Some((store, _)) = &self.locking
            && !self.name.is_empty()
            && self.store.check_origin().is_ok()
        {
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
