//! Point lookups: search the memtables and then the runs, from newest to oldest, until the answer is known.
//!
//! Each memtable or run holds older data than the one before, so the first entry found is the answer. A range
//! tombstone that covers the key also ends the search, unless the same memtable or table has a newer entry
//! for the key. If the entry is a merge operand, the lookup starts over in [`super::operand_chain`].

use super::point::ReadPoint;
use super::read_state::ReadState;
use super::toll;
use super::ttl_buckets::UNCOMMITTED;
use crate::entry::{Entry, is_delete, is_lasting, place_of};
use crate::error::{Error, Result};
use crate::fs::no_wait;
use crate::metrics::add;
use crate::tables::{Asker, LevelView, Table, TableSlot};
use esker_table::{Found, LookupKey, ReadOptions, SeqNo, Slice, Trailer};
use std::path::Path;
use std::sync::atomic::Ordering;

/// How many blocks a lookup of many keys has under way, enough for the queue of a device.
const AHEAD: usize = 128;

/// A value and its expiry.
#[derive(Clone, Debug)]
pub(crate) struct Value {
    pub(crate) bytes: Slice,
    pub(crate) validity: Validity,
    /// The newest write in it, from which a time to live counts. Lookups and cursors set it.
    pub(crate) seqno: SeqNo,
}

/// What the expiry of a single entry does to a value, and when, in milliseconds since 1970.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Validity {
    Lasting,
    Expires(u64),
    /// The value under its operands expires. The operands stay.
    Changes(u64),
}

impl Validity {
    /// When the key loses its value.
    pub(crate) fn expires_at(self) -> Option<u64> {
        if let Validity::Expires(millis) = self { Some(millis) } else { None }
    }

    /// When the key loses its value, or gets another.
    pub(crate) fn changes_at(self) -> Option<u64> {
        if let Validity::Expires(millis) | Validity::Changes(millis) = self { Some(millis) } else { None }
    }
}

impl Value {
    /// Creates a value that never expires.
    pub(crate) fn lasting(bytes: Slice) -> Value {
        Value { bytes, validity: Validity::Lasting, seqno: UNCOMMITTED }
    }

    /// Creates the result of operands that were applied to `base`.
    pub(crate) fn merged(bytes: Slice, base: Option<&Value>) -> Value {
        Value {
            bytes,
            validity: base
                .and_then(|base| base.validity.changes_at())
                .map_or(Validity::Lasting, Validity::Changes),
            seqno: UNCOMMITTED,
        }
    }

    /// Creates the value of a put. Returns `None` if it has expired at the time that `now` returns.
    pub(crate) fn unless_expired(
        bytes: Slice,
        expires_at: Option<u64>,
        now: impl FnOnce() -> u64,
    ) -> Option<Value> {
        let validity = expires_at.map_or(Validity::Lasting, Validity::Expires);
        expires_at.is_none_or(|millis| now() < millis).then_some(Value { validity, ..Value::lasting(bytes) })
    }
}

impl ReadState {
    /// The value of a key at `point`.
    ///
    /// # Errors
    /// Those of [`TableSlot::table`]. `Corruption`, `Io` or `Unsupported` if a table cannot be read.
    /// `Unsupported` if the entry is of an unknown kind. `Unmergeable`.
    pub(crate) fn value_at(
        &self,
        key: &[u8],
        point: &ReadPoint,
        options: &ReadOptions,
    ) -> Result<Option<Value>> {
        let key = &LookupKey::new(key, point.seqno);
        let mut lookup = Lookup::new(self, key, Some(point), options);
        Ok(lookup.run()?.map(|bytes| Value { bytes, validity: lookup.validity, seqno: lookup.seqno }))
    }

    /// Whether a key has a value. Follows no pointer, and applies no operand. `point` may be `None` if
    /// nothing expires.
    pub(crate) fn has(
        &self,
        key: &LookupKey<'_>,
        point: Option<&ReadPoint>,
        options: &ReadOptions,
    ) -> Result<bool> {
        Ok(Lookup { needs_value: false, ..Lookup::new(self, key, point, options) }.run()?.is_some())
    }

    /// Like [`value_at`](ReadState::value_at), for a state in which nothing expires. This is the hot path, so
    /// it takes no point.
    #[inline]
    pub(crate) fn get(&self, key: &LookupKey<'_>, options: &ReadOptions) -> Result<Option<Slice>> {
        Lookup::new(self, key, None, options).run()
    }

    /// [`Table::get`], through the cache of pairs if the store is larger than memory.
    #[inline(always)]
    pub(super) fn entry_in(
        &self,
        table: &Table,
        key: &LookupKey<'_>,
        options: &ReadOptions,
        asker: Asker,
    ) -> Result<Option<Found>> {
        if self.is_larger_than_memory() {
            return self.cache.blocks().get_pair(table, key, options, asker);
        }
        table.get(key, options)
    }

    /// The value of `put`, a value or a pointer with the sequence number `seqno`. `None` if it has expired at
    /// `point`.
    pub(super) fn value_of_put(
        &self,
        key: &[u8],
        seqno: SeqNo,
        put: Entry<Slice>,
        point: &ReadPoint,
        options: &ReadOptions,
    ) -> Result<Option<Value>> {
        let mut value = Value::unless_expired(Slice::new(), put.expires_at(), || self.millis_at(point));
        if let Some(value) = &mut value {
            value.bytes = match put {
                Entry::Pointer { to, .. } => self.values().get(key, seqno, to, options)?,
                put => put.bytes().unwrap_or_default(),
            };
        }
        Ok(value)
    }

    /// For each key, its value at `point`, in the order of `keys`. The lookups run in ascending key
    /// order, so that neighbouring keys share blocks. The device is asked for the blocks of [`AHEAD`] keys
    /// together.
    pub(crate) fn multi_get<K: AsRef<[u8]>>(
        &self,
        keys: &[K],
        point: &ReadPoint,
        options: &ReadOptions,
    ) -> Vec<Result<Option<Slice>>> {
        let mut order: Vec<usize> = (0..keys.len()).collect();
        order.sort_unstable_by(|&a, &b| keys[a].as_ref().cmp(keys[b].as_ref()));
        let mut values: Vec<Result<Option<Slice>>> = (0..keys.len()).map(|_| Ok(None)).collect();
        let mut wanted = Vec::with_capacity(keys.len().min(AHEAD));
        for part in order.chunks(AHEAD) {
            wanted.extend(part.iter().map(|&i| (i, LookupKey::new(keys[i].as_ref(), point.seqno))));
            if part.len() > 1 && self.is_cold(part.len()) {
                wanted.iter().for_each(|(_, key)| self.prefetch(key, options));
            }
            for (i, key) in wanted.drain(..) {
                values[i] = Lookup::new(self, &key, Some(point), options).run();
            }
        }
        values
    }

    /// Starts to load the block that probably ends the lookup of `key`. Ignores errors, which the lookup
    /// reports.
    #[inline]
    fn prefetch(&self, key: &LookupKey<'_>, options: &ReadOptions) {
        if self.memtables().any(|memtable| memtable.get(key).is_some()) {
            return;
        }
        for slot in self.runs().iter().filter_map(|view| table_for(view, key)) {
            let Ok(table) = slot.table() else { return };
            if !table.may_contain(key.hash).unwrap_or(true) {
                continue;
            }
            let cached = if self.is_larger_than_memory() {
                self.cache.blocks().cached_pair(&table, key)
            } else {
                None
            };
            let is_cached = cached.is_some();
            let found = match cached {
                Some(None) => continue,
                Some(found) => found,
                // A table of pointers is small, so it is probably in memory.
                None if table.meta().points_to_most() => table.get(key, options).ok().flatten(),
                None => None,
            };
            match found.and_then(|found| place_of(found.trailer, &found.value)) {
                Some(place) => self.values().prefetch(key, place, options),
                None if is_cached => {}
                None => table.prefetch(key, options),
            }
            return;
        }
    }
}

/// The lookup of one key.
struct Lookup<'a> {
    state: &'a ReadState,
    key: &'a LookupKey<'a>,
    point: Option<&'a ReadPoint>,
    options: &'a ReadOptions,
    /// What expiry does to the value that was found. It is not part of the result, which the hot path would
    /// have to repack.
    validity: Validity,
    /// The sequence number of the entry that was found.
    seqno: SeqNo,
    /// If not, the result may have any bytes.
    needs_value: bool,
}

/// The counters of one lookup. They are added to the shared metrics once, at the end.
#[derive(Default)]
struct ProbeCounts {
    probes: u64,
    filter_negatives: u64,
}

impl<'a> Lookup<'a> {
    #[inline(always)]
    fn new(
        state: &'a ReadState,
        key: &'a LookupKey<'a>,
        point: Option<&'a ReadPoint>,
        options: &'a ReadOptions,
    ) -> Lookup<'a> {
        Lookup { state, key, point, options, validity: Validity::Lasting, seqno: 0, needs_value: true }
    }

    fn run(&mut self) -> Result<Option<Slice>> {
        let mut counts = ProbeCounts::default();
        let found = self.search(&mut counts);
        // A refused attempt counts when it is repeated.
        if found.is_err() && no_wait::is_on() {
            return found;
        }
        let read = self.state.metrics().read.mine();
        let gets = read.gets.fetch_add(1, Ordering::Relaxed) + 1;
        if counts.probes > 1 && gets.is_multiple_of(toll::SAMPLED_GETS) {
            self.pay_toll(counts.probes - 1);
        }
        add(&read.hits, u64::from(matches!(found, Ok(Some(_)))));
        add(&read.table_probes, counts.probes);
        add(&read.filter_negatives, counts.filter_negatives);
        found
    }

    #[cold]
    fn pay_toll(&self, passed_tables: u64) {
        let tables = self.state.runs().iter().filter_map(|view| table_for(view, self.key));
        tables.take(passed_tables as usize).for_each(toll::pay_for_probe);
    }

    fn search(&mut self, counts: &mut ProbeCounts) -> Result<Option<Slice>> {
        let (state, key) = (self.state, self.key);
        for memtable in state.memtables() {
            let cover = memtable.covering_tombstone(key.user_key, key.snapshot);
            if let Some(found) = memtable.get(key) {
                return self.value_of(found, cover, None);
            }
            if cover.is_some() {
                return Ok(None);
            }
        }
        let mut held = None;
        for view in state.runs() {
            let Some(slot) = table_for(view, key) else { continue };
            let table = slot.table_held_by(&mut held)?;
            let cover = table.covering_tombstone(key.user_key, key.snapshot)?;
            counts.probes += 1;
            if !table.may_contain(key.hash)? {
                counts.filter_negatives += 1;
            } else if let Some(found) = state.entry_in(table, key, self.options, Asker::Get)? {
                return self.value_of(found, cover, Some(table.path()));
            }
            if cover.is_some() {
                break;
            }
        }
        Ok(None)
    }

    /// The value of a key whose newest entry is `found`. `cover` is the newest tombstone that covers the key
    /// in the same memtable or table.
    #[inline(always)]
    fn value_of(&mut self, found: Found, cover: Option<SeqNo>, path: Option<&Path>) -> Result<Option<Slice>> {
        let seqno = found.trailer.seqno();
        self.seqno = seqno;
        let has_outlived = self.point.is_some_and(|point| seqno <= point.horizon);
        if cover > Some(seqno) || has_outlived || is_delete(found.trailer) {
            return Ok(None);
        }
        if is_lasting(found.trailer) { Ok(Some(found.value)) } else { self.resolve(found, path) }
    }

    /// The value of a key whose newest entry is an operand or a pointer, or has an expiry.
    #[cold]
    fn resolve(&mut self, found: Found, path: Option<&Path>) -> Result<Option<Slice>> {
        let (point, trailer) =
            (&self.point.copied().unwrap_or(ReadPoint::timeless(self.key.snapshot)), found.trailer);
        let value = match Entry::shared(found) {
            Some(entry @ (Entry::Operand { .. } | Entry::Pointer { .. })) if !self.needs_value => {
                Value::unless_expired(Slice::new(), entry.expires_at(), || self.state.millis_at(point))
            }
            Some(Entry::Operand { .. }) => {
                self.state.merged_for(Asker::Operands, self.key.user_key, point, self.options)?
            }
            Some(put @ (Entry::Value { .. } | Entry::Pointer { .. })) => {
                self.state.value_of_put(self.key.user_key, trailer.seqno(), put, point, self.options)?
            }
            _ => return Err(unknown_kind(path, trailer)),
        };
        Ok(value.inspect(|value| self.validity = value.validity).map(|value| value.bytes))
    }
}

#[inline(always)]
pub(super) fn table_for<'a>(view: &'a LevelView, key: &LookupKey<'_>) -> Option<&'a TableSlot> {
    let slot = view.find(key.user_key)?;
    (slot.meta().min_seqno <= key.snapshot).then_some(slot)
}

/// The error for an entry of an unknown kind.
#[cold]
pub(super) fn unknown_kind(path: Option<&Path>, trailer: Trailer) -> Error {
    Error::Unsupported {
        path: path.unwrap_or(Path::new("")).to_owned(),
        what: format!("an entry of kind {} needs a newer version of Esker", trailer.kind_number()),
    }
}
