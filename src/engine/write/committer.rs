//! [`Committer`]: the write path. [`Committer::write`] runs every put, delete and batch from start to end.
//!
//! 1. *Wait* while flushes or compactions are behind: see [`Backpressure`].
//! 2. *Append* under the commit lock, which is held only briefly: check the reads of a [transaction](super::conflicts),
//!    reserve memory in the memtables, assign sequence numbers, encode the record into the log's buffer, and tell the
//!    [watches](super::watches).
//! 3. *Insert* into the memtables, in parallel with other writers and without a lock.
//! 4. *Publish*: readers see the write once it and all earlier writes are inserted. So nobody sees half of a batch, or a
//!    write without the writes before it.
//! 5. *Persist* the record with the durability that the write requested: see [`super::group_commit`].
//!
//! Memtables are also replaced under the commit lock ([`super::seal`]). So all entries up to the last assigned sequence
//! number go to the old memtable, and all later entries go to the new one.

use super::absences::Absences;
use super::backpressure::{Backpressure, Step};
use super::batch::{MAX_TIME_HEADER_LEN, Op, Ops};
use super::claims::Claims;
use super::conflicts::Search;
use super::context::StoreContext;
use super::group_commit::{Log, LogBuffer, Lsn};
use super::keyspace_state::{KeyspaceState, Keyspaces};
use super::locks::KeyLocks;
use super::options::WriteOptions;
use super::publish_queue::{PublishQueue, Ticket};
use super::read_set::ReadSet;
use super::recent::RecentWrites;
use super::submitted::SyncRequests;
use super::watches::{Watch, Watches};
use super::workers::Workers;
use crate::error::{Error, Result};
use crate::manifest::KeyspaceId;
use crate::memtable::{Memtable, entry_bound};
use crate::options::Durability;
use crate::record::MAX_PAYLOAD_LEN;
use crate::sync::{Condvar, Mutex, MutexGuard, Ordering, lock, wait, yield_now};
use esker_table::SeqNo;
use std::collections::BTreeMap;
use std::sync::Arc;

/// Size limits of the write path.
#[derive(Clone, Copy, Debug)]
pub(crate) struct WriteLimits {
    /// When the active memtables together hold this much, the largest is sealed.
    pub(crate) memtable_bytes: usize,
    /// Writers wait when sealed memtables together hold this much.
    pub(crate) sealed_bytes: usize,
    /// A larger batch is refused. Single operations have limits of their own.
    pub(crate) batch_bytes: usize,
    /// A log segment is closed before a record would make it longer than this.
    pub(crate) segment_bytes: u64,
    /// A memtable is sealed when its unflushed entries keep more than this many bytes of the log on disk.
    pub(crate) log_bytes: u64,
}

impl WriteLimits {
    /// Returns the capacity for a new memtable that needs at least `room` bytes. The capacity is generous, because the operating
    /// system provides memory only as the memtable fills. A memtable is usually sealed before it reaches its capacity.
    pub(crate) fn memtable_capacity(&self, room: usize) -> usize {
        (self.memtable_bytes * 2).max(room + room / 4) + (1 << 20)
    }
}

/// The write path of an open store. See the head of this file.
pub(crate) struct Committer {
    pub(crate) store: Arc<StoreContext>,
    pub(crate) limits: WriteLimits,
    pub(crate) workers: Arc<Workers>,
    pub(crate) backpressure: Backpressure,
    /// The commit lock.
    pub(super) state: Mutex<CommitState>,
    /// Signalled when [paused](Committer::pause) writers may continue.
    resumed: Condvar,
    pub(crate) publish: PublishQueue,
    pub(crate) log: Log,
    pub(crate) requests: SyncRequests,
    /// The key locks that transactions take.
    pub(crate) locks: KeyLocks,
    pub(crate) claims: Claims,
}

/// The state under the commit lock.
pub(super) struct CommitState {
    pub(super) next_seqno: SeqNo,
    pub(super) log: LogBuffer,
    pub(super) active: BTreeMap<KeyspaceId, ActiveMemtable>,
    pub(super) active_bytes: usize,
    pub(super) recent: Option<Box<RecentWrites>>,
    pub(super) searches: Vec<Search>,
    pub(super) absences: Absences,
    pub(super) watches: Watches,
    /// The number of live `Pause` guards. Writers wait until it is zero.
    pauses: u32,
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
}

/// Whether [`Committer::write`] returns when a write is visible or when it is as durable as requested.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Until {
    Visible,
    Durable,
}

/// A write that is visible.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Committed {
    /// The log position after the write's record, or 0 if the write is not logged.
    pub(crate) lsn: Lsn,
    pub(crate) last_seqno: SeqNo,
}

/// A write whose sequence numbers are assigned and whose entries are not in the memtables yet.
struct Appended {
    reserved: Reserved,
    first_seqno: SeqNo,
    ticket: Ticket,
    lsn: Lsn,
    /// The sleeping watches that the write concerns.
    watches: Vec<Arc<Watch>>,
}

impl Committer {
    /// Creates the write path. The first write gets the sequence number `last_seqno + 1`.
    pub(crate) fn new(
        store: Arc<StoreContext>,
        keyspaces: Arc<Keyspaces>,
        workers: Arc<Workers>,
        limits: WriteLimits,
        log: Log,
        last_seqno: SeqNo,
    ) -> Committer {
        let state = CommitState {
            next_seqno: last_seqno + 1,
            log: LogBuffer::new(log.written_end().map_or(0, |(segment, _)| segment)),
            active: BTreeMap::new(),
            active_bytes: 0,
            recent: None,
            searches: Vec::new(),
            absences: Absences::default(),
            watches: Watches::default(),
            pauses: 0,
        };
        Committer {
            backpressure: Backpressure::new(store.clone(), keyspaces, workers.clone(), limits),
            store,
            limits,
            workers,
            state: Mutex::new(state),
            resumed: Condvar::new(),
            publish: PublishQueue::new(last_seqno),
            log,
            requests: SyncRequests::default(),
            locks: KeyLocks::default(),
            claims: Claims::default(),
        }
    }

    /// Writes all operations or none. The caller passes `keyspace` if it knows that all operations are in that keyspace. A
    /// transaction passes its `reads`, and the write fails if any of that data has changed. `step` does background work if
    /// there are no background threads.
    pub(crate) fn write(
        &self,
        keyspace: Option<&KeyspaceState>,
        ops: &Ops<'_>,
        reads: Option<&mut ReadSet>,
        options: WriteOptions,
        until: Until,
        step: Step<'_>,
    ) -> Result<Committed> {
        self.store.health.check_writable()?;
        self.backpressure.wait(keyspace, ops, options.no_stall, step)?;
        Committer::check_size(ops, self.limits.batch_bytes)?;
        let state = self.lock_for(reads, options.no_stall)?;
        let (closed, closed_ops);
        let ops = if let Ops::Encoded { has_open_end: true, .. } = ops {
            closed = self.close_ends(&state, ops);
            closed_ops = closed.ops();
            // The caller could not know the length of the ends, so they get room of their own.
            Committer::check_size(
                &closed_ops,
                (2 * self.limits.batch_bytes).min(MAX_PAYLOAD_LEN - MAX_TIME_HEADER_LEN),
            )?;
            &closed_ops
        } else {
            ops
        };
        let Appended { reserved, first_seqno, ticket, lsn, watches } = self.append(state, ops, options)?;
        reserved.insert(ops, first_seqno);
        self.publish.publish(ticket);
        watches.iter().for_each(|watch| watch.wake());
        self.store.metrics.write.writes.add(u64::from(ops.count()));
        self.store.metrics.write.user_bytes.add(ops.byte_len() as u64);
        if until == Until::Durable {
            self.persist(lsn, options.durability)?;
        }
        Ok(Committed { lsn, last_seqno: ticket.last_seqno })
    }

    #[inline]
    fn check_size(ops: &Ops<'_>, max: usize) -> Result<()> {
        let len = ops.byte_len();
        if len > max && ops.count() > 1 { Err(Error::BatchTooLarge { len, max }) } else { Ok(()) }
    }

    /// Takes the commit lock at a moment when a write with these reads may be appended.
    #[inline]
    fn lock_for(&self, reads: Option<&mut ReadSet>, no_stall: bool) -> Result<MutexGuard<'_, CommitState>> {
        let mut state;
        if let Some(reads) = reads {
            state = self.lock_checked(reads, Some(no_stall))?;
            let has_expiries = state.log.is_marked;
            state.absences.add(reads, has_expiries);
        } else {
            state = lock(&self.state);
            if state.pauses > 0 {
                state = self.wait_unpaused(state, no_stall)?;
            }
        }
        self.store.health.check_writable().map(|()| state)
    }

    /// Reserves memory in the memtables, assigns sequence numbers, and appends the record to the log's buffer.
    #[inline]
    fn append(
        &self,
        mut state: MutexGuard<'_, CommitState>,
        ops: &Ops<'_>,
        options: WriteOptions,
    ) -> Result<Appended> {
        let (reserved, Needs { logged, dated, bytes }) = loop {
            match state.reserve(ops, options) {
                Ok(ready) => break ready,
                Err(NotReady::Refused(error)) => return Err(error),
                Err(NotReady::Undated) => {
                    state.log.mark(|| self.store.versions.new_file_number());
                    state.log.has_times = true;
                }
                Err(NotReady::Full(id, bound)) => self.seal_locked(&mut state, id, bound),
                Err(NotReady::Unmarked) => state.log.mark(|| self.store.versions.new_file_number()),
            }
        };
        let first_seqno = state.next_seqno;
        let last_seqno = first_seqno + u64::from(ops.count()).saturating_sub(1);
        state.next_seqno = last_seqno + 1;
        state.recent.take_if(|recent| !recent.add(ops));
        if !state.searches.is_empty() {
            state.tell_searches(ops);
        }
        let mut watches = Vec::new();
        let millis = dated.then(|| self.date(&state, ops, first_seqno));
        let (lsn, is_nearly_full) = if logged {
            let len = ops.byte_len() + usize::from(dated) * MAX_TIME_HEADER_LEN;
            if state.log.is_full(len, self.limits.segment_bytes) {
                state.log.rotate(|| self.store.versions.new_file_number());
            }
            let was_nearly_full = state.log.is_nearly_full(self.limits.segment_bytes);
            let start = state.log.end();
            let lsn = state.log.append(millis, first_seqno, ops);
            if !state.watches.is_empty() {
                let record = start..state.log.end();
                watches = state.watches.tell(ops, first_seqno, record);
            }
            (lsn, !was_nearly_full && state.log.is_nearly_full(self.limits.segment_bytes))
        } else {
            watches = self.note_unlogged(&mut state, ops, first_seqno);
            (0, false)
        };
        let ticket = self.publish.ticket(last_seqno);
        if state.active_bytes >= self.limits.memtable_bytes {
            self.seal_largest(&mut state);
        }
        self.backpressure.set_active_bytes(state.active_bytes);
        self.backpressure.add_taken_bytes(bytes);
        drop(state);
        if is_nearly_full {
            self.log.wants_rotation.store(true, Ordering::Relaxed);
            self.workers.wake();
        }
        Ok(Appended { reserved, first_seqno, ticket, lsn, watches })
    }

    /// Tells the keyspaces and the watches of a write that is not in the log. Returns the watches to wake.
    #[inline(never)]
    fn note_unlogged(&self, state: &mut CommitState, ops: &Ops<'_>, first_seqno: SeqNo) -> Vec<Arc<Watch>> {
        let last_seqno = state.next_seqno - 1;
        for op in ops.iter() {
            if let Some(active) = state.active.get_mut(&op.keyspace) {
                active.last_unlogged = Some(last_seqno);
                active.keyspace.note_unlogged(last_seqno);
                if active.keyspace.options.log {
                    self.log.is_bypassed.store(true, Ordering::Relaxed);
                }
            }
        }
        let end = state.log.end();
        state.watches.tell(ops, first_seqno, end..end)
    }

    /// Tells the keyspaces with a time to live when these operations are written. Returns that time.
    #[inline(never)]
    fn date(&self, state: &CommitState, ops: &Ops<'_>, first_seqno: SeqNo) -> u64 {
        let (mut millis, mut previous) = (0, None);
        for op in ops.iter().filter(|op| previous.replace(op.keyspace) != Some(op.keyspace)) {
            let lifetimes = state.active.get(&op.keyspace).map(|active| &active.keyspace.lifetimes);
            if let Some(lifetimes) = lifetimes.filter(|lifetimes| lifetimes.has_ttl()) {
                millis = millis.max(lifetimes.note_write(first_seqno, true, || self.store.env.now_millis()));
            }
        }
        millis
    }

    /// Waits until no [`pause`](Committer::pause) holds up writers.
    ///
    /// # Errors
    /// `Busy` instead of waiting, if `no_stall` is set.
    #[cold]
    pub(super) fn wait_unpaused<'a>(
        &self,
        mut state: MutexGuard<'a, CommitState>,
        no_stall: bool,
    ) -> Result<MutexGuard<'a, CommitState>> {
        while state.pauses > 0 {
            if no_stall {
                return Err(Error::Busy {
                    what: "an ingest, a checkpoint or a similar operation holds up writes",
                });
            }
            state = wait(&self.resumed, state);
        }
        Ok(state)
    }

    /// The newest sequence number that readers may see.
    #[inline]
    pub(crate) fn visible(&self) -> SeqNo {
        self.publish.visible()
    }

    /// Waits until all writes up to `seqno` are visible. `seqno` must already be assigned.
    pub(crate) fn wait_visible(&self, seqno: SeqNo) {
        // A writer never blocks between taking its ticket and inserting its entries, so this wait usually lasts no longer
        // than one insert. Only an ingest holds its ticket longer, until the MANIFEST lists its tables.
        while self.publish.visible() < seqno {
            yield_now();
        }
    }

    /// Registers a keyspace for writing. Writes go to the memtable that the keyspace's readers already see.
    pub(crate) fn add_keyspace(&self, keyspace: Arc<KeyspaceState>, first_segment: Option<u64>) {
        let mem = keyspace.memtable();
        let bytes = mem.bytes_used();
        let mut state = lock(&self.state);
        state.active_bytes += bytes;
        state
            .active
            .insert(keyspace.id, ActiveMemtable { keyspace, mem, first_segment, last_unlogged: None, bytes });
    }

    /// Removes a dropped keyspace.
    pub(crate) fn remove_keyspace(&self, id: KeyspaceId) {
        let mut state = lock(&self.state);
        state.absences.forget(id);
        if let Some(active) = state.active.remove(&id) {
            state.active_bytes = state.active_bytes.saturating_sub(active.bytes);
        }
    }

    /// The bytes in active memtables.
    pub(crate) fn active_bytes(&self) -> usize {
        lock(&self.state).active_bytes
    }

    /// Blocks new writes until the guard is dropped. Returns once all writes in progress are visible.
    pub(crate) fn pause(&self) -> Pause<'_> {
        let last = {
            let mut state = lock(&self.state);
            state.pauses += 1;
            state.next_seqno - 1
        };
        let pause = Pause { committer: self };
        self.wait_visible(last);
        pause
    }

    /// Assigns `count` sequence numbers to a change that is in no memtable, and returns the last. They lie above `skipped`, which
    /// may be ahead of the store. Writers must be paused.
    pub(crate) fn allocate_seqnos(&self, skipped: SeqNo, count: u64) -> (SeqNo, Ticket) {
        let mut state = lock(&self.state);
        let seqno = skipped.max(state.next_seqno - 1) + count;
        state.next_seqno = seqno + 1;
        // The list of recent writes would lack the ingested keys. Drop the list, so that conflict checks search the tables.
        state.recent = None;
        state.searches.iter_mut().for_each(|search| search.is_bypassed = true);
        (seqno, self.publish.ticket(seqno))
    }
}

/// See [`Committer::pause`].
pub(crate) struct Pause<'a> {
    committer: &'a Committer,
}

impl Drop for Pause<'_> {
    fn drop(&mut self) {
        let mut state = lock(&self.committer.state);
        state.pauses -= 1;
        // A store closes during a pause.
        if self.committer.store.health.check_open().is_err() {
            state.watches.wake_all();
        }
        drop(state);
        self.committer.resumed.notify_all();
    }
}

/// The estimated memory of an entry, besides its key and value. In a memtable an entry takes 42 bytes if keys come in
/// random order, and 34 if they ascend. During the flush, the table's filter also keeps a hash of 8 bytes for each
/// entry. After a recovery, memtables are counted with their real memory use instead.
pub(crate) const ENTRY_BYTES: usize = 48;

/// The estimated extra memory of a range delete, compared with other entries. This is the average size per range delete of
/// the memtable's range delete index.
const RANGE_DELETE_BYTES: usize = 128;

/// If a range delete covers more entries of the active memtable than this, the memtable is sealed first.
const COVERED_ENTRIES: u64 = 16 << 10;

/// The estimated memory of an operation.
fn memory_of(op: &Op<'_>) -> usize {
    let order = if op.range_end().is_some() { RANGE_DELETE_BYTES } else { 0 };
    op.key.len() + op.value.len() + ENTRY_BYTES + order
}

/// The memtables that a write goes to, and the bytes reserved in each.
enum Reserved {
    One(Arc<Memtable>, usize),
    /// Ascending by keyspace.
    Many(Vec<Share>),
}

/// The part of a batch that goes to one keyspace.
struct Share {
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
    fn insert(self, ops: &Ops<'_>, first_seqno: SeqNo) {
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
struct Needs {
    /// One of them has a log.
    logged: bool,
    /// One of them has a time to live.
    dated: bool,
    /// The estimated memory of the write.
    bytes: usize,
}

/// Why no memory could be reserved for a write.
enum NotReady {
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
    fn count(&mut self, bytes: usize, segment: Option<u64>) {
        self.first_segment = self.first_segment.or(segment);
        self.bytes += bytes;
    }
}

impl CommitState {
    /// Reserves memory in the memtables that the operations go to. Also returns what else they need.
    fn reserve(&mut self, ops: &Ops<'_>, options: WriteOptions) -> Result<(Reserved, Needs), NotReady> {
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
                (active.keyspace.options.log && !options.unlogged, active.keyspace.lifetimes.has_ttl());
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
                    dated |= active.keyspace.lifetimes.has_ttl();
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
