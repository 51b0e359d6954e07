//! [`CommitState`]: what the commit lock protects, and how a write takes its room in the memtables.

use super::hidden::KeyspaceBits;
use super::log::LogBuffer;
use super::options::WriteOptions;
use super::publish_queue::Ticket;
use super::unflushed::Unflushed;
use crate::batch::{Op, Ops};
use crate::conflicts::{ExpiryConflicts, ReadSet, RecentWrites, Searches};
use crate::error::{Error, Result};
use crate::keyspaces::KeyspaceState;
use crate::manifest::KeyspaceId;
use crate::memtable::{Inserter, Memtable, Size};
use crate::options::Durability;
use crate::wal::LogPlace;
use crate::watches::Watches;
use esker_table::SeqNo;
use esker_table::stripes::{LazyStripes, Share};
use std::collections::BTreeMap;
use std::sync::Arc;

/// The state under the commit lock.
// The fields that each commit writes come first. So they share a cache line with each other, and with the
// lock.
#[repr(C)]
pub(crate) struct CommitState {
    pub(super) next_seqno: SeqNo,
    /// The sum of the sizes of the active memtables.
    pub(super) active_bytes: usize,
    pub(super) log: LogBuffer,
    pub(super) active: BTreeMap<KeyspaceId, ActiveMemtable>,
    pub(super) recent: Option<Box<RecentWrites>>,
    pub(super) searches: Searches,
    pub(super) expiry_conflicts: ExpiryConflicts,
    pub(super) watches: Watches,
    /// The number of live `Pause` guards. Writers wait until it is zero.
    pub(super) pauses: u32,
    pub(super) unflushed: Unflushed,
}

/// The memtable that receives a keyspace's writes.
pub(super) struct ActiveMemtable {
    pub(super) keyspace: Arc<KeyspaceState>,
    pub(super) mem: Arc<Memtable>,
    /// The references that writers clone. They would all change the count of a single one.
    shares: LazyStripes<Share<Memtable>>,
    /// The log segment with the memtable's first record. `None` if the memtable is empty or not logged.
    pub(super) first_segment: Option<u64>,
    /// The sequence number of its last write that is not in the log, if it has one.
    pub(super) last_unlogged: Option<SeqNo>,
}

/// If a range delete covers more entries of the active memtable than this, the memtable is sealed first.
const COVERED_ENTRIES: u64 = 16 << 10;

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
    size: Size,
    /// The position of its last operation in the write.
    last: u64,
    /// Set when the room is taken.
    inserter: Option<Inserter<Share<Memtable>>>,
}

#[inline]
fn needs_check(op: &Op<'_>) -> bool {
    op.range_end().is_some() || op.is_operand_or_expiring()
}

impl Part {
    #[inline]
    fn add(&mut self, op: &Op<'_>, position: u64) {
        self.keyspace = op.keyspace;
        self.size += Size::of((op.key, op.trailer(0), op.value));
        self.last = position;
    }

    #[inline]
    fn inserter(&mut self) -> &mut Inserter<Share<Memtable>> {
        self.inserter.as_mut().expect("the room is taken")
    }
}

impl Demand {
    #[inline]
    pub(super) fn of(ops: &Ops<'_>) -> Demand {
        let Ops::Single(op) = ops else { return Demand::of_batch(ops) };
        let mut part = Part::default();
        part.add(op, 0);
        Demand { parts: Parts::One(part), needs_checks: needs_check(op) }
    }

    #[inline(never)]
    fn of_batch(ops: &Ops<'_>) -> Demand {
        let (mut parts, mut needs_checks) = (Vec::<Part>::new(), false);
        for (op, position) in ops.iter().zip(0..) {
            let at = parts.binary_search_by_key(&op.keyspace, |part| part.keyspace).unwrap_or_else(|at| {
                parts.insert(at, Part::default());
                at
            });
            parts[at].add(&op, position);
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

    /// Inserts the operations into the room that they have [taken](CommitState::take_in).
    #[inline]
    pub(super) fn insert(mut self, ops: &Ops<'_>, first_seqno: SeqNo) {
        let (parts, numbered) = (self.parts(), ops.iter().zip(first_seqno..));
        if let (Ops::Encoded { .. }, [only]) = (ops, &mut *parts) {
            only.inserter().insert_batch(numbered.map(|(op, seqno)| (op.key, op.trailer(seqno), op.value)));
        } else {
            for (op, seqno) in numbered {
                let at = parts.partition_point(|part| part.keyspace < op.keyspace);
                parts[at].inserter().insert((op.key, op.trailer(seqno), op.value));
            }
        }
    }
}

/// What the keyspaces of a write need.
pub(super) struct Needs {
    /// One of them has a log.
    pub(super) logged: bool,
    /// One of them has a time to live.
    pub(super) dated: bool,
}

/// Why the memtables cannot take a write.
pub(super) enum NotReady {
    /// A memtable lacks room.
    Full,
    /// A range delete of so many bytes covers much of the keyspace's memtable, which must be sealed first.
    Covered(KeyspaceId, usize),
    Refused(Error),
}

impl ActiveMemtable {
    pub(super) fn new(keyspace: Arc<KeyspaceState>, mem: Arc<Memtable>) -> ActiveMemtable {
        ActiveMemtable {
            keyspace,
            mem,
            shares: LazyStripes::default(),
            first_segment: None,
            last_unlogged: None,
        }
    }

    /// Lets writers go on in `mem`. Returns the memtable that they had.
    pub(super) fn switch_to(&mut self, mem: Arc<Memtable>) -> Arc<Memtable> {
        self.shares = LazyStripes::default();
        std::mem::replace(&mut self.mem, mem)
    }

    /// Gives its room to the part of a write.
    #[inline]
    fn take_in(&mut self, part: &mut Part, first_seqno: SeqNo) {
        let share = self.shares.mine(|| Share::new(self.mem.clone())).clone();
        part.inserter = Some(Inserter::new(share, part.size, first_seqno + part.last));
    }
}

impl CommitState {
    /// `end` is the place of the log's next record.
    pub(super) fn new(next_seqno: SeqNo, end: LogPlace, is_encrypted: bool) -> CommitState {
        CommitState {
            next_seqno,
            log: LogBuffer::new(end, is_encrypted),
            active: BTreeMap::new(),
            active_bytes: 0,
            recent: None,
            searches: Searches::default(),
            expiry_conflicts: ExpiryConflicts::default(),
            watches: Watches::default(),
            pauses: 0,
            unflushed: Unflushed::default(),
        }
    }

    /// Checks that the memtables can take the operations. Returns what else they need.
    #[inline]
    pub(super) fn check(
        &self,
        ops: &Ops<'_>,
        demand: &mut Demand,
        options: WriteOptions,
    ) -> Result<Needs, NotReady> {
        if demand.needs_checks {
            self.check_operations(ops)?;
        }
        self.check_parts(demand.parts(), options)
    }

    /// Assigns the sequence numbers of a write that can no longer fail, and gives it its room. `reads` are
    /// those of its transaction.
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
                if active.first_segment.is_none() && needs.logged {
                    active.first_segment = Some(self.log.segment);
                    self.unflushed.note_logged(part.keyspace, self.log.segment);
                }
                active.take_in(part, after + 1);
                self.active_bytes += part.size.bytes;
            }
        }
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
    fn check_parts(&self, parts: &[Part], options: WriteOptions) -> Result<Needs, NotReady> {
        let (mut needs, mut is_full) = (Needs { logged: false, dated: false }, false);
        for part in parts {
            let active = self.active_in(part.keyspace)?;
            needs.logged |= active.keyspace.options.log && !options.unlogged;
            needs.dated |= active.keyspace.ttl_buckets.has_ttl();
            is_full |= !active.mem.has_room_for(part.size);
        }
        if !needs.logged && options.durability == Durability::Synced {
            let what =
                "the keyspace or the write has no log: write with `Buffered`, and `flush` to make it durable";
            return Err(NotReady::Refused(Error::invalid("durability", what)));
        }
        if is_full { Err(NotReady::Full) } else { Ok(needs) }
    }

    /// The keyspaces whose memtables lack room, each with the bytes that the write needs there.
    pub(super) fn lacking_room(&self, demand: &mut Demand) -> Vec<(KeyspaceId, usize)> {
        let lacks_room = |part: &&Part| {
            self.active.get(&part.keyspace).is_some_and(|active| !active.mem.has_room_for(part.size))
        };
        demand.parts().iter().filter(lacks_room).map(|part| (part.keyspace, part.size.bytes)).collect()
    }

    /// Checks the range deletes, and tells the keyspaces of the expiries.
    #[inline(never)]
    fn check_operations(&self, ops: &Ops<'_>) -> Result<(), NotReady> {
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
    fn active_in(&self, keyspace: KeyspaceId) -> Result<&ActiveMemtable, NotReady> {
        self.active.get(&keyspace).ok_or_else(|| {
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
            return Err(NotReady::Covered(op.keyspace, Size::of((op.key, op.trailer(0), op.value)).bytes));
        }
        Ok(())
    }
}
