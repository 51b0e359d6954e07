//! Sealing replaces a keyspace's active memtable by a new one. This file also determines which log segments
//! are still needed.
//!
//! Memtables are sealed under the commit lock. So all entries up to the last assigned sequence number go to
//! the sealed memtable, and all later entries go to the new one.

use super::commit_state::{CommitState, Demand};
use super::committer::Committer;
use crate::error::{Error, Result};
use crate::keyspaces::{KeyspaceState, Sealed};
use crate::manifest::KeyspaceId;
use crate::memtable::{MAX_CAPACITY, Memtable};
use crate::metrics;
use crate::sorted::FlatMap;
use crate::sync::std_lock;
use std::collections::{BTreeSet, BinaryHeap};
use std::sync::Arc;

/// A log segment with fewer bytes than this is not closed early. Removing it would free too little space to
/// justify a new segment.
const WORTH_REMOVING: u64 = 1 << 20;
const WORTH_IF_SCARCE: u64 = 4 << 10;

/// A flush is worth its syncs if it frees 1/`WORTH_A_FLUSH` of the limit of the active memtables.
const WORTH_A_FLUSH: usize = 4;

impl Committer {
    /// Seals the largest memtable, and the next largest until they are worth a flush. Also goes on in the
    /// next segment if that is prepared, so that the flush can remove their log.
    #[cold]
    pub(super) fn seal_largest(&self, state: &mut CommitState) {
        let weighed = state.unflushed.active.iter().map(|id| (state.active[id].mem.weight(), *id));
        let mut by_weight = BinaryHeap::from_iter(weighed.inspect(|_| metrics::step()));
        if state.log.next.is_some() && self.log.prepared_segment().is_some() {
            state.log.rotate(|| self.store.versions.new_file_number());
        }
        let (mut freed, enough) = (0, self.limits.memtable_bytes / WORTH_A_FLUSH);
        while freed < enough
            && let Some((weight, id)) = by_weight.pop()
        {
            let active = &state.active[&id];
            if freed == 0 {
                active.keyspace.activity.note_seal(true);
                self.backpressure.keyspaces.agenda.note_filled(id);
            }
            let next = (active.mem.size() >= enough).then(|| self.next_large(state, id));
            self.seal_locked(state, id, next);
            freed += weight;
        }
    }

    /// The successor of a large memtable, which is spared the steps of its growth.
    fn next_large(&self, state: &CommitState, id: KeyspaceId) -> Memtable {
        let capacity = self.limits.memtable_capacity(0);
        // A reused arena takes its memory however little is written to it, so only one may be active.
        let may_reuse = self.is_worth_an_arena(state.active[&id].mem.size())
            && !state.unflushed.active.iter().any(|other| *other != id && state.active[other].mem.is_reused);
        let reused = if may_reuse { self.spare.take(capacity) } else { None };
        reused.unwrap_or_else(|| Memtable::new(capacity))
    }

    /// Whether a keyspace whose memtable has reached so many bytes gains from a
    /// [spare](crate::memtable::Spare) arena. The budget of a pool has no room for one in each store.
    pub(crate) fn is_worth_an_arena(&self, bytes: usize) -> bool {
        bytes >= self.limits.memtable_bytes / 2 && !self.workers.are_shared
    }

    /// Like [`seal_largest`](Committer::seal_largest), for a caller without the commit lock.
    pub(crate) fn seal_largest_now(&self) {
        let mut state = self.state.lock();
        if state.active_bytes > 0 {
            self.seal_largest(&mut state);
        }
    }

    /// Replaces the memtables of a write by ones with room for it: see [`make_room`](Committer::make_room).
    /// Many small memtables are mostly overhead, so that has a limit of its own.
    #[cold]
    pub(super) fn make_room_for(&self, state: &mut CommitState, demand: &mut Demand) -> Result<()> {
        self.limit_overhead(state);
        let made =
            state.lacking_room(demand).into_iter().try_for_each(|(id, room)| self.make_room(state, id, room));
        if state.unflushed.overhead >= self.limits.overhead_bytes {
            // This write needs them all, and may be the last.
            self.workers.wake();
        }
        made
    }

    fn limit_overhead(&self, state: &mut CommitState) {
        while state.unflushed.overhead > 0 && state.unflushed.overhead >= self.limits.overhead_bytes {
            self.seal_largest(state);
        }
    }

    /// Replaces a keyspace's active memtable by one with space for a write of `room` bytes.
    ///
    /// # Errors
    /// A shortage, if the system refuses the new memtable. `BatchTooLarge` if no memtable can be so large.
    /// Nothing has changed then.
    pub(super) fn make_room(&self, state: &mut CommitState, id: KeyspaceId, room: usize) -> Result<()> {
        if room > MAX_CAPACITY {
            return Err(Error::BatchTooLarge { len: room, max: MAX_CAPACITY });
        }
        let refused = |error| Error::io(&self.store.dir, "make a memtable for", error);
        let mem = &state.active[&id].mem;
        if mem.grows_for(room) {
            self.wait_visible(mem.max_seqno());
            let grown = mem.grown(room, |bytes| self.limits.memtable_capacity(bytes)).map_err(refused)?;
            self.switch_memtable(state, id, None, Arc::new(grown));
        } else {
            let next = Memtable::try_new(self.limits.memtable_capacity(room)).map_err(refused)?;
            self.seal_locked(state, id, Some(next));
        }
        Ok(())
    }

    /// Seals a keyspace's active memtable, or drops it if it is empty. The default for the `next` one is the
    /// blank one.
    fn seal_locked(&self, state: &mut CommitState, id: KeyspaceId, next: Option<Memtable>) {
        let Some(active) = state.active.get_mut(&id) else { return };
        let next = next.map_or_else(|| active.keyspace.blank_memtable(), Arc::new);
        if active.mem.is_empty() {
            return self.switch_memtable(state, id, None, next);
        }
        let sealed = Sealed {
            mem: active.mem.clone(),
            seqno: state.next_seqno - 1,
            lsn: state.log.appended,
            at: self.store.env.monotonic(),
            first_segment: active.first_segment.take(),
            last_unlogged: active.last_unlogged.take(),
        };
        self.backpressure.add_sealed_bytes(sealed.mem.weight());
        self.remove_active_bytes(state, sealed.mem.size());
        state.unflushed.note_sealed(id, &sealed);
        self.switch_memtable(state, id, Some(sealed), next);
        self.workers.wake();
    }

    fn switch_memtable(
        &self,
        state: &mut CommitState,
        id: KeyspaceId,
        sealed: Option<Sealed>,
        next: Arc<Memtable>,
    ) {
        let Some(active) = state.active.get_mut(&id) else { return };
        state.unflushed.note_switch(id, &active.switch_to(next.clone()), &next);
        active.keyspace.replace_memtable(sealed, next);
        self.backpressure.note_memtables(&state.unflushed);
    }

    /// Seals the memtable of a keyspace, unless it is empty.
    pub(crate) fn seal(&self, id: KeyspaceId) {
        let mut state = self.state.lock();
        if state.unflushed.active.contains(&id) {
            self.seal_locked(&mut state, id, None);
        }
    }

    /// Seals every memtable whose unflushed entries keep too much of the log on disk. This happens in
    /// keyspaces with few writes. Also keeps the limit of the overheads.
    pub(crate) fn seal_idle(&self) {
        // Not the buffer's segment: one that it has closed is counted only once the writer has left it.
        let (current, mut kept) = (self.current_segment(), 0);
        let is_allowed = |&(_, len): &(&u64, &u64)| {
            kept += *len;
            kept <= self.limits.log_bytes
        };
        let allowed = std_lock(&self.log.closed).iter().rev().take_while(is_allowed).last().map(|(n, _)| *n);
        let mut state = self.state.lock();
        for id in Vec::from_iter(state.unflushed.logged_before(allowed.unwrap_or(current))) {
            self.seal_locked(&mut state, id, None);
        }
        self.limit_overhead(&mut state);
    }

    /// Up to `most` keyspaces with sealed memtables, in the order of their seals. Otherwise a busy keyspace
    /// could always go first, while the memtable of a quiet one keeps ever more of the log.
    pub(crate) fn sealed_keyspaces(&self, most: usize) -> Vec<Arc<KeyspaceState>> {
        let (state, mut seen) = (self.state.lock(), BTreeSet::new());
        let ids = state.unflushed.sealed().filter(|&id| seen.insert(id)).take(most);
        ids.map(|id| state.active[&id].keyspace.clone()).collect()
    }

    /// The keyspaces that may have entries which are in no table.
    pub(crate) fn unflushed_keyspaces(&self) -> Vec<Arc<KeyspaceState>> {
        let state = self.state.lock();
        let ids = BTreeSet::from_iter(state.unflushed.sealed().chain(state.unflushed.active.iter().copied()));
        ids.iter().map(|id| state.active[id].keyspace.clone()).collect()
    }

    /// Takes note that sealed memtables are in tables: `flushed` gives their number for each keyspace.
    pub(crate) fn note_flushed(&self, flushed: &FlatMap<KeyspaceId, usize>) {
        let mut state = self.state.lock();
        state.unflushed.note_flushed(flushed);
        self.backpressure.note_memtables(&state.unflushed);
    }

    /// Returns the oldest log segment that any memtable needs. Ignores the sealed memtables that are already
    /// written to tables: `flushed` gives their number for each keyspace, counted from the oldest.
    pub(crate) fn oldest_needed_segment(&self, flushed: &FlatMap<KeyspaceId, usize>) -> u64 {
        let state = self.state.lock();
        state.unflushed.oldest_segment(flushed).unwrap_or(u64::MAX).min(state.log.segment)
    }

    /// Whether a keyspace other than `but` has logged entries that are in no table yet.
    pub(crate) fn others_unflushed(&self, but: KeyspaceId) -> bool {
        self.state.lock().unflushed.has_logged_besides(but)
    }

    /// Continues in a new log segment if no active memtable has entries in the current one. The current
    /// segment can then be removed once the sealed memtables are flushed. Otherwise it would stay on disk
    /// until it is full.
    pub(crate) fn leave_idle_segment(&self, is_space_scarce: bool) -> Result<()> {
        let worth = if is_space_scarce { WORTH_IF_SCARCE } else { WORTH_REMOVING };
        let least = worth.min(self.limits.segment_bytes / 4);
        let is_idle = |state: &CommitState| state.log.offset > least && !state.unflushed.has_logged();
        // Usually the segment is not idle, so check once without taking the log writer's lock.
        let seems_idle = is_idle(&self.state.lock());
        if seems_idle { self.rotate_if(is_idle) } else { Ok(()) }
    }
}
