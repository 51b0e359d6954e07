//! [`Committer`]: the write path. [`Committer::write`] runs every put, delete and batch from start to end.
//!
//! 1. *Wait* while flushes or compactions are behind: see [`Backpressure`].
//! 2. *Append* under the commit lock: check the reads of a [transaction](super::validation), and that the
//!    memtables have room, and [enter the log](super::write_through). Up to here, the write can fail without
//!    a trace. Then assign sequence numbers, take the room, and tell the [watches](crate::watches).
//! 3. *Insert* into the memtables, and write the record [in place](super::in_place), in parallel with other
//!    writers and without a lock.
//! 4. *Publish*: readers see the write once it and all earlier writes are inserted. So nobody sees half of a
//!    batch, or a write without the writes before it.
//! 5. *Sync* the record, if the write asks for that: see [`super::group_commit`]. Until then, it is
//!    [hidden](super::hidden).
//!
//! Memtables are also replaced under the commit lock ([`super::seal`]). So all entries up to the last
//! assigned sequence number go to the old memtable, and all later entries go to the new one.

use super::backpressure::{Backpressure, Step};
use super::commit_state::{ActiveMemtable, CommitState, Demand, Needs, NotReady};
use super::hidden::HiddenWrites;
use super::limits::WriteLimits;
use super::log::{Log, Place, SyncRequests};
use super::options::WriteOptions;
use super::publish_queue::{PublishQueue, Ticket};
use super::unflushed::Unflushed;
use crate::batch::{MAX_TIME_HEADER_LEN, Ops};
use crate::conflicts::{KeyLocks, ReadSet, Reservations};
use crate::context::StoreContext;
use crate::error::{Error, Result};
use crate::keyspaces::{KeyspaceState, Keyspaces};
use crate::lock_order::{Guard, Ranked, rank};
use crate::manifest::KeyspaceId;
use crate::memtable::Spare;
use crate::options::Durability;
use crate::record::{HEADER_LEN, MAX_PAYLOAD_LEN};
use crate::sync::{Condvar, Ordering, yield_now};
use crate::wal::{Lsn, Segment};
use crate::watches::Watch;
use crate::workers::Workers;
use esker_table::SeqNo;
use std::sync::Arc;

/// The write path of an open store. See the head of this file.
// The commit lock begins a cache line.
#[repr(C, align(128))]
pub(crate) struct Committer {
    /// The commit lock.
    pub(super) state: Ranked<CommitState, { rank::COMMIT }>,
    pub(crate) store: Arc<StoreContext>,
    pub(crate) limits: WriteLimits,
    pub(crate) workers: Arc<Workers>,
    pub(crate) backpressure: Backpressure,
    /// Signalled when [paused](Committer::pause) writers may continue.
    resumed: Condvar,
    pub(crate) publish: PublishQueue,
    pub(crate) hidden: HiddenWrites,
    pub(crate) log: Log,
    pub(crate) spare: Spare,
    pub(crate) requests: SyncRequests,
    /// The key locks that transactions take.
    pub(crate) locks: KeyLocks,
    pub(crate) reservations: Reservations,
}

/// When [`Committer::write`] returns.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Until {
    /// The write is submitted: all see it, although its record may still be in the log's buffer.
    Visible,
    /// The operating system has the record. The caller must [persist](Committer::persist) it.
    Logged,
    /// The write is as durable as requested.
    Durable,
}

/// A write that is published.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Committed {
    /// The log position after the write's record. 0 if the write is not logged, or is as durable as requested
    /// already.
    pub(crate) lsn: Lsn,
    pub(crate) last_seqno: SeqNo,
}

/// What a write asks for, besides its operations.
pub(super) struct Request<'a> {
    reads: Option<&'a mut ReadSet>,
    options: WriteOptions,
    pub(super) until: Until,
    /// Whether an attempt has closed a segment that was too full for the record.
    pub(super) has_rotated: bool,
}

/// What the writer of a logged commit still has to do, once it has released the commit lock.
#[derive(Default)]
pub(super) struct Logged {
    /// The offset at which the record begins.
    pub(super) start: u64,
    /// It must be filled before the commit is published.
    pub(super) place: Option<Place>,
    /// The segment, if its next pages should be prepared.
    pub(super) to_prepare: Option<Arc<Segment>>,
}

/// A write whose sequence numbers are assigned and whose entries are not in the memtables yet.
struct Appended {
    ticket: Ticket,
    lsn: Lsn,
    logged: Logged,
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
        let len = log.writer.as_ref().map_or(HEADER_LEN as u64, |writer| writer.lock().segment.len());
        let end = (log.current.load(Ordering::Relaxed), len);
        let mut state = CommitState::new(last_seqno + 1, end, store.keys().is_encrypted());
        state.log.plans_sync = limits.syncs_on_time;
        Committer {
            backpressure: Backpressure::new(store.clone(), keyspaces, workers.clone(), limits),
            store,
            limits,
            workers,
            state: Ranked::new(state),
            resumed: Condvar::new(),
            publish: PublishQueue::new(last_seqno),
            hidden: HiddenWrites::new(last_seqno),
            log,
            spare: Spare::default(),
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
        let mut request = Request { reads, options, until, has_rotated: false };
        let committed = loop {
            if let Some(committed) = self.try_commit(ops, &mut request)? {
                break committed;
            }
        };
        if until == Until::Durable && committed.lsn > 0 {
            self.persist(committed.lsn, options.durability)?;
        }
        Ok(committed)
    }

    /// Appends, inserts and publishes a write. Returns `None` if it must begin again.
    #[inline(always)]
    fn try_commit(&self, ops: &Ops<'_>, request: &mut Request<'_>) -> Result<Option<Committed>> {
        let mut demand = Demand::of(ops);
        let state = self.lock_for(request.reads.as_deref_mut(), request.options.no_stall)?;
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
        let Some(Appended { ticket, mut lsn, logged: Logged { mut place, to_prepare, .. }, watches }) =
            self.append(state, ops, &mut demand, request)?
        else {
            return Ok(None);
        };
        if let Some(place) = &mut place {
            place.fill(ops);
        }
        demand.insert(ops, ticket.after + 1);
        self.publish.publish(ticket);
        watches.iter().for_each(|watch| watch.wake());
        self.store.metrics.write.writes.add(u64::from(ops.count()));
        self.store.metrics.write.user_bytes.add(ops.byte_len() as u64);
        let is_written = place.is_some() || request.until != Until::Visible;
        if is_written && request.options.durability == Durability::Buffered {
            lsn = 0;
        }
        // Both hold their segment, so they must not last through a sync and the callbacks of others.
        if let Some(place) = place {
            self.note_filled(&place);
        }
        if let Some(segment) = to_prepare {
            segment.prepare();
        }
        Ok(Some(Committed { lsn, last_seqno: ticket.last_seqno }))
    }

    #[inline]
    fn check_size(ops: &Ops<'_>, max: usize) -> Result<()> {
        let len = ops.byte_len();
        if len > max && ops.count() > 1 { Err(Error::BatchTooLarge { len, max }) } else { Ok(()) }
    }

    /// Takes the commit lock at a moment when a write with these reads may be appended.
    #[inline]
    fn lock_for(&self, reads: Option<&mut ReadSet>, no_stall: bool) -> Result<Guard<'_, CommitState>> {
        let mut state;
        if let Some(reads) = reads {
            state = self.lock_checked(reads, Some(no_stall))?;
        } else {
            state = self.state.lock();
            if state.pauses > 0 {
                state = self.wait_unpaused(state, no_stall)?;
            }
        }
        self.store.health.check_writable()?;
        Ok(state)
    }

    /// Appends the record to the log, assigns sequence numbers, and takes room in the memtables. Returns
    /// `None` if the write must begin again.
    #[inline(always)]
    fn append(
        &self,
        mut state: Guard<'_, CommitState>,
        ops: &Ops<'_>,
        demand: &mut Demand,
        request: &mut Request<'_>,
    ) -> Result<Option<Appended>> {
        let needs = self.ready_memtables(&mut state, ops, demand, request.options)?;
        let first_seqno = state.next_seqno;
        let millis = if needs.dated { Some(self.date(&state, ops, first_seqno)) } else { None };
        let mut logged = Logged::default();
        if needs.logged {
            logged = match self.log_commit(&mut state.log, ops, (first_seqno, millis), request) {
                Ok(logged) => logged,
                Err(why) => {
                    drop(state);
                    return self.handle_not_logged(why).map(|()| None);
                }
            };
        }
        // The write can no longer be refused.
        let ticket = state.take_in(ops, demand, &needs, request.reads.as_deref());
        let lsn = if needs.logged { state.log.appended } else { 0 };
        match (request.options.durability, request.until) {
            (Durability::Buffered, _) => self.hidden.note_shown(ticket.last_seqno),
            (Durability::Synced, Until::Visible) => self.hidden.note_submitted(ticket.last_seqno),
            (Durability::Synced, _) => {
                self.hidden.hide(first_seqno..=ticket.last_seqno, lsn, demand.keyspaces())
            }
        }
        let (mut watches, mut wants_segment, mut plans_sync) = (Vec::new(), false, false);
        if needs.logged {
            if !state.watches.is_empty() {
                let record = (state.log.segment, logged.start)..state.log.end();
                watches = state.watches.tell(ops, first_seqno, record);
            }
            wants_segment = (logged.start + 1..=state.log.offset).contains(&self.limits.next_segment_at);
            plans_sync = std::mem::take(&mut state.log.plans_sync);
        } else {
            watches = self.note_unlogged(&mut state, ops, first_seqno);
        }
        if state.active_bytes >= self.limits.memtable_bytes {
            self.seal_largest(&mut state);
        }
        self.backpressure.note_growth(state.active_bytes);
        drop(state);
        if wants_segment {
            self.log.wants_next.store(true, Ordering::Relaxed);
            self.workers.wake();
        }
        if plans_sync {
            self.plan_sync();
        }
        Ok(Some(Appended { ticket, lsn, logged, watches }))
    }

    /// Replaces the memtables that cannot take the write.
    #[inline(always)]
    fn ready_memtables(
        &self,
        state: &mut CommitState,
        ops: &Ops<'_>,
        demand: &mut Demand,
        options: WriteOptions,
    ) -> Result<Needs> {
        loop {
            match state.check(ops, demand, options) {
                Ok(needs) => return Ok(needs),
                Err(NotReady::Refused(error)) => return Err(error),
                Err(NotReady::Full) => self.make_room_for(state, demand)?,
                Err(NotReady::Covered(id, bytes)) => self.make_room(state, id, bytes)?,
            }
        }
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
        mut state: Guard<'a, CommitState>,
        no_stall: bool,
    ) -> Result<Guard<'a, CommitState>> {
        let why = "an ingest, a checkpoint or a similar operation holds up writes";
        while state.pauses > 0 {
            if no_stall {
                return Err(Error::Busy { what: why });
            }
            let stall = self.backpressure.stall(why);
            while state.pauses > 0 {
                state = state.wait(&self.resumed);
            }
            drop(state);
            drop(stall);
            state = self.state.lock();
        }
        Ok(state)
    }

    /// The newest sequence number that is published. Writes up to it may be [hidden](super::hidden).
    #[inline]
    pub(crate) fn visible(&self) -> SeqNo {
        self.publish.visible()
    }

    /// Like [`visible`](Committer::visible), without the hidden writes that nothing has overtaken.
    #[inline]
    pub(crate) fn shown(&self) -> SeqNo {
        self.hidden.shown(self.visible())
    }

    /// The durability that the log needs before the writes up to `seqno` are shown: at least `wanted`.
    pub(crate) fn needed_to_show(&self, seqno: SeqNo, wanted: Durability) -> Durability {
        if self.hidden.has_any_up_to(seqno) { Durability::Synced } else { wanted }
    }

    /// Waits until no write up to `seqno` is hidden, of those that have their numbers now.
    ///
    /// # Errors
    /// Those of the sync.
    pub(crate) fn sync_hidden(&self, seqno: SeqNo) -> Result<()> {
        if self.hidden.has_any_up_to(seqno) {
            self.sync_under_locks(self.hidden.end_up_to(seqno))
        } else {
            Ok(())
        }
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
        let (id, mem) = (keyspace.id, keyspace.memtable());
        let mut state = self.state.lock();
        state.active_bytes += mem.size();
        self.backpressure.set_active_bytes(state.active_bytes);
        for sealed in keyspace.sealed() {
            self.backpressure.add_sealed_bytes(sealed.mem.weight());
            state.unflushed.note_sealed(id, &sealed);
        }
        state.unflushed.note_switch(id, &keyspace.blank_memtable(), &mem);
        first_segment.inspect(|&segment| state.unflushed.note_logged(id, segment));
        self.backpressure.note_memtables(&state.unflushed);
        let mut active = ActiveMemtable::new(keyspace, mem);
        active.first_segment = first_segment;
        state.active.insert(id, active);
    }

    /// Removes a keyspace, with its memtables. No flush of it may be running.
    pub(crate) fn remove_keyspace(&self, id: KeyspaceId) {
        let mut state = self.state.lock();
        state.expiry_conflicts.forget(id);
        let Some(ActiveMemtable { keyspace, mem, first_segment, .. }) = state.active.remove(&id) else {
            return;
        };
        self.remove_active_bytes(&mut state, mem.size());
        let sealed = keyspace.sealed();
        self.backpressure.remove_sealed_bytes(sealed.iter().map(|sealed| sealed.mem.weight()).sum());
        state.unflushed.note_switch(id, &mem, &keyspace.blank_memtable());
        state.unflushed.note_dropped(id, first_segment, !sealed.is_empty());
        self.backpressure.note_memtables(&state.unflushed);
    }

    /// Removes all keyspaces of a reader, whose memtables may have changed since they were added.
    pub(crate) fn remove_all_keyspaces(&self) {
        let state = &mut *self.state.lock();
        for id in std::mem::take(&mut state.active).into_keys() {
            state.expiry_conflicts.forget(id);
        }
        state.unflushed = Unflushed::default();
        self.remove_active_bytes(state, usize::MAX);
        self.backpressure.remove_sealed_bytes(self.backpressure.sealed_bytes());
    }

    /// Takes note that a memtable of this size is no longer active.
    pub(super) fn remove_active_bytes(&self, state: &mut CommitState, bytes: usize) {
        // Its last writes count as taken.
        self.backpressure.set_active_bytes(state.active_bytes);
        state.active_bytes = state.active_bytes.saturating_sub(bytes);
        self.backpressure.set_active_bytes(state.active_bytes);
    }

    /// Blocks new writes until the guard is dropped. Returns once all writes in progress are visible.
    pub(crate) fn pause(&self) -> Pause<'_> {
        let last = {
            let mut state = self.state.lock();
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
        let mut state = self.state.lock();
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
        let mut state = self.committer.state.lock();
        state.pauses -= 1;
        // A store closes during a pause.
        if self.committer.store.health.check_open().is_err() {
            state.watches.wake_all();
        }
        drop(state);
        self.committer.resumed.notify_all();
    }
}
