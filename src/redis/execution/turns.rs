//! [`Turns`]: keeps other clients away from the keys of a script that their writes have made run again.
//!
//! A script holds no lock while it runs, so steady writes to one of its keys could make it run again for ever. It therefore
//! *takes a turn* on its keys before its next run. Commands that name these keys wait until the turn ends. Unlike the waiters of a
//! key lock, they block no thread. Waiters are served in the order of their arrival, so they do not starve either.
//!
//! A command that began before the turn is not held back, and neither is a gRPC client. So the script's check of its keys stays.

use crate::keyspace::hash;
use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use tokio::sync::{OwnedRwLockReadGuard, OwnedRwLockWriteGuard, RwLock};

/// Keys are spread over this many locks by their hash, whatever their database is.
const STRIPES: usize = 4096;

fn stripe(key: &[u8]) -> usize {
    hash(key) as usize % STRIPES
}

/// The turns on all keys of a server.
#[derive(Debug)]
pub(crate) struct Turns {
    stripes: Vec<Arc<RwLock<()>>>,
    /// How many turns are held or waited for.
    taken: AtomicUsize,
}

impl Default for Turns {
    fn default() -> Turns {
        Turns { stripes: (0..STRIPES).map(|_| Arc::default()).collect(), taken: AtomicUsize::new(0) }
    }
}

/// The keys of a turn, as their stripes. These are locked in ascending order, so there is no deadlock.
#[derive(Clone, Debug, Default)]
pub(crate) struct TurnKeys(BTreeSet<usize>);

impl<'k> FromIterator<&'k [u8]> for TurnKeys {
    fn from_iter<I: IntoIterator<Item = &'k [u8]>>(keys: I) -> TurnKeys {
        let mut stripes = BTreeSet::new();
        stripes.extend(keys.into_iter().map(stripe));
        TurnKeys(stripes)
    }
}

impl TurnKeys {
    /// Adds keys, and returns whether any of them is new.
    pub(crate) fn add(&mut self, others: TurnKeys) -> bool {
        let before = self.0.len();
        self.0.extend(others.0);
        self.0.len() > before
    }
}

/// A turn, or a pass between two turns. It ends when it is dropped.
#[derive(Debug, Default)]
pub struct Turn {
    /// `None` for a pass.
    taken: Option<(Arc<Turns>, TurnKeys)>,
    exclusive: Vec<OwnedRwLockWriteGuard<()>>,
    shared: Vec<OwnedRwLockReadGuard<()>>,
}

impl Turn {
    /// Whether other clients' commands on `key` wait for this turn.
    pub(crate) fn covers(&self, key: &[u8]) -> bool {
        self.taken.as_ref().is_some_and(|(_, keys)| keys.0.contains(&stripe(key)))
    }
}

impl Drop for Turn {
    fn drop(&mut self) {
        if let Some((turns, _)) = &self.taken {
            turns.taken.fetch_sub(1, Ordering::AcqRel);
        }
    }
}

impl Turns {
    /// Whether any turn is held or waited for. If not, commands need no further check.
    #[inline]
    pub(crate) fn is_any_taken(&self) -> bool {
        self.taken.load(Ordering::Acquire) > 0
    }

    /// Whether a turn on `key` is held or waited for.
    pub(crate) fn is_taken(&self, key: &[u8]) -> bool {
        self.is_any_taken() && self.stripes[stripe(key)].try_read().is_err()
    }

    /// Waits for a turn on these keys.
    pub(crate) async fn take(self: Arc<Turns>, keys: TurnKeys) -> Turn {
        self.taken.fetch_add(1, Ordering::AcqRel);
        let mut turn = Turn::default();
        turn.taken = Some((self.clone(), keys.clone()));
        for stripe in keys.0 {
            turn.exclusive.push(self.stripes[stripe].clone().write_owned().await);
        }
        turn
    }

    /// Waits until the turns on these keys have ended. Later turns wait for the returned pass, but other passes do not.
    pub(crate) async fn pass(self: Arc<Turns>, keys: TurnKeys) -> Turn {
        let mut pass = Turn::default();
        for stripe in keys.0 {
            pass.shared.push(self.stripes[stripe].clone().read_owned().await);
        }
        pass
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::pin::{Pin, pin};
    use std::task::{Context, Poll, Waker};

    fn ready(future: Pin<&mut impl Future<Output = Turn>>) -> Option<Turn> {
        match future.poll(&mut Context::from_waker(Waker::noop())) {
            Poll::Ready(turn) => Some(turn),
            Poll::Pending => None,
        }
    }

    #[test]
    fn turns_and_passes_follow_each_other_in_order() {
        let turns = Arc::new(Turns::default());
        let keys = || [&b"a"[..]].into_iter().collect::<TurnKeys>();
        let first = ready(pin!(turns.clone().take(keys()))).unwrap();
        assert!(first.covers(b"a") && turns.is_taken(b"a") && !turns.is_taken(b"b"));
        let (mut pass, mut second) = (pin!(turns.clone().pass(keys())), pin!(turns.clone().take(keys())));
        assert!(ready(pass.as_mut()).is_none() && ready(second.as_mut()).is_none());
        drop(first);
        assert!(ready(second.as_mut()).is_none());
        assert!(!ready(pass).unwrap().covers(b"a"));
        let second = ready(second).unwrap();
        // A client may leave while it waits.
        assert!(ready(pin!(turns.clone().take(keys()))).is_none());
        drop(second);
        assert!(!turns.is_any_taken());
    }
}
