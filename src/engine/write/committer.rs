//! [`Committer`]: the write path. [`Committer::write`] runs every put, delete and batch from start to end.
//!
//! 1. *Wait* while flushes or compactions are behind: see [`Backpressure`]. Then [pack](super::log::packing)
//!    long values.
//! 2. *Append* under the commit lock, which is held only briefly: check the reads of a
//!    [transaction](super::validation), reserve memory in the memtables, assign sequence numbers, give the
//!    record its place in the log, and tell the [watches](crate::watches).
//! 3. *Insert* into the memtables, and write the record [in place](super::in_place), in parallel with other
//!    writers and without a lock.
//! 4. *Publish*: readers see the write once it and all earlier writes are inserted. So nobody sees half of a
//!    batch, or a write without the writes before it.
//! 5. *Persist* the record with the durability that the write requested: see [`super::group_commit`].
//!
//! Memtables are also replaced under the commit lock ([`super::seal`]). So all entries up to the last
//! assigned sequence number go to the old memtable, and all later entries go to the new one.

use super::backpressure::{Backpressure, Step};
use super::commit_state::{ActiveMemtable, CommitState, Demand, Needs, NotReady};
use super::limits::WriteLimits;
use super::log::{Log, PackedOps, Place, SyncRequests};
use super::options::WriteOptions;
use super::publish_queue::{PublishQueue, Ticket};
use crate::batch::{MAX_TIME_HEADER_LEN, Ops};
use crate::conflicts::{KeyLocks, ReadSet, Reservations};
use crate::context::StoreContext;
use crate::error::{Error, Result};
use crate::keyspaces::{KeyspaceState, Keyspaces};
use crate::manifest::KeyspaceId;
use crate::options::Durability;
use crate::record::MAX_PAYLOAD_LEN;
use crate::sync::{Condvar, Mutex, MutexGuard, Ordering, lock, wait, yield_now};
use crate::wal::Lsn;
use crate::watches::Watch;
use crate::workers::Workers;
use esker_table::SeqNo;
use std::sync::Arc;

/// The write path of an open store. See the head of this file.
// The commit lock begins a cache line.
#[repr(C, align(128))]
pub(crate) struct Committer {
    /// The commit lock.
    pub(super) state: Mutex<CommitState>,
    pub(crate) store: Arc<StoreContext>,
    pub(crate) limits: WriteLimits,
    pub(crate) workers: Arc<Workers>,
    pub(crate) backpressure: Backpressure,
    /// Signalled when [paused](Committer::pause) writers may continue.
    resumed: Condvar,
    pub(crate) publish: PublishQueue,
    pub(crate) log: Log,
    pub(crate) requests: SyncRequests,
    /// The key locks that transactions take.
    pub(crate) locks: KeyLocks,
    pub(crate) reservations: Reservations,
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
    /// The log position after the write's record. 0 if the write is not logged, or is as durable as requested
    /// already.
    pub(crate) lsn: Lsn,
    pub(crate) last_seqno: SeqNo,
}

/// A write whose sequence numbers are assigned and whose entries are not in the memtables yet.
struct Appended {
    first_seqno: SeqNo,
    ticket: Ticket,
    lsn: Lsn,
    place: Option<Place>,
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
        let segment = log.current.load(Ordering::Relaxed);
        let state = CommitState::new(last_seqno + 1, segment, store.keys().is_encrypted());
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
            reservations: Reservations::default(),
        }
    }

    /// Writes all operations or none. The caller passes `keyspace` if it knows that all operations are in
    /// that keyspace. A transaction passes its `reads`, and the write fails if any of that data has changed.
    /// `step` does background work if there are no background threads.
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
        // A range delete with an open end gets its end under the commit lock, so its bytes are not known yet.
        let may_pack = !options.unlogged && !matches!(ops, Ops::Encoded { has_open_end: true, .. });
        let packed = if may_pack { self.log.packing.pack(ops) } else { None };
        let mut demand = Demand::of(ops);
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
            demand = Demand::of(&closed_ops);
            &closed_ops
        } else {
            ops
        };
        let Appended { first_seqno, ticket, mut lsn, mut place, watches } =
            self.append(state, ops, &mut demand, packed.as_deref(), options)?;
        if let Some(place) = &mut place {
            place.fill(ops);
        }
        demand.insert(ops, first_seqno);
        self.publish.publish(ticket);
        watches.iter().for_each(|watch| watch.wake());
        self.store.metrics.write.writes.add(u64::from(ops.count()));
        self.store.metrics.write.user_bytes.add(ops.byte_len() as u64);
        // The place holds its segment, so it must not last through a sync and the callbacks of others.
        if let Some(place) = place {
            self.note_filled(&place);
            if options.durability == Durability::Buffered {
                lsn = 0;
            }
        }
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
            state.expiry_conflicts.add(reads, has_expiries);
        } else {
            state = lock(&self.state);
            if state.pauses > 0 {
                state = self.wait_unpaused(state, no_stall)?;
            }
        }
        self.store.health.check_writable()?;
        Ok(state)
    }

    /// Reserves memory in the memtables, assigns sequence numbers, and appends the record to the log.
    #[inline]
    fn append(
        &self,
        mut state: MutexGuard<'_, CommitState>,
        ops: &Ops<'_>,
        demand: &mut Demand,
        packed: Option<&PackedOps>,
        options: WriteOptions,
    ) -> Result<Appended> {
        let Needs { logged, dated, bytes } = loop {
            match state.reserve(ops, demand, options) {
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
        // Transactions check their reads against the recent writes. The list is dropped when none uses it.
        if let Some(recent) = &mut state.recent {
            let is_in_use = recent.add(ops);
            if !is_in_use {
                state.recent = None;
            }
        }
        if !state.searches.is_empty() {
            state.searches.note_write(ops, last_seqno);
        }
        let mut watches = Vec::new();
        let mut place = None;
        let millis = if dated { Some(self.date(&state, ops, first_seqno)) } else { None };
        let (lsn, is_nearly_full) = if logged {
            let len =
                packed.map_or(ops.byte_len(), PackedOps::len) + usize::from(dated) * MAX_TIME_HEADER_LEN;
            if state.log.is_full(len, self.limits.segment_bytes) {
                state.log.rotate(|| self.store.versions.new_file_number());
            }
            let was_nearly_full = state.log.is_nearly_full(self.limits.segment_bytes);
            let start = state.log.end();
            place = state.log.append(millis, first_seqno, ops, packed);
            if !state.watches.is_empty() {
                let record = start..state.log.end();
                watches = state.watches.tell(ops, first_seqno, record);
            }
            (state.log.appended, !was_nearly_full && state.log.is_nearly_full(self.limits.segment_bytes))
        } else {
            watches = self.note_unlogged(&mut state, ops, first_seqno);
            (0, false)
        };
        let ticket = Ticket { after: first_seqno - 1, last_seqno };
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
        Ok(Appended { first_seqno, ticket, lsn, place, watches })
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
        let mut millis = 0;
        let mut previous = None;
        for op in ops.iter() {
            if previous == Some(op.keyspace) {
                continue;
            }
            previous = Some(op.keyspace);
            let ttl_buckets = state.active.get(&op.keyspace).map(|active| &active.keyspace.ttl_buckets);
            if let Some(ttl_buckets) = ttl_buckets.filter(|ttl_buckets| ttl_buckets.has_ttl()) {
                let written_at = ttl_buckets.note_write(first_seqno, true, || self.store.env.now_millis());
                millis = millis.max(written_at);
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
        &'a self,
        mut state: MutexGuard<'a, CommitState>,
        no_stall: bool,
    ) -> Result<MutexGuard<'a, CommitState>> {
        let why = "an ingest, a checkpoint or a similar operation holds up writes";
        while state.pauses > 0 {
            if no_stall {
                return Err(Error::Busy { what: why });
            }
            let stall = self.backpressure.stall(why);
            while state.pauses > 0 {
                state = wait(&self.resumed, state);
            }
            drop(state);
            drop(stall);
            state = lock(&self.state);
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
        // A writer never blocks between taking its ticket and inserting its entries, so this wait usually
        // lasts no longer than one insert. Only an ingest holds its ticket longer, until the MANIFEST lists
        // its tables.
        while self.publish.visible() < seqno {
            yield_now();
        }
    }

    /// Registers a keyspace for writing. Writes go to the memtable that the keyspace's readers already see.
    pub(crate) fn add_keyspace(&self, keyspace: Arc<KeyspaceState>, first_segment: Option<u64>) {
        let mem = keyspace.memtable();
        let bytes = mem.bytes_used();
        let mut state = lock(&self.state);
        let id = keyspace.id;
        let bytes_of_others = state.active_bytes;
        state.active_bytes += bytes;
        let active =
            ActiveMemtable { keyspace, mem, first_segment, last_unlogged: None, bytes, bytes_of_others };
        state.active.insert(id, active);
    }

    /// Removes a dropped keyspace.
    pub(crate) fn remove_keyspace(&self, id: KeyspaceId) {
        let mut state = lock(&self.state);
        state.expiry_conflicts.forget(id);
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

    /// Assigns `count` sequence numbers to a change that is in no memtable, and returns the last. They lie
    /// above `skipped`, which may be ahead of the store. Writers must be paused.
    pub(crate) fn allocate_seqnos(&self, skipped: SeqNo, count: u64) -> (SeqNo, Ticket) {
        let mut state = lock(&self.state);
        let after = state.next_seqno - 1;
        let seqno = skipped.max(after) + count;
        state.next_seqno = seqno + 1;
        // The list of recent writes would lack the ingested keys. Drop the list, so that conflict checks
        // search the tables.
        state.recent = None;
        state.searches.note_bypass();
        (seqno, Ticket { after, last_seqno: seqno })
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
