//! [`Ledger`]: tracks the size, expiry and usage of every key in a store with a size limit, and chooses the
//! keys to evict.

use super::Eviction;
use super::parts::{KeyId, Parts};
use crate::manifest::KeyspaceId;
use crate::metrics::step;
use crate::store::KeyOwner;
use esker_table::SeqNo;
use esker_table::random::Random;
use std::collections::{BTreeMap, BTreeSet, HashMap, VecDeque};
use std::hash::{BuildHasher, RandomState};

/// The approximate memory overhead of one key-value pair in the ledger and in a table, in bytes.
const OVERHEAD: u64 = 128;

/// Values of up to this size are cheap to read back after a merge.
pub(super) const SMALL: u64 = 64 << 10;

/// How many random keys compete for each eviction.
const SAMPLES: usize = 16;

/// An idle key's use count halves after every `HALF_LIFE * n` uses of other keys, where `n` is the number of
/// keys in the store.
const HALF_LIFE: u64 = 10;

/// Returns the bytes that a key-value pair counts against the limit. The key counts twice, because the ledger
/// keeps a copy.
pub(crate) fn charge(key: &[u8], value_len: usize) -> u64 {
    2 * key.len() as u64 + value_len as u64 + OVERHEAD
}

/// The size and expiry time of a key-value pair.
#[derive(Clone, Copy, Debug)]
pub(super) struct Size {
    /// See [`charge`].
    pub(super) bytes: u64,
    /// In milliseconds since 1970.
    pub(super) expires_at: Option<u64>,
    /// The part of `bytes` that stands for merge operands whose result was not read yet.
    pub(super) guessed: u64,
}

/// A written key with its new size and expiry.
#[derive(Clone, Copy, Debug)]
pub(super) struct Pair<'a> {
    pub(super) id: KeyId,
    pub(super) keyspace: KeyspaceId,
    pub(super) key: &'a [u8],
    pub(super) size: Size,
}

/// A key that has a value.
#[derive(Debug)]
pub(super) struct TrackedKey {
    pub(super) id: KeyId,
    pub(super) keyspace: KeyspaceId,
    pub(super) key: Box<[u8]>,
    pub(super) size: Size,
    /// The key that it is a part of.
    owner: Option<KeyId>,
    /// The last sequence number of its newest write.
    written: SeqNo,
    /// The [`Ledger::clock`] at its last use.
    used_at: u64,
    /// The key's use count as of `used_at`.
    uses: u8,
}

impl TrackedKey {
    pub(super) fn is_part(&self) -> bool {
        self.owner.is_some()
    }

    /// Returns the use count, decayed up to the time `clock`. `keys` is the number of keys in the store.
    fn uses(&self, clock: u64, keys: usize) -> u8 {
        let halvings = (clock - self.used_at) / (HALF_LIFE * keys as u64);
        if halvings < 8 { self.uses >> halvings } else { 0 }
    }
}

/// Tracks the size, expiry and usage of every key.
#[derive(Debug, Default)]
pub(super) struct Ledger {
    seed: RandomState,
    key_owner: Option<KeyOwner>,
    /// First `part_count` parts, and then the other keys, in no order. A random index picks a random key for
    /// eviction sampling.
    entries: Vec<TrackedKey>,
    part_count: usize,
    pub(super) parts: Parts,
    places: HashMap<KeyId, usize>,
    by_expiry: BTreeSet<(u64, KeyId)>,
    /// The writes to each keyspace, oldest first. Every key's newest write is here. Others stay until there
    /// are many of them.
    by_age: BTreeMap<KeyspaceId, VecDeque<(SeqNo, KeyId)>>,
    /// The number of writes in `by_age`.
    writes: usize,
    /// The keys with a [`SMALL`] size that is partly guessed.
    pub(super) guessed: BTreeSet<KeyId>,
    /// Whether a write has found the keys that it needs, and is not entered yet. No key expires meanwhile.
    pub(super) is_held: bool,
    /// The keyspaces whose operator has made a value larger than the guess.
    pub(super) expanding: BTreeSet<KeyspaceId>,
    /// A logical clock that ticks at each use of any key.
    clock: u64,
    random: Random,
    /// The time of the last [`expire`](Ledger::expire).
    pub(super) now_millis: u64,
    /// The bytes of all keys.
    pub(super) bytes: u64,
    /// The bytes of the keys that expire, with their parts.
    pub(super) expiring_bytes: u64,
    /// The bytes of the parts that wait for their owner.
    pub(super) waiting_bytes: u64,
    pub(super) evicted: u64,
    pub(super) expired: u64,
}

impl Ledger {
    pub(super) fn new(key_owner: Option<KeyOwner>) -> Ledger {
        Ledger { key_owner, ..Ledger::default() }
    }

    /// The id of the key that a key is a part of.
    pub(super) fn owner_id(&self, keyspace: KeyspaceId, key: &[u8]) -> Option<KeyId> {
        let owner_of = self.key_owner?;
        owner_of(key).filter(|owner| owner_of(owner).is_none()).map(|owner| self.id(keyspace, owner))
    }

    /// The keys that must stay as long as the `written` ones do: these themselves, or their owners.
    pub(super) fn owners_of<'p>(&self, written: impl Iterator<Item = &'p Pair<'p>>) -> BTreeSet<KeyId> {
        written.map(|pair| self.owner_id(pair.keyspace, pair.key).unwrap_or(pair.id)).collect()
    }

    /// The owner of a key that has a value.
    pub(super) fn owner(&self, id: KeyId) -> Option<KeyId> {
        self.entry(id)?.owner
    }

    /// Whether a key is a part whose owner is not written yet.
    pub(super) fn is_waiting(&self, id: KeyId) -> bool {
        self.owner(id).is_some_and(|owner| self.entry(owner).is_none() && !self.parts.is_orphan(id))
    }

    /// Whether a key has an expiry. A part has that of its owner.
    pub(super) fn expires(&self, id: KeyId) -> bool {
        let Some(entry) = self.entry(id) else { return false };
        let size = match entry.owner {
            Some(owner) => self.size(owner).filter(|_| !self.parts.is_orphan(id)),
            None => Some(entry.size),
        };
        size.is_some_and(|size| size.expires_at.is_some())
    }

    pub(super) fn id(&self, keyspace: KeyspaceId, key: &[u8]) -> KeyId {
        KeyId(self.seed.hash_one((keyspace, key)))
    }

    pub(super) fn entries(&self) -> &[TrackedKey] {
        &self.entries
    }

    /// Returns the approximate memory use of the ledger, in bytes.
    pub(super) fn overhead(&self) -> u64 {
        self.entries.len() as u64 * OVERHEAD
    }

    pub(super) fn entry(&self, id: KeyId) -> Option<&TrackedKey> {
        self.places.get(&id).map(|&place| &self.entries[place])
    }

    pub(super) fn size(&self, id: KeyId) -> Option<Size> {
        self.entry(id).map(|entry| entry.size)
    }

    /// Returns whether a pair counts against the limit. A pair that has already expired when it is written
    /// does not count.
    pub(super) fn counts(&self, size: Size) -> bool {
        size.expires_at.is_none_or(|at| at > self.now_millis)
    }

    /// Counts a use of a key, or of its owner, if that has a value.
    pub(super) fn touch(&mut self, id: KeyId) {
        let id = self.owner(id).unwrap_or(id);
        let Some(&place) = self.places.get(&id) else { return };
        self.clock += 1;
        let keys = self.entries.len();
        let entry = &mut self.entries[place];
        (entry.uses, entry.used_at) = (entry.uses(self.clock, keys).saturating_add(1), self.clock);
    }

    /// Corrects the size of a key, if it has a value. Does not count as a use.
    pub(super) fn resize(&mut self, id: KeyId, size: Size) {
        if let Some(known) = self.take(id) {
            self.insert(TrackedKey { size, ..known });
        }
    }

    /// Removes a key, and returns its entry with the new size. An existing key keeps its usage statistics.
    fn take_resized(&mut self, &Pair { id, keyspace, key, size }: &Pair<'_>, written: SeqNo) -> TrackedKey {
        match self.take(id) {
            Some(known) => TrackedKey { size, written, ..known },
            None => {
                let (owner, used_at) = (self.owner_id(keyspace, key), self.clock);
                TrackedKey { id, keyspace, key: key.into(), size, owner, written, used_at, uses: 0 }
            }
        }
    }

    /// Adds an entry with its write. Its key must not be in the ledger yet.
    fn add(&mut self, entry: TrackedKey) {
        let writes = self.by_age.entry(entry.keyspace).or_default();
        match writes.back() {
            Some(&(newest, _)) if newest > entry.written => {
                writes.insert(
                    writes.partition_point(|&(seqno, _)| seqno < entry.written),
                    (entry.written, entry.id),
                );
            }
            _ => writes.push_back((entry.written, entry.id)),
        }
        self.writes += 1;
        self.insert(entry);
    }

    fn insert(&mut self, entry: TrackedKey) {
        let TrackedKey { id, size, owner, .. } = entry;
        self.bytes += size.bytes;
        if let Some(at) = size.expires_at {
            self.by_expiry.insert((at, id));
        }
        if size.guessed > 0 && size.bytes <= SMALL {
            self.guessed.insert(id);
        }
        self.places.insert(id, self.entries.len());
        self.entries.push(entry);
        if let Some(owner) = owner {
            self.parts.add(owner, id, size.bytes);
            self.swap(self.part_count, self.entries.len() - 1);
            self.part_count += 1;
        }
        if self.expires(id) {
            self.expiring_bytes += size.bytes + self.parts.bytes_of(id);
        }
        if self.is_waiting(id) {
            self.waiting_bytes += size.bytes;
        }
        self.waiting_bytes -= self.parts.bytes_of(id);
    }

    fn swap(&mut self, one: usize, other: usize) {
        self.entries.swap(one, other);
        self.places.extend([one, other].map(|place| (self.entries[place].id, place)));
    }

    /// Removes a key that has gone. Its parts become orphans.
    pub(super) fn remove(&mut self, id: KeyId) -> Option<TrackedKey> {
        let entry = self.take(id)?;
        self.waiting_bytes -= self.parts.bytes_of(id);
        self.parts.orphan(id);
        Some(entry)
    }

    /// Removes a key that is about to be added again.
    fn take(&mut self, id: KeyId) -> Option<TrackedKey> {
        let mut place = *self.places.get(&id)?;
        let TrackedKey { size, owner, .. } = self.entries[place];
        if self.expires(id) {
            self.expiring_bytes -= size.bytes + self.parts.bytes_of(id);
        }
        if self.is_waiting(id) {
            self.waiting_bytes -= size.bytes;
        }
        self.waiting_bytes += self.parts.bytes_of(id);
        if let Some(owner) = owner {
            self.parts.remove(owner, id, size.bytes);
            self.part_count -= 1;
            self.swap(place, self.part_count);
            place = self.part_count;
        }
        self.places.remove(&id);
        let entry = self.entries.swap_remove(place);
        if let Some(moved) = self.entries.get(place) {
            self.places.insert(moved.id, place);
        }
        self.bytes -= size.bytes;
        if size.guessed > 0 {
            self.guessed.remove(&id);
        }
        if let Some(at) = size.expires_at {
            self.by_expiry.remove(&(at, id));
        }
        Some(entry)
    }

    /// Returns the ids of all entries that match `is_wanted`. Scans the whole ledger.
    pub(super) fn ids_where(&self, is_wanted: impl Fn(&TrackedKey) -> bool) -> Vec<KeyId> {
        self.entries
            .iter()
            .inspect(|_| step())
            .filter(|entry| is_wanted(entry))
            .map(|entry| entry.id)
            .collect()
    }

    /// Forgets the keys that have expired. The engine hides and removes them by itself.
    pub(super) fn expire(&mut self, now_millis: u64) {
        self.now_millis = now_millis;
        while let Some(&(_, id)) = self.by_expiry.first().filter(|(at, _)| *at <= now_millis) {
            self.remove(id);
            self.expired += 1;
        }
    }

    /// Forgets the keys of a keyspace whose newest write is not after `horizon`. Returns their number.
    pub(super) fn forget_up_to(&mut self, keyspace: KeyspaceId, horizon: SeqNo) -> u64 {
        let Some(mut writes) = self.by_age.remove(&keyspace) else { return 0 };
        let (count, keys) = (writes.partition_point(|&(seqno, _)| seqno <= horizon), self.entries.len());
        for (_, id) in writes.drain(..count) {
            step();
            if self.entry(id).is_some_and(|entry| entry.written <= horizon) {
                self.remove(id);
            }
        }
        self.writes -= count;
        if !writes.is_empty() {
            self.by_age.insert(keyspace, writes);
        }
        (keys - self.entries.len()) as u64
    }

    /// Removes the writes that later ones have replaced from `by_age`, once they are a third of it.
    fn forget_replaced_writes(&mut self) {
        if self.writes <= self.entries.len() * 3 / 2 + 64 {
            return;
        }
        let mut by_age = std::mem::take(&mut self.by_age);
        for writes in by_age.values_mut() {
            writes.retain(|&(seqno, id)| self.entry(id).is_some_and(|entry| entry.written == seqno));
            writes.shrink_to(2 * writes.len());
        }
        (self.writes, self.by_age) = (by_age.values().map(VecDeque::len).sum(), by_age);
    }

    /// Records the write `seqno`. `written` lists its keys in write order, with their new sizes. Then removes
    /// other keys until the total fits into `max_bytes`, as far as the policy `by` allows. Returns the
    /// removed entries, which the caller must evict.
    pub(super) fn enter(
        &mut self,
        written: &[Pair<'_>],
        seqno: SeqNo,
        by: Eviction,
        max_bytes: u64,
    ) -> Vec<TrackedKey> {
        self.forget_replaced_writes();
        // The written keys and their owners are outside the ledger while the victims are chosen, so that they
        // are not evicted.
        let entries: Vec<TrackedKey> = written.iter().map(|pair| self.take_resized(pair, seqno)).collect();
        let owners: BTreeSet<KeyId> = entries.iter().filter_map(|entry| entry.owner).collect();
        let owners: Vec<TrackedKey> = owners.into_iter().filter_map(|owner| self.take(owner)).collect();
        let sizes = entries.iter().chain(&owners).map(|entry| entry.size);
        let room =
            max_bytes.saturating_sub(sizes.filter(|&size| self.counts(size)).map(|size| size.bytes).sum());
        let victims = std::iter::from_fn(|| self.take_victim(by, room)).collect();
        owners.into_iter().for_each(|owner| self.insert(owner));
        entries.into_iter().for_each(|entry| self.add(entry));
        written.iter().for_each(|pair| self.touch(pair.id));
        victims
    }

    /// Takes back victims that could not be deleted.
    pub(super) fn restore(&mut self, victims: impl Iterator<Item = TrackedKey>) {
        for victim in victims {
            let (id, bytes) = (victim.id, victim.size.bytes);
            // An owner that is restored comes before its parts.
            let gone = victim.owner.filter(|&owner| self.entry(owner).is_none());
            self.add(victim);
            if let Some(owner) = gone {
                self.parts.disown(owner, id, bytes);
                self.waiting_bytes -= bytes;
            }
        }
    }

    /// Removes and returns the next key to delete: an orphan, or a key to evict if the others take more than
    /// `room`. `None` if there is no need, or the policy allows none.
    fn take_victim(&mut self, by: Eviction, room: u64) -> Option<TrackedKey> {
        if let Some(orphan) = self.parts.first_orphan() {
            return self.remove(orphan);
        }
        let (clock, keys) = (self.clock, self.entries.len());
        let id = match by {
            _ if self.bytes <= room => None,
            Eviction::None => None,
            Eviction::ByExpiry => self.by_expiry.first().map(|&(_, id)| id),
            Eviction::LeastRecentlyUsed => self.lowest_sample(|entry| (0, entry.used_at)),
            Eviction::LeastFrequentlyUsed => {
                self.lowest_sample(|entry| (entry.uses(clock, keys), entry.used_at))
            }
        };
        self.remove(id?)
    }

    fn lowest_sample(&mut self, rank: impl Fn(&TrackedKey) -> (u8, u64)) -> Option<KeyId> {
        let candidates = &self.entries[self.part_count..];
        let places = [(); SAMPLES].map(|()| self.random.index(candidates.len()));
        let samples = places.iter().filter_map(|&place| candidates.get(place));
        samples.min_by_key(|entry| rank(entry)).map(|entry| entry.id)
    }
}
