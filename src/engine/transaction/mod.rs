//! [`Transaction`]: reads and writes over any keyspaces that take effect together.
//!
//! | part | what it is |
//! |---|---|
//! | this file | the handle: its snapshot, locks and savepoints, and the commit |
//! | [`reads`], [`range`], [`cursor`], [`writes`] | its methods for keys |
//! | [`own_writes`], [`own_range_deletes`] | its batch, and the indexes by which it reads that batch |
//! | [`memory`] | how much of the budget those may take |
//! | [`retry`] | the form that takes a closure and runs it again after a conflict |
//!
//! `write::conflicts` checks the reads, and [`KeyLocks`](crate::conflicts::KeyLocks) has the locks.

mod cursor;
mod memory;
mod options;
mod own_range_deletes;
mod own_writes;
mod range;
mod reads;
pub(crate) mod retry;
mod writes;

pub(crate) use cursor::InTransaction;
pub use cursor::TransactionCursor;
pub use options::{Isolation, TransactionOptions};
pub use range::TransactionRange;

use crate::api::{Db, Keyspace, large};
use crate::batch::BatchPosition;
use crate::conflicts::{LockOwner, LockedKey, ReadSet};
use crate::error::{Error, Result};
use crate::manifest::KeyspaceId;
use crate::options::Durability;
use crate::read::ReadOptions;
use crate::sync::std_lock;
use crate::wal::Lsn;
use crate::write::committer::{Committed, Committer, Until};
use crate::write::log::Awaited;
use crate::write::{Commit, WriteOptions};
use own_writes::OwnWrites;
use std::fmt;
use std::sync::atomic::Ordering;
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;

/// Reads and writes that take effect together, as if no other thread used the store meanwhile. Get one from
/// [`Db::transaction`], which runs a closure until it commits, or from [`Db::begin`].
///
/// - Reads see the store as it was at the first read, and the transaction's own writes. They judge all expiry
///   by that instant, so no value vanishes between two reads.
/// - The commit makes all writes at once. Dropping the transaction discards them. Beyond
///   [`Db::max_batch_bytes`], they move from memory to temporary files, so they may be [larger than
///   memory](crate#large-commits).
/// - By default the commit waits for the device. Reads may see a synced write of another thread before its
///   sync. The commit, or the drop, then waits for that sync, also if the transaction writes nothing. So act
///   on what a transaction has read once it has ended.
/// - The commit fails with [`Error::Conflict`] if anybody has written a key that the transaction read, or a
///   key in a range that it read. Writes outside of transactions count too. [`Isolation::Snapshot`] checks
///   its writes instead.
/// - A value that has [expired](Keyspace::put_expiring) since it was read causes a conflict only if another
///   transaction may have found it gone, and has committed writes. So other readers can see a lease expire
///   before its holder commits. To shut the holder out, write the lease's key, or act on its absence in a
///   transaction.
/// - A serializable transaction without reads never conflicts. Nor does one without writes and locks.
/// - Entries that are removed by a compaction filter or `Fifo` cause no conflict.
///
/// It is [`Readable`](crate::Readable), [`Writable`](crate::Writable) and [`Atomic`](crate::Atomic) in the
/// default keyspace, and [`keyspace`](Transaction::keyspace) gives the same methods for another one. A
/// transaction holds a [snapshot](crate::Snapshot), and a serializable one keeps every key that it has looked
/// up in memory.
///
/// ```
/// # let dir = tempfile::tempdir()?;
/// # let db = esker::Db::open(dir.path())?;
/// use esker::Error;
/// let tx = db.begin();
/// if tx.get("seat/12")?.is_none() {
///     tx.put("seat/12", "ada")?;
/// }
/// db.put("seat/12", "alan")?; // somebody else is faster
/// assert!(matches!(tx.commit(), Err(Error::Conflict { .. })));
/// assert_eq!(db.get("seat/12")?.unwrap(), "alan");
/// # Ok::<(), Box<dyn std::error::Error>>(())
/// ```
#[must_use = "a transaction that is dropped writes nothing"]
pub struct Transaction {
    /// The keyspace for methods without a keyspace argument.
    pub(crate) default: Keyspace,
    options: TransactionOptions,
    /// Behind a lock, so that a program can write while it iterates over a range, and hold a reference across
    /// an `await`.
    state: Mutex<TransactionState>,
}

#[derive(Default)]
struct TransactionState {
    /// The options of all reads. They have a snapshot from the first read on.
    view: ReadOptions,
    /// What the commit checks.
    reads: ReadSet,
    writes: OwnWrites,
    /// How much of their memory counts in the budget.
    charged: usize,
    /// The position in the batch of the first write to a logged keyspace.
    first_logged: Option<BatchPosition>,
    savepoints: Vec<BatchPosition>,
    locks: LockOwner,
    /// Whether a lock has given it a snapshot with writes from after its instant.
    is_held_back: bool,
    /// Whether a call failed with a conflict or a deadlock.
    has_collided: bool,
}

impl TransactionState {
    fn pop_savepoint(&mut self) -> Result<BatchPosition> {
        self.savepoints
            .pop()
            .ok_or_else(|| Error::invalid("savepoint", "there is none; call `set_savepoint` first"))
    }

    /// How far the log must be synced for the writes that the transaction has read. 0 if it need not wait.
    fn read_early(&self) -> Lsn {
        self.view.snapshot.as_ref().map_or(0, |snapshot| snapshot.read_early.load(Ordering::Relaxed))
    }
}

/// # Begin a transaction that you commit yourself
impl Db {
    /// Begins a [`Transaction`]. The caller must commit it, and retry it after a conflict.
    /// [`transaction`](Db::transaction) does both automatically.
    #[doc(alias("begin_write", "write_tx"))]
    pub fn begin(&self) -> Transaction {
        self.begin_with(TransactionOptions::new())
    }

    /// Like [`begin`](Db::begin), with options.
    ///
    /// ```
    /// # let dir = tempfile::tempdir()?;
    /// # let db = esker::Db::open(dir.path())?;
    /// use esker::{Error, TransactionOptions};
    /// use std::time::Duration;
    /// let holder = db.begin();
    /// holder.lock("printer")?;
    /// let hasty = db.begin_with(TransactionOptions::new().timeout(Duration::from_millis(10)));
    /// assert!(matches!(hasty.lock("printer"), Err(Error::LockTimeout { .. })));
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    pub fn begin_with(&self, options: TransactionOptions) -> Transaction {
        Transaction::new(self, options)
    }
}

impl Transaction {
    fn new(default: &Keyspace, options: TransactionOptions) -> Transaction {
        Transaction { default: default.clone(), options, state: Mutex::default() }
    }

    fn state(&self) -> MutexGuard<'_, TransactionState> {
        std_lock(&self.state)
    }

    fn is_serializable(&self) -> bool {
        self.options.isolation == Isolation::Serializable
    }

    /// Refuses a keyspace of another store.
    fn check(&self, keyspace: &Keyspace) -> Result<()> {
        if keyspace.core().id != self.default.core().id {
            return Err(Error::invalid("keyspace", "it belongs to another store than the transaction"));
        }
        keyspace.check_open()
    }

    /// Takes the snapshot if this is the first read.
    fn begin_reading(&self, state: &mut TransactionState) {
        if state.view.snapshot.is_none() {
            let snapshot = self.default.core().snapshot(Some(u64::MAX));
            (state.reads.since, state.reads.instant) = (snapshot.seqno(), snapshot.millis());
            state.view.snapshot = Some(snapshot);
        }
    }

    /// Locks a key, which need not exist, until the transaction ends. Waits while another transaction holds
    /// the lock. Later reads see all that was committed before the lock was granted. The transaction's
    /// instant moves to the present too, but not past the expiry of a value that it has read, and not at all
    /// once it has read a value of a keyspace with a time to live.
    ///
    /// Transactions that lock each key before they read it take turns instead of conflicting. A lock blocks
    /// only other attempts to lock the key. A write without the lock proceeds, and causes a conflict for the
    /// holder if the holder has read the key.
    ///
    /// With [`Isolation::Snapshot`], the snapshot stays where it is, so lock before the first read or write.
    ///
    /// # Errors
    /// `Deadlock`. `LockTimeout`. `Conflict` if something that the transaction read earlier has changed.
    /// `Invalid` if the keyspace belongs to another store. Those of [`Keyspace::get`].
    ///
    /// ```
    /// # let dir = tempfile::tempdir()?;
    /// # let db = esker::Db::open(dir.path())?;
    /// let book = || {
    ///     let tx = db.begin();
    ///     tx.lock("seats")?; // one lock stands for all seats
    ///     let taken = tx.prefix("seat/").try_fold(0, |count, pair| pair.map(|_| count + 1))?;
    ///     tx.put(format!("seat/{taken}"), "booked")?;
    ///     tx.commit() // no conflict: the threads take turns
    /// };
    /// std::thread::scope(|scope| [(); 4].map(|()| scope.spawn(book)).map(|thread| thread.join().unwrap().unwrap()));
    /// assert_eq!(db.prefix("seat/").count(), 4);
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    pub fn lock(&self, key: impl AsRef<[u8]>) -> Result<()> {
        self.lock_in(&self.default, key)
    }

    pub(crate) fn lock_in(&self, keyspace: &Keyspace, key: impl AsRef<[u8]>) -> Result<()> {
        self.check(keyspace)?;
        let (core, state) = (self.default.core(), &mut *self.state());
        let locked = self.acquire(&mut state.locks, keyspace.state.id, key.as_ref());
        // A close ends the wait.
        core.store.health.check_open()?;
        // A store that is not written here has nothing to wait for.
        let moves_on = self.is_serializable() && !core.read_only;
        let renewed = locked.and_then(|()| if moves_on { self.renew_snapshot(state) } else { Ok(()) });
        state.has_collided |= matches!(renewed, Err(Error::Conflict { .. } | Error::Deadlock { .. }));
        renewed
    }

    fn acquire(&self, owner: &mut LockOwner, keyspace: KeyspaceId, key: &[u8]) -> Result<()> {
        let Committer { locks, reservations, .. } = &*self.default.core().committer;
        let mut acquire = |timeout| locks.acquire(owner, keyspace, key, timeout);
        if reservations.are_in_use() {
            acquire(Duration::ZERO).or_else(|_| reservations.suspended(|| acquire(self.options.timeout)))
        } else {
            acquire(self.options.timeout)
        }
    }

    /// Takes the locks of an earlier attempt, as far as it can. The attempt itself meets any error.
    fn lock_again(&self, keys: &[LockedKey]) {
        let locks = &mut self.state().locks;
        let _ = keys.iter().try_for_each(|(keyspace, key)| self.acquire(locks, *keyspace, key));
    }

    /// Takes a new snapshot if all earlier reads are still valid at it. So all reads stay consistent. Its
    /// instant stays before the first expiry among the values that were read.
    fn renew_snapshot(&self, state: &mut TransactionState) -> Result<()> {
        let (core, reads) = (self.default.core(), &mut state.reads);
        let (since, latest) = (reads.since, reads.first_expiry.map_or(u64::MAX, |first| first - 1));
        // The first check may be long. A snapshot from before it would be so old that the next check is long
        // too.
        let renewed = core.committer.check_reads(reads, false).and_then(|()| {
            let snapshot = core.snapshot(Some(latest));
            core.committer.check_reads(reads, false).map(|()| snapshot)
        });
        reads.since = renewed.as_ref().map_or(since, |snapshot| snapshot.seqno());
        let snapshot = renewed?;
        (reads.instant, state.is_held_back) = (snapshot.millis(), snapshot.millis() == latest);
        snapshot.read_early.store(state.read_early(), Ordering::Relaxed);
        state.view.snapshot = Some(snapshot);
        Ok(())
    }

    /// Sets a savepoint after the writes so far. Savepoints nest.
    ///
    /// ```
    /// # let dir = tempfile::tempdir()?;
    /// # let db = esker::Db::open(dir.path())?;
    /// let tx = db.begin();
    /// tx.put("order/1", "placed")?;
    /// tx.set_savepoint();
    /// tx.put("gift/1", "wrapped")?;
    /// tx.rollback_to_savepoint()?;
    /// tx.commit()?;
    /// assert!(db.contains_key("order/1")? && !db.contains_key("gift/1")?);
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    pub fn set_savepoint(&self) {
        let state = &mut *self.state();
        state.savepoints.push(state.writes.batch.end());
    }

    /// Undoes the writes since the newest savepoint, and removes that savepoint. Locks stay. Reads since the
    /// savepoint still count for conflicts, because the program may have acted on them.
    ///
    /// Open ranges and cursors go on, unless they were made after one of those writes. Such a one fails with
    /// `Invalid` at its next move, unless it has ended. A cursor keeps its pair until then.
    ///
    /// # Errors
    /// `Invalid` if there is no savepoint.
    pub fn rollback_to_savepoint(&self) -> Result<()> {
        let state = &mut *self.state();
        let end = state.pop_savepoint()?;
        state.writes.roll_back(end);
        state.first_logged = state.first_logged.filter(|&first| first < end);
        Ok(())
    }

    /// Removes the newest savepoint, and keeps the writes.
    ///
    /// # Errors
    /// `Invalid` if there is no savepoint.
    ///
    /// ```
    /// # let dir = tempfile::tempdir()?;
    /// # let db = esker::Db::open(dir.path())?;
    /// let tx = db.begin();
    /// tx.set_savepoint();
    /// tx.put("gift/1", "wrapped")?;
    /// tx.release_savepoint()?;
    /// assert!(tx.rollback_to_savepoint().is_err());
    /// tx.commit()?;
    /// assert!(db.contains_key("gift/1")?);
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    pub fn release_savepoint(&self) -> Result<()> {
        self.state().pop_savepoint().map(drop)
    }

    /// Writes everything atomically, with the durability in the transaction's options.
    ///
    /// # Errors
    /// `Conflict`: nothing was written. Those of [`Db::write`]. Those of [`Keyspace::get`], if tables had to
    /// be searched for conflicts; nothing was written then.
    pub fn commit(mut self) -> Result<()> {
        self.finish(WriteOptions::default())
    }

    /// Gives options without a durability that of the transaction, or else that of the store.
    fn with_durability(&mut self, options: WriteOptions) -> WriteOptions {
        let core = self.default.core();
        let of_store = if exclusive(&mut self.state).first_logged.is_none() {
            Durability::Buffered
        } else if self.options.is_single_call {
            core.durability
        } else {
            core.settings.transaction_durability()
        };
        options.or_durability(|| self.options.durability.unwrap_or(of_store))
    }

    /// Commits, and waits for the durability.
    fn finish(&mut self, options: WriteOptions) -> Result<()> {
        let options = self.with_durability(options);
        match self.publish(options, Until::Logged)? {
            Some(committed) => self.default.core().committer.persist(committed.lsn, options.durability),
            None => self.settle(),
        }
    }

    /// Releases the locks, and waits until the synced writes that the transaction has read are durable.
    fn settle(&mut self) -> Result<()> {
        let (core, state) = (self.default.core(), exclusive(&mut self.state));
        core.store.health.origin.check()?;
        if state.charged > 0 {
            memory::charge(core, &mut state.charged, 0);
        }
        core.committer.locks.release(&mut state.locks);
        let awaited = state.read_early();
        state.view.snapshot = None;
        if awaited > 0 { core.committer.sync_under_locks(awaited) } else { Ok(()) }
    }

    /// Like [`commit`](Transaction::commit), with these options.
    ///
    /// # Errors
    /// Those of [`commit`](Transaction::commit) and of [`Db::write_with`].
    ///
    /// ```
    /// # let dir = tempfile::tempdir()?;
    /// # let db = esker::Db::open(dir.path())?;
    /// use esker::{Durability, WriteOptions};
    /// let tx = db.begin();
    /// tx.put("invoice/7", "paid")?;
    /// tx.commit_with(WriteOptions::new(Durability::Synced))?;
    /// assert_eq!(db.get("invoice/7")?.unwrap(), "paid");
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    pub fn commit_with(mut self, options: WriteOptions) -> Result<()> {
        self.finish(options)
    }

    /// Commits without waiting for the durability, like [`Db::submit`]. The handle can be awaited. A
    /// [large commit](crate#large-commits) does wait, or fails with `BatchTooLarge` if `no_stall` is set.
    ///
    /// # Errors
    /// Those of [`commit_with`](Transaction::commit_with), except for errors of making the writes durable.
    ///
    /// ```
    /// # let dir = tempfile::tempdir()?;
    /// # let db = esker::Db::open(dir.path())?;
    /// use esker::{Durability, WriteOptions};
    /// let tx = db.begin();
    /// tx.put("invoice/7", "paid")?;
    /// let commit = tx.submit(WriteOptions::new(Durability::Synced))?;
    /// assert!(db.contains_key("invoice/7")?); // visible already
    /// commit.wait()?; // and now durable
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    pub fn submit(mut self, options: WriteOptions) -> Result<Commit> {
        let options = self.with_durability(options);
        let committed = self.publish(options, Until::Visible)?;
        let (committer, state) = (&self.default.core().committer, exclusive(&mut self.state));
        let read_early = state.read_early();
        // The handle waits in place of the drop.
        state.view.snapshot = None;
        Ok(match committed {
            Some(_) => Commit::submitted(committer, committed, options),
            None => Commit::of_sync(committer, read_early),
        })
    }

    /// Writes the batch if there is one, and releases the locks. The locks can be released before the sync,
    /// because the next holder's writes come later in the log.
    fn publish(&mut self, options: WriteOptions, until: Until) -> Result<Option<Committed>> {
        let (core, state) = (self.default.core(), exclusive(&mut self.state));
        core.store.health.origin.check()?;
        if state.writes.batch.is_empty() {
            // A write that it has seen may follow from the expiry of a value that it has seen too.
            return if state.is_held_back { core.committer.check_expiries(&mut state.reads) } else { Ok(()) }
                .map(|()| None);
        }
        // A write that is not hidden itself would give away what it rests on.
        let is_hidden = options.durability == Durability::Synced && until != Until::Visible;
        let sync = Awaited { lsn: state.read_early(), durability: Durability::Synced };
        if !is_hidden && sync.lsn > 0 && !core.committer.has_reached(sync) {
            if options.no_stall {
                state.view.snapshot = None;
                return Err(Error::Busy { what: "the transaction has read a write that waits for its sync" });
            }
            core.committer.sync_under_locks(sync.lsn)?;
        }
        let TransactionState { reads, writes, .. } = state;
        let checks_writes = self.options.isolation == Isolation::Snapshot;
        let committed = if !writes.is_large() {
            if checks_writes {
                reads.add_writes(&core.keyspaces.read(), writes.batch.ops_from(writes.batch.start()));
            }
            reads.earliest_instant = if reads.may_have_met_expiry() {
                core.snapshots.floor_at(reads.instant)
            } else {
                reads.instant
            };
            let (ops, reads) =
                (writes.batch.checked(core.id)?, Some(reads).filter(|reads| !reads.is_empty()));
            self.default.handle.write(None, &ops, reads, options, until)
        } else if options.no_stall {
            let max = core.committer.limits.batch_bytes;
            Err(Error::BatchTooLarge {
                len: writes.batch.byte_len().max(writes.spilled.bytes() as usize).max(max + 1),
                max,
            })
        } else {
            writes.spill(core)?;
            if checks_writes {
                // After a conflict, the transaction reserves these keyspaces.
                writes.spilled.keyspaces().for_each(|keyspace| reads.name_keyspace(keyspace));
            }
            large::commit(core, &mut writes.spilled, writes.batch.end().count, reads, checks_writes)
        }?;
        core.committer.locks.release(&mut state.locks);
        state.view.snapshot = None;
        Ok(Some(committed))
    }
}

/// The state of a transaction that nobody else can reach.
fn exclusive(state: &mut Mutex<TransactionState>) -> &mut TransactionState {
    state.get_mut().unwrap_or_else(PoisonError::into_inner)
}

impl Drop for Transaction {
    fn drop(&mut self) {
        // An error cannot be returned here. A commit returns it.
        let _ = self.settle();
    }
}

impl fmt::Debug for Transaction {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let writes = self.state.try_lock().map(|state| state.writes.batch.len()).ok();
        f.debug_struct("Transaction").field("writes", &writes.unwrap_or(0)).finish_non_exhaustive()
    }
}
