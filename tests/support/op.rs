//! [`Op`]: every operation on a store, and every failure around it. The stress test and the fuzz target share
//! it.
//!
//! Where several methods do the same, the operation has a [`Variant`] that chooses among them.

use crate::data::{Key, Span, Value, Write};
use crate::settings::{KeyspaceChoice, StoreChoice};
use esker::testing::{CrashMode, Fault};
use std::fmt;

/// Any number. It chooses among methods of equal effect.
pub type Variant = u8;

/// The keyspace, snapshot and options of a read.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct At {
    /// The keyspace's number.
    pub keyspace: usize,
    /// The snapshot, modulo the number of open ones. `None` for the newest state.
    pub snapshot: Option<usize>,
    /// Whether every block is verified.
    pub verify: bool,
    /// Whether blocks may be added to the cache.
    pub fill_cache: bool,
    /// Whether damaged blocks are skipped. There are none.
    pub skip_damaged: bool,
}

/// The options of a write.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Waits {
    /// Whether it is synced.
    pub synced: bool,
    /// Whether it fails instead of waiting when the store stalls.
    pub no_stall: bool,
    /// Whether it becomes durable only on request.
    pub deferred: bool,
    /// Whether it stays out of the log.
    pub unlogged: bool,
}

/// What happens to the commit handle of a submitted write.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Then {
    /// The case waits for it.
    Wait,
    /// The case keeps it, and polls it later.
    Keep,
    /// It calls a callback.
    Call,
}

/// The way by which writes reach the store.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Route {
    /// One call for each.
    Single,
    /// A batch.
    Batch,
    /// A transaction.
    Transaction,
    /// A batch or a transaction that is submitted without waiting.
    Submit(Then),
    /// One ingest for each keyspace.
    Ingest,
    /// One ingested file for each keyspace.
    File,
}

/// The family of methods that takes the writes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Family {
    /// The trait `Writable`.
    Scoped,
    /// The methods of `Typed`.
    Typed,
    /// The methods of the keyspace, the batch or the transaction itself.
    Own,
}

/// How writes are made.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct How {
    /// The route.
    pub route: Route,
    /// The options. `None` for those of the store.
    pub waits: Option<Waits>,
    /// The family of methods.
    pub family: Family,
    /// Chooses the method that commits.
    pub variant: Variant,
}

impl How {
    /// Calls such as `put`.
    pub const PLAIN: How = How { route: Route::Single, waits: None, family: Family::Own, variant: 0 };
}

/// A change of a key that depends on its value.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Update {
    /// `compare_and_swap`
    Swap,
    /// `insert_if_absent`
    Insert,
    /// `update`
    Replace,
    /// `try_update`, which deletes.
    Remove,
    /// `increment`
    Increment,
    /// `set_expiry`, in seconds.
    Expire(Option<u64>),
    /// `pop_first`
    PopFirst,
    /// `pop_last`
    PopLast,
}

/// Many puts of [scattered](Key::scattered) keys.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Load {
    /// The index of the first key.
    pub first: usize,
    /// The number of commits.
    pub commits: usize,
    /// The puts in each.
    pub puts: usize,
    /// The length of the values.
    pub len: usize,
    /// Whether a flush follows each commit, so that compactions fall behind.
    pub flushed: bool,
}

/// A move of a cursor.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Move {
    /// `seek_first`
    First,
    /// `seek_last`
    Last,
    /// `seek`
    Seek(Key),
    /// `seek_for_prev`
    SeekForPrev(Key),
    /// `next`
    Next,
    /// `prev`
    Prev,
}

/// What happens before a store is opened again.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Reopen {
    /// It was closed.
    Close,
    /// The last handle was dropped.
    Drop,
    /// The process was killed.
    Kill,
    /// The power failed.
    PowerLoss(CrashMode),
}

/// What goes wrong during an operation. Calls to the file system count from its beginning.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Trouble {
    /// This call fails.
    At(u64, Fault),
    /// All calls from this one on fail.
    From(u64, Fault),
    /// All calls from this one on lack descriptors, inodes or maps, and so does background work for a while
    /// afterwards. Then the store must go on by itself.
    Shortage(u64, Fault),
    /// The disk has only this many free bytes.
    Room(u64),
    /// The free space is this percentage of the tables, so that compactions go in slices. The power fails at
    /// this call.
    Tight(u64, u64),
}

/// Trouble, and what follows if the operation fails.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Failure {
    /// What goes wrong.
    pub trouble: Trouble,
    /// How the store ends.
    pub then: Reopen,
    /// The call of the recovery at which the power fails once more.
    pub again: Option<(u64, CrashMode)>,
}

/// One operation. Most begin with the number of a keyspace, and do nothing if it does not exist.
#[derive(Clone, Debug, PartialEq)]
pub enum Op {
    /// One write or several.
    Write(Vec<Write>, How),
    /// Many writes.
    Load(usize, Load, How),
    /// An atomic change of one key.
    Update(usize, Key, Value, Update, Family),
    /// Calls that must be refused, without other effects.
    Refusals(usize),
    /// `get`
    Get(At, Key),
    /// `multi_get`
    MultiGet(At, Vec<Key>),
    /// `contains_key`, `first`, `last`
    Ends(At, Key),
    /// `range`. The bits decide from which end each entry is taken: 0 is the front and 1 the back. The last
    /// number is the limit.
    Range(At, Span, u64, usize),
    /// `prefix`, in the same way.
    Prefix(At, Key, u64),
    /// Begins so many scans of a prefix that they pay for filters and compactions, and reads some others of
    /// its length.
    HotPrefix(At, Key, u64),
    /// Moves a new cursor.
    Walk(At, Vec<Move>),
    /// Creates a cursor that later operations move.
    HoldCursor(At),
    /// Moves a cursor that [`Op::HoldCursor`] created.
    MoveHeld(usize, Vec<Move>),
    /// Creates a range that later operations read from.
    HoldRange(At, Span),
    /// Reads from a range that [`Op::HoldRange`] created.
    DrawHeld(usize, u64, usize),
    /// Drops a held cursor and a held range.
    DropHeld,
    /// `snapshot`
    Snapshot,
    /// Drops a snapshot.
    DropSnapshot(usize),
    /// `flush` of a keyspace, or of all.
    Flush(Option<usize>),
    /// `compact`
    Compact(usize, Span),
    /// `compact_all`
    CompactAll,
    /// Changes the master key.
    ChangeKey(Variant),
    /// Retires the old data keys.
    RetireKeys,
    /// `drop_tables`
    DropTables(usize, Span),
    /// Pauses or resumes compactions.
    Pause(usize, bool, Variant),
    /// `purge_expired_keys`
    Purge(usize),
    /// Begins or ends `keep_files`.
    KeepFiles,
    /// `sync`, `sync_log` or `barrier`
    Sync(Variant),
    /// Calls `step_background` this many times.
    Step(usize),
    /// Lets all background work end, and checks the bounds of a store at rest.
    Rest,
    /// Advances the clock by this many seconds.
    Advance(u16),
    /// Opens the store again with other settings. The log, kind, collector and hook of a keyspace do not
    /// change.
    Reopen(Reopen, StoreChoice, Option<KeyspaceChoice>),
    /// Ends the store, opens it read-only, and then opens it for writing again.
    ReadOnly(Reopen),
    /// Closes the store, removes its MANIFEST if the flag is set, and repairs it.
    Repair(bool, Reopen),
    /// Creates a keyspace.
    Create(usize, KeyspaceChoice, Variant),
    /// `drop_keyspace`
    Drop(usize),
    /// `rename_keyspace`
    Rename(usize),
    /// `set_options`
    SetOptions(usize, KeyspaceChoice),
    /// Sets a FIFO limit of this percentage of the keyspace's size.
    Limit(usize, u64),
    /// `checkpoint`
    Checkpoint,
    /// Makes a backup, and may remove older ones.
    Backup(Variant),
    /// Waits for a continuous backup, and restores one of its moments.
    Ship(Variant),
    /// Copies a keyspace through a store in memory to real files.
    InMemory(usize, Variant),
    /// Opens a reader, or lets it catch up.
    CatchUp,
    /// Begins a feed, or a watch of a prefix. The flag chooses the reader instead of the writer.
    Follow(Option<(usize, Key)>, bool, Variant),
    /// Reads the writer's feeds to their end.
    ReadFeeds,
    /// Begins, confirms, limits or releases the subscription.
    Subscription(Variant),
    /// Overwrites values of this length, which take this percentage of a small disk.
    Crowd(usize, usize, usize),
    /// Fills a small disk with values of this length, may open the store again, and deletes them.
    Fill(usize, usize, Option<Reopen>, Variant),
    /// `approximate_size`
    Size(usize, Span),
    /// `view`
    View(usize),
    /// `verify`
    Verify,
    /// An operation during which something goes wrong.
    Failing(Failure, Box<Op>),
}

/// Operations on a store with these settings.
#[derive(Clone, Debug, PartialEq)]
pub struct Case {
    /// The settings of the store.
    pub store: StoreChoice,
    /// The options of the default keyspace, and of keyspaces without their own.
    pub keyspace: KeyspaceChoice,
    /// The operations.
    pub ops: Vec<Op>,
}

impl fmt::Display for Case {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        writeln!(f, "{:?}\n{:?}", self.store, self.keyspace)?;
        self.ops.iter().enumerate().try_for_each(|(number, op)| writeln!(f, "{number:4} {op:?}"))
    }
}
