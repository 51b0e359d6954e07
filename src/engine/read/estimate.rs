//! Estimates the number of keys: the writes, less the deletes that end one.
//!
//! No counter tells whether a delete has ended a key, because a delete reads nothing. If there are enough
//! deletes to matter, a sample of them is looked up.

use super::get::table_for;
use super::read_state::ReadState;
use crate::entry::is_delete;
use crate::error::Result;
use crate::memtable::Memtable;
use crate::tables::TableSlot;
use esker_table::{LookupKey, ReadOptions, Run, Trailer};
use std::sync::Arc;

/// With more writes than this for each delete, every delete counts as the end of a key.
const WRITES_PER_DELETE: u64 = 16;

/// The sample has this many places, and at each place this many neighbouring entries.
const PLACES: u64 = 32;
const NEIGHBOURS: usize = 16;

/// The usual size of a block.
const BLOCK_BYTES: u64 = 4096;

/// A memtable or a table.
enum Part<'a> {
    Memtable(&'a Arc<Memtable>),
    Table(&'a TableSlot),
}

impl Part<'_> {
    /// Its entries, without range deletes. A memtable also leaves out its later deletes, and the writes that
    /// they end.
    fn entries(&self) -> u64 {
        match self {
            Part::Memtable(mem) => {
                let later = mem.later_deletes();
                mem.entries().saturating_sub(mem.range_delete_count() + later.all() + later.ending())
            }
            Part::Table(slot) => slot.meta().entries,
        }
    }

    fn deletes(&self) -> u64 {
        match self {
            Part::Memtable(mem) => mem.deletes().saturating_sub(mem.expiring() + mem.later_deletes().all()),
            Part::Table(slot) => slot.meta().deletes,
        }
    }

    /// The deletes among some neighbouring entries, at one of `places` even distances.
    fn deletes_at(&self, place: u64, places: u64) -> Result<Vec<(Vec<u8>, Trailer)>> {
        let share = (place as f64 + 0.5) / places as f64;
        let mut entries = Vec::new();
        match self {
            Part::Memtable(mem) => {
                // Before all writes, a cursor shows the oldest entry of each key.
                let mut cursor = mem.cursor_at(0);
                let mut last = mem.cursor();
                if cursor.first() && last.last() {
                    let key = key_at(share, cursor.key(), last.key(), |key| mem.entries_between(&[], key));
                    cursor.seek(&key, Trailer::FIRST);
                }
                while cursor.valid() && entries.len() < NEIGHBOURS {
                    entries.push((cursor.key().to_vec(), cursor.trailer()));
                    cursor.next();
                }
                entries.retain(|(_, trailer)| is_delete(*trailer));
            }
            Part::Table(slot) => {
                let table = slot.table()?;
                let meta = slot.meta();
                let mut run = Run::default();
                let key = key_at(share, &meta.smallest, &meta.largest, |key| table.estimated_offset(key));
                // A table knows only the offsets of its blocks, so the sample is spread over the block there.
                let in_block = (meta.entries * BLOCK_BYTES / meta.size.max(BLOCK_BYTES)) as usize;
                table.runs(&ReadOptions::default()).seek(
                    &key,
                    Trailer::FIRST,
                    &mut run,
                    in_block.max(NEIGHBOURS),
                )?;
                let deletes = (0..run.len()).filter(|&i| is_delete(run.trailer(i)));
                // Places that meet the same block take different entries of it.
                let step = run.len().div_ceil(NEIGHBOURS).max(1);
                let spread = deletes.skip(place as usize % step).step_by(step);
                entries.extend(spread.map(|i| (run.key(i).to_vec(), run.trailer(i))));
            }
        }
        Ok(entries)
    }
}

/// Maps the keys of a range to numbers in the same order, so that a binary search can compute a key between
/// two others.
///
/// A key's number is its first 16 bytes after the common prefix, padded with zeros.
struct KeyScale<'a> {
    prefix: &'a [u8],
}

impl<'a> KeyScale<'a> {
    fn between(first: &'a [u8], last: &[u8]) -> KeyScale<'a> {
        let common = first.iter().zip(last).take_while(|(a, b)| a == b).count();
        KeyScale { prefix: &first[..common] }
    }

    fn number(&self, key: &[u8]) -> u128 {
        let suffix = &key[self.prefix.len()..];
        u128::from_be_bytes(std::array::from_fn(|i| suffix.get(i).copied().unwrap_or(0)))
    }

    fn key(&self, number: u128) -> Vec<u8> {
        [self.prefix, &number.to_be_bytes()].concat()
    }
}

/// The first number from `low` on that `is_reached`, or `high` if no smaller one is.
fn bisect(mut low: u128, mut high: u128, is_reached: impl Fn(u128) -> bool) -> u128 {
    while low < high {
        let middle = low.midpoint(high);
        if is_reached(middle) {
            high = middle;
        } else {
            low = middle + 1;
        }
    }
    low
}

/// Finds a key from `first` to `last` that has about `share` of the data before it. The key need not exist.
///
/// `rank` estimates the entries or bytes before a key. Memtables and tables cannot seek to a rank, so this
/// searches for it.
fn key_at(share: f64, first: &[u8], last: &[u8], rank: impl Fn(&[u8]) -> u64) -> Vec<u8> {
    let scale = KeyScale::between(first, last);
    let low = scale.number(first);
    let high = scale.number(last);
    let first_with_rank = |wanted: u64| bisect(low, high, |number| rank(&scale.key(number)) >= wanted);

    let after_last = [last, &[0]].concat();
    let target = (rank(&after_last) as f64 * share) as u64;

    // All keys of a block have one rank. With blocks at 0, 4096 and 8192 and a target of 5000, the first
    // search finds the block at 8192. The key just before it has the rank 4096, and the second search finds
    // where that block starts.
    let next_block = first_with_rank(target + 1);
    let block_rank = rank(&scale.key(next_block.saturating_sub(1)));
    let block_start = first_with_rank(block_rank);

    // The zeros that pad a short key would put the result after it.
    if block_start == low { first.to_vec() } else { scale.key(block_start).min(last.to_vec()) }
}

impl ReadState {
    /// See the head of this file.
    pub(crate) fn approximate_len(&self) -> u64 {
        let tables = self.slots().map(|(_, slot)| Part::Table(slot));
        let parts: Vec<Part<'_>> = self.memtables().map(Part::Memtable).chain(tables).collect();
        let deletes: u64 = parts.iter().map(Part::deletes).sum();
        let writes = parts.iter().map(Part::entries).sum::<u64>().saturating_sub(deletes);
        if deletes <= writes / WRITES_PER_DELETE {
            return writes - deletes;
        }
        // A table that cannot be read makes the estimate worse. The reads of its keys report the error.
        writes.saturating_sub(self.ended_keys(&parts, deletes).unwrap_or(deletes))
    }

    /// Estimates how many of the `deletes` in `parts` end a key. Each part gets places in proportion to its
    /// deletes.
    fn ended_keys(&self, parts: &[Part<'_>], deletes: u64) -> Result<u64> {
        // The deletes of the parts so far.
        let mut passed = 0;
        // The deletes of the parts that gave a sample, and how many of them are estimated to end a key.
        let mut judged = 0;
        let mut ended = 0.0;
        for part in parts {
            let before = passed;
            passed = deletes.min(passed + part.deletes());
            let places = passed * PLACES / deletes - before * PLACES / deletes;
            let mut sampled = 0u32;
            let mut hits = 0u32;
            for place in 0..places {
                for (key, trailer) in &part.deletes_at(place, places)? {
                    sampled += 1;
                    let before_delete = LookupKey::new(key, trailer.seqno().saturating_sub(1));
                    hits += u32::from(self.is_written(&before_delete)?);
                }
            }
            if sampled > 0 {
                ended += (passed - before) as f64 * f64::from(hits) / f64::from(sampled);
                judged += passed - before;
            }
        }
        Ok(if judged == 0 { deletes } else { (ended * deletes as f64 / judged as f64).round() as u64 })
    }

    /// Whether the lookup meets an entry that counts as a write, even if that has expired or lies in a
    /// deleted range.
    fn is_written(&self, key: &LookupKey<'_>) -> Result<bool> {
        if let Some(found) = self.memtables().find_map(|mem| mem.get(key)) {
            return Ok(!is_delete(found.trailer));
        }
        for slot in self.runs().iter().filter_map(|run| table_for(run, key)) {
            let table = slot.table()?;
            if table.may_contain(key.hash)?
                && let Some(found) = table.get(key, &ReadOptions::default())?
            {
                return Ok(!is_delete(found.trailer));
            }
        }
        Ok(false)
    }
}
