//! [`Syncs`]: the stores of a pool whose log may have to be written or synced.

use crate::sync::std_lock;
use std::collections::BTreeSet;
use std::sync::{Condvar, Mutex, PoisonError};
use std::time::Duration;

/// One thread takes the stores, and has each served by another. So a store is served by one thread at a time,
/// and waits for no other store.
#[derive(Debug, Default)]
pub(crate) struct Syncs {
    state: Mutex<State>,
    changed: Condvar,
}

#[derive(Debug, Default)]
struct State {
    waiting: BTreeSet<u64>,
    served: BTreeSet<u64>,
    later: BTreeSet<u64>,
}

impl Syncs {
    /// Queues a store. One that is being served is served again afterwards.
    pub(crate) fn push(&self, store: u64) {
        let mut state = std_lock(&self.state);
        if state.waiting.insert(store) && !state.served.contains(&store) {
            self.changed.notify_one();
        }
    }

    /// Queues a store at the next call of [`push_later_ones`](Syncs::push_later_ones).
    pub(crate) fn push_later(&self, store: u64) {
        std_lock(&self.state).later.insert(store);
    }

    /// Only the thread that takes the stores may call this.
    pub(crate) fn push_later_ones(&self) {
        let State { waiting, later, .. } = &mut *std_lock(&self.state);
        waiting.append(later);
    }

    /// Waits for stores, for at most `limit`. The caller must [`finish`](Syncs::finish) each.
    pub(crate) fn take(&self, limit: Duration) -> Vec<u64> {
        let is_idle = |state: &mut State| state.waiting.is_subset(&state.served);
        let waited = self.changed.wait_timeout_while(std_lock(&self.state), limit, is_idle);
        let (mut state, _) = waited.unwrap_or_else(PoisonError::into_inner);
        let State { waiting, served, .. } = &mut *state;
        waiting.extract_if(.., |&store| served.insert(store)).collect()
    }

    pub(crate) fn finish(&self, store: u64) {
        let mut state = std_lock(&self.state);
        state.served.remove(&store);
        if state.waiting.contains(&store) {
            self.changed.notify_one();
        }
    }
}

#[cfg(all(test, not(loom)))]
mod tests {
    use super::*;

    #[test]
    fn a_store_that_is_being_served_is_taken_again_only_afterwards() {
        let syncs = Syncs::default();
        syncs.push(1);
        assert_eq!(syncs.take(Duration::ZERO), [1]);
        [1, 2, 2].into_iter().for_each(|store| syncs.push(store));
        assert_eq!(syncs.take(Duration::ZERO), [2]);
        syncs.finish(1);
        syncs.finish(2);
        assert_eq!(syncs.take(Duration::ZERO), [1]);
    }
}
