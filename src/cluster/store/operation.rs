//! [`StoreOperation`]: the operations that a node requests from its store, with their outcomes.
//!
//! The node never calls the engine itself. It emits an operation with a ticket, the driver executes it with
//! [`super::Store::execute`], and the outcome returns as an event. Operations on one key are atomic: the
//! store runs one read-modify-write of a key at a time.

use super::digests::{DigestRange, KeyList, Parts};
use super::failure::StoreFailure;
use super::keyspace::KeyspaceId;
use super::watermark::Settlement;
use crate::causality::{Context, Dot, Period, Periods, Sibling, SiblingSet, Unseen, VectorClock};
use crate::consensus::{Ballot, Group};
use crate::id::NodeId;
use crate::ring::{Token, slot_of_key};
use esker::{Commit, Durability, Slice};
use std::ops::Range;

/// A range of leaves (small ranges of keys) that a node asks to copy from another node.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct CopiedLeaves {
    /// The leaves.
    pub leaves: Range<u32>,
    /// The digest of the data that the copying node already has in these leaves; 0 if it has none. If the
    /// source has the same digest, it skips the leaves.
    pub digest: u64,
}

/// The effect of a write on a key.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Change {
    /// Stores a value.
    Put {
        /// The value.
        value: Slice,
        /// When the value expires, in milliseconds since 1970.
        expires_at: Option<u64>,
    },
    /// Deletes the key.
    Delete,
}

impl Change {
    /// The length of the value in bytes; 0 for a delete.
    pub fn value_len(&self) -> usize {
        match self {
            Change::Put { value, .. } => value.len(),
            Change::Delete => 0,
        }
    }
}

/// Creates the sibling that stores `change` under `dot`.
pub(crate) fn sibling_of(change: Change, dot: Dot) -> Sibling {
    match change {
        Change::Put { value, expires_at } => Sibling::value(dot, value, expires_at),
        Change::Delete => Sibling::tombstone(dot),
    }
}

/// One write of a proposal.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Proposed {
    /// The key.
    pub key: Slice,
    /// Its change.
    pub change: Change,
    /// The first dot of the write, if the proposal only repeats it; see [`Sibling::origin`].
    pub origin: Option<Dot>,
}

impl Proposed {
    /// A write that no earlier ballot has made.
    pub fn new(key: Slice, change: Change) -> Proposed {
        Proposed { key, change, origin: None }
    }

    /// The sibling that stores it, as the write number `index` of `ballot`.
    pub(crate) fn sibling(&self, ballot: Ballot, group_hash: u64, index: usize) -> Sibling {
        let dot = ballot.dot(group_hash, index, &self.key);
        Sibling { origin: self.origin, ..sibling_of(self.change.clone(), dot) }
    }
}

/// A proposer's request to a replica. The keys are distinct and belong to one [`Group`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Vote {
    /// Reads keys. The outcome is a [`StoreOutcome::Page`] with a record for each key, in the same order.
    Prepare {
        /// The ballot that the replica must promise. `None` for a plain read.
        ballot: Option<Ballot>,
        /// The keys.
        keys: Vec<Slice>,
    },
    /// Stores writes, all or none, and promises the next ballot. The outcome is [`StoreOutcome::Accepted`].
    Accept {
        /// The ballot of the proposal.
        ballot: Ballot,
        /// The keys and their changes.
        writes: Vec<Proposed>,
        /// For each key, the dot of the write that the key must still hold. Set only for the proposer's own
        /// store.
        expected: Option<Vec<Option<Dot>>>,
    },
}

impl Vote {
    /// Returns the group of the vote's keys, or `None` if they are not all in one group.
    pub(crate) fn group(&self) -> Option<Group> {
        match self {
            Vote::Prepare { keys, .. } => Group::of_all(keys.iter().map(|key| &key[..])),
            Vote::Accept { writes, .. } => Group::of_all(writes.iter().map(|write| &write.key[..])),
        }
    }
}

/// Which copy of a key an operation uses.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Copy {
    /// The record that this store keeps as a replica.
    Own,
    /// The copy that this store keeps for an absent replica, as a fallback.
    For(NodeId),
}

/// An operation on a store.
#[derive(Clone, Debug)]
pub enum StoreOperation {
    /// Reads a key. The outcome is [`StoreOutcome::Set`].
    Read {
        /// The keyspace.
        keyspace: KeyspaceId,
        /// The user key.
        key: Slice,
        /// Whether to load values that are stored separately. Short values are part of the record.
        bodies: bool,
    },
    /// Creates a new version of a key: assigns a dot to a write and stores it. The outcome is
    /// [`StoreOutcome::Minted`]. The write is visible then, but not durable yet.
    Mint {
        /// The keyspace.
        keyspace: KeyspaceId,
        /// The user key.
        key: Slice,
        /// The effect of the write.
        change: Change,
        /// The writer's causal context. `None` means that the write replaces all siblings in `copy`.
        seen: Option<Context>,
        /// The copy that is written.
        copy: Copy,
        /// The requested durability.
        durability: Durability,
        /// The time of writes, in milliseconds since 1970. It is the wall clock unless clocks were wrong.
        wall_millis: u64,
    },
    /// Joins a sibling set from another store into this store's copy. The outcome is
    /// [`StoreOutcome::Joined`].
    Join {
        /// The keyspace.
        keyspace: KeyspaceId,
        /// The user key.
        key: Slice,
        /// The sibling set, with the bytes of every value.
        set: SiblingSet,
        /// The copy that is written.
        copy: Copy,
        /// The requested durability.
        durability: Durability,
        /// The time of writes, in milliseconds since 1970. It is the wall clock unless clocks were wrong.
        wall_millis: u64,
    },
    /// Heals a key: joins the merged record of enough other replicas into this store's record, and replaces
    /// any unreadable part. The write is synced. The outcome is [`StoreOutcome::Joined`].
    Heal {
        /// The keyspace.
        keyspace: KeyspaceId,
        /// The user key.
        key: Slice,
        /// The merged sibling set of the other replicas, with the bytes of every value.
        set: SiblingSet,
        /// The time of writes, in milliseconds since 1970. It is the wall clock unless clocks were wrong.
        wall_millis: u64,
    },
    /// Runs an acceptor step of Paxos for keys of a linearizable keyspace. Each variant of [`Vote`] documents
    /// its outcome.
    Vote {
        /// The keyspace.
        keyspace: KeyspaceId,
        /// What the proposer asks for.
        vote: Vote,
    },
    /// Promises for all keys to refuse ballots below the given one. The promise is durable. The outcome is
    /// [`StoreOutcome::Promised`].
    PromiseAll(Ballot),
    /// Reads records in the order of their storage keys. The outcome is [`StoreOutcome::Page`].
    Page {
        /// The keyspace.
        keyspace: KeyspaceId,
        /// The first storage key; empty for the beginning.
        from: Vec<u8>,
        /// The largest number of records.
        records: usize,
        /// The page ends once its keys and values reach this size, in bytes.
        bytes: usize,
        /// Whether to load values that are stored separately.
        bodies: bool,
    },
    /// Like [`Page`](Self::Page), with only the records of some leaves, and with all values.
    PageOf {
        /// The keyspace.
        keyspace: KeyspaceId,
        /// The leaves, in ascending order.
        leaves: Vec<CopiedLeaves>,
        /// The first storage key; empty for the beginning.
        from: Vec<u8>,
        /// The largest number of records.
        records: usize,
        /// The page ends once its keys and values reach this size, in bytes.
        bytes: usize,
    },
    /// Returns a clock that covers all writes in a range of records. The outcome is [`StoreOutcome::Known`].
    Known {
        /// The keyspace.
        keyspace: KeyspaceId,
        /// The first storage key; empty for the beginning.
        from: Vec<u8>,
        /// The largest number of records.
        records: usize,
    },
    /// Deletes all writes that a clock covers, including those that arrive later. The write is synced. The
    /// outcome is [`StoreOutcome::Joined`]. [`Tidy`](StoreOperation::Tidy) frees the space.
    Clear {
        /// The keyspace.
        keyspace: KeyspaceId,
        /// The clock that covers the writes to delete.
        clock: VectorClock,
        /// The time of writes, in milliseconds since 1970. It is the wall clock unless clocks were wrong.
        wall_millis: u64,
    },
    /// Removes from a range of records the writes that [`Clear`](StoreOperation::Clear) deleted. The outcome
    /// is [`StoreOutcome::Tidied`].
    Tidy {
        /// The keyspace.
        keyspace: KeyspaceId,
        /// The first storage key; empty for the beginning.
        from: Vec<u8>,
        /// The largest number of records.
        records: usize,
    },
    /// Returns digests, to compare them with those of another replica. The outcome is
    /// [`StoreOutcome::Digests`].
    Digests {
        /// The keyspace.
        keyspace: KeyspaceId,
        /// The ranges of leaves. Each is divided into 16 parts, which have a digest each.
        ranges: Vec<DigestRange>,
        /// The leaves that both replicas store, in ascending order. The digests leave out all other leaves.
        shared: Vec<Range<u32>>,
        /// The last settled period. Both replicas must know the same one, or their digests leave out
        /// different writes.
        settled: Period,
    },
    /// Lists the keys of leaves. The outcome is [`StoreOutcome::Keys`].
    ListKeys {
        /// The keyspace.
        keyspace: KeyspaceId,
        /// The leaves, in ascending order.
        leaves: Vec<u16>,
        /// The token at which the list begins.
        from: Token,
        /// The largest number of keys.
        limit: usize,
    },
    /// Finds the leaves in which this store may have lost records or values. The outcome is
    /// [`StoreOutcome::Gaps`].
    ListGaps {
        /// The keyspace.
        keyspace: KeyspaceId,
        /// The leaves to search, in ascending order.
        leaves: Vec<u16>,
    },
    /// Lets the engine replace a damaged table of records that is [healed](Gaps::is_healed). The outcome is
    /// [`StoreOutcome::Done`].
    GiveUpTable {
        /// The keyspace.
        keyspace: KeyspaceId,
        /// The number of the table.
        table: u64,
    },
    /// Recomputes digests by reading records. The outcome is [`StoreOutcome::Recounted`].
    Recount {
        /// The keyspace.
        keyspace: KeyspaceId,
        /// `Some` marks the digest of this leaf as possibly wrong. `None` runs one step of the recount: it
        /// reads the next records of the marked leaves, and corrects their digests.
        leaf: Option<u16>,
    },
    /// Stores the node's progress towards settled periods. A stored period that is later than the given one
    /// stays unchanged. The outcome is [`StoreOutcome::Settled`]. When the operation returns, the progress
    /// and all earlier writes are durable.
    Settle {
        /// The progress.
        settlement: Settlement,
        /// The time of writes, in milliseconds since 1970. It is the wall clock unless clocks were wrong.
        wall_millis: u64,
    },
    /// Removes a batch of records whose separate values expired before the settled period. Then runs the next
    /// step of replacing each damaged table. The outcome is [`StoreOutcome::Removed`].
    RemoveEnded {
        /// The time of writes, in milliseconds since 1970. It is the wall clock unless clocks were wrong.
        wall_millis: u64,
    },
    /// Removes keys of partitions that this node gave up. The outcome is [`StoreOutcome::Tidied`].
    RemoveLeaves {
        /// The keyspace.
        keyspace: KeyspaceId,
        /// The [leaves](super::LEAVES) of these partitions, in ascending order.
        leaves: Vec<Range<u32>>,
        /// The first storage key; empty for the beginning.
        from: Vec<u8>,
    },
    /// Deletes the dirty buckets of a replica: the notes that hints for it were dropped for lack of space.
    /// They are not needed once anti-entropy has found all replicas equal. The outcome is
    /// [`StoreOutcome::Done`].
    ForgetOverflows(NodeId),
    /// Reads the clocks of all [`Clear`](StoreOperation::Clear)s. The outcome is [`StoreOutcome::Cleared`].
    Cleared,
    /// Stores a hint: a replica missed a write that this store has. The outcome is [`StoreOutcome::Hinted`].
    KeepMarker {
        /// The replica that missed the write.
        target: NodeId,
        /// The keyspace.
        keyspace: KeyspaceId,
        /// The user key.
        key: Slice,
        /// The time of writes, in milliseconds since 1970. It is the wall clock unless clocks were wrong.
        wall_millis: u64,
    },
    /// Lists hints for a replica, each with the sibling set to send. The outcome is [`StoreOutcome::Hints`].
    Hints {
        /// The replica.
        target: NodeId,
        /// The list begins after this hint. `None` begins at the first hint.
        after: Option<HintKey>,
        /// The largest number of hints.
        limit: usize,
    },
    /// Deletes a hint if it has not changed since it was listed. The outcome is [`StoreOutcome::Hinted`].
    DropHint {
        /// The hint.
        hint: HintKey,
        /// The stamp that the hint had when it was listed. The stamp changes whenever the hint does.
        stamp: u64,
    },
    /// Stores the cluster state. The outcome is [`StoreOutcome::Done`], once it is durable.
    KeepClusterState {
        /// The encoded state.
        bytes: Vec<u8>,
        /// The replicated keyspaces of the state. Missing ones are created.
        keyspaces: Vec<super::KeyspaceDefinition>,
        /// The leaves that this store gains because a member leaves or a keyspace gets more copies. The store
        /// lacks the earlier writes of these leaves. An empty map means that the store lacks no writes.
        /// `None` means that the store gains no leaves now, but may still lack writes of the leaves that it
        /// was gaining before.
        gained: Option<super::KeyspaceLeaves>,
    },
    /// Records that the node has left its cluster, and that the other members have its data. The outcome is
    /// [`StoreOutcome::Done`], once it is durable.
    KeepLeft,
    /// Stores the known marks of the members, and reads the mark of this store: a number that grows with each
    /// write. The outcome is [`StoreOutcome::Mark`]. The marks become durable later.
    KeepMarks(Vec<(NodeId, u64)>),
    /// Stores how far the time of writes is ahead of the time of day. The outcome is [`StoreOutcome::Done`],
    /// once it is durable.
    KeepShift(crate::causality::Shift),
    /// Records that the store has copied all [`LoneWrites`](super::LoneWrites) up to this counter. The
    /// outcome is [`StoreOutcome::Settled`], once that is durable.
    Inherit(u64),
    /// Replaces the identity of the store. The outcome is [`StoreOutcome::Done`], once it is durable.
    Adopt(super::Identity),
}

/// Identifies a hint.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct HintKey {
    /// The absent replica.
    pub target: NodeId,
    /// The keyspace.
    pub keyspace: KeyspaceId,
    /// The user key.
    pub key: Slice,
}

/// A hint that is ready to be sent.
#[derive(Clone, Debug)]
pub struct Hint {
    /// Identifies the hint.
    pub key: HintKey,
    /// The stamp of the hint; see [`StoreOperation::DropHint`].
    pub stamp: u64,
    /// What to send, with the bytes of every value: this store's current record, the copy that it keeps as a
    /// fallback for the target, or both joined.
    pub set: SiblingSet,
    /// That copy alone. Empty if the hint is only a marker.
    pub copy: SiblingSet,
}

/// A record in a page.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Record {
    /// The user key.
    pub key: Slice,
    /// What the store knows of the key.
    pub set: SiblingSet,
}

/// Records of another replica, for [`Store::ingest`](super::Store::ingest).
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct CopiedRecords {
    /// The keyspace.
    pub keyspace: KeyspaceId,
    /// The records, with distinct keys and the bytes of every value. Each page is in the order of the storage
    /// keys.
    pub pages: Vec<Vec<Record>>,
    /// Changes of fewer bytes are not worth a table, and go through the log.
    pub least_table_bytes: usize,
    /// The time of writes, in milliseconds since 1970.
    pub wall_millis: u64,
}

impl CopiedRecords {
    /// The [slots](StoreOperation::slot) of the keys, in ascending order.
    pub fn slots(&self) -> Vec<u16> {
        let mut slots = Vec::new();
        for page in &self.pages {
            let mut rest = &page[..];
            while let [first, others @ ..] = rest {
                let slot = slot_of_key(&first.key);
                slots.push(slot);
                rest = &others[others.partition_point(|record| slot_of_key(&record.key) == slot)..];
            }
        }
        slots.sort_unstable();
        slots
    }
}

/// The records in a range of storage keys.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Page {
    /// The records that could be read.
    pub records: Vec<Record>,
    /// The user keys of records that could not be read.
    pub unreadable: Vec<Slice>,
    /// Whether the page skips damaged records whose keys are unreadable too.
    pub gap: bool,
    /// The leaves in which those records may lie, in ascending order. Only [`StoreOperation::PageOf`] names
    /// them.
    pub gap_leaves: Vec<u16>,
    /// The storage key at which the next page begins; `None` at the end.
    pub next: Option<Vec<u8>>,
    /// The store's [`LoneWrites::verified`](super::LoneWrites::verified).
    pub lone: u64,
}

impl Page {
    /// Whether all records of the range could be read.
    pub fn is_whole(&self) -> bool {
        self.unreadable.is_empty() && !self.gap
    }

    /// The number of records in the page, including unreadable ones.
    pub(crate) fn len(&self) -> usize {
        self.records.len() + self.unreadable.len()
    }
}

/// The *gaps* of a damaged table: the leaves in which it may have lost records or values.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Gaps {
    /// The keyspace.
    pub keyspace: KeyspaceId,
    /// The number of the table.
    pub table: u64,
    /// The leaves, in ascending order.
    pub leaves: Vec<u16>,
    /// Whether the store has a newer record of each lost key that another replica can read, and waits for
    /// [`StoreOperation::GiveUpTable`]. A table of values needs no such permission.
    pub is_healed: bool,
}

/// The [gaps](Gaps) among some leaves.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct GapList {
    /// The leaves that are gaps, in ascending order.
    pub gaps: Vec<u16>,
    /// The first leaf that was not searched; `None` at the end.
    pub next: Option<u16>,
}

/// The outcome of a store operation.
#[derive(Clone, Debug)]
pub enum StoreOutcome {
    /// What the store knows of the key.
    Set {
        /// The set.
        set: SiblingSet,
    },
    /// A new version was created.
    Minted {
        /// The key's sibling set after the write. The new version has the highest dot of its actor.
        set: SiblingSet,
        /// The causal context to return to the writer.
        context: Context,
        /// The number of entries that were truncated from the version vector.
        truncated: usize,
    },
    /// A sibling set was joined.
    Joined {
        /// Whether the stored set changed. Even if it did not, earlier writes of the key may not be durable
        /// yet.
        changed: bool,
        /// What the store's own record had beyond the joined set, if that is the set of an overwrite.
        unseen: Option<Unseen>,
    },
    /// A page of records.
    Page(Page),
    /// The clock of a range of records.
    Known {
        /// A clock that covers all writes in the records that were read.
        clock: VectorClock,
        /// The storage key at which the next range begins; `None` at the end.
        next: Option<Vec<u8>>,
    },
    /// Cleared writes, or records, were removed from a range.
    Tidied {
        /// The storage key at which the next range begins; `None` at the end.
        next: Option<Vec<u8>>,
    },
    /// The clocks of all clears, by keyspace.
    Cleared(Vec<(KeyspaceId, VectorClock)>),
    /// The digests of the parts of each range, in the order of the ranges. `None` if they may be wrong and
    /// must be [recomputed](StoreOperation::Recount).
    Digests(Option<Vec<Parts>>),
    /// The keys of leaves.
    Keys(KeyList),
    /// The gaps among leaves.
    Gaps(GapList),
    /// The store noted a wrong digest, or recomputed some digests.
    Recounted {
        /// Whether all digests of the keyspace are now correct.
        complete: bool,
    },
    /// A hint was stored or deleted.
    Hinted {
        /// The number of hints for the target.
        waiting: u64,
        /// Whether there was no room for the hint. The replica then misses the write until anti-entropy or a
        /// read repairs it.
        overflowed: bool,
    },
    /// A list of hints.
    Hints {
        /// The hints that can be sent. If both lists are empty, no more hints can be sent now.
        hints: Vec<Hint>,
        /// The hints that cannot be sent, because this store cannot read its record of the key.
        unreadable: Vec<HintKey>,
    },
    /// The store removed some expired records, and took the next steps to replace damaged tables.
    Removed {
        /// When the oldest tombstone was written or the oldest expired value expired, in milliseconds since
        /// 1970, rounded up. This counts only those that the store must keep because a replica may lack them.
        /// `None` if there are none.
        oldest: Option<u64>,
        /// Keys with damaged records or values, which other replicas must heal.
        unreadable: Vec<(KeyspaceId, Slice)>,
        /// The gaps of each damaged table.
        gaps: Vec<Gaps>,
        /// Whether more work is ready, so that the operation can be repeated immediately.
        more: bool,
    },
    /// The progress towards settled periods.
    Settled {
        /// The progress that is now stored.
        settlement: Settlement,
        /// The length of the periods.
        periods: Periods,
        /// The nodes for which the store still has hints.
        hinted: Vec<NodeId>,
    },
    /// The mark of this store: a number that grows with each write.
    Mark(u64),
    /// A ballot that is at least as high as every promise of the store, and every counter that it has
    /// written.
    Promised(Ballot),
    /// The writes of a proposal are stored, but not durable yet.
    Accepted,
    /// The operation is done. Its writes are durable, except those of [`StoreOperation::ForgetOverflows`].
    Done,
    /// The operation failed. If it was a write of a key, nothing was written.
    Failed(StoreFailure),
}

/// The outcome of an operation, and the commit that makes its writes durable.
pub(crate) type Executed = Result<(StoreOutcome, Option<Commit>), StoreFailure>;

/// The result of a join. Even if it changed nothing it needs a commit, because an earlier write may not be
/// durable yet.
pub(crate) fn joined(changed: bool, commit: Commit) -> Executed {
    Ok((StoreOutcome::Joined { changed, unseen: None }, Some(commit)))
}
