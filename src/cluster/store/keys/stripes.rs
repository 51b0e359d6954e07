//! [`Stripes`]: the locks of the keys.
//!
//! The keys are divided into *stripes*, with one lock each. A write locks the stripe of its key before it
//! reads the record, and unlocks it once the engine has the new record. So each read-modify-write is atomic.
//! The new record may not be durable yet when the stripe is unlocked.

use super::batch::RecordBatch;
use crate::ring::Token;
use crate::store::config::StoreConfig;
use crate::store::layout;
use crate::store::lock::locked;
use std::collections::{BTreeSet, VecDeque};
use std::sync::{Mutex, MutexGuard};

const STRIPES: usize = 256;

/// A stripe knows the keys of this many of its latest removals.
const KNOWN_REMOVALS: usize = 128;

/// The state of a stripe (the keys that share a lock), and buffers for the thread that holds the lock.
pub(crate) struct Stripe {
    pub(crate) storage_key: Vec<u8>,
    pub(crate) batch: RecordBatch,
    pub(crate) removals: Removals,
}

/// The records of a stripe that were removed without a tombstone.
#[derive(Default)]
pub(crate) struct Removals {
    pub(crate) count: u64,
    latest: VecDeque<Token>,
}

impl Removals {
    pub(crate) fn add(&mut self, token: Token) {
        if self.latest.len() == KNOWN_REMOVALS {
            self.latest.pop_front();
        }
        self.latest.push_back(token);
        self.count += 1;
    }

    /// The count after the last removal that may have been of this key.
    pub(crate) fn last_of(&self, token: Token) -> u64 {
        self.count - self.latest.iter().rev().take_while(|other| **other != token).count() as u64
    }
}

/// Locks for keys and their hints, chosen by token. Lock several in ascending order, so that two threads
/// cannot deadlock.
pub(crate) struct Stripes(Box<[Mutex<Stripe>]>);

impl Stripes {
    pub(super) fn new(config: &StoreConfig) -> Stripes {
        let stripe = || Stripe {
            storage_key: Vec::new(),
            batch: RecordBatch::new(config),
            removals: Removals::default(),
        };
        Stripes((0..=STRIPES).map(|_| Mutex::new(stripe())).collect())
    }

    pub(crate) fn index_of(token: Token) -> usize {
        // Use lower bits of the token. The top bits are the Redis Cluster slot, which is the same for all
        // keys with one hash tag.
        (token.0 >> 20) as usize % STRIPES
    }

    pub(crate) fn lock(&self, index: usize) -> MutexGuard<'_, Stripe> {
        locked(&self.0[index])
    }

    /// Locks the stripe of `key`, and writes the key's storage key into the stripe's `storage_key` buffer.
    pub(crate) fn lock_key(&self, key: &[u8]) -> MutexGuard<'_, Stripe> {
        let token = Token::of_key(key);
        let mut stripe = self.lock(Stripes::index_of(token));
        layout::storage_key(&mut stripe.storage_key, token, key);
        stripe
    }

    /// Locks the stripes of `keys`. Returns them with their indexes, in ascending order.
    pub(crate) fn lock_keys<'k>(
        &self,
        keys: impl Iterator<Item = &'k [u8]>,
    ) -> Vec<(usize, MutexGuard<'_, Stripe>)> {
        let mut indexes = BTreeSet::new();
        indexes.extend(keys.map(|key| Stripes::index_of(Token::of_key(key))));
        indexes.into_iter().map(|index| (index, self.lock(index))).collect()
    }

    /// Locks a last stripe that has no keys, and so keeps out only those who lock all.
    pub(super) fn lock_for_ingest(&self) -> MutexGuard<'_, Stripe> {
        self.lock(STRIPES)
    }

    /// Locks all stripes. No write is then between reading its record and replacing it.
    pub(crate) fn lock_all(&self) -> Vec<MutexGuard<'_, Stripe>> {
        // An ingest takes long, so wait for it before any key is locked.
        let last = self.lock_for_ingest();
        self.0[..STRIPES].iter().map(locked).chain([last]).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_forgotten_removal_may_have_been_of_any_key() {
        let mut removals = Removals::default();
        (1..=KNOWN_REMOVALS as u64).for_each(|key| removals.add(Token(key)));
        assert_eq!([0, 1, 9].map(|key| removals.last_of(Token(key))), [0, 1, 9]);
        removals.add(Token(9));
        assert_eq!([0, 1, 9].map(|key| removals.last_of(Token(key))), [1, 1, removals.count]);
    }
}
