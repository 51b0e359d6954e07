//! [`KeyLocks`]: locks on keys, for transactions that would rather wait than be run again.
//!
//! The engine's transactions take exclusive locks. Those of `esker-rocksdb` also share locks, and let them
//! expire.
//!
//! An owner (a transaction) waits only while a *holder* is in its way. So a shared request passes a waiting
//! exclusive one, as in RocksDB. A release hands the lock to the waiters in the order of their arrival.
//!
//! Each owner waits for at most one lock, and so for the holders of that lock. A deadlock is a cycle of such
//! waits. Only an owner that begins to wait can close a cycle, and it gets an error instead.

use super::uncontended::{Hold, LockedKey, OwnerId, Uncontended};
use crate::error::{Error, Result};
use crate::fork::Origin;
use crate::manifest::KeyspaceId;
use crate::sync::{Condvar, Mutex, MutexGuard, lock};
use std::collections::hash_map::Entry;
use std::collections::{HashMap, HashSet, VecDeque};
use std::sync::{Arc, PoisonError};
use std::time::{Duration, Instant};

/// The locks of one store.
#[derive(Debug, Default)]
pub struct KeyLocks {
    origin: Origin,
    /// The table counts the keys. So with a limit, it has all locks.
    limit: Option<usize>,
    uncontended: Uncontended,
    table: Mutex<LockTable>,
}

/// How an owner asks for a lock.
#[derive(Clone, Copy, Debug)]
pub struct LockRequest {
    /// Whether nobody else may hold the lock.
    pub is_exclusive: bool,
    /// How long the owner waits.
    pub timeout: Duration,
    /// Whether a deadlock ends the wait.
    pub detects_deadlocks: bool,
}

/// Why an owner did not get a lock.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum LockFailure {
    /// A holder waits for the owner, directly or through others.
    Deadlock,
    /// The request's timeout has passed.
    Timeout,
    /// The keyspace has reached its [limit](KeyLocks::with_limit).
    Limit,
}

/// The locks that one transaction holds. The caller must release them with [`KeyLocks::release`].
#[derive(Debug, Default)]
pub struct LockOwner {
    /// `None` until the owner first tries to take a lock.
    id: Option<OwnerId>,
    expires: Option<Instant>,
    held: Vec<LockedKey>,
}

impl LockOwner {
    /// An owner whose locks others may take from `expires` on. It must [pin](KeyLocks::pin) them before it
    /// relies on them.
    pub fn expiring_at(expires: Instant) -> LockOwner {
        LockOwner { expires: Some(expires), ..LockOwner::default() }
    }

    /// Its keys, in the order in which it got them.
    pub(crate) fn held(&self) -> &[LockedKey] {
        &self.held
    }
}

/// The lock on one key. It is in the table only while it has a holder.
#[derive(Debug)]
struct Lock {
    /// One exclusive hold, or any number of shared ones.
    holders: Vec<Hold>,
    queue: VecDeque<Hold>,
}

#[derive(Debug)]
struct Waiter {
    key: LockedKey,
    detects_deadlocks: bool,
    /// Each waiter has its own, so that a release does not wake them all.
    signal: Arc<Condvar>,
}

#[derive(Debug, Default)]
struct LockTable {
    locks: HashMap<LockedKey, Lock>,
    /// The owners that are in a queue. One that finds itself removed has got its lock.
    waiters: HashMap<OwnerId, Waiter>,
    is_closed: bool,
    /// The number of locked keys of each keyspace, if there is a limit.
    counts: HashMap<KeyspaceId, usize>,
}

impl Lock {
    /// Grants `wanted` unless another holder is in its way. An exclusive hold stays exclusive.
    fn try_grant(&mut self, wanted: Hold) -> bool {
        let is_in_way =
            |hold: &Hold| hold.owner != wanted.owner && (hold.is_exclusive || wanted.is_exclusive);
        if self.holders.iter().any(is_in_way) {
            return false;
        }
        match self.holders.iter_mut().find(|hold| hold.owner == wanted.owner) {
            Some(own) => own.is_exclusive |= wanted.is_exclusive,
            None => self.holders.push(wanted),
        }
        true
    }

    /// Grants the lock to all waiters that can have it now. Must follow each removal of a holder or a waiter.
    /// The caller must notify the signals that this passes to `wake`.
    fn hand_over(&mut self, waiters: &mut HashMap<OwnerId, Waiter>, mut wake: impl FnMut(Arc<Condvar>)) {
        let mut at = 0;
        while at < self.queue.len() && !self.holders.iter().any(|hold| hold.is_exclusive) {
            let wanted = self.queue[at];
            if !self.try_grant(wanted) {
                at += 1;
                continue;
            }
            self.queue.remove(at);
            if let Some(waiter) = waiters.remove(&wanted.owner) {
                wake(waiter.signal);
            }
        }
        // Nobody announces an expiry. The first waiter watches for it, and so must learn of new holders that
        // expire.
        if let Some(first) = self.queue.front()
            && self.first_to_expire(first.owner).is_some()
        {
            wake(waiters[&first.owner].signal.clone());
        }
    }

    /// The earliest expiry among the holders other than `waiter`, and whose it is.
    fn first_to_expire(&self, waiter: OwnerId) -> Option<(Instant, OwnerId)> {
        let others = self.holders.iter().filter(|hold| hold.owner != waiter);
        others.filter_map(|hold| Some((hold.expires?, hold.owner))).min_by_key(|(expires, _)| *expires)
    }
}

impl LockTable {
    /// Takes a lock from `owner`, if it still holds it. See [`Lock::hand_over`] about `wake`.
    fn remove_holder(&mut self, key: LockedKey, owner: OwnerId, wake: impl FnMut(Arc<Condvar>)) {
        let Entry::Occupied(mut entry) = self.locks.entry(key) else { return };
        let lock = entry.get_mut();
        lock.holders.retain(|hold| hold.owner != owner);
        lock.hand_over(&mut self.waiters, wake);
        if lock.holders.is_empty() {
            let ((keyspace, _), _) = entry.remove_entry();
            if let Some(count) = self.counts.get_mut(&keyspace) {
                *count -= 1;
            }
        }
    }

    fn remove_waiter(&mut self, key: &LockedKey, owner: OwnerId) {
        self.waiters.remove(&owner);
        if let Some(lock) = self.locks.get_mut(key) {
            lock.queue.retain(|wanted| wanted.owner != owner);
            lock.hand_over(&mut self.waiters, |signal| signal.notify_one());
        }
    }

    /// Whether another holder of `wanted` waits for `owner`, directly or through others.
    fn leads_to(&self, wanted: &Lock, owner: OwnerId) -> bool {
        // Owners that do not detect deadlocks may form a cycle of their own, so each is followed only once.
        let (mut open, mut seen) = (Vec::new(), HashSet::new());
        let mut next = Some((owner, wanted));
        while let Some((waiter, lock)) = next {
            for hold in lock.holders.iter().filter(|hold| hold.owner != waiter) {
                if hold.owner == owner {
                    return true;
                }
                if let Some(Waiter { key, .. }) = self.waiters.get(&hold.owner)
                    && seen.insert(hold.owner)
                {
                    open.push((hold.owner, &self.locks[key]));
                }
            }
            next = open.pop();
        }
        false
    }
}

impl KeyLocks {
    /// Locks for at most `limit` keys of each keyspace at a time.
    pub fn with_limit(limit: usize) -> KeyLocks {
        KeyLocks { limit: Some(limit), ..KeyLocks::default() }
    }

    /// Locks a key exclusively. Does nothing if the owner holds it already.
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
        let request = LockRequest { is_exclusive: true, timeout, detects_deadlocks: true };
        self.acquire_with(owner, keyspace, key, request).map_err(|failure| match failure {
            LockFailure::Deadlock => Error::Deadlock { key: key.to_vec() },
            // The engine sets no limit.
            LockFailure::Timeout | LockFailure::Limit => Error::LockTimeout { key: key.to_vec() },
        })
    }

    /// Locks a key, or makes the owner's shared lock on it exclusive. After a failure, the owner keeps the
    /// locks that it had.
    pub fn acquire_with(
        &self,
        owner: &mut LockOwner,
        keyspace: KeyspaceId,
        key: &[u8],
        request: LockRequest,
    ) -> Result<(), LockFailure> {
        let key: LockedKey = (keyspace, key.into());
        let id = *owner.id.get_or_insert_with(OwnerId::new);
        let wanted = Hold { owner: id, is_exclusive: request.is_exclusive, expires: owner.expires };
        let needs_table = self.limit.is_some() || owner.expires.is_some();
        let granted = if needs_table { None } else { self.uncontended.try_grant(&key, wanted) };
        if granted.map_or_else(|| self.acquire_in_table(&key, wanted, request), Ok)? {
            owner.held.push(key);
        }
        Ok(())
    }

    /// Returns whether the lock is new to its owner.
    fn acquire_in_table(
        &self,
        key: &LockedKey,
        wanted: Hold,
        request: LockRequest,
    ) -> Result<bool, LockFailure> {
        let mut guard = lock(&self.table);
        let table = &mut *guard;
        if let Some(limit) = self.limit.filter(|_| !table.locks.contains_key(key)) {
            let count = table.counts.entry(key.0).or_default();
            if *count >= limit {
                return Err(LockFailure::Limit);
            }
            *count += 1;
        }
        let lock = table.locks.entry(key.clone()).or_insert_with(|| Lock {
            holders: Vec::from_iter(self.uncontended.leave_to_table(key)),
            queue: VecDeque::new(),
        });
        let is_new = lock.holders.iter().all(|hold| hold.owner != wanted.owner);
        if !lock.try_grant(wanted) {
            lock.queue.push_back(wanted);
            wait_in_queue(guard, key, wanted.owner, request)?;
        }
        Ok(is_new)
    }

    /// Keeps the locks that the owner holds now from expiring. Returns false if it is too late for that.
    #[must_use]
    pub fn pin(&self, owner: &LockOwner) -> bool {
        // The write of a forked child fails anyway.
        let Some(expires) = owner.expires.filter(|_| !self.origin.is_inherited()) else { return true };
        // Waiters read the clock under this mutex too. So if the time has not come, none has taken a lock
        // away.
        let mut table = lock(&self.table);
        if Instant::now() >= expires {
            return false;
        }
        for key in &owner.held {
            if let Some(lock) = table.locks.get_mut(key)
                && let Some(own) = lock.holders.iter_mut().find(|hold| Some(hold.owner) == owner.id)
            {
                own.expires = None;
            }
        }
        true
    }

    /// Lets all waits time out at once, from now on.
    pub(crate) fn close(&self) {
        let mut table = lock(&self.table);
        table.is_closed = true;
        table.waiters.values().for_each(|waiter| waiter.signal.notify_one());
    }

    /// Releases all locks of the owner.
    pub fn release(&self, owner: &mut LockOwner) {
        self.release_after(owner, 0);
    }

    /// Releases all locks of the owner but the first `kept` that it got. Expired ones among those may go too.
    pub fn release_after(&self, owner: &mut LockOwner, kept: usize) {
        let Some(id) = owner.id else { return };
        if owner.held.len() <= kept || self.origin.is_inherited() {
            return;
        }
        let (mut signals, mut table) = (Vec::new(), None);
        for key in owner.held.drain(kept..).filter(|key| !self.uncontended.release(key, Some(id))) {
            let table = table.get_or_insert_with(|| lock(&self.table));
            table.remove_holder(key.clone(), id, |signal| signals.push(signal));
            if !table.locks.contains_key(&key) {
                self.uncontended.release(&key, None);
            }
        }
        // A thread that woke earlier would only wait for the mutex.
        drop(table);
        signals.iter().for_each(|signal| signal.notify_one());
    }
}

/// Waits until `owner`, which has just joined the queue of `key`, has the lock. After a failure, it has left
/// the queue.
fn wait_in_queue(
    mut table: MutexGuard<'_, LockTable>,
    key: &LockedKey,
    owner: OwnerId,
    LockRequest { timeout, detects_deadlocks, .. }: LockRequest,
) -> Result<(), LockFailure> {
    let signal = Arc::<Condvar>::default();
    table.waiters.insert(owner, Waiter { key: key.clone(), detects_deadlocks, signal: signal.clone() });
    let mut began = None;
    while table.waiters.contains_key(&owner) {
        crate::metrics::step();
        let (lock, now) = (&table.locks[key], Instant::now());
        let mut until_expiry = Duration::MAX;
        if let Some((expires, holder)) = lock.first_to_expire(owner) {
            if now >= expires {
                table.remove_holder(key.clone(), holder, |signal| signal.notify_one());
                continue;
            }
            until_expiry = expires - now;
        }
        if table.leads_to(lock, owner) {
            if detects_deadlocks {
                table.remove_waiter(key, owner);
                return Err(LockFailure::Deadlock);
            }
            // Another owner in the cycle may give way.
            for waiter in table.waiters.values().filter(|waiter| waiter.detects_deadlocks) {
                waiter.signal.notify_one();
            }
        }
        let left = timeout.saturating_sub(now - *began.get_or_insert(now));
        if left.is_zero() || table.is_closed {
            table.remove_waiter(key, owner);
            return Err(LockFailure::Timeout);
        }
        table = signal.wait_timeout(table, left.min(until_expiry)).unwrap_or_else(PoisonError::into_inner).0;
    }
    Ok(())
}

#[cfg(test)]
#[cfg(not(loom))]
mod tests {
    use super::LockFailure::{Deadlock, Limit, Timeout};
    use super::*;
    use std::thread::JoinHandle;

    const EXCLUSIVE: LockRequest =
        LockRequest { is_exclusive: true, timeout: Duration::ZERO, detects_deadlocks: true };
    const SHARED: LockRequest = LockRequest { is_exclusive: false, ..EXCLUSIVE };
    const UNDETECTING: LockRequest = LockRequest { detects_deadlocks: false, ..EXCLUSIVE };

    fn holder(locks: &KeyLocks, key: &[u8], request: LockRequest) -> LockOwner {
        let mut owner = LockOwner::default();
        locks.acquire_with(&mut owner, 0, key, request).unwrap();
        owner
    }

    fn waiters(locks: &KeyLocks) -> usize {
        lock(&locks.table).waiters.len()
    }

    /// Lets a thread wait for `key` without a timeout, and returns when it waits. After a failure, it
    /// releases its locks.
    fn enqueue(
        locks: &Arc<KeyLocks>,
        mut owner: LockOwner,
        key: &'static [u8],
        request: LockRequest,
    ) -> JoinHandle<Result<LockOwner, LockFailure>> {
        let (before, shared) = (waiters(locks), locks.clone());
        let thread = std::thread::spawn(move || {
            let request = LockRequest { timeout: Duration::MAX, ..request };
            shared.acquire_with(&mut owner, 0, key, request).inspect_err(|_| shared.release(&mut owner))?;
            Ok(owner)
        });
        while waiters(locks) == before && !thread.is_finished() {
            std::thread::yield_now();
        }
        thread
    }

    #[test]
    fn readers_get_a_lock_together_and_pass_a_waiting_writer() {
        let locks = Arc::<KeyLocks>::default();
        let mut first = holder(&locks, b"k", EXCLUSIVE);
        locks.acquire_with(&mut first, 0, b"k", SHARED).unwrap();
        let [a, writer, b] =
            [SHARED, EXCLUSIVE, SHARED].map(|how| enqueue(&locks, LockOwner::default(), b"k", how));
        assert_eq!(waiters(&locks), 3);
        locks.release(&mut first);
        for mut reader in
            [holder(&locks, b"k", SHARED), a.join().unwrap().unwrap(), b.join().unwrap().unwrap()]
        {
            assert_eq!(waiters(&locks), 1);
            locks.release(&mut reader);
        }
        locks.release(&mut writer.join().unwrap().unwrap());
        assert!(lock(&locks.table).locks.is_empty() && locks.uncontended.is_empty());
    }

    #[test]
    fn one_of_two_readers_upgrades_ahead_of_a_waiting_writer() {
        let locks = Arc::<KeyLocks>::default();
        let (a, mut b) = (holder(&locks, b"k", SHARED), holder(&locks, b"k", SHARED));
        let [writer, a] = [LockOwner::default(), a].map(|owner| enqueue(&locks, owner, b"k", EXCLUSIVE));
        assert_eq!(locks.acquire_with(&mut b, 0, b"k", EXCLUSIVE), Err(Deadlock));
        assert_eq!(locks.acquire_with(&mut b, 0, b"k", UNDETECTING), Err(Timeout));
        locks.release(&mut b);
        let mut a = a.join().unwrap().unwrap();
        assert_eq!((a.held.len(), locks.acquire_with(&mut b, 0, b"k", SHARED)), (1, Err(Timeout)));
        locks.release(&mut a);
        writer.join().unwrap().unwrap();
    }

    #[test]
    fn the_owner_that_detects_deadlocks_gives_way_even_if_it_waited_first() {
        let locks = Arc::<KeyLocks>::default();
        let (a, b) = (holder(&locks, b"a", EXCLUSIVE), holder(&locks, b"b", EXCLUSIVE));
        let (a, b) = (enqueue(&locks, a, b"b", EXCLUSIVE), enqueue(&locks, b, b"a", UNDETECTING));
        assert_eq!([a, b].map(|thread| thread.join().unwrap().err()), [Some(Deadlock), None]);
    }

    #[test]
    fn a_waiter_takes_an_expired_lock_from_a_holder_that_got_it_during_the_wait() {
        let locks = Arc::<KeyLocks>::default();
        let mut first = holder(&locks, b"k", EXCLUSIVE);
        let owners = [LockOwner::expiring_at(Instant::now()), LockOwner::default()];
        let threads = owners.map(|owner| enqueue(&locks, owner, b"k", EXCLUSIVE));
        locks.release(&mut first);
        let [mut expired, last] = threads.map(|thread| thread.join().unwrap().unwrap());
        assert!(!locks.pin(&expired) && locks.pin(&last));
        locks.release(&mut expired);
        assert_eq!(locks.acquire_with(&mut first, 0, b"k", SHARED), Err(Timeout));
    }

    #[test]
    fn the_close_of_the_store_ends_a_wait() {
        let db = crate::Db::in_memory().unwrap();
        let (holder, waiter) =
            (db.begin(), db.begin_with(crate::TransactionOptions::new().timeout(Duration::MAX)));
        holder.lock("k").unwrap();
        let thread = std::thread::spawn(move || waiter.lock("k"));
        while waiters(&db.core().committer.locks) == 0 {
            std::thread::yield_now();
        }
        db.close().unwrap();
        assert!(matches!(thread.join().unwrap(), Err(Error::Closed)));
    }

    #[test]
    fn a_pinned_lock_outlives_its_expiry() {
        let (locks, mut owner) = (KeyLocks::default(), LockOwner::expiring_at(Instant::now()));
        locks.acquire_with(&mut owner, 0, b"k", EXCLUSIVE).unwrap();
        // So the pin is in time, and the lock's own expiry has passed, without any sleep.
        owner.expires = Some(Instant::now() + Duration::from_secs(1 << 20));
        assert!(locks.pin(&owner));
        assert_eq!(locks.acquire_with(&mut LockOwner::default(), 0, b"k", SHARED), Err(Timeout));
    }

    #[test]
    fn the_limit_counts_the_keys_that_are_locked_in_one_keyspace() {
        let locks = KeyLocks::with_limit(2);
        let mut owner = holder(&locks, b"a", EXCLUSIVE);
        let ask = |owner: &mut _, (keyspace, key)| locks.acquire_with(owner, keyspace, &[key], SHARED).err();
        let keys = [(0, b'b'), (0, b'c'), (1, b'c'), (0, b'a')];
        assert_eq!(keys.map(|key| ask(&mut owner, key)), [None, Some(Limit), None, None]);
        locks.release_after(&mut owner, 1);
        let keys = [(0, b'c'), (0, b'b'), (0, b'a')];
        assert_eq!(keys.map(|key| ask(&mut LockOwner::default(), key)), [None, Some(Limit), Some(Timeout)]);
    }
}

#[cfg(all(test, loom))]
mod loom_tests {
    use super::*;
    use loom::sync::atomic::{AtomicUsize, Ordering::Relaxed};

    /// Runs one thread for each list in `orders`, which locks those keys in that order. Checks that at most
    /// one thread gets a deadlock error, and that no key has two holders.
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
            assert!(table.locks.is_empty() && table.waiters.is_empty() && shared.0.uncontended.is_empty());
        });
    }

    #[test]
    fn loom_locks_exclude_and_every_deadlock_is_found() {
        check(&[&[0, 1], &[1, 0]]);
        check(&[&[0, 1], &[1, 2], &[2, 0]]);
        check(&[&[0], &[0], &[0]]);
    }

    /// Each reader adds 1 to the number that it has read under its shared lock.
    #[test]
    fn loom_two_readers_that_upgrade_lose_no_update() {
        const SHARED: LockRequest =
            LockRequest { is_exclusive: false, timeout: Duration::MAX, detects_deadlocks: true };
        const EXCLUSIVE: LockRequest = LockRequest { is_exclusive: true, ..SHARED };
        loom::model(|| {
            let shared = Arc::new((KeyLocks::default(), AtomicUsize::new(0)));
            let threads = [shared.clone(), shared.clone()].map(|shared| {
                loom::thread::spawn(move || {
                    let ((locks, number), mut owner) = (&*shared, LockOwner::default());
                    locks.acquire_with(&mut owner, 0, b"k", SHARED).unwrap();
                    let read = number.load(Relaxed);
                    let upgraded = locks.acquire_with(&mut owner, 0, b"k", EXCLUSIVE);
                    match upgraded {
                        Ok(()) => number.store(read + 1, Relaxed),
                        Err(failure) => assert_eq!(failure, LockFailure::Deadlock),
                    }
                    locks.release(&mut owner);
                    usize::from(upgraded.is_ok())
                })
            });
            let upgrades: usize = threads.into_iter().map(|thread| thread.join().unwrap()).sum();
            assert!(upgrades > 0, "both readers gave way");
            assert_eq!(shared.1.load(Relaxed), upgrades);
            let table = lock(&shared.0.table);
            assert!(table.locks.is_empty() && table.waiters.is_empty());
        });
    }
}
