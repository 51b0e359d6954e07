//! Sealing replaces a keyspace's active memtable by a new one. This file also determines which log segments
//! are still needed.
//!
//! Memtables are sealed under the commit lock. So all entries up to the last assigned sequence number go to
//! the sealed memtable, and all later entries go to the new one.

use super::commit_state::{ActiveMemtable, CommitState};
use super::committer::Committer;
use crate::error::{Error, Result};
use crate::keyspaces::Sealed;
use crate::manifest::KeyspaceId;
use crate::memtable::{MAX_CAPACITY, Memtable};
use crate::sorted::FlatMap;
use crate::sync::std_lock;
use std::sync::Arc;

/// A log segment with fewer bytes than this is not closed early. Removing it would free too little space to
/// justify a new segment.
const WORTH_REMOVING: u64 = 1 << 20;
const WORTH_IF_SCARCE: u64 = 4 << 10;

impl Committer {
    /// Seals the largest memtable. Also goes on in the next segment if that is prepared, so that the flush
    /// can remove the memtable's log.
    pub(super) fn seal_largest(&self, state: &mut CommitState) {
        let Some((&id, largest)) = state.active.iter().max_by_key(|(_, active)| active.mem.size()) else {
            return;
        };
        largest.keyspace.activity.note_seal(true);
        let capacity = self.limits.memtable_capacity(0);
        // A reused arena takes its memory however little is written to it, so only one may be active.
        let may_reuse = self.is_worth_an_arena(largest.mem.size())
            && !state.active.iter().any(|(&other, active)| other != id && active.mem.is_reused);
        let reused = if may_reuse { self.spare.take(capacity) } else { None };
        if state.log.next.is_some() && self.log.prepared_segment().is_some() {
            state.log.rotate(|| self.store.versions.new_file_number());
        }
        self.replace_memtable(state, id, reused.unwrap_or_else(|| Memtable::new(capacity)));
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

    /// Replaces a keyspace's active memtable by a new one with space for a write of `room` bytes.
    ///
    /// # Errors
    /// A shortage, if the system refuses the new memtable. `BatchTooLarge` if no memtable can be so large.
    /// Nothing has changed then.
    pub(super) fn make_room(&self, state: &mut CommitState, id: KeyspaceId, room: usize) -> Result<()> {
        if room > MAX_CAPACITY {
            return Err(Error::BatchTooLarge { len: room, max: MAX_CAPACITY });
        }
        let fresh = Memtable::try_new(self.limits.memtable_capacity(room))
            .map_err(|error| Error::io(&self.store.dir, "make a memtable for", error))?;
        self.replace_memtable(state, id, fresh);
        Ok(())
    }

    fn seal_locked(&self, state: &mut CommitState, id: KeyspaceId) {
        self.replace_memtable(state, id, Memtable::new(self.limits.memtable_capacity(0)));
    }

    fn replace_memtable(&self, state: &mut CommitState, id: KeyspaceId, fresh: Memtable) {
        let Some(active) = state.active.get_mut(&id) else { return };
        let fresh = Arc::new(fresh);
        let ActiveMemtable { keyspace, mem, first_segment, last_unlogged, .. } =
            std::mem::replace(active, ActiveMemtable::new(active.keyspace.clone(), fresh.clone()));
        self.backpressure.add_sealed_bytes(mem.size());
        self.remove_active_bytes(state, mem.size());
        let (seqno, lsn, at) = (state.next_seqno - 1, state.log.appended, self.store.env.monotonic());
        keyspace.seal(Sealed { mem, seqno, lsn, at, first_segment, last_unlogged }, fresh);
        self.workers.wake();
    }

    /// Seals the memtable of a keyspace, unless it is empty.
    pub(crate) fn seal(&self, id: KeyspaceId) {
        let mut state = self.state.lock();
        if state.active.get(&id).is_some_and(|active| !active.mem.is_empty()) {
            self.seal_locked(&mut state, id);
        }
    }

    /// Seals every memtable whose unflushed entries keep too much of the log on disk. This happens in
    /// keyspaces with few writes.
    pub(crate) fn seal_idle(&self) {
        // Not the buffer's segment: one that it has closed is counted only once the writer has left it.
        let (current, mut kept) = (self.current_segment(), 0);
        let is_allowed = |&(_, len): &(&u64, &u64)| {
            kept += *len;
            kept <= self.limits.log_bytes
        };
        let allowed = std_lock(&self.log.closed).iter().rev().take_while(is_allowed).last().map(|(n, _)| *n);
        let mut state = self.state.lock();
        let limit = allowed.unwrap_or(current);
        let is_idle = |active: &&ActiveMemtable| active.first_segment.is_some_and(|first| first < limit);
        let idle: Vec<KeyspaceId> =
            state.active.values().filter(is_idle).map(|active| active.keyspace.id).collect();
        for id in idle {
            self.seal_locked(&mut state, id);
        }
    }

    /// Returns the oldest log segment that any memtable needs. Ignores the sealed memtables that are already
    /// written to tables: `flushed` gives their number for each keyspace, counted from the oldest.
    pub(crate) fn oldest_needed_segment(&self, flushed: &FlatMap<KeyspaceId, usize>) -> u64 {
        let state = self.state.lock();
        let unflushed = state.active.values().flat_map(|active| {
            let skip = flushed.get(&active.keyspace.id).copied().unwrap_or(0);
            active.first_segment.into_iter().chain(active.keyspace.oldest_sealed_segment(skip))
        });
        unflushed.min().unwrap_or(u64::MAX).min(state.log.segment)
    }

    /// Whether a keyspace other than `but` has logged entries that are in no table yet.
    pub(crate) fn others_unflushed(&self, but: KeyspaceId) -> bool {
        let state = self.state.lock();
        let mut others = state.active.values().filter(|active| active.keyspace.id != but);
        others.any(|active| {
            active.first_segment.is_some() || active.keyspace.oldest_sealed_segment(0).is_some()
        })
    }

    /// Continues in a new log segment if no active memtable has entries in the current one. The current
    /// segment can then be removed once the sealed memtables are flushed. Otherwise it would stay on disk
    /// until it is full.
    pub(crate) fn leave_idle_segment(&self, is_space_scarce: bool) -> Result<()> {
        let worth = if is_space_scarce { WORTH_IF_SCARCE } else { WORTH_REMOVING };
        let least = worth.min(self.limits.segment_bytes / 4);
        let is_idle = |state: &CommitState| {
            state.log.offset > least && state.active.values().all(|active| active.first_segment.is_none())
        };
        // Usually the segment is not idle, so check once without taking the log writer's lock.
        let seems_idle = is_idle(&self.state.lock());
        if seems_idle { self.rotate_if(is_idle) } else { Ok(()) }
    }
}
