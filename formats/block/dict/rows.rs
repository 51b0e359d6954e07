//! [`Rows`]: searches and reads a body of rows in place. [`DictFormat`](crate::DictFormat) specifies its
//! bytes.
//!
//! All that a search reads lies at the front of the body, so that one prefetch brings it in. A search joins
//! no key: it tracks how many bytes the wanted key shares with the key before, and compares only the stored
//! suffix. So long shared parts cost nothing. Every access is checked: a malformed block gives `None` or a
//! wrong answer, but never a panic.

use super::values::{Coded, SLACK, decode, number};
use crate::block::malformed_entry;
use crate::body::Body;
use esker_table::cursor::Coding;
use esker_table::key::{MAX_KEY_LEN, common_len};
use esker_table::{Result, Run, Slice, Trailer};
use std::cmp::Ordering;
use std::ops::Range;

/// The length of the header.
pub(super) const HEADER: usize = 20;
/// The largest number of entries in a block.
pub(super) const MAX_ROWS: usize = 64;
/// The number of entries in a group. The first, its *leader*, shares bytes with the first key of the block.
pub(super) const GROUP: usize = 8;
/// The offset of the flags, which is the same in a body of columns.
const FLAGS_AT: usize = 6;
/// Header flag: the body has rows.
pub(super) const FLAG_ROWS: u8 = 2;
/// Header flag: the values are [coded](super::values).
pub(super) const FLAG_CODED: u8 = 4;
/// Header flag: the writer was told to compress.
pub(super) const FLAG_COMPRESSING: u8 = 8;

/// Whether the body that begins with `front` has rows.
#[inline]
pub(crate) fn has_rows(front: &[u8]) -> bool {
    front.get(FLAGS_AT).is_some_and(|flags| flags & FLAG_ROWS != 0)
}

/// A body of rows, with the offsets of its parts.
#[derive(Clone)]
pub(crate) struct Rows<'a> {
    body: &'a [u8],
    count: usize,
    is_coded: bool,
    base: u64,
    shift: u8,
    width: usize,
    trailers_at: usize,
    keys_at: usize,
    /// The values follow it.
    dictionary: Range<usize>,
}

/// An entry. Its key is `shared` bytes of an earlier key, and then `suffix`.
#[derive(Clone)]
struct Row<'a> {
    shared: usize,
    suffix: &'a [u8],
    /// Where the next row begins in the body.
    next: usize,
    value: Range<usize>,
}

impl Row<'_> {
    /// Compares the row's key with `wanted`. The earlier key must not be above `wanted`, and share `alike`
    /// bytes with it. Also returns how many bytes the row's key shares with `wanted`, unless the row's key is
    /// greater.
    #[inline(always)]
    fn compare(&self, wanted: &[u8], alike: usize) -> (Ordering, usize) {
        if self.shared != alike {
            // The key either keeps the byte in which the earlier key was less, or has a greater byte before
            // that one.
            return (alike.cmp(&self.shared), alike);
        }
        let rest = &wanted[alike..];
        if let (Some(own), Some(other)) = (self.suffix.first(), rest.first())
            && own != other
        {
            return (own.cmp(other), alike);
        }
        let more = common_len(self.suffix, rest);
        (self.suffix.get(more).cmp(&rest.get(more)), alike + more)
    }
}

/// An entry that has the wanted key.
pub(crate) struct Hit {
    pub(crate) trailer: Trailer,
    /// The stored value.
    pub(crate) value: Range<usize>,
}

/// How the values of a body are stored.
pub(crate) struct Values {
    is_coded: bool,
    dictionary: Range<usize>,
}

impl Values {
    /// The value at `stored`. The front of the body must be loaded.
    #[inline]
    pub(crate) fn get(&self, mut body: impl Body, stored: Range<usize>) -> Result<Slice> {
        if !self.is_coded {
            return body.into_part(stored);
        }
        let at = body.offset();
        let bytes = body.load(stored.clone())?;
        let coded = Coded::parse(bytes, stored).ok_or_else(|| malformed_entry(at))?;
        if coded.is_plain() {
            return body.into_part(coded.payload);
        }
        let value = Slice::filled(coded.len + SLACK, |out| coded.decode(bytes, &self.dictionary, out));
        Ok(value.ok_or_else(|| malformed_entry(at))?.into_part(0..coded.len))
    }
}

impl<'a> Rows<'a> {
    /// Where the trailers, the rows and the dictionary begin, and where the dictionary ends.
    #[inline(always)]
    fn offsets(header: &[u8; HEADER]) -> Option<[usize; 4]> {
        let (count, width) = (usize::from(header[0]), usize::from(header[1]));
        let dictionary = usize::from(u16::from_le_bytes([header[4], header[5]]));
        let keys = u32::from_le_bytes(*header[16..].first_chunk()?) as usize;
        let trailers_at = HEADER + count.saturating_sub(1) / GROUP * 4;
        let keys_at = trailers_at + count * width;
        let dictionary_at = keys_at.checked_add(keys)?;
        Some([trailers_at, keys_at, dictionary_at, dictionary_at.checked_add(dictionary)?])
    }

    /// The length of all that precedes the values, in a body that begins with `header`.
    #[inline(always)]
    pub(crate) fn front_len(header: &[u8]) -> Option<usize> {
        let [.., values_at] = Rows::offsets(header.first_chunk()?)?;
        Some(values_at)
    }

    /// Parses a body. A search needs only its [front](Rows::front_len). Returns `None` if the header is
    /// malformed or does not fit the body's length.
    #[inline(always)]
    pub(crate) fn parse(body: &'a [u8]) -> Option<Rows<'a>> {
        let header = body.first_chunk::<HEADER>()?;
        let (count, width, shift, flags) =
            (usize::from(header[0]), usize::from(header[1]), header[2], header[FLAGS_AT]);
        let [trailers_at, keys_at, dictionary_at, values_at] = Rows::offsets(header)?;
        let dictionary = dictionary_at..values_at;
        let valid = (1..=MAX_ROWS).contains(&count)
            && width <= 8
            && (shift == 0 || shift == 8)
            && flags & !(FLAG_CODED | FLAG_COMPRESSING) == FLAG_ROWS
            && header[3] | header[7] == 0
            && dictionary.len() <= super::values::MAX_DICTIONARY
            && dictionary.end <= body.len();
        let (base, is_coded) = (u64::from_le_bytes(*header[8..].first_chunk()?), flags & FLAG_CODED != 0);
        valid.then_some(Rows { body, count, is_coded, base, shift, width, trailers_at, keys_at, dictionary })
    }

    /// The number of entries, at least 1.
    #[inline]
    pub(crate) fn len(&self) -> usize {
        self.count
    }

    /// Whether the writer was told to compress, even if it has found that not worthwhile.
    pub(crate) fn was_to_compress(&self) -> bool {
        self.body[FLAGS_AT] & FLAG_COMPRESSING != 0
    }

    #[inline]
    fn trailer(&self, i: usize) -> Trailer {
        let stored = &self.body[self.trailers_at + i * self.width..];
        let distance = match stored.first_chunk() {
            Some(word) => u64::from_le_bytes(*word) & u64::MAX.unbounded_shr(64 - 8 * self.width as u32),
            None => stored[..self.width].iter().rev().fold(0, |sum, byte| sum << 8 | u64::from(*byte)),
        };
        Trailer(self.base.wrapping_add(distance << self.shift))
    }

    /// The row at offset `at`, whose value begins at `value_at`.
    #[inline(always)]
    fn row(&self, mut at: usize, value_at: usize) -> Option<Row<'a>> {
        let keys = &self.body[..self.dictionary.start];
        let (shared, own, value_len) = match keys.get(at..at + 3) {
            Some(&[a, b, c]) if (a | b | c) < 0x80 => {
                at += 3;
                (a.into(), b.into(), c.into())
            }
            _ => (number(keys, &mut at)?, number(keys, &mut at)?, number(keys, &mut at)?),
        };
        Some(Row {
            shared,
            suffix: keys.get(at..at + own)?,
            next: at + own,
            value: value_at..value_at + value_len,
        })
    }

    #[inline(always)]
    fn leader(&self, group: usize) -> Option<Row<'a>> {
        let [a, b, c, d] =
            if group == 0 { [0; 4] } else { *self.body[HEADER + (group - 1) * 4..].first_chunk()? };
        let (row, value) = (u16::from_le_bytes([a, b]), u16::from_le_bytes([c, d]));
        self.row(self.keys_at + usize::from(row), self.dictionary.end + usize::from(value))
    }

    /// Finds the first entry at or after `(user_key, trailer)`. Returns its index, and the entry if it has
    /// this user key.
    #[inline]
    pub(crate) fn search(&self, user_key: &[u8], trailer: Trailer) -> Option<(usize, Option<Hit>)> {
        self.search_for(user_key, trailer, |order, i, row| {
            order.is_eq().then(|| Hit { trailer: self.trailer(i), value: row.value })
        })
    }

    /// Returns the index of that entry, and what `found` makes of the order of its key, its index and its
    /// row.
    #[inline(always)]
    fn search_for<T>(
        &self,
        user_key: &[u8],
        trailer: Trailer,
        found: impl Fn(Ordering, usize, Row<'a>) -> Option<T>,
    ) -> Option<(usize, Option<T>)> {
        let is_before = |order: Ordering, i| order.is_lt() || order.is_eq() && self.trailer(i) > trailer;
        let stop = |order, i, row| (i, found(order, i, row));
        let mut row = self.leader(0)?;
        let (order, with_first) = row.compare(user_key, 0);
        if !is_before(order, 0) {
            return Some(stop(order, 0, row));
        }
        let (mut group, mut alike, mut end) = (0, with_first, (self.count, None));
        while (group + 1) * GROUP < self.count {
            let leader = self.leader(group + 1)?;
            let (order, with_leader) = leader.compare(user_key, with_first);
            if !is_before(order, (group + 1) * GROUP) {
                end = stop(order, (group + 1) * GROUP, leader);
                break;
            }
            (group, alike, row) = (group + 1, with_leader, leader);
        }
        for i in group * GROUP + 1..end.0 {
            row = self.row(row.next, row.value.end)?;
            let order;
            (order, alike) = row.compare(user_key, alike);
            if !is_before(order, i) {
                return Some(stop(order, i, row));
            }
        }
        Some(end)
    }

    /// How the values are stored.
    #[inline]
    pub(crate) fn values(&self) -> Values {
        Values { is_coded: self.is_coded, dictionary: self.dictionary.clone() }
    }

    /// The end of a run that begins at `from`, and has at most `want` entries. The next run is cheaper if it
    /// begins with a group.
    #[inline]
    pub(crate) fn end_of_run(&self, from: usize, want: usize) -> usize {
        let end = from.saturating_add(want);
        if end >= self.count {
            self.count
        } else if end - end % GROUP > from {
            end - end % GROUP
        } else {
            end
        }
    }

    /// The start of a run within `limit..to` that ends at `to`. It is cheaper if it begins with a group.
    #[inline]
    pub(crate) fn start_of_run(limit: usize, to: usize) -> usize {
        let group = limit.next_multiple_of(GROUP);
        if group + 1 < to { group } else { limit }
    }

    /// Begins `run` with up to `want` entries at or after `(user_key, trailer)`, and returns their indexes.
    /// Their values are as stored.
    #[inline]
    pub(crate) fn seek(
        &self,
        body: &Slice,
        (user_key, trailer): (&[u8], Trailer),
        run: &mut Run,
        want: usize,
    ) -> Option<Range<usize>> {
        let (from, Some(row)) = self.search_for(user_key, trailer, |_, _, row| Some(row))? else {
            return Some(self.count..self.count);
        };
        let entries = from..self.end_of_run(from, want);
        // The wanted key lies between the row and the key before, so it has what these share.
        self.fill_from(body, user_key, row, entries.clone(), run)?;
        Some(entries)
    }

    /// Makes `run` hold the entries `from..to`, which must exist. Their values are as stored. `body` shares
    /// the memory of this body.
    #[inline]
    pub(crate) fn fill(&self, body: &Slice, from: usize, to: usize, run: &mut Run) -> Option<()> {
        let begin = from - from % GROUP;
        self.fill_from(body, self.leader(0)?.suffix, self.leader(begin / GROUP)?, begin..to, run)?;
        if from > begin {
            run.keep(from - begin, to - begin);
        }
        Some(())
    }

    /// `row` is the first of the `entries`, and shares its bytes with `earlier`.
    fn fill_from(
        &self,
        body: &Slice,
        earlier: &[u8],
        mut row: Row<'a>,
        entries: Range<usize>,
        run: &mut Run,
    ) -> Option<()> {
        let values_at = row.value.start;
        (row.shared + row.suffix.len() <= MAX_KEY_LEN && row.value.end <= body.len()).then_some(())?;
        run.begin(body.clone());
        run.set_cold_values();
        let key = [earlier.get(..row.shared)?, row.suffix];
        run.push(key, self.trailer(entries.start), values_at, row.value.len());
        for i in entries.start + 1..entries.end {
            row = self.row(row.next, row.value.end)?;
            (row.shared + row.suffix.len() <= MAX_KEY_LEN).then_some(())?;
            // What a leader shares with the first key, the key before it shares too.
            let padded = &self.body[row.next - row.suffix.len()..];
            run.push_sharing_padded(
                row.shared,
                (padded, row.suffix.len()),
                self.trailer(i),
                row.value.clone(),
            )?;
        }
        Some(())
    }

    /// Decodes the stored values of a run, or tells the run how to if they `may_stay_coded`. `at` is the
    /// offset of the block.
    #[inline]
    pub(crate) fn finish_values(&self, run: &mut Run, may_stay_coded: bool, at: u64) -> Option<()> {
        if !may_stay_coded {
            run.prefetch_values();
        }
        if self.is_coded && may_stay_coded {
            run.set_coding(Coding { decode, dictionary: self.dictionary.clone(), at });
        } else if self.is_coded {
            self.decode_values(run)?;
        }
        Some(())
    }

    /// Replaces the stored values of a run with the values.
    #[inline]
    fn decode_values(&self, run: &mut Run) -> Option<()> {
        let mut total = 0;
        for i in 0..run.len() {
            total += Coded::parse(self.body, run.value_range(i))?.len;
        }
        let mut ends = [0; MAX_ROWS];
        let decoded = Slice::filled(total + SLACK, |out| {
            let mut at = 0;
            for (i, end) in ends.iter_mut().enumerate().take(run.len()) {
                let value = Coded::parse(self.body, run.value_range(i))?;
                value.decode(self.body, &self.dictionary, &mut out[at..])?;
                at += value.len;
                *end = at as u32;
            }
            Some(())
        })?;
        run.set_values(decoded, &ends);
        Some(())
    }

    /// Checks what a search relies on, and [`fill`](Rows::fill) does not: groups lead to their rows, keys
    /// share all that they can, and no bytes are left over. `run` has all entries.
    pub(crate) fn check(&self, run: &Run) -> Option<()> {
        let mut next = (self.keys_at, self.dictionary.end);
        for i in 0..self.count {
            let row = self.row(next.0, next.1)?;
            let earlier = if i == 0 { &[] } else { run.key(if i % GROUP == 0 { 0 } else { i - 1 }) };
            let leader = self.leader(i / GROUP)?;
            let is_led = i % GROUP != 0
                || (leader.next, &leader.value, leader.suffix) == (row.next, &row.value, row.suffix)
                    && leader.shared == row.shared;
            (is_led && row.shared == common_len(earlier, run.key(i))).then_some(())?;
            next = (row.next, row.value.end);
        }
        (next == (self.dictionary.start, self.body.len())).then_some(())
    }
}
