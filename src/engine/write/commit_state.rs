//! [`CommitState`]: what the commit lock protects, and how a write reserves its room in the memtables.

use super::log::LogBuffer;
use super::options::WriteOptions;
use crate::batch::{Op, Ops};
use crate::conflicts::{ExpiryConflicts, RecentWrites, Searches};
use crate::error::{Error, Result};
use crate::keyspaces::KeyspaceState;
use crate::manifest::KeyspaceId;
use crate::memtable::{Memtable, entry_bound};
use crate::options::Durability;
use crate::watches::Watches;
use esker_table::SeqNo;
use std::collections::BTreeMap;
use std::sync::Arc;

/// The state under the commit lock.
pub(crate) struct CommitState {
    pub(super) next_seqno: SeqNo,
    pub(super) log: LogBuffer,
    pub(super) active: BTreeMap<KeyspaceId, ActiveMemtable>,
    pub(super) active_bytes: usize,
    pub(super) recent: Option<Box<RecentWrites>>,
    pub(super) searches: Searches,
    pub(super) expiry_conflicts: ExpiryConflicts,
    pub(super) watches: Watches,
    /// The number of live `Pause` guards. Writers wait until it is zero.
    pub(super) pauses: u32,
}

/// The memtable that receives a keyspace's writes.
pub(super) struct ActiveMemtable {
    pub(super) keyspace: Arc<KeyspaceState>,
    pub(super) mem: Arc<Memtable>,
    /// The log segment with the memtable's first record. `None` if the memtable is empty or not logged.
    pub(super) first_segment: Option<u64>,
    /// The sequence number of its last write that is not in the log, if it has one.
    pub(super) last_unlogged: Option<SeqNo>,
    /// The estimated memory of its entries.
    pub(super) bytes: usize,
    /// The estimated memory of all other active memtables when this one began.
    pub(super) bytes_of_others: usize,
}

/// The estimated memory of an entry, besides its key and value. In a memtable an entry takes 50 bytes if keys come in
/// random order, and 42 if they ascend. During the flush, the table's filter also keeps a hash of 8 bytes for each
/// entry. After a recovery, memtables are counted with their real memory use instead.
pub(crate) const ENTRY_BYTES: usize = 56;

/// The estimated extra memory of a range delete, compared with other entries. This is the average size per range delete of
/// the memtable's range delete index.
const RANGE_DELETE_BYTES: usize = 128;

/// If a range delete covers more entries of the active memtable than this, the memtable is sealed first.
const COVERED_ENTRIES: u64 = 16 << 10;

/// The estimated memory of an operation.
#[inline]
fn memory_of(op: &Op<'_>) -> usize {
    let order = if op.range_end().is_some() { RANGE_DELETE_BYTES } else { 0 };
    op.key.len() + op.value.len() + ENTRY_BYTES + order
}

/// The memtables that a write goes to, and the bytes reserved in each.
pub(super) enum Reserved {
    One(Arc<Memtable>, usize),
    /// Ascending by keyspace.
    Many(Vec<Share>),
}

/// The part of a batch that goes to one keyspace.
pub(crate) struct Share {
    keyspace: KeyspaceId,
    mem: Arc<Memtable>,
    /// Bytes reserved in the memtable.
    bound: usize,
    /// The estimated memory.
    bytes: usize,
}

impl Reserved {
    /// Inserts the operations and ends the reservations.
    #[inline]
    pub(super) fn insert(self, ops: &Ops<'_>, first_seqno: SeqNo) {
        if let Reserved::Many(shares) = &self
            && let [share] = &shares[..]
        {
            share.mem.insert_batch(
                ops.iter().zip(first_seqno..).map(|(op, seqno)| (op.key, op.trailer(seqno), op.value)),
            );
            return share.mem.release(share.bound);
        }
        for (op, seqno) in ops.iter().zip(first_seqno..) {
            let trailer = op.trailer(seqno);
            match &self {
                Reserved::One(mem, _) => mem.insert(op.key, trailer, op.value),
                Reserved::Many(shares) => {
                    if let Ok(at) = shares.binary_search_by_key(&op.keyspace, |share| share.keyspace) {
                        shares[at].mem.insert(op.key, trailer, op.value);
                    }
                }
            }
        }
        match &self {
            Reserved::One(mem, bound) => mem.release(*bound),
            Reserved::Many(shares) => shares.iter().for_each(|share| share.mem.release(share.bound)),
        }
    }
}

/// What the keyspaces of a write need.
pub(super) struct Needs {
    /// One of them has a log.
    pub(super) logged: bool,
    /// One of them has a time to live.
    pub(super) dated: bool,
    /// The estimated memory of the write.
    pub(super) bytes: usize,
}

/// Why no memory could be reserved for a write.
pub(super) enum NotReady {
    /// The keyspace's memtable must be sealed first: either the write does not fit, or a range delete covers much of the
    /// memtable. The second field is the number of bytes that the write needs.
    Full(KeyspaceId, usize),
    /// The write has a merge operand or an expiry, so the log must first switch to a [marked](LogBuffer::mark) segment.
    Unmarked,
    /// The write must carry its time, so the log must first switch to a segment that may hold such commits.
    Undated,
    Refused(Error),
}

impl ActiveMemtable {
    /// Adds a write of `bytes` to the memtable's size, before the insert. `segment` is the log segment that holds the
    /// write's record, or `None` if the write is not logged.
    #[inline]
    fn count(&mut self, bytes: usize, segment: Option<u64>) {
        self.first_segment = self.first_segment.or(segment);
        self.bytes += bytes;
    }
}

impl CommitState {
    /// `segment` is the number of the log's current segment.
    pub(super) fn new(next_seqno: SeqNo, segment: u64, is_encrypted: bool) -> CommitState {
        CommitState {
            next_seqno,
            log: LogBuffer::new(segment, next_seqno, is_encrypted),
            active: BTreeMap::new(),
            active_bytes: 0,
            recent: None,
            searches: Searches::default(),
            expiry_conflicts: ExpiryConflicts::default(),
            watches: Watches::default(),
            pauses: 0,
        }
    }

    /// Reserves memory in the memtables that the operations go to. Also returns what else they need.
    #[inline]
    pub(super) fn reserve(
        &mut self,
        ops: &Ops<'_>,
        options: WriteOptions,
    ) -> Result<(Reserved, Needs), NotReady> {
        for op in ops.iter().filter(|op| op.range_end().is_some() || op.needs_mark()) {
            if op.range_end().is_some() {
                self.check_range_delete(&op)?;
            } else if !self.log.is_marked {
                return Err(NotReady::Unmarked);
            } else if let Some(millis) = op.entry().and_then(|entry| entry.expires_at()) {
                let keyspace = &self.active_in(op.keyspace)?.keyspace;
                keyspace.note_expiring();
                keyspace.note_expiry(millis);
            }
        }
        let (segment, has_times) = (self.log.segment, self.log.has_times);
        let unlogged = || {
            let what =
                "the keyspace or the write has no log: write with `Buffered`, and `flush` to make it durable";
            NotReady::Refused(Error::invalid("durability", what))
        };
        if let Ops::Single(op) = ops {
            let bound = entry_bound(op.key.len(), op.value.len());
            let bytes = memory_of(op);
            let active = self.active_in(op.keyspace)?;
            let (logged, dated) =
                (active.keyspace.options.log && !options.unlogged, active.keyspace.ttl_buckets.has_ttl());
            if dated && logged && !has_times {
                return Err(NotReady::Undated);
            }
            if !logged && options.durability == Durability::Synced {
                return Err(unlogged());
            }
            if !active.mem.try_reserve(bound) {
                return Err(NotReady::Full(op.keyspace, bound));
            }
            let mem = active.mem.clone();
            active.count(bytes, logged.then_some(segment));
            self.active_bytes += bytes;
            return Ok((Reserved::One(mem, bound), Needs { logged, dated, bytes }));
        }
        let mut shares: Vec<Share> = Vec::new();
        let (mut logged, mut dated) = (false, false);
        for op in ops.iter() {
            let (bound, bytes) = (entry_bound(op.key.len(), op.value.len()), memory_of(&op));
            match shares.binary_search_by_key(&op.keyspace, |share| share.keyspace) {
                Ok(at) => {
                    (shares[at].bound, shares[at].bytes) =
                        (shares[at].bound + bound, shares[at].bytes + bytes)
                }
                Err(at) => {
                    let active = self.active_in(op.keyspace)?;
                    logged |= active.keyspace.options.log && !options.unlogged;
                    dated |= active.keyspace.ttl_buckets.has_ttl();
                    shares.insert(at, Share { keyspace: op.keyspace, mem: active.mem.clone(), bound, bytes });
                }
            }
        }
        if !logged && options.durability == Durability::Synced {
            return Err(unlogged());
        }
        if dated && logged && !has_times {
            return Err(NotReady::Undated);
        }
        if let Some(full) = shares.iter().position(|share| !share.mem.try_reserve(share.bound)) {
            shares[..full].iter().for_each(|share| share.mem.release(share.bound));
            return Err(NotReady::Full(shares[full].keyspace, shares[full].bound));
        }
        // The write can no longer fail, so add it to the memtable sizes. If any keyspace of a batch is logged, the whole
        // batch is logged, which keeps it atomic after a crash. The memtables of its unlogged keyspaces then depend on the
        // log segment too.
        for share in &shares {
            if let Some(active) = self.active.get_mut(&share.keyspace) {
                active.count(share.bytes, logged.then_some(segment));
                self.active_bytes += share.bytes;
            }
        }
        let bytes = shares.iter().map(|share| share.bytes).sum();
        Ok((Reserved::Many(shares), Needs { logged, dated, bytes }))
    }

    #[inline]
    fn active_in(&mut self, keyspace: KeyspaceId) -> Result<&mut ActiveMemtable, NotReady> {
        self.active.get_mut(&keyspace).ok_or_else(|| {
            let name = format!("number {keyspace}, which was dropped");
            NotReady::Refused(Error::NoSuchKeyspace { name })
        })
    }

    /// Refuses a range delete if the keyspace has a fold. If the range delete covers much of the active memtable, that
    /// memtable must be sealed first.
    ///
    /// Sealing keeps scans fast. A scan can skip the covered entries if the range delete is in a newer memtable. If both
    /// are in the same memtable, and that memtable has received later writes, the scan steps over the entries one by one.
    ///
    /// Each range delete is checked separately, because it is not known how many entries several ranges cover together.
    fn check_range_delete(&self, op: &Op<'_>) -> Result<(), NotReady> {
        let Some(active) = self.active.get(&op.keyspace) else { return Ok(()) };
        if active.keyspace.options.fold.is_some() {
            return Err(NotReady::Refused(active.keyspace.refuse_range_delete()));
        }
        if active.mem.entries() > COVERED_ENTRIES
            && active.mem.entries_between(op.key, op.value) > COVERED_ENTRIES
        {
            return Err(NotReady::Full(op.keyspace, entry_bound(op.key.len(), op.value.len())));
        }
        Ok(())
    }
}
