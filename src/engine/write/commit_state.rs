//! [`CommitState`]: what the commit lock protects, and how a write reserves its room in the memtables.

use super::hidden::KeyspaceBits;
use super::log::LogBuffer;
use super::options::WriteOptions;
use super::publish_queue::Ticket;
use crate::batch::{Op, Ops};
use crate::conflicts::{ExpiryConflicts, ReadSet, RecentWrites, Searches};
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
// The fields that each commit writes come first. So they share a cache line with each other, and with the
// lock.
#[repr(C)]
pub(crate) struct CommitState {
    pub(super) next_seqno: SeqNo,
    pub(super) active_bytes: usize,
    pub(super) log: LogBuffer,
    pub(super) active: BTreeMap<KeyspaceId, ActiveMemtable>,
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

/// The estimated memory of an entry, besides its key and value. In a memtable an entry takes 50 bytes if keys
/// come in random order, and 42 if they ascend. During the flush, the table's filter also keeps a hash of 8
/// bytes for each entry. After a recovery, memtables are counted with their real memory use instead.
pub(crate) const ENTRY_BYTES: usize = 56;

/// The estimated extra memory of a range delete, compared with other entries. This is the average size per
/// range delete of the memtable's range delete index.
const RANGE_DELETE_BYTES: usize = 128;

/// If a range delete covers more entries of the active memtable than this, the memtable is sealed first.
const COVERED_ENTRIES: u64 = 16 << 10;

/// The estimated memory of an operation.
#[inline]
fn memory_of(op: &Op<'_>) -> usize {
    let order = if op.range_end().is_some() { RANGE_DELETE_BYTES } else { 0 };
    op.key.len() + op.value.len() + ENTRY_BYTES + order
}

/// The room that a write takes in the memtables. It is summed up before the commit lock is taken.
pub(super) struct Demand {
    parts: Parts,
    /// Whether it has a range delete, a merge operand or an expiry.
    needs_checks: bool,
}

enum Parts {
    One(Part),
    /// Ascending by keyspace.
    Many(Vec<Part>),
}

/// The part of a write that goes to one keyspace.
#[derive(Default)]
struct Part {
    keyspace: KeyspaceId,
    /// Set when the room is reserved.
    mem: Option<Arc<Memtable>>,
    /// Bytes to reserve in the memtable.
    bound: usize,
    /// The estimated memory.
    bytes: usize,
}

#[inline]
fn needs_check(op: &Op<'_>) -> bool {
    op.range_end().is_some() || op.is_operand_or_expiring()
}

impl Part {
    #[inline]
    fn add(&mut self, op: &Op<'_>) {
        self.keyspace = op.keyspace;
        self.bound += entry_bound(op.key.len(), op.value.len());
        self.bytes += memory_of(op);
    }

    /// Ends the reservation, if there is one.
    #[inline]
    fn release(&mut self) {
        if let Some(mem) = self.mem.take() {
            mem.release(self.bound);
        }
    }
}

impl Demand {
    #[inline]
    pub(super) fn of(ops: &Ops<'_>) -> Demand {
        let Ops::Single(op) = ops else { return Demand::of_batch(ops) };
        let mut part = Part::default();
        part.add(op);
        Demand { parts: Parts::One(part), needs_checks: needs_check(op) }
    }

    #[inline(never)]
    fn of_batch(ops: &Ops<'_>) -> Demand {
        let (mut parts, mut needs_checks) = (Vec::<Part>::new(), false);
        for op in ops.iter() {
            let at = parts.binary_search_by_key(&op.keyspace, |part| part.keyspace).unwrap_or_else(|at| {
                parts.insert(at, Part::default());
                at
            });
            parts[at].add(&op);
            needs_checks |= needs_check(&op);
        }
        Demand { parts: Parts::Many(parts), needs_checks }
    }

    #[inline]
    fn parts(&mut self) -> &mut [Part] {
        match &mut self.parts {
            Parts::One(part) => std::slice::from_mut(part),
            Parts::Many(parts) => parts,
        }
    }

    /// The keyspaces of the write.
    pub(super) fn keyspaces(&mut self) -> KeyspaceBits {
        self.parts().iter().fold(KeyspaceBits::default(), |bits, part| bits.with(part.keyspace))
    }

    /// Ends the reservations.
    #[inline]
    pub(super) fn release(&mut self) {
        self.parts().iter_mut().for_each(Part::release);
    }

    /// Inserts the operations into the [reserved](CommitState::reserve) room, and ends the reservations.
    #[inline]
    pub(super) fn insert(mut self, ops: &Ops<'_>, first_seqno: SeqNo) {
        let (parts, numbered) = (self.parts(), ops.iter().zip(first_seqno..));
        if let (Ops::Encoded { .. }, [Part { mem: Some(mem), .. }]) = (ops, &*parts) {
            mem.insert_batch(numbered.map(|(op, seqno)| (op.key, op.trailer(seqno), op.value)));
        } else {
            for (op, seqno) in numbered {
                let part = &parts[parts.partition_point(|part| part.keyspace < op.keyspace)];
                part.mem.as_ref().expect("the room is reserved").insert(op.key, op.trailer(seqno), op.value);
            }
        }
        self.release();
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
    /// The keyspace's memtable must be sealed first: either the write does not fit, or a range delete covers
    /// much of the memtable. The second field is the number of bytes that the write needs.
    Full(KeyspaceId, usize),
    Refused(Error),
}

impl ActiveMemtable {
    /// Adds a write of `bytes` to the memtable's size, before the insert. `segment` is the log segment that
    /// holds the write's record, or `None` if the write is not logged.
    #[inline]
    fn count(&mut self, bytes: usize, segment: Option<u64>) {
        if self.first_segment.is_none() {
            self.first_segment = segment;
        }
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
        demand: &mut Demand,
        options: WriteOptions,
    ) -> Result<Needs, NotReady> {
        if demand.needs_checks {
            self.check(ops)?;
        }
        self.reserve_parts(demand.parts(), options).inspect_err(|_| demand.release())
    }

    /// Assigns the sequence numbers of a write that can no longer fail, and counts it. `reads` are those of
    /// its transaction.
    #[inline(always)]
    pub(super) fn take_in(
        &mut self,
        ops: &Ops<'_>,
        demand: &mut Demand,
        needs: &Needs,
        reads: Option<&ReadSet>,
    ) -> Ticket {
        let after = self.next_seqno - 1;
        let last_seqno = after + u64::from(ops.count()).max(1);
        self.next_seqno = last_seqno + 1;
        // If any keyspace of a batch is logged, the whole batch is logged, which keeps it atomic after a
        // crash. The memtables of its unlogged keyspaces then depend on the log segment too.
        for part in demand.parts() {
            if let Some(active) = self.active.get_mut(&part.keyspace) {
                active.count(part.bytes, needs.logged.then_some(self.log.segment));
            }
        }
        self.active_bytes += needs.bytes;
        if let Some(reads) = reads {
            self.expiry_conflicts.add(reads);
        }
        // Transactions check their reads against the recent writes. The list is dropped when none uses it.
        if let Some(recent) = &mut self.recent {
            let is_in_use = recent.add(ops);
            if !is_in_use {
                self.recent = None;
            }
        }
        if !self.searches.is_empty() {
            self.searches.note_write(ops, last_seqno);
        }
        Ticket { after, last_seqno }
    }

    #[inline]
    fn reserve_parts(&mut self, parts: &mut [Part], options: WriteOptions) -> Result<Needs, NotReady> {
        let (mut needs, mut full) = (Needs { logged: false, dated: false, bytes: 0 }, None);
        for part in parts {
            let active = self.active_in(part.keyspace)?;
            needs.logged |= active.keyspace.options.log && !options.unlogged;
            needs.dated |= active.keyspace.ttl_buckets.has_ttl();
            needs.bytes += part.bytes;
            if active.mem.try_reserve(part.bound) {
                part.mem = Some(active.mem.clone());
            } else {
                full = full.or(Some((part.keyspace, part.bound)));
            }
        }
        if !needs.logged && options.durability == Durability::Synced {
            let what =
                "the keyspace or the write has no log: write with `Buffered`, and `flush` to make it durable";
            return Err(NotReady::Refused(Error::invalid("durability", what)));
        }
        match full {
            Some((keyspace, bound)) => Err(NotReady::Full(keyspace, bound)),
            None => Ok(needs),
        }
    }

    /// Checks the range deletes, and tells the keyspaces of the expiries.
    #[inline(never)]
    fn check(&mut self, ops: &Ops<'_>) -> Result<(), NotReady> {
        for op in ops.iter().filter(needs_check) {
            if op.range_end().is_some() {
                self.check_range_delete(&op)?;
            } else if let Some(millis) = op.entry().and_then(|entry| entry.expires_at()) {
                let keyspace = &self.active_in(op.keyspace)?.keyspace;
                keyspace.note_expiring();
                keyspace.note_expiry(millis);
            }
        }
        Ok(())
    }

    #[inline]
    fn active_in(&mut self, keyspace: KeyspaceId) -> Result<&mut ActiveMemtable, NotReady> {
        self.active.get_mut(&keyspace).ok_or_else(|| {
            let name = format!("number {keyspace}, which was dropped");
            NotReady::Refused(Error::NoSuchKeyspace { name })
        })
    }

    /// Refuses a range delete if the keyspace has a fold. If the range delete covers much of the active
    /// memtable, that memtable must be sealed first.
    ///
    /// Sealing keeps scans fast. A scan can skip the covered entries if the range delete is in a newer
    /// memtable. If both are in the same memtable, and that memtable has received later writes, the scan
    /// steps over the entries one by one.
    ///
    /// Each range delete is checked separately, because it is not known how many entries several ranges cover
    /// together.
    fn check_range_delete(&self, op: &Op<'_>) -> Result<(), NotReady> {
        let Some(active) = self.active.get(&op.keyspace) else { return Ok(()) };
        if active.keyspace.refuses_range_deletes() {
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
