//! [`Assumed`]: what one attempt on a linearizable keyspace takes its keys to hold, and its changes.
//!
//! Keys are added as they are used, so a script need not declare them. A value comes from the earlier
//! commands of the same round, from the answer to the last round, or from this node's store. Only the second
//! is more than a guess.

use crate::connection::Connection;
use crate::fetched::{Fetched, Slot, Version};
use crate::rounds::{Entry, HeldRound, Known, RoundReceipt};
use esker::Slice;
use esker_cluster::consensus::{Group, MAX_KEYS};
use esker_cluster::request::{self, Condition};
use esker_cluster::store::{Change, StoreOperation, StoreOutcome};
use esker_redis::ErrorReply;
use esker_redis::keyspace::{PageChanges, Reader, Transaction, Watch};
use esker_redis::value::{Receipted, StoredValue, is_collection};
use std::borrow::Cow;
use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

pub(crate) const CROSS_SLOT: ErrorReply = ErrorReply::fixed(
    "CROSSSLOT Keys in request don't hash to the same slot: on several nodes, keys that change together need the same hash tag, as \
     in {ada}.name and {ada}.mail",
);

pub(crate) fn too_many_keys(count: usize) -> ErrorReply {
    ErrorReply::new(format!(
        "ERR {count} keys of one hash tag are more than the {MAX_KEYS} that can be used in one step"
    ))
}

/// An attempt with more bytes of values, or with a longer hash tag, gets no receipt. That could take it past
/// a limit of the cluster.
const RECEIPT_VALUE_BYTES: usize = 4 << 20;
const RECEIPT_KEY_BYTES: usize = 32 << 10;

fn without_receipts(request::Version { value, expires_at, .. }: request::Version) -> StoredValue {
    let part = value.len() - Receipted::of(&value).value.len()..value.len();
    StoredValue { value: value.into_part(part), expires_at }
}

/// The keys of an attempt.
pub(crate) struct Keys<C> {
    connection: C,
    /// `None` once the attempt has joined it.
    pub(crate) round: Option<HeldRound>,
    /// `None` until a script without declared keys uses one.
    pub(crate) group: Option<Group>,
    /// Whether the round's `known` values were read after the command began.
    knows: bool,
    pub(crate) is_confirmed: bool,
    pub(crate) entries: BTreeMap<Slice, Entry>,
    pub(crate) pages: PageChanges,
}

impl<C: Connection> Keys<C> {
    fn slot(&mut self, key: &[u8]) -> Result<Slot<Slice>, ErrorReply> {
        let (key, round) = (Slice::copy_from(key), self.round.as_ref().ok_or(ErrorReply::PANICKED)?);
        let (now, earlier) = (self.connection.now_ms(), round.entries.get(&key));
        let is_alive = |expires_at: Option<u64>| expires_at.is_none_or(|at| at > now);
        if !self.entries.contains_key(&key) {
            if *self.group.get_or_insert_with(|| Group::of(&key)) != Group::of(&key) {
                return Err(CROSS_SLOT);
            } else if self.entries.len() == MAX_KEYS {
                return Err(too_many_keys(MAX_KEYS + 1));
            }
            let known = round.known.as_ref().and_then(|known| known.get(&key));
            let held =
                earlier.map(|entry| &entry.held).or(known).cloned().unwrap_or_else(|| self.guess(&key));
            let held = held.filter(|held| earlier.is_some() || is_alive(held.expires_at));
            let dot = |held: &Option<request::Version>| held.as_ref().map(|held| held.dot);
            self.is_confirmed &= self.knows
                && known.map(dot) == Some(dot(&held))
                && earlier.is_none_or(|entry| entry.change.is_none());
            self.entries
                .insert(key.clone(), Entry { condition: Condition::Holds(dot(&held)), held, change: None });
        }
        let held = self.entries.get(&key).and_then(|entry| entry.held.clone());
        Ok(match earlier.and_then(|entry| entry.change.clone()) {
            Some(Change::Put { value, expires_at }) if is_alive(expires_at) => {
                Slot::new(key, Some(StoredValue { value, expires_at }), Version::Unknown)
            }
            Some(_) => Slot::new(key, None, Version::Unknown),
            None => {
                let version = Version::Agreed(held.as_ref().map(|held| held.dot));
                Slot::new(key, held.map(without_receipts), version)
            }
        })
    }

    /// Reads `key` from the local store. The value may be stale.
    fn guess(&self, key: &Slice) -> Option<request::Version> {
        let read = StoreOperation::Read {
            keyspace: self.connection.keyspace_id().ok()?,
            key: key.clone(),
            bodies: true,
        };
        let (StoreOutcome::Set { set }, _) = self.connection.store().execute(read) else {
            return None;
        };
        let newest = set.newest().filter(|newest| newest.is_visible(self.connection.now_ms()))?;
        Some(request::Version {
            value: newest.bytes()?.clone(),
            dot: newest.first_dot(),
            expires_at: newest.expires_at,
        })
    }

    /// Adds a receipt if the attempt changes a collection. Beside a single key it costs two more rounds of
    /// consensus, which only a pop is worth.
    pub(crate) fn add_receipt(&mut self, pops: bool) -> Option<RoundReceipt> {
        let changed = self.entries.values().filter(|entry| entry.change.is_some());
        let bytes: usize = self.entries.values().flat_map(Entry::values).map(|value| value.len()).sum();
        let is_wanted = (pops || self.entries.len() > 1)
            && changed.flat_map(Entry::values).any(|value| is_collection(value));
        if !is_wanted || bytes > RECEIPT_VALUE_BYTES {
            return None;
        }
        let Some((key, change)) =
            self.connection.receipts().issue(self.group.as_ref()?, self.connection.now_ms())
        else {
            let is_short = self.entries.keys().all(|key| key.len() <= RECEIPT_KEY_BYTES);
            return is_short.then_some(RoundReceipt::Carried);
        };
        if key.len() > RECEIPT_KEY_BYTES {
            return None;
        }
        self.slot(&key).ok()?;
        self.entry(&key).change = Some(change);
        Some(RoundReceipt::Key(key))
    }

    /// Writes one of the collections that were read once more.
    pub(crate) fn rewrite_a_header(&mut self) {
        for key in Vec::from_iter(self.entries.keys().cloned()) {
            if let Ok(Slot { stored: Some(StoredValue { value, expires_at }), .. }) = self.slot(&key)
                && is_collection(&value)
            {
                self.entry(&key).change = Some(Change::Put { value, expires_at });
                return;
            }
        }
    }

    /// The condition that will be sent for a key. The first command of the round that uses the key sets it.
    pub(crate) fn condition(&mut self, key: &[u8]) -> &mut Condition {
        let earlier = self.round.as_mut().and_then(|round| round.entries.get_mut(key));
        let entry = earlier.or(self.entries.get_mut(key));
        &mut entry.expect("an attempt writes the header of each tree that it claims").condition
    }

    /// Adds a key without a condition, unless it is there.
    pub(crate) fn entry(&mut self, key: &[u8]) -> &mut Entry {
        self.entries.entry(Slice::copy_from(key)).or_insert(Entry {
            condition: Condition::Any,
            held: None,
            change: None,
        })
    }
}

/// The transaction of an attempt. A long run of a script shares it.
pub(crate) struct Assumed<C>(Arc<Mutex<Keys<C>>>);

fn locked<C>(keys: &Mutex<Keys<C>>) -> MutexGuard<'_, Keys<C>> {
    keys.lock().unwrap_or_else(PoisonError::into_inner)
}

impl<C> Assumed<C> {
    /// Begins an attempt in `round`. `answer` is that to the command's last attempt.
    pub(crate) fn new(
        connection: C,
        round: HeldRound,
        group: Option<Group>,
        answer: Option<Known>,
    ) -> Assumed<C> {
        let knows =
            answer.zip(round.known.as_ref()).is_some_and(|(answer, known)| Arc::ptr_eq(&answer, known));
        let (round, (entries, pages)) = (Some(round), Default::default());
        Assumed(Arc::new(Mutex::new(Keys {
            connection,
            round,
            group,
            knows,
            is_confirmed: true,
            entries,
            pages,
        })))
    }

    pub(crate) fn keys(&self) -> MutexGuard<'_, Keys<C>> {
        locked(&self.0)
    }
}

impl<C: Connection> Transaction for Assumed<C> {
    fn get(&mut self, key: &[u8]) -> Result<Option<StoredValue>, ErrorReply> {
        Ok(self.keys().slot(key)?.stored)
    }

    fn put(&mut self, key: &[u8], value: Cow<'_, [u8]>, expires_at: Option<u64>) {
        self.keys().entry(key).change =
            Some(Change::Put { value: Slice::from(value.into_owned()), expires_at });
    }

    fn delete(&mut self, key: &[u8]) {
        self.keys().entry(key).change = Some(Change::Delete);
    }

    fn has_changes(&self) -> bool {
        self.keys().entries.values().any(|entry| entry.change.is_some())
    }

    /// A script that is being stopped must not keep the round.
    fn reader(&self) -> Option<Reader> {
        let keys = Arc::downgrade(&self.0);
        Some(Box::new(move |key| Ok(locked(&*keys.upgrade().ok_or(ErrorReply::PANICKED)?).slot(key)?.stored)))
    }

    fn add_pages(&mut self, pages: PageChanges) {
        self.keys().pages = pages;
    }

    fn watch(&mut self, key: &[u8]) -> Result<Watch, ErrorReply> {
        Ok(self.keys().slot(key)?.watch())
    }

    fn is_intact(&mut self, key: &[u8], watch: &Watch) -> Result<bool, ErrorReply> {
        Fetched(&mut [self.keys().slot(key)?][..]).is_intact(key, watch)
    }
}
