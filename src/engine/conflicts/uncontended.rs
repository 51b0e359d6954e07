//! [`Uncontended`]: the key locks for which only one owner has asked.
//!
//! The search for deadlocks needs all waits in one table, under one mutex. Most locks are never waited for.
//! These stay out of that table, in shards by key. A shard's mutex is taken after the table's.

use crate::manifest::KeyspaceId;
use crate::sync::{Apart, Mutex, MutexGuard, lock};
use esker_table::key::filter_hash;
use std::collections::HashMap;
use std::collections::hash_map::Entry;
use std::sync::Arc;
use std::time::Instant;

pub(crate) type LockedKey = (KeyspaceId, Arc<[u8]>);

/// The number of the thread on which an owner first asked for a lock, and that thread's count of owners.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(super) struct OwnerId(usize, u64);

impl OwnerId {
    pub(super) fn new() -> OwnerId {
        thread_local! {
            static COUNT: std::cell::Cell<u64> = const { std::cell::Cell::new(0) };
        }
        OwnerId(esker_table::stripes::thread_number(), COUNT.replace(COUNT.get() + 1))
    }
}

/// How one owner holds a lock, or wants to hold it.
#[derive(Clone, Copy, Debug)]
pub(super) struct Hold {
    pub(super) owner: OwnerId,
    pub(super) is_exclusive: bool,
    pub(super) expires: Option<Instant>,
}

/// Each locked key has its only hold here, or `None` while its lock is in the table.
type Shard = HashMap<LockedKey, Option<Hold>>;

/// See the head of this file.
#[derive(Debug)]
pub(super) struct Uncontended(Box<[Apart<Mutex<Shard>>]>);

impl Default for Uncontended {
    fn default() -> Uncontended {
        let shards = if cfg!(loom) { 2 } else { esker_table::stripes::count() };
        Uncontended((0..shards).map(|_| Apart::default()).collect())
    }
}

impl Uncontended {
    fn shard(&self, (_, key): &LockedKey) -> MutexGuard<'_, Shard> {
        lock(&self.0[filter_hash(key) as usize % self.0.len()].0)
    }

    /// Grants a lock that is free or the owner's own. Returns whether it was free, or `None` if the table
    /// must decide.
    pub(super) fn try_grant(&self, key: &LockedKey, wanted: Hold) -> Option<bool> {
        match self.shard(key).entry(key.clone()) {
            Entry::Vacant(free) => {
                free.insert(Some(wanted));
                Some(true)
            }
            Entry::Occupied(mut held) => {
                let own = held.get_mut().as_mut().filter(|hold| hold.owner == wanted.owner)?;
                own.is_exclusive |= wanted.is_exclusive;
                Some(false)
            }
        }
    }

    /// Notes that the table has this lock from now on. Returns the hold that the caller must enter there.
    pub(super) fn leave_to_table(&self, key: &LockedKey) -> Option<Hold> {
        self.shard(key).insert(key.clone(), None).flatten()
    }

    /// Frees a key if `holder` has it, and returns whether it did. `None` stands for the table.
    pub(super) fn release(&self, key: &LockedKey, holder: Option<OwnerId>) -> bool {
        match self.shard(key).entry(key.clone()) {
            Entry::Occupied(held) if held.get().map(|hold| hold.owner) == holder => {
                held.remove();
                true
            }
            _ => false,
        }
    }

    #[cfg(test)]
    pub(super) fn is_empty(&self) -> bool {
        self.0.iter().all(|shard| lock(&shard.0).is_empty())
    }
}
