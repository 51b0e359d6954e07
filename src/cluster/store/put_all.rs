//! [`Store::put_all`]: writes several keys at once without reading their values, for keyspaces with one replica.

use super::keyspace::KeyspaceId;
use super::layout;
use super::operation::StoreFailure;
use super::records::{deferred, read_previous};
use super::store::{Store, Stripe, locked};
use crate::causality::{Context, Sibling};
use crate::ring::Token;
use esker::{Commit, Durability, Slice, WriteBatch};
use std::sync::MutexGuard;

/// A key with its new value.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Pair {
    /// The key.
    pub key: Slice,
    /// The value.
    pub value: Slice,
    /// When the value expires, in milliseconds since 1970.
    pub expires_at: Option<u64>,
}

impl Store {
    /// Writes `pairs` atomically. If a key occurs more than once, its last pair wins. Each write replaces all siblings of its
    /// key. Returns a [`Commit`], or `None` if `pairs` is empty. The caller must [begin](Commit::begin) the commit, which then
    /// makes the writes durable and reports when they are.
    ///
    /// # Errors
    /// Those of [`update`](Store::update). Nothing was written then.
    pub fn put_all(
        &self,
        keyspace: KeyspaceId,
        pairs: &[Pair],
        wall_millis: u64,
        durability: Durability,
    ) -> Result<Option<Commit>, StoreFailure> {
        let replicated = self.replicated(keyspace)?;
        let mut order: Vec<(usize, Token, usize)> = Vec::with_capacity(pairs.len());
        for (at, pair) in pairs.iter().enumerate() {
            Store::check_key(&pair.key)?;
            let token = Token::of_key(&pair.key);
            order.push((Store::stripe_of(token), token, at));
        }
        // Stripes are locked in ascending order, so that two such calls cannot deadlock. Pairs with the same key keep
        // their order.
        order
            .sort_unstable_by(|a, b| (a.0, a.1, &pairs[a.2].key, a.2).cmp(&(b.0, b.1, &pairs[b.2].key, b.2)));
        let mut held: Vec<MutexGuard<'_, Stripe>> = Vec::new();
        let (mut last, mut batch) = (None, WriteBatch::new());
        let (mut storage_key, mut head) = (Vec::new(), Vec::new());
        let (mut changes, mut digests) = (Vec::new(), Vec::new());
        for (place, &(stripe, token, at)) in order.iter().enumerate() {
            if last.replace(stripe) != Some(stripe) {
                held.push(locked(&self.stripes[stripe]));
            }
            let pair = &pairs[at];
            if order.get(place + 1).is_some_and(|&(.., next)| pairs[next].key == pair.key) {
                continue;
            }
            layout::storage_key(&mut storage_key, token, &pair.key);
            let (before, mut set) = read_previous(&replicated, &storage_key)?;
            let mode = replicated.definition.mode;
            let seen = Context::from(set.clock().clone());
            let dot = self.dot_after(&set, seen.clock(), mode, wall_millis)?;
            set.put(&seen, Sibling::value(dot, pair.value.clone(), pair.expires_at), mode);
            set.truncate_clock(self.config.max_clock_entries);
            digests.push(self.head_to(&replicated, &mut batch, &storage_key, &mut head, &set, &before));
            if replicated.key_counter.is_kept() {
                changes.push((before, set));
            }
        }
        if batch.is_empty() {
            return Ok(None);
        }
        let commit = self.submit_or_wait(&batch, deferred(durability))?;
        digests.iter().for_each(|change| replicated.digests.add(change));
        changes.iter().for_each(|(before, set)| replicated.count_change(before.replaced(), set));
        Ok(Some(commit))
    }
}
