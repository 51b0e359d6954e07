//! Point lookups: search the memtables and then the runs, from newest to oldest, until the answer is known.
//!
//! Each memtable or run holds older data than the one before, so the first entry found is the answer. A range tombstone that
//! covers the key also ends the search, unless the same memtable or table has a newer entry for the key. If the entry is a merge
//! operand, the lookup starts over in [`super::operand_chain`].

use super::point::ReadPoint;
use super::read_state::ReadState;
use crate::error::{Error, Result};
use crate::expiry;
use crate::memtable::Memtable;
use crate::tables::{LevelView, TableSlot};
use esker_table::{Found, Kind, LookupKey, ReadOptions, SeqNo, Slice, Trailer};
use std::path::Path;
use std::sync::Arc;

/// The result of searching one memtable or table.
enum Answer {
    Nothing,
    Deleted,
    Value(Slice),
    /// An operand, or a value with an expiry.
    Unresolved(Found),
}

/// A value and its expiry.
#[derive(Clone, Debug)]
pub(crate) struct Value {
    pub(crate) bytes: Slice,
    pub(crate) lapse: Lapse,
}

/// What the expiry of a single entry does to a value, and when, in milliseconds since 1970.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Lapse {
    Never,
    Expires(u64),
    /// The value under its operands expires. The operands stay.
    Changes(u64),
}

impl Lapse {
    /// When the key loses its value.
    pub(crate) fn expires_at(self) -> Option<u64> {
        if let Lapse::Expires(millis) = self { Some(millis) } else { None }
    }

    /// When the key loses its value, or gets another.
    pub(crate) fn changes_at(self) -> Option<u64> {
        if let Lapse::Expires(millis) | Lapse::Changes(millis) = self { Some(millis) } else { None }
    }
}

impl Value {
    /// Creates a value that never expires.
    pub(crate) fn lasting(bytes: Slice) -> Value {
        Value { bytes, lapse: Lapse::Never }
    }

    /// Creates the result of operands that were applied to `base`.
    pub(crate) fn merged(bytes: Slice, base: Option<&Value>) -> Value {
        Value {
            bytes,
            lapse: base.and_then(|base| base.lapse.changes_at()).map_or(Lapse::Never, Lapse::Changes),
        }
    }

    /// Decodes the stored bytes of a put. Returns `None` if the put has expired at `now_millis`.
    pub(crate) fn unless_expired(trailer: Trailer, stored: Slice, now_millis: u64) -> Option<Value> {
        let (value, expires_at) = expiry::split(trailer, &stored);
        let (len, is_live) = (value.len(), expires_at.is_none_or(|millis| now_millis < millis));
        is_live.then(|| Value {
            bytes: stored.into_part(0..len),
            lapse: expires_at.map_or(Lapse::Never, Lapse::Expires),
        })
    }
}

/// The counters of one lookup. They are added to the shared metrics once, at the end.
#[derive(Default)]
struct ProbeCounts {
    probes: u64,
    misses: u64,
    filter_negatives: u64,
}

impl ReadState {
    /// The value of a key at `point`. Allocates nothing if the value is in memory and not compressed.
    ///
    /// # Errors
    /// Those of [`TableSlot::table`]. `Corruption`, `Io` or `Unsupported` if a table cannot be read. `Unsupported` if the
    /// entry is of an unknown kind. `Unmergeable`.
    pub(crate) fn get_at(
        &self,
        key: &[u8],
        point: &ReadPoint,
        options: &ReadOptions,
    ) -> Result<Option<Slice>> {
        self.get_noting_expiry(&LookupKey::new(key, point.seqno), Some(point), options, &mut Lapse::Never)
    }

    /// Like [`get_at`](ReadState::get_at), with the expiry.
    pub(crate) fn value_at(
        &self,
        key: &[u8],
        point: &ReadPoint,
        options: &ReadOptions,
    ) -> Result<Option<Value>> {
        let mut lapse = Lapse::Never;
        let bytes =
            self.get_noting_expiry(&LookupKey::new(key, point.seqno), Some(point), options, &mut lapse)?;
        Ok(bytes.map(|bytes| Value { bytes, lapse }))
    }

    /// Like [`get_at`](ReadState::get_at), for a state in which nothing expires. This is the hot path, so it takes no point.
    pub(crate) fn get(&self, key: &LookupKey<'_>, options: &ReadOptions) -> Result<Option<Slice>> {
        self.get_noting_expiry(key, None, options, &mut Lapse::Never)
    }

    fn get_noting_expiry(
        &self,
        key: &LookupKey<'_>,
        point: Option<&ReadPoint>,
        options: &ReadOptions,
        lapse: &mut Lapse,
    ) -> Result<Option<Slice>> {
        let mut counts = ProbeCounts::default();
        let found = self.find(key, point, options, &mut counts, lapse);
        let read = &self.metrics().read;
        read.gets.add(1);
        read.hits.add(u64::from(matches!(found, Ok(Some(_)))));
        read.table_probes.add(counts.probes);
        read.table_misses.add(counts.misses);
        read.filter_negatives.add(counts.filter_negatives);
        found
    }

    /// For each key, its value at `point`, in the order of `keys`. The lookups run in ascending key
    /// order, so that neighbouring keys share blocks.
    pub(crate) fn multi_get<K: AsRef<[u8]>>(
        &self,
        keys: &[K],
        point: &ReadPoint,
        options: &ReadOptions,
    ) -> Vec<Result<Option<Slice>>> {
        let mut order: Vec<usize> = (0..keys.len()).collect();
        order.sort_unstable_by(|&a, &b| keys[a].as_ref().cmp(keys[b].as_ref()));
        let mut values: Vec<Result<Option<Slice>>> = (0..keys.len()).map(|_| Ok(None)).collect();
        for i in order {
            values[i] = self.get_at(keys[i].as_ref(), point, options);
        }
        values
    }

    fn find(
        &self,
        key: &LookupKey<'_>,
        point: Option<&ReadPoint>,
        options: &ReadOptions,
        counts: &mut ProbeCounts,
        lapse: &mut Lapse,
    ) -> Result<Option<Slice>> {
        for memtable in self.memtables() {
            match search_memtable(memtable, key, point)? {
                Answer::Nothing => {}
                Answer::Deleted => return Ok(None),
                Answer::Value(value) => return Ok(Some(value)),
                Answer::Unresolved(found) => return self.resolve(key, point, found, options, lapse),
            }
        }
        for view in self.runs() {
            let Some(slot) = table_for(view, key) else { continue };
            match search_table(slot, key, point, options, counts)? {
                Answer::Nothing => {}
                Answer::Deleted => return Ok(None),
                Answer::Value(value) => return Ok(Some(value)),
                Answer::Unresolved(found) => return self.resolve(key, point, found, options, lapse),
            }
        }
        Ok(None)
    }

    /// The value of a key whose newest entry is an operand or has an expiry.
    #[cold]
    fn resolve(
        &self,
        key: &LookupKey<'_>,
        point: Option<&ReadPoint>,
        found: Found,
        options: &ReadOptions,
        lapse: &mut Lapse,
    ) -> Result<Option<Slice>> {
        let point = &point.copied().unwrap_or(ReadPoint::timeless(key.snapshot));
        let value = match found.trailer.kind() {
            Some(Kind::PutExpiry) => Value::unless_expired(found.trailer, found.value, self.millis_at(point)),
            _ => self.merged(key.user_key, point, options)?,
        };
        let Some(value) = value else { return Ok(None) };
        *lapse = value.lapse;
        Ok(Some(value.bytes))
    }
}

#[inline(always)]
pub(super) fn table_for<'a>(view: &'a LevelView, key: &LookupKey<'_>) -> Option<&'a TableSlot> {
    let slot = view.find(key.user_key)?;
    (slot.meta().min_seqno <= key.snapshot).then_some(slot)
}

#[inline]
fn search_memtable(
    memtable: &Arc<Memtable>,
    key: &LookupKey<'_>,
    point: Option<&ReadPoint>,
) -> Result<Answer> {
    let cover = memtable.covering_tombstone(key.user_key, key.snapshot);
    newer_of(memtable.get(key), cover, point, None)
}

fn search_table(
    slot: &TableSlot,
    key: &LookupKey<'_>,
    point: Option<&ReadPoint>,
    options: &ReadOptions,
    counts: &mut ProbeCounts,
) -> Result<Answer> {
    let table = slot.table()?;
    let cover = match table.fragments()? {
        None => None,
        Some(fragments) => fragments.covering(key.user_key, key.snapshot),
    };
    counts.probes += 1;
    let mut found = None;
    if table.may_contain(key.hash)? {
        found = table.get(key, options)?;
    } else {
        counts.filter_negatives += 1;
    }
    counts.misses += u64::from(found.is_none());
    newer_of(found, cover, point, Some(table.path()))
}

/// Compares the newest entry of a key in one memtable or table with the newest tombstone there that covers the
/// key.
#[inline(always)]
fn newer_of(
    found: Option<Found>,
    cover: Option<SeqNo>,
    point: Option<&ReadPoint>,
    path: Option<&Path>,
) -> Result<Answer> {
    // Fast path: most memtables and tables have neither an entry nor a tombstone for the key.
    if found.is_none() && cover.is_none() {
        Ok(Answer::Nothing)
    } else {
        newer_of_some(found, cover, point, path)
    }
}

fn newer_of_some(
    found: Option<Found>,
    cover: Option<SeqNo>,
    point: Option<&ReadPoint>,
    path: Option<&Path>,
) -> Result<Answer> {
    let Some(found) = found else {
        return Ok(if cover.is_some() { Answer::Deleted } else { Answer::Nothing });
    };
    let seqno = found.trailer.seqno();
    if cover.is_some_and(|cover| cover > seqno) || point.is_some_and(|point| seqno <= point.horizon) {
        return Ok(Answer::Deleted);
    }
    match found.trailer.kind() {
        Some(Kind::Put) => Ok(Answer::Value(found.value)),
        Some(Kind::Delete) => Ok(Answer::Deleted),
        Some(Kind::PutExpiry | Kind::Merge | Kind::Combined) => Ok(Answer::Unresolved(found)),
        _ => Err(unknown_kind(path, found.trailer)),
    }
}

/// The error for an entry of an unknown kind.
#[cold]
pub(super) fn unknown_kind(path: Option<&Path>, trailer: Trailer) -> Error {
    Error::Unsupported {
        path: path.unwrap_or(Path::new("")).to_owned(),
        what: format!("an entry of kind {} needs a newer version of Esker", trailer.kind_number()),
    }
}
