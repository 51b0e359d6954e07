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
use esker_table::{Announced, Found, LookupKey, ReadOptions, SeqNo, Slice, Trailer};
use std::borrow::Cow;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::Ordering;

/// How many blocks a lookup of many keys has under way, enough for the queue of a device.
const AHEAD: usize = 128;

/// How many keys of such a lookup wait for memory together.
const TOGETHER: usize = 8;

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

    /// For each key, its value at `point`, in the order of `keys`. If the tables are not in memory, the
    /// device is asked for the blocks of [`AHEAD`] keys at once.
    pub(crate) fn multi_get<K: AsRef<[u8]>>(
        &self,
        keys: &[K],
        point: &ReadPoint,
        options: &ReadOptions,
    ) -> Vec<Result<Option<Slice>>> {
        let mut values = Vec::with_capacity(keys.len());
        let mut wanted = Vec::with_capacity(keys.len().min(AHEAD));
        for part in keys.chunks(AHEAD) {
            wanted.clear();
            wanted.extend(part.iter().map(|key| LookupKey::new(key.as_ref(), point.seqno)));
            if part.len() > 1 && self.is_cold(part.len()) {
                wanted.iter().for_each(|key| self.prefetch(key, options));
            }
            self.get_together(&wanted, point, options, &mut values);
        }
        values
    }

    /// Appends the values of `keys`. [`TOGETHER`] lookups find their blocks before the first is read.
    fn get_together(
        &self,
        keys: &[LookupKey<'_>],
        point: &ReadPoint,
        options: &ReadOptions,
        values: &mut Vec<Result<Option<Slice>>>,
    ) {
        let mut begun = Vec::with_capacity(keys.len().min(TOGETHER));
        for group in keys.chunks(TOGETHER) {
            for key in group {
                let mut lookup = Lookup::new(self, key, Some(point), options);
                let mut step = lookup.begin();
                // The cache of pairs may spare the table.
                if let Ok(Step::Ask(candidate)) = &mut step
                    && !self.is_larger_than_memory()
                {
                    candidate.announced = candidate.table.announce(key, options);
                }
                begun.push((lookup, step));
            }
            values.extend(begun.drain(..).map(|(mut lookup, step)| lookup.finish(step)));
        }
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
    /// The number of runs that have been considered.
    runs: usize,
    /// These counts are added to the shared metrics once, at the end.
    probes: u64,
    filter_negatives: u64,
}

/// What a lookup does next.
enum Step<'a> {
    Answer(Option<Slice>),
    Ask(Candidate<'a>),
}

/// A table whose filter allows the key.
struct Candidate<'a> {
    table: Cow<'a, Arc<Table>>,
    /// The newest range tombstone of the table that covers the key.
    cover: Option<SeqNo>,
    announced: Option<Announced>,
}

impl<'a> Lookup<'a> {
    #[inline(always)]
    fn new(
        state: &'a ReadState,
        key: &'a LookupKey<'a>,
        point: Option<&'a ReadPoint>,
        options: &'a ReadOptions,
    ) -> Lookup<'a> {
        Lookup {
            state,
            key,
            point,
            options,
            validity: Validity::Lasting,
            seqno: 0,
            needs_value: true,
            runs: 0,
            probes: 0,
            filter_negatives: 0,
        }
    }

    fn run(&mut self) -> Result<Option<Slice>> {
        let step = self.begin();
        self.finish(step)
    }

    /// Goes on from the result of [`begin`](Lookup::begin), and counts the lookup.
    #[inline(always)]
    fn finish(&mut self, step: Result<Step<'a>>) -> Result<Option<Slice>> {
        let found = step.and_then(|step| self.search_on(step));
        // A refused attempt counts when it is repeated.
        if found.is_err() && no_wait::is_on() {
            return found;
        }
        let read = self.state.metrics().read.mine();
        let gets = read.gets.fetch_add(1, Ordering::Relaxed) + 1;
        if self.probes > 1 && gets.is_multiple_of(toll::SAMPLED_GETS) {
            self.pay_toll(self.probes - 1);
        }
        add(&read.hits, u64::from(matches!(found, Ok(Some(_)))));
        add(&read.table_probes, self.probes);
        add(&read.filter_negatives, self.filter_negatives);
        found
    }

    #[cold]
    fn pay_toll(&self, passed_tables: u64) {
        let tables = self.state.runs().iter().filter_map(|view| table_for(view, self.key));
        tables.take(passed_tables as usize).for_each(toll::pay_for_probe);
    }

    /// Searches the memtables, and the filters up to the first table that may have the key.
    #[inline(always)]
    fn begin(&mut self) -> Result<Step<'a>> {
        let (state, key) = (self.state, self.key);
        for memtable in state.memtables() {
            let cover = memtable.covering_tombstone(key.user_key, key.snapshot);
            if let Some(found) = memtable.get(key) {
                return self.value_of(found, cover, None).map(Step::Answer);
            }
            if cover.is_some() {
                return Ok(Step::Answer(None));
            }
        }
        self.next_table()
    }

    #[inline(always)]
    fn next_table(&mut self) -> Result<Step<'a>> {
        let (state, key) = (self.state, self.key);
        for view in &state.runs()[self.runs..] {
            self.runs += 1;
            let Some(slot) = table_for(view, key) else { continue };
            let table = slot.table()?;
            let cover = table.covering_tombstone(key.user_key, key.snapshot)?;
            self.probes += 1;
            if table.may_contain(key.hash)? {
                return Ok(Step::Ask(Candidate { table, cover, announced: None }));
            }
            self.filter_negatives += 1;
            if cover.is_some() {
                break;
            }
        }
        Ok(Step::Answer(None))
    }

    #[inline(always)]
    fn search_on(&mut self, mut step: Step<'a>) -> Result<Option<Slice>> {
        loop {
            let Candidate { table, cover, announced } = match step {
                Step::Answer(answer) => return Ok(answer),
                Step::Ask(candidate) => candidate,
            };
            let found = match announced {
                Some(announced) => table.get_announced(announced, self.key, self.options)?,
                None => self.state.entry_in(&table, self.key, self.options, Asker::Get)?,
            };
            if let Some(found) = found {
                return self.value_of(found, cover, Some(table.path()));
            }
            if cover.is_some() {
                return Ok(None);
            }
            step = self.next_table()?;
        }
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
