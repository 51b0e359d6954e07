//! [`Locks`]: shared and exclusive locks on keys. The engine's own are exclusive only, and neither expire nor end at a savepoint.

use crate::lock;
use crate::status::{Code, Result};
use esker::Slice;
use std::collections::{HashMap, HashSet};
use std::sync::{Condvar, Mutex, PoisonError};
use std::time::{Duration, Instant};

/// The id of a family, and a key.
pub(super) type Key = (u32, Slice);

/// Who asks for locks, and how.
#[derive(Clone, Copy, Debug)]
pub(super) struct Owner {
    pub(super) id: u64,
    /// `None` waits for ever.
    pub(super) timeout: Option<Duration>,
    /// From then on, others may take its locks.
    pub(super) expires: Option<Instant>,
    pub(super) detects_deadlocks: bool,
}

#[derive(Debug, Default)]
pub(super) struct Locks {
    table: Mutex<Table>,
    released: Condvar,
    /// The most locked keys of a family.
    pub(super) limit: Option<usize>,
}

#[derive(Debug, Default)]
struct Table {
    families: HashMap<u32, HashMap<Slice, Lock>>,
    /// The key that each waiter wants.
    waiting: HashMap<u64, Key>,
}

#[derive(Debug, Default)]
struct Lock {
    holders: Vec<(u64, Option<Instant>)>,
    is_exclusive: bool,
}

impl Table {
    /// Whether a holder of `key` waits for `owner`, directly or through others.
    fn leads_to(&self, key: &Key, owner: u64) -> bool {
        let holders = |(family, key): &Key| {
            let lock = self.families.get(family).and_then(|locks| locks.get(key));
            Vec::from_iter(lock.iter().flat_map(|lock| &lock.holders).map(|holder| holder.0))
        };
        let (mut open, mut seen) = (holders(key), HashSet::from([owner]));
        while let Some(holder) = open.pop() {
            let next =
                self.waiting.get(&holder).filter(|_| seen.insert(holder)).map(holders).unwrap_or_default();
            if next.contains(&owner) {
                return true;
            }
            open.extend(next);
        }
        false
    }
}

impl Locks {
    /// Locks a key, or makes a shared lock exclusive. Returns when it has the lock.
    pub(super) fn acquire(&self, owner: &Owner, key: &Key, is_exclusive: bool) -> Result<()> {
        let (mut table, mut began) = (lock(&self.table), None);
        loop {
            let locks = table.families.entry(key.0).or_default();
            if self.limit.is_some_and(|limit| locks.len() >= limit) && !locks.contains_key(&key.1) {
                return Err(Code::Aborted.with("Failed to acquire lock due to max_num_locks limit"));
            }
            let lock = locks.entry(key.1.clone()).or_default();
            lock.holders.retain(|&(id, expires)| {
                id == owner.id || expires.is_none_or(|expires| Instant::now() < expires)
            });
            let mut others = lock.holders.iter().filter(|holder| holder.0 != owner.id).peekable();
            if others.peek().is_none() || !(is_exclusive || lock.is_exclusive) {
                lock.holders.retain(|holder| holder.0 != owner.id);
                lock.holders.push((owner.id, owner.expires));
                lock.is_exclusive = is_exclusive;
                return Ok(());
            }
            let first_expiry = others.filter_map(|holder| holder.1).min();
            let left = owner
                .timeout
                .unwrap_or(Duration::MAX)
                .saturating_sub(began.get_or_insert_with(Instant::now).elapsed());
            if left.is_zero() {
                return Err(
                    Code::TimedOut.with(format!("Timeout waiting to lock key `{}`", key.1.escape_ascii()))
                );
            }
            if owner.detects_deadlocks && table.leads_to(key, owner.id) {
                return Err(Code::Busy
                    .with(format!("Deadlock on key `{}`; roll the transaction back", key.1.escape_ascii())));
            }
            let wait = first_expiry
                .map_or(left, |expiry| left.min(expiry.saturating_duration_since(Instant::now())));
            table.waiting.insert(owner.id, key.clone());
            table = self
                .released
                .wait_timeout(table, wait.min(Duration::from_secs(60)))
                .unwrap_or_else(PoisonError::into_inner)
                .0;
            table.waiting.remove(&owner.id);
        }
    }

    /// Keeps the owner's locks from expiring during its commit. `Expired` if it is too late for that.
    pub(super) fn pin<'a>(&self, owner: &Owner, keys: impl Iterator<Item = &'a Key>) -> Result<()> {
        let Some(expires) = owner.expires else { return Ok(()) };
        let mut table = lock(&self.table);
        if Instant::now() >= expires {
            return Err(Code::Expired.with("the transaction has outlived its expiration; run it again"));
        }
        for (family, key) in keys {
            let lock = table.families.get_mut(family).and_then(|locks| locks.get_mut(key));
            lock.into_iter()
                .flat_map(|lock| &mut lock.holders)
                .filter(|holder| holder.0 == owner.id)
                .for_each(|holder| holder.1 = None);
        }
        Ok(())
    }

    pub(super) fn release<'a>(&self, owner: &Owner, keys: impl Iterator<Item = &'a Key>) {
        let mut table = lock(&self.table);
        for (family, key) in keys {
            let Some(locks) = table.families.get_mut(family) else { continue };
            let Some(lock) = locks.get_mut(key) else { continue };
            lock.holders.retain(|holder| holder.0 != owner.id);
            if lock.holders.is_empty() {
                locks.remove(key);
            }
        }
        if !table.waiting.is_empty() {
            self.released.notify_all();
        }
    }
}
