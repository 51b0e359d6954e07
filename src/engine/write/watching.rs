//! The calls of a feed on its [watch](crate::watches). They take the commit lock, which protects the queues.

use super::commit_state::CommitState;
use super::committer::Committer;
use crate::manifest::KeyspaceId;
use crate::wal::LogPlace;
use crate::watches::{Backlog, Watch, Watched};
use esker_table::SeqNo;
use std::sync::Arc;
use std::time::{Duration, Instant};

impl Committer {
    /// Begins to collect the writes that can change keys with this prefix.
    pub(crate) fn watch(&self, keyspace: KeyspaceId, prefix: &[u8]) -> Arc<Watch> {
        let CommitState { watches, next_seqno, .. } = &mut *self.state.lock();
        watches.add(keyspace, prefix, *next_seqno)
    }

    pub(crate) fn unwatch(&self, watch: &Watch) {
        self.state.lock().watches.remove(watch);
    }

    /// Hands an ingest or a drop to all watches of the keyspace. `seqno` must not be visible yet.
    pub(crate) fn tell_watches_of(&self, keyspace: KeyspaceId, seqno: SeqNo, is_drop: bool) {
        let CommitState { watches, log, .. } = &mut *self.state.lock();
        watches.tell_bypass(keyspace, seqno, log.end(), is_drop);
    }

    /// Takes the watch's next write, if it is visible and its record ends at or before `end`.
    pub(crate) fn next_watched(&self, watch: &Watch, end: LogPlace) -> Option<Watched> {
        self.state.lock().watches.queue(watch)?.pop(self.visible(), end)
    }

    /// Removes the watch's backlog, so that new writes go to its queue again. The caller must keep the log
    /// from now on.
    pub(crate) fn take_backlog(&self, watch: &Watch) -> Option<Backlog> {
        self.state.lock().watches.queue(watch)?.take_backlog()
    }

    /// Sleeps until the watch has a write, and returns its first sequence number. Returns `None` at the
    /// deadline, or if the store is closed.
    pub(crate) fn wait_for_match(&self, watch: &Watch, deadline: Option<Instant>) -> Option<SeqNo> {
        let mut state = self.state.lock();
        loop {
            let queue = state.watches.queue(watch)?;
            let left = deadline.map_or(Duration::MAX, |end| end.saturating_duration_since(Instant::now()));
            queue.is_sleeping =
                queue.first_seqno().is_none() && !left.is_zero() && self.store.health.check_open().is_ok();
            if !queue.is_sleeping {
                return queue.first_seqno();
            }
            state = state.wait_timeout(&watch.matched, left);
        }
    }
}
