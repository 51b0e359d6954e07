//! [`Reservations`]: keeps other clients away from the keys of a script that their writes have made run
//! again.
//!
//! A script holds no lock while it runs, so steady writes to one of its keys could make it run again for
//! ever. It therefore *takes a reservation* on its keys before its next run. Commands that name these keys
//! wait until the reservation ends. Unlike the waiters of a key lock, they block no thread. Waiters are
//! served in the order of their arrival, so they do not starve either.
//!
//! A command that began before the reservation is not held back, and neither is a gRPC client. So the
//! script's check of its keys stays.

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

/// The reservations on all keys of a server.
#[derive(Debug)]
pub(crate) struct Reservations {
    stripes: Vec<Arc<RwLock<()>>>,
    /// How many reservations are held or waited for.
    taken: AtomicUsize,
}

impl Default for Reservations {
    fn default() -> Reservations {
        Reservations { stripes: (0..STRIPES).map(|_| Arc::default()).collect(), taken: AtomicUsize::new(0) }
    }
}

/// The keys of a reservation, as their stripes. These are locked in ascending order, so there is no deadlock.
#[derive(Clone, Debug, Default)]
pub(crate) struct ReservedKeys(BTreeSet<usize>);

impl<'k> FromIterator<&'k [u8]> for ReservedKeys {
    fn from_iter<I: IntoIterator<Item = &'k [u8]>>(keys: I) -> ReservedKeys {
        let mut stripes = BTreeSet::new();
        stripes.extend(keys.into_iter().map(stripe));
        ReservedKeys(stripes)
    }
}

/// A reservation, or a pass between two reservations. It ends when it is dropped.
#[derive(Debug, Default)]
pub struct Reservation {
    /// `None` for a pass.
    taken: Option<(Arc<Reservations>, ReservedKeys)>,
    exclusive: Vec<OwnedRwLockWriteGuard<()>>,
    shared: Vec<OwnedRwLockReadGuard<()>>,
}

impl Reservation {
    /// Whether it is a reservation, and no mere pass.
    pub(crate) fn is_taken(&self) -> bool {
        self.taken.is_some()
    }

    /// Whether other clients' commands on `key` wait for this reservation.
    pub(crate) fn covers(&self, key: &[u8]) -> bool {
        self.taken.as_ref().is_some_and(|(_, keys)| keys.0.contains(&stripe(key)))
    }
}

impl Drop for Reservation {
    fn drop(&mut self) {
        if let Some((reservations, _)) = &self.taken {
            reservations.taken.fetch_sub(1, Ordering::AcqRel);
        }
    }
}

impl Reservations {
    /// Whether any reservation is held or waited for. If not, commands need no further check.
    #[inline]
    pub(crate) fn is_any_taken(&self) -> bool {
        self.taken.load(Ordering::Acquire) > 0
    }

    /// Whether a reservation on `key` is held or waited for.
    pub(crate) fn is_taken(&self, key: &[u8]) -> bool {
        self.is_any_taken() && self.stripes[stripe(key)].try_read().is_err()
    }

    /// Waits for a reservation on these keys.
    pub(crate) async fn take(self: Arc<Reservations>, keys: ReservedKeys) -> Reservation {
        self.taken.fetch_add(1, Ordering::AcqRel);
        let mut reservation = Reservation::default();
        reservation.taken = Some((self.clone(), keys.clone()));
        for stripe in keys.0 {
            reservation.exclusive.push(self.stripes[stripe].clone().write_owned().await);
        }
        reservation
    }

    /// Waits for a reservation on the keys of `held`, and on `more`.
    pub(crate) async fn widen(
        self: Arc<Reservations>,
        held: Reservation,
        mut more: ReservedKeys,
    ) -> Reservation {
        if let Some((_, keys)) = &held.taken {
            if keys.0.is_superset(&more.0) {
                return held;
            }
            more.0.extend(&keys.0);
        }
        // Two jobs could wait for each other if they kept their reservations while they wait for more keys.
        drop(held);
        self.take(more).await
    }

    /// Waits until the reservations on these keys have ended. Later reservations wait for the returned pass,
    /// but other passes do not.
    pub(crate) async fn pass(self: Arc<Reservations>, keys: ReservedKeys) -> Reservation {
        let mut pass = Reservation::default();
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

    fn ready(future: Pin<&mut impl Future<Output = Reservation>>) -> Option<Reservation> {
        match future.poll(&mut Context::from_waker(Waker::noop())) {
            Poll::Ready(reservation) => Some(reservation),
            Poll::Pending => None,
        }
    }

    #[test]
    fn reservations_and_passes_follow_each_other_in_order() {
        let reservations = Arc::new(Reservations::default());
        let keys = || [&b"a"[..]].into_iter().collect::<ReservedKeys>();
        let first = ready(pin!(reservations.clone().take(keys()))).unwrap();
        assert!(first.covers(b"a") && reservations.is_taken(b"a") && !reservations.is_taken(b"b"));
        let (mut pass, mut second) =
            (pin!(reservations.clone().pass(keys())), pin!(reservations.clone().take(keys())));
        assert!(ready(pass.as_mut()).is_none() && ready(second.as_mut()).is_none());
        drop(first);
        assert!(ready(second.as_mut()).is_none());
        assert!(!ready(pass).unwrap().covers(b"a"));
        let second = ready(second).unwrap();
        // A client may leave while it waits.
        assert!(ready(pin!(reservations.clone().take(keys()))).is_none());
        drop(second);
        assert!(!reservations.is_any_taken());
    }
}
