//! [`Newest`]: the newest visible value of a record, found without decoding the rest. The other functions
//! read further facts without a full decode: when the last value expires, the clock, the dots.

use super::{EXPIRES, ORIGIN, RecordError, ReplacedDot, SEPARATE, TOMBSTONE, VERSION, after_version, origin};
use crate::bytes::Reader;
use crate::causality::{Actor, Dot, VectorClock};
use esker::Slice;
use xxhash_rust::xxh3::xxh3_64;

/// The newest value of a record that a reader sees.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Newest {
    /// No value is visible.
    None,
    /// The value is in the record.
    Inline {
        /// Its bytes.
        value: Slice,
        /// When it expires, in milliseconds since 1970.
        expires_at: Option<u64>,
    },
    /// The value is stored separately.
    Separate,
}

/// A sibling in the record, and the position of its value's bytes.
struct Found {
    sibling: ReplacedDot,
    hash: u64,
    /// `None` for a tombstone, and if the bytes are stored separately.
    start: Option<usize>,
    len: usize,
}

impl Newest {
    /// Reads the clock and the siblings of a record, whose layout is in `RECORD.md`, and checks the hash of
    /// the newest value. Ignores values for whose dot `counts` returns false.
    /// [`HeadRecord::decode`](super::HeadRecord::decode) checks everything.
    pub(crate) fn of(
        record: &Slice,
        wall_millis: u64,
        counts: impl Fn(Dot) -> bool,
    ) -> Result<Newest, RecordError> {
        let mut newest: Option<Found> = None;
        each_value(record, counts, |found| {
            let visible = found.sibling.expires_at.is_none_or(|end| end > wall_millis);
            if visible
                && newest.as_ref().is_none_or(|newest| newest.sibling.dot.age() < found.sibling.dot.age())
            {
                newest = Some(found);
            }
        })?;
        let Some(Found { sibling, hash, start, len }) = newest else { return Ok(Newest::None) };
        let Some(start) = start else { return Ok(Newest::Separate) };
        let value = record.slice(start..start + len);
        if xxh3_64(&value) != hash {
            return Err(RecordError::WrongHash(sibling.dot));
        }
        Ok(Newest::Inline { value, expires_at: sibling.expires_at })
    }
}

/// Returns when the last value of `record` expires, in milliseconds since 1970, even if that time has passed.
/// Returns `u64::MAX` if a value does not expire, and `None` if there is no value. Ignores values for whose
/// dot `counts` returns false.
pub(crate) fn end(record: &[u8], counts: impl Fn(Dot) -> bool) -> Result<Option<u64>, RecordError> {
    let mut end = None;
    each_value(record, counts, |found| end = end.max(found.sibling.visible_until()))?;
    Ok(end)
}

/// Whether `is_it` is true for an entry of the record's clock or for the dot of a value.
pub(crate) fn has_any(record: &[u8], is_it: impl Fn(Dot) -> bool) -> Result<bool, RecordError> {
    let (mut clock, mut found) = (VectorClock::new(), false);
    know_clock(record, &mut clock)?;
    each_value(record, &is_it, |_| found = true)?;
    Ok(found || clock.entries().iter().any(|dot| is_it(*dot)))
}

/// What keeps a record from being dropped.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Leftover {
    /// The record has a sibling or a clock entry that is still needed.
    Something,
    /// Nothing in the record is needed, but it refers to separate values. The store must delete those first.
    SeparateValues,
    Nothing,
}

/// Decides whether a record can be dropped. `has_ended` says whether a sibling is not needed any more, and
/// `is_covered` whether the watermark covers an entry of the clock.
pub(crate) fn leftover(
    record: &[u8],
    has_ended: impl Fn(ReplacedDot) -> bool,
    is_covered: impl Fn(Dot) -> bool,
) -> Result<Leftover, RecordError> {
    let (mut all, mut separate) = (true, false);
    let visit = |Found { sibling, start, .. }| {
        separate |= !sibling.tombstone && start.is_none();
        all &= has_ended(sibling);
    };
    parse(record, |reader| siblings(reader, visit))?;
    if all {
        parse(record, |reader| header(reader, |dot| all &= is_covered(dot)))?;
    }
    Ok(match (all, separate) {
        (false, _) => Leftover::Something,
        (true, true) => Leftover::SeparateValues,
        (true, false) => Leftover::Nothing,
    })
}

/// The highest counter in the clock of a record, or 0.
pub(crate) fn max_counter(record: &[u8]) -> Result<u64, RecordError> {
    let mut highest = 0;
    parse(record, |reader| header(reader, |dot| highest = highest.max(dot.counter)))?;
    Ok(highest)
}

/// A dot in a record.
#[derive(Clone, Copy, Debug)]
pub(crate) enum RecordDot {
    /// The dot of a sibling that the record holds.
    Held(ReplacedDot),
    /// The dot of a sibling of the previous record in this store; see `prev` in `RECORD.md`.
    Replaced(ReplacedDot),
}

/// Calls `visit` for each sibling of a record, and for each dot of its `prev`.
pub(crate) fn each_dot(record: &[u8], mut visit: impl FnMut(RecordDot)) -> Result<(), RecordError> {
    parse(record, |reader| {
        let actors = siblings(reader, |found| visit(RecordDot::Held(found.sibling)))?;
        for _ in 0..reader.count(10)? {
            let flags = reader.u8().filter(|&flags| flags <= EXPIRES)?;
            let dot = dot(reader, actors)?;
            let expires_at = if flags == EXPIRES { Some(reader.varint()?) } else { None };
            visit(RecordDot::Replaced(ReplacedDot { dot, tombstone: flags == TOMBSTONE, expires_at }));
        }
        Some(())
    })
}

/// Calls `visit` for each value of a record for whose dot `counts` returns true, but not for tombstones.
fn each_value(
    record: &[u8],
    counts: impl Fn(Dot) -> bool,
    mut visit: impl FnMut(Found),
) -> Result<(), RecordError> {
    let visit = |found: Found| {
        if !found.sibling.tombstone && counts(found.sibling.dot) {
            visit(found);
        }
    };
    parse(record, |reader| siblings(reader, visit))
}

/// Checks the version of a record, and calls `parts` with a reader for the other bytes.
fn parse<'a, T>(
    record: &'a [u8],
    parts: impl FnOnce(&mut Reader<'a>) -> Option<T>,
) -> Result<(), RecordError> {
    let mut reader = after_version(record)?;
    let read = parts(&mut reader).map(drop);
    read.ok_or(RecordError::Malformed("it is cut off, or a part of it is not known", reader.offset()))
}

/// Joins the version vector of a record into `clock`.
pub(crate) fn know_clock(record: &[u8], clock: &mut VectorClock) -> Result<(), RecordError> {
    let mut reader = Reader::new(record);
    match reader.u8() {
        Some(VERSION) => {}
        other => return Err(RecordError::Version(other.unwrap_or_default())),
    }
    header(&mut reader, |dot| clock.insert(dot)).map(drop).ok_or(RecordError::Malformed(
        "its clock is cut off, or names an actor that is not there",
        reader.offset(),
    ))
}

/// Calls `visit` for each entry of the clock. Returns the table of actors, eight bytes each.
fn header<'a>(reader: &mut Reader<'a>, mut visit: impl FnMut(Dot)) -> Option<&'a [u8]> {
    let count = reader.count(8)?;
    let actors = reader.take(count * 8)?;
    for _ in 0..reader.count(9)? {
        visit(dot(reader, actors)?);
    }
    Some(actors)
}

fn dot(reader: &mut Reader<'_>, actors: &[u8]) -> Option<Dot> {
    let actor = Actor(u64::from_le_bytes(*actors.as_chunks().0.get(reader.number::<usize>()?)?));
    Some(Dot { actor, counter: reader.u64()? })
}

/// Calls `visit` for each sibling. Returns the table of actors.
fn siblings<'a>(reader: &mut Reader<'a>, mut visit: impl FnMut(Found)) -> Option<&'a [u8]> {
    let actors = header(reader, |_| {})?;
    for _ in 0..reader.count(10)? {
        let flags = reader.u8()?;
        let dot = dot(reader, actors)?;
        origin(reader, flags)?;
        let flags = flags & !ORIGIN;
        if flags == TOMBSTONE {
            let sibling = ReplacedDot { dot, tombstone: true, expires_at: None };
            visit(Found { sibling, hash: 0, start: None, len: 0 });
            continue;
        }
        if flags & !(EXPIRES | SEPARATE) != 0 {
            return None;
        }
        let expires_at = if flags & EXPIRES != 0 { Some(reader.varint()?) } else { None };
        let hash = reader.u64()?;
        let len = reader.number()?;
        let start = (flags & SEPARATE == 0).then_some(reader.offset());
        if start.is_some() {
            reader.take(len)?;
        }
        visit(Found { sibling: ReplacedDot { dot, tombstone: false, expires_at }, hash, start, len });
    }
    Some(actors)
}

#[cfg(test)]
mod tests {
    use super::super::{HeadRecord, encode};
    use super::*;
    use crate::Random;
    use crate::causality::{Content, Sibling, SiblingSet};

    const NOW: u64 = 1000;

    /// The result of [`Newest::of`], by decoding everything.
    fn unpacked(record: &Slice) -> Result<Newest, RecordError> {
        let set = HeadRecord::decode(record)?.set;
        let newest = set.visible(NOW).max_by_key(|sibling| sibling.dot.age());
        Ok(newest.map_or(Newest::None, |sibling| match sibling.bytes() {
            Some(value) => Newest::Inline { value: value.clone(), expires_at: sibling.expires_at },
            None => Newest::Separate,
        }))
    }

    fn sibling(dice: &mut impl FnMut(u64) -> u64) -> Sibling {
        let dot = Dot { actor: Actor(dice(4)), counter: 1 + dice(50) };
        if dice(4) == 0 {
            return Sibling::tombstone(dot);
        }
        let value = vec![dice(256) as u8; dice(30) as usize];
        let expires_at = (dice(3) == 0).then(|| NOW - 10 + dice(20));
        Sibling::value(dot, value.into(), expires_at)
    }

    #[test]
    fn newest_agrees_with_a_full_decode() {
        let mut random = Random::new(7);
        let mut dice = |n: u64| random.below(n);
        let (mut here, mut separate, mut none) = (0, 0, 0);
        for _ in 0..3000 {
            let siblings: Vec<Sibling> = (0..dice(5)).map(|_| sibling(&mut dice)).collect();
            let set = SiblingSet::from_parts(Default::default(), siblings);
            let lies_apart = dice(20);
            let mut bytes = Vec::new();
            encode(
                &mut bytes,
                &set,
                &[],
                |s| matches!(s.content, Content::Value { len, .. } if u64::from(len) > lies_apart),
            );
            let record = Slice::from(bytes.clone());
            let newest = Newest::of(&record, NOW, |_| true).unwrap();
            assert_eq!(newest, unpacked(&record).unwrap());
            let ends = set.siblings().iter().filter(|s| !s.is_tombstone());
            let ends = ends.map(|s| s.expires_at.unwrap_or(u64::MAX));
            assert_eq!(end(&record, |_| true).unwrap(), ends.max());
            let mut clock = VectorClock::new();
            know_clock(&record, &mut clock).unwrap();
            assert_eq!(&clock, set.clock());
            match newest {
                Newest::Inline { .. } => here += 1,
                Newest::Separate => separate += 1,
                Newest::None => none += 1,
            }
            // A record that is cut off or has a wrong bit must not return wrong bytes.
            let at = dice(bytes.len() as u64) as usize;
            let cut = Slice::from(bytes[..at].to_vec());
            if let Ok(Newest::Inline { value, .. }) = Newest::of(&cut, NOW, |_| true) {
                assert!(set.siblings().iter().any(|s| s.bytes() == Some(&value)));
            }
            bytes[at] ^= 1 << dice(8);
            if let Ok(Newest::Inline { value, .. }) = Newest::of(&bytes.into(), NOW, |_| true) {
                assert!(set.siblings().iter().any(|s| s.bytes() == Some(&value)));
            }
        }
        assert!(here > 500 && separate > 200 && none > 200, "{here} {separate} {none}");
    }
}
