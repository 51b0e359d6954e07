//! [`ReplicatedKeyspace`]: an open replicated keyspace, and the reads that need no lock.
//!
//! Each read applies the clocks that hold for all keys: the clock of the clears, and the watermark.

mod cleared;
mod key_count;
pub(crate) mod options;
pub(crate) mod pages;
pub(super) mod registry;
pub(crate) mod size;
mod survey;

pub(crate) use cleared::{CLEARED, DELETED, MARKS, UNTIDY};
pub(crate) use key_count::Expiry;

pub(crate) use registry::{KEYSPACES_KEY, Keyspaces, Registry};

use crate::causality::{Body, Content, Dot, Period, Sibling, SiblingSet, VectorClock};
use crate::consensus::without_vote;
use crate::ring::Token;
use crate::store::digests::{DigestRange, KeyList, Parts, RangeDigests};
use crate::store::engine::{Engine, deferred, no_stall, uncached};
use crate::store::failure::{self, Result, StoreFailure};
use crate::store::keyspace::KeyspaceDefinition;
use crate::store::layout;
use crate::store::lock::locked;
use crate::store::operation::{Executed, joined};
use crate::store::record::{HeadRecord, Newest, ReplacedDot};
use crate::store::watermark::{Settlement, Watermark};
use cleared::Cleared;
use esker::{Db, Durability, Keyspace, ReadOptions, Readable, Slice, Writable, WriteBatch};
use key_count::KeyCounter;
use std::ops::Range;
use std::sync::Arc;
use survey::Survey;
use xxhash_rust::xxh3::xxh3_64;

/// A value and when it expires, in milliseconds since 1970. `None` if no value is visible.
pub type Value = Option<(Slice, Option<u64>)>;

/// An open replicated keyspace.
#[derive(Clone, Debug)]
pub(crate) struct ReplicatedKeyspace {
    pub(crate) definition: KeyspaceDefinition,
    pub(crate) heads: Keyspace,
    pub(crate) bodies: Keyspace,
    pub(crate) cleared: Arc<Cleared>,
    pub(crate) key_counter: Arc<KeyCounter>,
    pub(crate) survey: Arc<Survey>,
    pub(crate) digests: Arc<RangeDigests>,
    pub(crate) watermark: Arc<Watermark>,
}

/// What a key's record contained before a change.
#[derive(Default)]
pub(crate) struct PreviousRecord {
    /// The siblings of the previous record.
    pub(crate) prev: Vec<ReplacedDot>,
    /// The dots of values that are stored separately. The new record stores again those of its values that
    /// are missing here.
    pub(crate) separate: Vec<Dot>,
}

impl ReplicatedKeyspace {
    /// A keyspace for reading only: its digests are empty.
    pub(crate) fn new(
        db: &Db,
        definition: KeyspaceDefinition,
        (heads, bodies): (Keyspace, Keyspace),
        watermark: &Arc<Watermark>,
    ) -> esker::Result<ReplicatedKeyspace> {
        let (cleared, watermark) = (Arc::new(Cleared::load(db, &bodies)?), watermark.clone());
        let (key_counter, survey, digests) = Default::default();
        Ok(ReplicatedKeyspace { definition, heads, bodies, cleared, key_counter, survey, digests, watermark })
    }

    /// Opens the two engine keyspaces of a replicated keyspace, and creates them if they are missing.
    pub(crate) fn open(
        db: &Db,
        definition: KeyspaceDefinition,
        settlement: Settlement,
        watermark: &Arc<Watermark>,
    ) -> esker::Result<ReplicatedKeyspace> {
        let heads = options::open_or_create(db, &layout::heads_of(&definition.name), watermark)?;
        let bodies = options::open_or_create(db, &layout::bodies_of(&definition.name), watermark)?;
        let open = ReplicatedKeyspace::new(db, definition, (heads, bodies), watermark)?;
        let is_doubtful = open.distrusts_files()?;
        let digests = Arc::new(RangeDigests::of(&open.heads, is_doubtful, settlement, &watermark.ends()));
        open.set_trust(!is_doubtful);
        Ok(ReplicatedKeyspace { digests, ..open })
    }

    /// Reads the record of a key, without its separate values. The set has no siblings if there is no record.
    pub(crate) fn read_head(&self, storage_key: &[u8]) -> Result<SiblingSet> {
        Ok(self.with_store_wide(storage_key, self.read_stored(storage_key)?))
    }

    /// Reads a key's record before it is overwritten. Returns what the write needs to know about the stored
    /// record, and the result of [`read_head`](Self::read_head).
    pub(crate) fn read_previous(&self, storage_key: &[u8]) -> Result<(PreviousRecord, SiblingSet)> {
        let set = self.read_stored(storage_key)?;
        let prev = set.siblings().iter().map(ReplacedDot::from).collect();
        let separate = set.siblings().iter().filter(|old| is_elsewhere(old)).map(|old| old.dot).collect();
        Ok((PreviousRecord { prev, separate }, self.with_store_wide(storage_key, set)))
    }

    /// Like [`read_previous`](Self::read_previous), but joins `other` into the set. `None` if the record can
    /// stay as it is.
    pub(crate) fn read_joined(
        &self,
        storage_key: &[u8],
        other: &SiblingSet,
    ) -> Result<Option<(PreviousRecord, SiblingSet)>> {
        let (before, set) = self.read_previous(storage_key)?;
        Ok(self.join_previous(storage_key, before, set, other))
    }

    /// Like [`read_joined`](Self::read_joined), for a record that was already read.
    pub(crate) fn join_previous(
        &self,
        storage_key: &[u8],
        mut before: PreviousRecord,
        mut set: SiblingSet,
        other: &SiblingSet,
    ) -> Option<(PreviousRecord, SiblingSet)> {
        let other = &*without_vote(other);
        // A repair of the engine may have lost the bytes of a value, but not the record that refers to it. If
        // `other` has the bytes, they are written again.
        let brought = other.siblings().iter().filter(|sibling| sibling.bytes().is_some());
        let is_lost = |dot: &Dot| before.separate.contains(dot) && self.is_damaged(storage_key, &set, *dot);
        let lost: Vec<Dot> = brought.map(|sibling| sibling.dot).filter(is_lost).collect();
        before.separate.retain(|dot| !lost.contains(dot));
        let has_changed = set.join(other, self.definition.mode);
        (has_changed || !lost.is_empty()).then_some((before, set))
    }

    /// Like [`read_joined`](Self::read_joined), for a key that is known to have no record.
    pub(crate) fn joined_with_nothing(
        &self,
        storage_key: &[u8],
        other: &SiblingSet,
    ) -> Option<(PreviousRecord, SiblingSet)> {
        let mut set = self.with_store_wide(storage_key, SiblingSet::new());
        set.join(&without_vote(other), self.definition.mode).then(|| (PreviousRecord::default(), set))
    }

    /// Reads a record, and its separate values if `bodies` is set. `None` if that would wait for the device,
    /// or fails.
    pub(crate) fn read_from_memory(&self, storage_key: &[u8], bodies: bool) -> Option<SiblingSet> {
        let mut set = match self.heads.fetch(storage_key).if_ready()?.ok()? {
            Some(head) => self.decode(storage_key, &head).ok()?,
            None => self.with_store_wide(storage_key, SiblingSet::new()),
        };
        if !bodies || !set.siblings().iter().any(is_elsewhere) {
            return Some(set);
        }
        for (dot, content) in set.siblings_mut() {
            if let Content::Value { hash, len, body: body @ Body::Elsewhere } = content {
                let bytes = self.bodies.fetch(layout::body_key(storage_key, dot)).if_ready()?.ok()?;
                *body = checked_body(bytes, dot, *hash, *len).ok()?;
            }
        }
        Some(set)
    }

    fn read_stored(&self, storage_key: &[u8]) -> Result<SiblingSet> {
        let head = self.heads.get(storage_key).map_err(failure::of_read)?;
        head.map_or(Ok(SiblingSet::new()), |head| stored_set(storage_key, &head))
    }

    /// What a key would hold without the clears. `None` if there were none.
    pub(crate) fn read_uncleared(&self, storage_key: &[u8]) -> Result<Option<SiblingSet>> {
        if self.cleared.get().is_none() {
            return Ok(None);
        }
        let mut set = self.read_stored(storage_key)?;
        self.watermark.apply(self.heads.name(), storage_key, &mut set);
        Ok(Some(set))
    }

    /// Like [`read_head`](Self::read_head), for a record whose bytes are at hand.
    pub(crate) fn decode(&self, storage_key: &[u8], head: &Slice) -> Result<SiblingSet> {
        Ok(self.with_store_wide(storage_key, stored_set(storage_key, head)?))
    }

    /// Adds the clocks that apply to all keys to `set`, the sibling set of one key: the clock of the clears,
    /// and the watermark. The watermark does not apply to keys in gained leaves; see `watermark/gained.rs`.
    fn with_store_wide(&self, storage_key: &[u8], mut set: SiblingSet) -> SiblingSet {
        if let Some(cleared) = self.cleared.get() {
            set.join(&cleared, self.definition.mode);
        }
        self.watermark.apply(self.heads.name(), storage_key, &mut set);
        set
    }

    /// Returns the part of `set` that the key's record must store. Omits the siblings and clock entries that
    /// a clear covers. Replaces the clock entries that the watermark covers with the watermark itself.
    /// Returns `None` if there is neither a clear nor a watermark: the record then stores the whole set.
    pub(crate) fn without_store_wide(&self, storage_key: &[u8], set: &SiblingSet) -> Option<SiblingSet> {
        let watermark = self.watermark.counter_of(self.heads.name(), storage_key);
        let cleared = self.cleared.get();
        if cleared.is_none() && watermark == 0 {
            return None;
        }
        let is_own = |dot: &Dot| cleared.as_ref().is_none_or(|cleared| !cleared.clock().covers(*dot));
        let mut clock: VectorClock = set.clock().entries().iter().copied().filter(is_own).collect();
        if clock.drop_up_to(watermark) {
            // Store the watermark in the record. The store withdraws its own watermark if it loses data, and
            // the record's clock must then still cover the writes that the record replaced.
            clock.raise_watermark(watermark);
        }
        let siblings: Vec<Sibling> =
            set.siblings().iter().filter(|sibling| is_own(&sibling.dot)).cloned().collect();
        if cleared.is_none() && clock.is_empty() && siblings.is_empty() {
            // Keep the clock non-empty. An empty set would be written as an engine delete, and the digests in
            // tables do not account for engine deletes.
            clock.raise_watermark(watermark);
        }
        Some(SiblingSet::from_parts(clock, siblings))
    }

    /// Loads the values that are stored separately.
    pub(crate) fn fill_bodies(
        &self,
        storage_key: &[u8],
        set: &mut SiblingSet,
        options: &ReadOptions,
    ) -> Result<()> {
        if !set.siblings().iter().any(is_elsewhere) {
            return Ok(());
        }
        set.siblings_mut().try_for_each(|(dot, content)| self.fill_body(storage_key, dot, content, options))
    }

    /// Loads one value if it is stored separately.
    fn fill_body(
        &self,
        storage_key: &[u8],
        dot: Dot,
        content: &mut Content,
        options: &ReadOptions,
    ) -> Result<()> {
        let Content::Value { hash, len, body: body @ Body::Elsewhere } = content else { return Ok(()) };
        let key = layout::body_key(storage_key, dot);
        let bytes = self.bodies.with(options).get(&key).map_err(failure::of_read)?;
        *body = checked_body(bytes, dot, *hash, *len)?;
        Ok(())
    }

    /// Whether the bytes of a separate value are missing, damaged or unreadable.
    pub(crate) fn is_damaged(&self, storage_key: &[u8], set: &SiblingSet, dot: Dot) -> bool {
        let content = set.siblings().iter().find(|sibling| sibling.dot == dot).map(|s| s.content.clone());
        content
            .is_some_and(|mut content| self.fill_body(storage_key, dot, &mut content, &uncached()).is_err())
    }

    /// The newest visible value of a set. Loads no other value.
    pub(crate) fn newest_value(
        &self,
        storage_key: &[u8],
        set: &SiblingSet,
        wall_millis: u64,
        options: &ReadOptions,
    ) -> Result<Value> {
        let newest = set.visible(wall_millis).max_by_key(|sibling| sibling.dot.age());
        let Some(Sibling { dot, mut content, expires_at, .. }) = newest.cloned() else { return Ok(None) };
        self.fill_body(storage_key, dot, &mut content, options)?;
        let Content::Value { body: Body::Here(bytes), .. } = content else { return Ok(None) };
        Ok(Some((bytes, expires_at)))
    }

    /// Reads the newest visible value of a key, without decoding all of its record. If the value is stored
    /// separately, returns what `separate` finds for the record.
    pub(crate) fn get(
        &self,
        storage_key: &[u8],
        wall_millis: u64,
        options: &ReadOptions,
        separate: impl FnOnce(&Slice) -> Result<SiblingSet>,
    ) -> Result<Value> {
        let Some(head) = self.heads.with(options).get(storage_key).map_err(failure::of_read)? else {
            return Ok(None);
        };
        match Newest::of(&head, wall_millis, self.cleared.spares()).map_err(|error| error.at(storage_key))? {
            Newest::None => Ok(None),
            Newest::Inline { value, expires_at } => Ok(Some((value, expires_at))),
            Newest::Separate => self.newest_value(storage_key, &separate(&head)?, wall_millis, options),
        }
    }

    /// Returns the digests of `ranges`, or `None` if they must be recomputed; see [`RangeDigests::parts`].
    /// Fails if they cannot be compared with those of a replica whose last settled period is `settled`.
    pub(crate) fn digests_of(
        &self,
        ranges: &[DigestRange],
        shared: &[Range<u32>],
        settled: Period,
    ) -> Result<Option<Vec<Parts>>> {
        if self.digests.settled() != settled {
            return Err(StoreFailure::Busy("the other replica knows of another settled period".to_owned()));
        }
        if self.cleared.is_untidy() {
            let what = "records are being removed after a clear, so digests cannot be compared yet";
            return Err(StoreFailure::Busy(what.to_owned()));
        }
        let parts = || ranges.iter().map(|range| self.digests.parts(*range, shared)).collect();
        Ok(self.digests.are_complete().then(parts))
    }

    /// Lists the keys in `leaves`, without the writes that are cleared or that the digests no longer count;
    /// see [`KeyList::read`].
    pub(crate) fn list_keys(&self, db: &Db, leaves: &[u16], from: Token, limit: usize) -> KeyList {
        let (snapshot, spares) = (db.snapshot(), self.cleared.spares());
        let (settled, ends) = (self.digests.settled(), self.watermark.ends());
        let counts = |dot: ReplacedDot| spares(dot.dot) && dot.end(&ends).is_none_or(|end| end > settled);
        KeyList::read(&self.heads, &snapshot, leaves, from, limit, counts)
    }

    /// Clears all writes that `clock` covers. The result says whether this covers any write that earlier
    /// clears did not. The caller must hold all stripes, so that no write is between reading its record and
    /// replacing it.
    pub(crate) fn clear(&self, engine: &Engine, clock: &VectorClock) -> Executed {
        let mut cleared = self.cleared.get().unwrap_or_default().clock().clone();
        if cleared.covers_all(clock) && cleared.watermark() >= clock.watermark() {
            return joined(false, engine.barrier(Durability::Synced)?);
        }
        cleared.join(clock);
        let leaves_nothing = self.survey.is_covered_by(&cleared);
        let cleared = SiblingSet::from_parts(cleared, Vec::new());
        let mut batch = cleared::batch_with(&self.bodies, Some(&cleared), true).map_err(failure::of_write)?;
        batch.keyspace(&self.bodies).put(DELETED, b"").map_err(failure::of_write)?;
        let _one = locked(&self.cleared.marking);
        let commit = engine.submit(&batch, deferred(Durability::Synced))?;
        self.cleared.replace(cleared);
        self.cleared.set_untidy(true);
        locked(&self.cleared.tidied_to).clear();
        self.doubt_files();
        if leaves_nothing {
            self.key_counter.set_to_zero();
        } else {
            // The next query counts the remaining keys.
            self.key_counter.reset();
        }
        joined(true, commit)
    }

    /// Rewrites the keys that record the clears. The caller must hold all stripes.
    pub(crate) fn keep_clears_again(&self, engine: &Engine) -> Result<()> {
        let batch =
            cleared::batch_with(&self.bodies, self.cleared.get().as_deref(), self.cleared.is_untidy())
                .map_err(failure::of_write)?;
        engine.submit(&batch, no_stall(Durability::Synced)).map(drop)
    }

    /// Whether the digests in the tables are marked as possibly wrong; see [`DELETED`].
    pub(crate) fn distrusts_files(&self) -> esker::Result<bool> {
        Ok(self.bodies.get(DELETED)?.is_some())
    }

    /// Durably marks the digests in a keyspace's tables as possibly wrong. The store recomputes the digests
    /// from the records after it is next opened.
    pub(crate) fn distrust_files(&self) -> Result<()> {
        let _one = locked(&self.cleared.marking);
        self.bodies.with(no_stall(Durability::Synced)).put(DELETED, b"").map_err(failure::of_write)?;
        self.doubt_files();
        Ok(())
    }

    /// Like [`distrust_files`](Self::distrust_files), but does not wait for the disk if the mark exists.
    pub(crate) fn keep_distrusting_files(&self) -> Result<()> {
        let one = locked(&self.cleared.marking);
        // From now on, no recount removes the mark.
        self.doubt_files();
        drop(one);
        if self.distrusts_files().unwrap_or(false) { Ok(()) } else { self.distrust_files() }
    }

    /// Deletes the key [`DELETED`] if recomputing all digests showed that the digests in the tables are
    /// correct.
    pub(crate) fn trust_files(&self, engine: &Engine) -> Result<()> {
        let _one = locked(&self.cleared.marking);
        if !self.digests.take_agreement() || !self.distrusts_files().map_err(failure::of_read)? {
            return Ok(());
        }
        let mut batch = WriteBatch::new();
        batch.keyspace(&self.bodies).delete(DELETED).map_err(failure::of_write)?;
        engine.submit(&batch, no_stall(Durability::Buffered))?;
        self.set_trust(true);
        Ok(())
    }

    /// Notes in memory that the digests in this keyspace's tables may be wrong.
    fn doubt_files(&self) {
        self.digests.doubt_files();
        self.set_trust(false);
    }

    fn set_trust(&self, are_right: bool) {
        // With one replica, the store removes records with engine deletes. The digests in tables do not
        // account for those deletes, so they cannot be used to check compactions.
        self.watermark.table_digests.set(self.heads.name(), are_right && self.definition.replicas > 1);
    }
}

/// Decodes the sibling set of a record, as it is stored.
fn stored_set(storage_key: &[u8], head: &Slice) -> Result<SiblingSet> {
    Ok(HeadRecord::decode(head).map_err(|error| error.at(storage_key))?.set)
}

/// Checks the bytes of a separate value against what its record says.
fn checked_body(bytes: Option<Slice>, dot: Dot, hash: u64, len: u32) -> Result<Body> {
    let Some(bytes) = bytes else {
        let what = format!("the record knows the value {dot:?}, but its bytes are not there");
        return Err(StoreFailure::Unreadable(what));
    };
    if bytes.len() as u64 != u64::from(len) || xxh3_64(&bytes) != hash {
        let what = format!("the bytes of the value {dot:?} are not those that were written");
        return Err(StoreFailure::Unreadable(what));
    }
    Ok(Body::Here(bytes))
}

fn is_elsewhere(sibling: &Sibling) -> bool {
    matches!(sibling.content, Content::Value { body: Body::Elsewhere, .. })
}
