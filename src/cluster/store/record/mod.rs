//! [`HeadRecord`]: the stored form of what is known of a key. `store/RECORD.md` describes the encoding.
//!
//! Any bytes can be passed to the decoder. It never panics, and allocates at most a few times their size.

pub(crate) mod newest;
mod scan;

pub(crate) use newest::{Leftover, Newest, RecordDot};
pub(crate) use scan::{each_intact, each_record, each_record_noting};

use crate::bytes::Reader;
use crate::causality::{Actor, Body, Content, Dot, Ends, Period, Sibling, SiblingSet, VectorClock};
use crate::store::failure::StoreFailure;
use esker::Slice;
use esker::layers::shown;
use esker::layers::varint;
use std::borrow::Cow;
use std::fmt;
use xxhash_rust::xxh3::xxh3_64;

const VERSION: u8 = 1;
const TOMBSTONE: u8 = 1;
const EXPIRES: u8 = 2;
const SEPARATE: u8 = 4;
const ORIGIN: u8 = 8;

/// A sibling without its value: its dot, whether it is a tombstone, and when it expires.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct ReplacedDot {
    pub(crate) dot: Dot,
    pub(crate) tombstone: bool,
    pub(crate) expires_at: Option<u64>,
}

impl ReplacedDot {
    /// When the value expires: `u64::MAX` if it never does, and `None` for a tombstone.
    pub(crate) fn visible_until(&self) -> Option<u64> {
        (!self.tombstone).then_some(self.expires_at.unwrap_or(u64::MAX))
    }

    /// The first period that begins after the sibling has ended; see [`Ends::of`].
    pub(crate) fn end(&self, ends: &Ends) -> Option<Period> {
        ends.of(self.dot, self.tombstone, self.expires_at)
    }
}

impl From<&Sibling> for ReplacedDot {
    fn from(sibling: &Sibling) -> ReplacedDot {
        let (tombstone, expires_at) = (sibling.is_tombstone(), sibling.expires_at);
        ReplacedDot { dot: sibling.dot, tombstone, expires_at }
    }
}

/// The record of a key: its sibling set, and in `prev` the siblings of the record that it replaced in this
/// store.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct HeadRecord {
    pub(crate) set: SiblingSet,
    pub(crate) prev: Vec<ReplacedDot>,
}

/// Why a record cannot be decoded.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum RecordError {
    /// The format version is unknown.
    Version(u8),
    /// What is wrong, and at which offset.
    Malformed(&'static str, usize),
    /// The bytes of a value do not match its hash.
    WrongHash(Dot),
}

impl fmt::Display for RecordError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            RecordError::Version(version) => {
                write!(f, "its version is {version}; a newer Esker can read it, or it is damaged")
            }
            RecordError::Malformed(what, at) => write!(f, "it is damaged: {what}, before byte {at}"),
            RecordError::WrongHash(dot) => {
                write!(f, "it is damaged: the value of {dot:?} is not what was written")
            }
        }
    }
}

impl RecordError {
    /// The failure for the record under `storage_key`.
    pub(crate) fn at(&self, storage_key: &[u8]) -> StoreFailure {
        StoreFailure::Unreadable(format!("the record of `{}`: {self}", shown(storage_key)))
    }
}

/// Appends the encoding of a record to `out`. Omits a value's bytes and marks the value as stored separately
/// if `separate` returns true for it, or if its bytes are not loaded.
pub(crate) fn encode(
    out: &mut Vec<u8>,
    set: &SiblingSet,
    prev: &[ReplacedDot],
    separate: impl Fn(&Sibling) -> bool,
) {
    let clock = set.clock().entries();
    // Build the table of actors. The clock has the actors of all siblings. `prev` may add actors whose
    // entries were dropped from the clock.
    let mut actors: Cow<'_, [Dot]> = Cow::Borrowed(clock);
    for replaced in prev {
        if let Err(at) = actors.binary_search_by_key(&replaced.dot.actor, |dot| dot.actor) {
            actors.to_mut().insert(at, replaced.dot);
        }
    }
    let index =
        |actor: Actor| actors.binary_search_by_key(&actor, |dot| dot.actor).unwrap_or_default() as u64;
    out.push(VERSION);
    varint::put(out, actors.len() as u64);
    actors.iter().for_each(|dot| out.extend_from_slice(&dot.actor.0.to_le_bytes()));
    let put_dot = |out: &mut Vec<u8>, dot: Dot| {
        varint::put(out, index(dot.actor));
        out.extend_from_slice(&dot.counter.to_le_bytes());
    };
    varint::put(out, clock.len() as u64);
    clock.iter().for_each(|&dot| put_dot(out, dot));
    varint::put(out, set.siblings().len() as u64);
    for sibling in set.siblings() {
        let here = sibling.bytes().filter(|_| !separate(sibling));
        let mut flags = flags(sibling.is_tombstone(), sibling.expires_at);
        if here.is_none() && !sibling.is_tombstone() {
            flags |= SEPARATE;
        }
        if sibling.origin.is_some() {
            flags |= ORIGIN;
        }
        out.push(flags);
        put_dot(out, sibling.dot);
        if let Some(origin) = sibling.origin {
            out.extend_from_slice(&origin.actor.0.to_le_bytes());
            out.extend_from_slice(&origin.counter.to_le_bytes());
        }
        let Content::Value { hash, len, .. } = &sibling.content else { continue };
        sibling.expires_at.iter().for_each(|&at| varint::put(out, at));
        out.extend_from_slice(&hash.to_le_bytes());
        varint::put(out, u64::from(*len));
        here.into_iter().for_each(|bytes| out.extend_from_slice(bytes));
    }
    varint::put(out, prev.len() as u64);
    for replaced in prev {
        out.push(flags(replaced.tombstone, replaced.expires_at));
        put_dot(out, replaced.dot);
        replaced.expires_at.iter().for_each(|&at| varint::put(out, at));
    }
}

fn flags(tombstone: bool, expires_at: Option<u64>) -> u8 {
    match (tombstone, expires_at) {
        (true, _) => TOMBSTONE,
        (false, Some(_)) => EXPIRES,
        (false, None) => 0,
    }
}

/// The size of the values of `set` whose bytes are loaded.
pub(crate) fn loaded_bytes(set: &SiblingSet) -> usize {
    set.siblings().iter().filter_map(Sibling::bytes).map(|bytes| bytes.len()).sum()
}

/// Whether a newer version of Esker wrote this record.
pub(crate) fn is_newer(bytes: &Slice) -> bool {
    bytes.first().is_some_and(|version| *version > VERSION)
}

impl HeadRecord {
    /// Decodes a record. Its values share the memory of `bytes`.
    pub(crate) fn decode(bytes: &Slice) -> Result<HeadRecord, RecordError> {
        Decoder { bytes, reader: after_version(bytes)?, actors: Vec::new(), used: 0 }.record()
    }
}

/// Checks the first byte of a record, its format version. Returns a reader for the other bytes.
fn after_version(record: &[u8]) -> Result<Reader<'_>, RecordError> {
    let mut reader = Reader::new(record);
    match reader.u8() {
        Some(VERSION) => Ok(reader),
        Some(other) => Err(RecordError::Version(other)),
        None => Err(RecordError::Malformed("it is empty", 0)),
    }
}

/// Reads the origin of a sibling with these flags, if it has one. Fails if the bytes are no dot.
fn origin(reader: &mut Reader<'_>, flags: u8) -> Option<Option<Dot>> {
    if flags & ORIGIN == 0 {
        return Some(None);
    }
    let actor = Actor(reader.u64()?);
    let counter = reader.u64().filter(|&counter| counter != 0)?;
    Some(Some(Dot { actor, counter }))
}

struct Decoder<'a> {
    bytes: &'a Slice,
    reader: Reader<'a>,
    actors: Vec<Actor>,
    /// The number of actors that the clock or `prev` has used so far.
    used: usize,
}

impl<'a> Decoder<'a> {
    fn malformed(&self, what: &'static str) -> RecordError {
        RecordError::Malformed(what, self.reader.offset())
    }

    /// Reads a part of the record. `what` says what is wrong if `part` returns `None`.
    fn read<T>(
        &mut self,
        what: &'static str,
        part: impl FnOnce(&mut Reader<'a>) -> Option<T>,
    ) -> Result<T, RecordError> {
        part(&mut self.reader).ok_or_else(|| self.malformed(what))
    }

    fn record(mut self) -> Result<HeadRecord, RecordError> {
        self.read_actors()?;
        let clock = self.clock()?;
        let siblings = self.siblings(&clock)?;
        let prev = self.prev(&clock)?;
        if self.used != self.actors.len() {
            return Err(self.malformed("an actor is not used"));
        }
        if self.reader.left() != 0 {
            return Err(self.malformed("something follows it"));
        }
        Ok(HeadRecord { set: SiblingSet::from_parts(clock, siblings), prev })
    }

    fn read_actors(&mut self) -> Result<(), RecordError> {
        let actors = |reader: &mut Reader<'_>| reader.list(8, |reader| reader.u64().map(Actor));
        self.actors = self.read("there are not so many actors", actors)?;
        if !self.actors.is_sorted_by(|a, b| a < b) {
            return Err(self.malformed("actors are out of order"));
        }
        Ok(())
    }

    fn dot(&mut self) -> Result<Dot, RecordError> {
        let actor = self.reader.number::<usize>().and_then(|index| self.actors.get(index)).copied();
        let actor = actor.ok_or_else(|| self.malformed("a dot names no actor"))?;
        let counter =
            self.read("a dot has no counter", |reader| reader.u64().filter(|&counter| counter != 0))?;
        Ok(Dot { actor, counter })
    }

    fn clock(&mut self) -> Result<VectorClock, RecordError> {
        let count = self.read("the clock has not so many entries", |reader| reader.count(9))?;
        // Room for the watermark, which the store adds.
        let mut entries = Vec::with_capacity(count + 1);
        for _ in 0..count {
            entries.push(self.dot()?);
        }
        if !entries.is_sorted_by(|a, b| a.actor < b.actor) {
            return Err(self.malformed("the clock is out of order"));
        }
        self.used = entries.len();
        Ok(entries.into_iter().collect())
    }

    fn siblings(&mut self, clock: &VectorClock) -> Result<Vec<Sibling>, RecordError> {
        let count = self.read("there are not so many siblings", |reader| reader.count(10))?;
        let mut siblings: Vec<Sibling> = Vec::with_capacity(count);
        for _ in 0..count {
            let sibling = self.sibling()?;
            if siblings.last().is_some_and(|before| before.dot >= sibling.dot) {
                return Err(self.malformed("siblings are out of order"));
            }
            if clock.entry(sibling.dot.actor) < sibling.dot.counter {
                return Err(self.malformed("the clock does not cover a sibling"));
            }
            siblings.push(sibling);
        }
        Ok(siblings)
    }

    fn sibling(&mut self) -> Result<Sibling, RecordError> {
        let flags = self.read("a sibling is cut off", Reader::u8)?;
        let dot = self.dot()?;
        let origin = self.read("an origin is no dot", |reader| origin(reader, flags))?;
        let flags = flags & !ORIGIN;
        if flags == TOMBSTONE {
            return Ok(Sibling { origin, ..Sibling::tombstone(dot) });
        }
        if flags & !(EXPIRES | SEPARATE) != 0 {
            return Err(self.malformed("a flag is not known"));
        }
        let expires_at = self.expires_at(flags)?;
        let hash = self.read("a hash is cut off", Reader::u64)?;
        let len = self.read("a length is no length", Reader::number)?;
        let body =
            if flags & SEPARATE != 0 { Body::Elsewhere } else { Body::Here(self.value(dot, hash, len)?) };
        Ok(Sibling { dot, content: Content::Value { hash, len, body }, expires_at, origin })
    }

    fn value(&mut self, dot: Dot, hash: u64, len: u32) -> Result<Slice, RecordError> {
        let start = self.reader.offset();
        let taken = self.read("a value is cut off", |reader| reader.take(len as usize))?;
        if xxh3_64(taken) != hash {
            return Err(RecordError::WrongHash(dot));
        }
        Ok(self.bytes.slice(start..start + taken.len()))
    }

    fn expires_at(&mut self, flags: u8) -> Result<Option<u64>, RecordError> {
        if flags & EXPIRES == 0 {
            return Ok(None);
        }
        self.read("an expiry is cut off", Reader::varint).map(Some)
    }

    fn prev(&mut self, clock: &VectorClock) -> Result<Vec<ReplacedDot>, RecordError> {
        let count = self.read("prev has not so many dots", |reader| reader.count(10))?;
        let mut prev: Vec<ReplacedDot> = Vec::with_capacity(count);
        for _ in 0..count {
            let flags = self.read("prev is cut off", Reader::u8)?;
            let dot = self.dot()?;
            if flags > EXPIRES {
                return Err(self.malformed("a flag of prev is not known"));
            }
            let last = prev.last().map(|last| last.dot);
            if last.is_some_and(|last| last >= dot) {
                return Err(self.malformed("prev is out of order"));
            }
            if clock.entry(dot.actor) == 0 && last.is_none_or(|last| last.actor != dot.actor) {
                self.used += 1;
            }
            let expires_at = self.expires_at(flags)?;
            prev.push(ReplacedDot { dot, tombstone: flags == TOMBSTONE, expires_at });
        }
        Ok(prev)
    }
}
