//! [`Transaction`]: serializable reads and writes over any keyspaces.
//!
//! | part | what it is |
//! |---|---|
//! | this file | the handle: its snapshot, locks and savepoints, and the commit |
//! | [`reads`], [`range`], [`writes`] | its methods for keys |
//! | [`own_writes`], [`own_range_deletes`] | its batch, and the indexes by which it reads that batch |
//! | [`retry`] | the form that takes a closure and runs it again after a conflict |
//! | [`single_key`] | `compare_and_swap`, `update` and `insert_if_absent` |
//!
//! `write::conflicts` checks the reads, and [`crate::write::locks`] has the locks.

mod own_range_deletes;
mod own_writes;
mod range;
mod reads;
mod retry;
mod single_key;
mod writes;

pub use range::TransactionRange;

use crate::api::{Db, Keyspace};
use crate::error::{Error, Result};
use crate::options::Durability;
use crate::read::ReadOptions;
use crate::write::batch::BatchPosition;
use crate::write::committer::{Committed, Until};
use crate::write::locks::LockOwner;
use crate::write::read_set::ReadSet;
use crate::write::{Commit, WriteOptions};
use own_writes::OwnWrites;
use std::cell::RefCell;
use std::fmt;
use std::time::Duration;

/// The options of a transaction.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct TransactionOptions {
    /// The durability of the commit. `None`, the default, means that of the store.
    pub durability: Option<Durability>,
    /// How long the transaction waits for one lock, and how long [`Db::transaction`] keeps retrying its closure after the first
    /// conflict. Default 10 seconds.
    pub timeout: Duration,
}

impl Default for TransactionOptions {
    fn default() -> TransactionOptions {
        TransactionOptions { durability: None, timeout: Duration::from_secs(10) }
    }
}

impl TransactionOptions {
    /// The defaults.
    pub fn new() -> TransactionOptions {
        TransactionOptions::default()
    }

    /// Sets the durability of the commit.
    #[must_use]
    pub fn durability(mut self, durability: Durability) -> Self {
        self.durability = Some(durability);
        self
    }

    /// Sets the time limit.
    #[must_use]
    pub fn timeout(mut self, timeout: Duration) -> Self {
        self.timeout = timeout;
        self
    }
}

/// Reads and writes that take effect together, as if no other thread used the store meanwhile. Get one from [`Db::transaction`],
/// which runs a closure until it commits, or from [`Db::begin`].
///
/// - Reads see the store as it was at the first read, and the transaction's own writes. They judge all expiry by that instant, so
///   no value vanishes between two reads.
/// - Writes stay in memory until the commit, which writes them as one batch. Dropping the transaction discards them.
/// - The commit fails with [`Error::Conflict`] if anybody has written a key that the transaction read, or a key in a range that it
///   read. Writes outside of transactions count too.
/// - A value that has [expired](Keyspace::put_expiring) since it was read causes a conflict only if another transaction may have
///   found it gone, and has committed writes. So other readers can see a lease expire before its holder commits. To shut the
///   holder out, write the lease's key, or act on its absence in a transaction.
/// - A transaction without reads never conflicts. Nor does one without writes and locks.
/// - Entries that are removed by a compaction filter or `Fifo` cause no conflict.
///
/// Methods that end in `_in` take a keyspace, and the others use the default one. A transaction holds a
/// [snapshot](crate::Snapshot) and remembers every key that it read, so keep it short. The total size of its writes is limited to
/// [`Db::max_batch_bytes`].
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
    default: Keyspace,
    options: TransactionOptions,
    /// In a cell, so that a program can write while it iterates over a range.
    state: RefCell<TransactionState>,
}

#[derive(Default)]
struct TransactionState {
    /// The options of all reads. They have a snapshot from the first read on.
    view: ReadOptions,
    reads: ReadSet,
    writes: OwnWrites,
    /// The position in the batch of the first write to a logged keyspace.
    first_logged: Option<BatchPosition>,
    savepoints: Vec<BatchPosition>,
    locks: LockOwner,
    /// Whether a lock has given it a snapshot with writes from after its instant.
    is_held_back: bool,
    /// Whether a call failed with a conflict or a deadlock.
    has_collided: bool,
}

impl Db {
    /// Begins a [`Transaction`]. The caller must commit it, and retry it after a conflict. [`transaction`](Db::transaction)
    /// does both automatically.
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
        Transaction { default: default.clone(), options, state: RefCell::default() }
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
            let core = self.default.core();
            let snapshot = core.snapshots.acquire_until(|| core.committer.visible(), u64::MAX);
            (state.reads.since, state.reads.instant) = (snapshot.seqno(), snapshot.millis());
            state.view.snapshot = Some(snapshot);
        }
    }

    /// Locks a key of the default keyspace until the transaction ends. See [`lock_in`](Transaction::lock_in).
    ///
    /// # Errors
    /// Those of [`lock_in`](Transaction::lock_in).
    ///
    /// ```
    /// # let dir = tempfile::tempdir()?;
    /// # let db = esker::Db::open(dir.path())?;
    /// let book = || {
    ///     let tx = db.begin();
    ///     tx.lock("seats")?; // one lock stands for all seats
    ///     let taken = tx.prefix("seat/").count();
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

    /// Locks a key, which need not exist, until the transaction ends. Waits while another transaction holds the lock. Later reads
    /// see all that was committed before the lock was granted. The transaction's instant moves to the present too, but not past the
    /// expiry of a value that it has read, and not at all once it has read a value of a keyspace with a time to live.
    ///
    /// Transactions that lock each key before they read it take turns instead of conflicting. A lock blocks only other attempts to
    /// lock the key. A write without the lock proceeds, and causes a conflict for the holder if the holder has read the key.
    ///
    /// # Errors
    /// `Deadlock`. `LockTimeout`. `Conflict` if something that the transaction read earlier has changed. `Invalid` if the keyspace
    /// belongs to another store. Those of [`Keyspace::get`].
    pub fn lock_in(&self, keyspace: &Keyspace, key: impl AsRef<[u8]>) -> Result<()> {
        self.check(keyspace)?;
        let (core, key, state) = (self.default.core(), key.as_ref(), &mut *self.state.borrow_mut());
        let locked =
            core.committer.locks.acquire(&mut state.locks, keyspace.state.id, key, self.options.timeout);
        let renewed = locked.and_then(|()| self.renew_snapshot(state));
        state.has_collided |= matches!(renewed, Err(Error::Conflict { .. } | Error::Deadlock { .. }));
        renewed
    }

    /// Takes a new snapshot if all earlier reads are still valid at it. So all reads stay consistent. Its instant stays before the
    /// first expiry among the values that were read.
    fn renew_snapshot(&self, state: &mut TransactionState) -> Result<()> {
        let (core, reads) = (self.default.core(), &mut state.reads);
        let (since, latest) = (reads.since, reads.first_expiry.map_or(u64::MAX, |first| first - 1));
        // The first check may be long. A snapshot from before it would be so old that the next check is long too.
        let renewed = core.committer.check_reads(reads, false).and_then(|()| {
            let snapshot = core.snapshots.acquire_until(|| core.committer.visible(), latest);
            core.committer.check_reads(reads, false).map(|()| snapshot)
        });
        reads.since = renewed.as_ref().map_or(since, |snapshot| snapshot.seqno());
        let snapshot = renewed?;
        (reads.instant, state.is_held_back) = (snapshot.millis(), snapshot.millis() == latest);
        state.view.snapshot = Some(snapshot);
        Ok(())
    }

    /// Sets a savepoint after the writes so far. Savepoints nest.
    ///
    /// ```
    /// # let dir = tempfile::tempdir()?;
    /// # let db = esker::Db::open(dir.path())?;
    /// let mut tx = db.begin();
    /// tx.put("order/1", "placed")?;
    /// tx.set_savepoint();
    /// tx.put("gift/1", "wrapped")?;
    /// tx.rollback_to_savepoint()?;
    /// tx.commit()?;
    /// assert!(db.contains_key("order/1")? && !db.contains_key("gift/1")?);
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    pub fn set_savepoint(&mut self) {
        let state = self.state.get_mut();
        state.savepoints.push(state.writes.batch.end());
    }

    /// Undoes the writes since the newest savepoint, and removes that savepoint. Locks stay. Reads since the savepoint still count
    /// for conflicts, because the program may have acted on them.
    ///
    /// # Errors
    /// `Invalid` if there is no savepoint.
    pub fn rollback_to_savepoint(&mut self) -> Result<()> {
        let end = self.pop_savepoint()?;
        let state = self.state.get_mut();
        state.writes.truncate(end);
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
    /// let mut tx = db.begin();
    /// tx.set_savepoint();
    /// tx.put("gift/1", "wrapped")?;
    /// tx.release_savepoint()?;
    /// assert!(tx.rollback_to_savepoint().is_err());
    /// tx.commit()?;
    /// assert!(db.contains_key("gift/1")?);
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    pub fn release_savepoint(&mut self) -> Result<()> {
        self.pop_savepoint().map(drop)
    }

    fn pop_savepoint(&mut self) -> Result<BatchPosition> {
        let newest = self.state.get_mut().savepoints.pop();
        newest.ok_or_else(|| Error::invalid("savepoint", "there is none; call `set_savepoint` first"))
    }

    /// Writes everything atomically, with the durability in the transaction's options.
    ///
    /// # Errors
    /// `Conflict`: nothing was written. Those of [`Db::write`]. Those of [`Keyspace::get`], if tables had to be searched for
    /// conflicts; nothing was written then.
    pub fn commit(mut self) -> Result<()> {
        let is_logged = self.state.get_mut().first_logged.is_some();
        let default = if is_logged { self.default.core().durability } else { Durability::Buffered };
        let durability = self.options.durability.unwrap_or(default);
        self.commit_with(WriteOptions::new(durability))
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
        let Some(committed) = self.make_visible(options)? else { return Ok(()) };
        self.default.core().committer.persist(committed.lsn, options.durability)
    }

    /// Commits without waiting for the durability, like [`Db::submit`]. The handle can be awaited.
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
        let committed = self.make_visible(options)?;
        Ok(Commit::submitted(&self.default.core().committer, committed, options))
    }

    /// Writes the batch if there is one, and releases the locks. The locks can be released before the sync, because the next
    /// holder's writes come later in the log.
    fn make_visible(&mut self, options: WriteOptions) -> Result<Option<Committed>> {
        let (core, state) = (self.default.core(), self.state.get_mut());
        if state.writes.batch.is_empty() {
            // A write that it has seen may follow from the expiry of a value that it has seen too.
            return if state.is_held_back { core.committer.check_expiries(&mut state.reads) } else { Ok(()) }
                .map(|()| None);
        }
        if !state.reads.is_empty() {
            state.reads.earliest_instant = core.snapshots.earliest_millis().unwrap_or(u64::MAX);
        }
        let ops = state.writes.batch.checked(core.id)?;
        let reads = Some(&mut state.reads).filter(|reads| !reads.is_empty());
        let committed = self.default.handle.write(None, &ops, reads, options, Until::Visible);
        core.committer.locks.release(&mut state.locks);
        state.view.snapshot = None;
        committed.map(Some)
    }
}

impl Drop for Transaction {
    fn drop(&mut self) {
        self.default.core().committer.locks.release(&mut self.state.get_mut().locks);
    }
}

impl fmt::Debug for Transaction {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let writes = self.state.try_borrow().map(|state| state.writes.batch.len()).ok();
        f.debug_struct("Transaction").field("writes", &writes.unwrap_or(0)).finish_non_exhaustive()
    }
}
