//! [`KeyLocks`]: exclusive locks on keys, for transactions that would rather wait than be run again.
//!
//! Waiters get a lock in the order of their arrival. Each owner (a transaction) waits for at most one lock, and each lock
//! has one holder. So the waits form chains: an owner waits for a holder, which may wait for another holder. A deadlock is
//! a cycle in such a chain. The owner that would close the cycle gets an error instead of waiting.

use crate::error::{Error, Result};
use crate::manifest::KeyspaceId;
use crate::sync::{Condvar, Mutex, lock};
use std::collections::{HashMap, VecDeque};
use std::sync::{Arc, PoisonError};
use std::time::{Duration, Instant};

pub(crate) type LockedKey = (KeyspaceId, Arc<[u8]>);

/// The locks of one store.
#[derive(Default)]
pub(crate) struct KeyLocks {
    table: Mutex<LockTable>,
}

#[derive(Default)]
struct LockTable {
    /// A queue of owner ids for each locked key: first the holder, then the waiters.
    queues: HashMap<LockedKey, VecDeque<u64>>,
    /// The key that each waiter wants. Each has its own condition variable, so that a release wakes only the next holder.
    waiting_for: HashMap<u64, (LockedKey, Arc<Condvar>)>,
    last_owner: u64,
}

/// The locks that one transaction holds. The caller must release them with [`KeyLocks::release`].
#[derive(Debug, Default)]
pub(crate) struct LockOwner {
    /// The owner's id, or 0 until the owner first tries to take a lock.
    id: u64,
    held: Vec<LockedKey>,
}

impl LockOwner {
    /// Its keys, in the order in which it got them.
    pub(crate) fn held(&self) -> &[LockedKey] {
        &self.held
    }
}

impl LockTable {
    fn holder(&self, key: &LockedKey) -> Option<u64> {
        self.queues.get(key)?.front().copied()
    }

    /// Whether `holder` waits for `owner`, directly or through others.
    fn leads_to(&self, holder: u64, owner: u64) -> bool {
        std::iter::successors(Some(holder), |at| self.holder(&self.waiting_for.get(at)?.0))
            .any(|at| at == owner)
    }
}

impl KeyLocks {
    /// Locks a key. Does nothing if the owner holds it already.
    ///
    /// # Errors
    /// `Deadlock`, `LockTimeout`.
    pub(crate) fn acquire(
        &self,
        owner: &mut LockOwner,
        keyspace: KeyspaceId,
        key: &[u8],
        timeout: Duration,
    ) -> Result<()> {
        let locked: LockedKey = (keyspace, key.into());
        let mut table = lock(&self.table);
        if owner.id == 0 {
            table.last_owner += 1;
            owner.id = table.last_owner;
        }
        match table.holder(&locked) {
            Some(holder) if holder == owner.id => return Ok(()),
            Some(holder) if table.leads_to(holder, owner.id) => {
                return Err(Error::Deadlock { key: key.to_vec() });
            }
            Some(_) => drop(table.waiting_for.insert(owner.id, (locked.clone(), Arc::default()))),
            None => {}
        }
        table.queues.entry(locked.clone()).or_default().push_back(owner.id);
        let mut began = None;
        while let Some(passed) = table.waiting_for.get(&owner.id).map(|(_, passed)| passed.clone()) {
            crate::metrics::step();
            let left = timeout.saturating_sub(began.get_or_insert_with(Instant::now).elapsed());
            if left.is_zero() {
                table.waiting_for.remove(&owner.id);
                table.queues.entry(locked).or_default().retain(|&id| id != owner.id);
                return Err(Error::LockTimeout { key: key.to_vec() });
            }
            table = passed.wait_timeout(table, left).unwrap_or_else(PoisonError::into_inner).0;
        }
        owner.held.push(locked);
        Ok(())
    }

    /// Releases all locks of the owner.
    pub(crate) fn release(&self, owner: &mut LockOwner) {
        if owner.held.is_empty() {
            return;
        }
        let mut guard = lock(&self.table);
        let (table, mut holders) = (&mut *guard, Vec::new());
        for key in owner.held.drain(..) {
            let next = table.queues.get_mut(&key).and_then(|queue| {
                queue.pop_front();
                queue.front()
            });
            match next {
                Some(next) => holders.extend(table.waiting_for.remove(next)),
                None => drop(table.queues.remove(&key)),
            }
        }
        drop(guard);
        holders.iter().for_each(|(_, passed)| passed.notify_one());
    }
}

#[cfg(all(test, loom))]
mod loom_tests {
    use super::*;
    use loom::sync::atomic::{AtomicUsize, Ordering::Relaxed};

    /// Runs one thread for each list in `orders`, which locks those keys in that order. Checks that at most one thread gets
    /// a deadlock error, and that no key has two holders.
    fn check(orders: &'static [&'static [u8]]) {
        let mut model = loom::model::Builder::new();
        model.preemption_bound = Some(3);
        model.check(move || {
            let shared = Arc::new((KeyLocks::default(), [(); 3].map(|()| AtomicUsize::new(0))));
            let run = |order: &'static [u8]| {
                let shared = shared.clone();
                loom::thread::spawn(move || {
                    let ((locks, holders), mut owner) = (&*shared, LockOwner::default());
                    let acquired = order.iter().try_for_each(|&key| {
                        locks.acquire(&mut owner, 0, &[key], Duration::MAX)?;
                        assert_eq!(holders[usize::from(key)].fetch_add(1, Relaxed), 0);
                        Ok(())
                    });
                    owner.held.iter().for_each(|(_, key)| holders[usize::from(key[0])].store(0, Relaxed));
                    locks.release(&mut owner);
                    matches!(acquired, Err(Error::Deadlock { .. }))
                })
            };
            let threads: Vec<_> = orders.iter().map(|order| run(order)).collect();
            assert!(
                threads.into_iter().map(|thread| usize::from(thread.join().unwrap())).sum::<usize>() <= 1
            );
            let table = lock(&shared.0.table);
            assert!(table.queues.is_empty() && table.waiting_for.is_empty());
        });
    }

    #[test]
    fn loom_locks_exclude_and_every_deadlock_is_found() {
        check(&[&[0, 1], &[1, 0]]);
        check(&[&[0, 1], &[1, 2], &[2, 0]]);
        check(&[&[0], &[0], &[0]]);
    }
}
