//! [`TableDigests`]: the digests of the entries of one table, in the table's properties.
//!
//! ```text
//!            ┌─────────┬───────┬───────────────┬──────────────┬─────┬─────┬──────┐
//!   property │ version │ flags │ period length │ number of    │ end │ ... │ item │ ...
//!            │   = 3   │       │ 1 B           │ ends, varint │     │     │      │
//!            └─────────┴───────┴───────────────┴──────────────┴─────┴─────┴──────┘
//!            ┌───────────────┬────────────────┐
//!   end      │ period varint │ records varint │
//!            └───────────────┴────────────────┘
//!            ┌─────────────────────────────┬───────────────┬──────────────────────────┐
//!   item     │ leaf − previous leaf varint │ period varint │ sum 8 B, little-endian   │
//!            └─────────────────────────────┴───────────────┴──────────────────────────┘
//! ```
//!
//! An item has the sum for one leaf and one period: the hashes of the dots that the records hold, minus those
//! of the dots in their `prev` (the siblings that a record replaced). A dot *ends* when its value expires, or
//! at once if it is a tombstone. The period is the first one after the dots have ended, or 0 if they do not
//! end. Items are in ascending order, and there are none for sums of 0.
//!
//! An `end` field has a period, and the number of records that compaction can drop from then on, because all
//! their siblings have ended and the watermark covers their clocks.
//!
//! The period length is stored as the binary logarithm of its milliseconds. Flag 1 says that some entries are
//! not included, because they could not be read or are deletes of the engine.
//!
//! Flag 2 says that the store has had a shift, which moves the ends. Eight bytes then follow the period
//! length: the [tag](Ends::tag) of its eras.
//!
//! A store that meets another version, period length or tag recomputes the digests from its records. So the
//! layout can change without a new name for the collector.

use super::tree::share_of;
use crate::bytes::Reader;
use crate::causality::{Ends, Period, Periods, millis_of};
use crate::store::layout::{LEAVES, leaf_of};
use crate::store::record::{RecordDot, newest};
use crate::store::watermark::Watermark;
use esker::layers::varint;
use esker::layers::{Collector, CollectorFactory, EntryCount};
use std::collections::BTreeMap;
use std::sync::Arc;

/// The name of the collector. The engine stores it with every keyspace of records.
pub const DIGEST_COLLECTOR_NAME: &str = "esker.digests/1";

const VERSION: u8 = 3;
/// Set if some entries are not included.
const INCOMPLETE: u8 = 1;
/// Set if the header has a tag.
const TAGGED: u8 = 2;

/// Creates the collectors for tables of records, and uses the collected digests to check compactions.
pub(crate) struct TableDigests {
    /// The name of the engine keyspace.
    heads: String,
    watermark: Arc<Watermark>,
}

impl TableDigests {
    pub(crate) fn new(heads: &str, watermark: Arc<Watermark>) -> TableDigests {
        TableDigests { heads: heads.to_owned(), watermark }
    }

    /// Returns the leaves whose sums differ between the input tables (`read`) and the output tables
    /// (`written`) of a compaction. Ignores tombstones and expired values from before the watermark, because
    /// compaction may drop them. Returns `None` if a table lacks its sums.
    fn differing(&self, read: &[&[u8]], written: &[&[u8]]) -> Option<Vec<u16>> {
        let (mut lasting, mut ending) = (vec![0u64; LEAVES as usize], BTreeMap::new());
        let ends = self.watermark.ends();
        let mut add = |properties: &[&[u8]], sign: fn(u64) -> u64| {
            let mut visit = |leaf: u16, end: Option<Period>, sum: u64| {
                let total = match end {
                    None => &mut lasting[usize::from(leaf)],
                    Some(end) => ending.entry((end, leaf)).or_insert(0u64),
                };
                *total = total.wrapping_add(sign(sum));
            };
            properties.iter().all(|property| each_sum(property, &ends, &mut visit))
        };
        if !add(read, |sum| sum) || !add(written, u64::wrapping_neg) {
            return None;
        }
        let lasting = lasting.iter().enumerate().filter(|(_, sum)| **sum != 0).map(|(leaf, _)| leaf as u16);
        let counts = |(end, _): &(Period, u16)| !self.watermark.had_passed(*end);
        let ending = ending.iter().filter(|(key, sum)| **sum != 0 && counts(key)).map(|((_, leaf), _)| *leaf);
        Some(lasting.chain(ending).collect())
    }
}

impl CollectorFactory for TableDigests {
    fn name(&self) -> &str {
        DIGEST_COLLECTOR_NAME
    }

    fn collector(&self) -> Box<dyn Collector> {
        let (watermark, ends) = (self.watermark.clone(), self.watermark.ends());
        Box::new(TableDigest { watermark, ends, ..TableDigest::default() })
    }

    fn droppable(&self, collected: &[u8]) -> Option<EntryCount> {
        let Header { ends, .. } = header(collected, self.watermark.periods())?;
        if ends.is_empty() {
            return None;
        }
        let watermark = self.watermark.clone();
        Some(Box::new(move || {
            ends.iter().filter(|(end, _)| watermark.has_passed(*end)).map(|(_, records)| records).sum()
        }))
    }

    /// Returns whether a table's sums are missing or unusable. Tables of 0.1.0 have none. Sums in another
    /// format version, for another period length or for earlier eras are unusable.
    fn is_outdated(&self, collected: Option<&[u8]>) -> bool {
        let header = collected.and_then(|property| header(property, self.watermark.periods()));
        // A store that is being opened does not know its eras yet.
        let tag = self.watermark.ends().tag();
        header.is_none_or(|header| tag.is_some() && header.tag != tag)
    }

    /// Checks that a compaction did not change the sums. A first mismatch is an error, so that the compaction
    /// is repeated. If the sums differ again (`is_repeated`), the sums of an input table were wrong. The
    /// store then recomputes the digests of the differing leaves, and anti-entropy brings back missing
    /// records.
    fn check(&self, read: &[&[u8]], written: &[&[u8]], is_repeated: bool) -> Result<(), String> {
        if !self.watermark.keeps_prev || !self.watermark.table_digests.trusts(&self.heads) {
            return Ok(());
        }
        let differing = self.differing(read, written).unwrap_or_default();
        if differing.is_empty() {
            return Ok(());
        }
        if is_repeated {
            self.watermark.table_digests.note_wrong(&self.heads, &differing);
            return Ok(());
        }
        Err(format!("it changed the digests of {} key ranges", differing.len()))
    }
}

/// The collector for one table. It holds the digests of the entries added so far.
#[derive(Default)]
struct TableDigest {
    watermark: Arc<Watermark>,
    ends: Ends,
    items: Vec<u8>,
    flags: u8,
    /// The leaf of the last item.
    written: u16,
    /// The current leaf, and its sums so far, by period. They are few, so a search of the vector is fast.
    leaf: u16,
    sums: Vec<(Option<Period>, u64)>,
    /// For each period, the number of records that compaction can drop from that period on.
    droppable: BTreeMap<Period, u64>,
}

impl TableDigest {
    fn end_leaf(&mut self) {
        self.sums.sort_unstable();
        for (end, sum) in self.sums.drain(..).filter(|(_, sum)| *sum != 0) {
            varint::put(&mut self.items, u64::from(self.leaf - self.written));
            varint::put(&mut self.items, end.map_or(0, |end| u64::from(end.0)));
            self.items.extend_from_slice(&sum.to_le_bytes());
            self.written = self.leaf;
        }
    }
}

impl Collector for TableDigest {
    fn add(&mut self, storage_key: &[u8], _seqno: u64, head: Option<&[u8]>) {
        let leaf = leaf_of(storage_key);
        if leaf != self.leaf {
            self.end_leaf();
            self.leaf = leaf;
        }
        let (sums, ends) = (&mut self.sums, &self.ends);
        // The first period after all siblings were deleted or have expired. `None` if a value never expires.
        let mut last_end = Some(Period::default());
        let add = |dot| {
            let (end, share) = share_of(dot, ends);
            if let RecordDot::Held(_) = dot {
                last_end = last_end.zip(end).map(|(last, end)| last.max(end));
            }
            match sums.iter_mut().find(|(of, _)| *of == end) {
                Some((_, sum)) => *sum = sum.wrapping_add(share),
                None => sums.push((end, share)),
            }
        };
        if head.is_none_or(|head| newest::each_dot(head, add).is_err()) {
            self.flags |= INCOMPLETE;
            return;
        }
        let Some(Ok(counter)) = head.map(newest::max_counter) else { return };
        self.watermark.note_counter(counter);
        if let Some(last_end) = last_end {
            let covered = ends.periods.at(millis_of(counter)).next();
            *self.droppable.entry(last_end.max(covered)).or_default() += 1;
        }
    }

    fn finish(mut self: Box<Self>) -> Vec<u8> {
        self.end_leaf();
        let tag = self.ends.tag();
        let flags = if tag.is_some() { self.flags | TAGGED } else { self.flags };
        let mut property = vec![VERSION, flags, self.ends.periods.log2_millis];
        property.extend(tag.into_iter().flat_map(u64::to_le_bytes));
        varint::put(&mut property, self.droppable.len() as u64);
        for (end, records) in &self.droppable {
            varint::put(&mut property, u64::from(end.0));
            varint::put(&mut property, *records);
        }
        property.append(&mut self.items);
        property
    }
}

/// The decoded header of a table's digest property. `items` holds the rest, which is not decoded yet.
struct Header<'a> {
    flags: u8,
    tag: Option<u64>,
    /// Periods, each with the number of records that can be dropped from then on.
    ends: Vec<(Period, u64)>,
    items: Reader<'a>,
}

/// Decodes the header of a property. `None` if it has another version or period length.
fn header(property: &[u8], periods: Periods) -> Option<Header<'_>> {
    let [VERSION, flags, log2_millis, rest @ ..] = property else { return None };
    if *log2_millis != periods.log2_millis {
        return None;
    }
    let mut items = Reader::new(rest);
    let tag = if flags & TAGGED != 0 { Some(items.u64()?) } else { None };
    let ends = items.list(2, |items| Some((Period(items.number()?), items.varint()?)))?;
    Some(Header { flags: flags & !TAGGED, tag, ends, items })
}

/// Calls `visit` with the sums of a table. Returns `false` if the property does not include all entries, or
/// cannot be read.
pub(crate) fn each_sum(property: &[u8], ends: &Ends, visit: impl FnMut(u16, Option<Period>, u64)) -> bool {
    let header = header(property, ends.periods).filter(|header| header.tag == ends.tag());
    header.is_some_and(|header| each_item(header.items, visit) && header.flags == 0)
}

/// The leaves in which a table adds or replaces writes, in ascending order. `None` if the property cannot be
/// read.
pub(crate) fn leaves_with_sums(property: &[u8]) -> Option<Vec<u16>> {
    let &[_, _, log2_millis, ..] = property else { return None };
    let mut leaves = Vec::new();
    let is_read = each_item(header(property, Periods { log2_millis })?.items, |leaf, _, _| leaves.push(leaf));
    leaves.dedup();
    is_read.then_some(leaves)
}

fn each_item(mut reader: Reader<'_>, mut visit: impl FnMut(u16, Option<Period>, u64)) -> bool {
    let mut leaf = 0u16;
    let mut item = |reader: &mut Reader<'_>| {
        leaf = leaf.checked_add(reader.number()?)?;
        let end = reader.number()?;
        visit(leaf, (end != 0).then_some(Period(end)), reader.u64()?);
        Some(())
    };
    while reader.left() > 0 {
        if item(&mut reader).is_none() {
            return false;
        }
    }
    true
}

#[cfg(test)]
mod tests {
    use super::super::tree::hash_of;
    use super::*;
    use crate::causality::{Actor, Dot, Sibling, SiblingSet};
    use crate::store::record::{ReplacedDot, encode};
    use crate::store::watermark::Settlement;

    fn dot(actor: u64) -> Dot {
        Dot { actor: Actor(actor), counter: 1 }
    }

    fn collected(entries: &[(&[u8], Option<Vec<u8>>)]) -> Vec<u8> {
        let mut collector = TableDigests::new("k.heads", Arc::default()).collector();
        entries.iter().for_each(|(key, head)| collector.add(key, 1, head.as_deref()));
        collector.finish()
    }

    fn head(siblings: Vec<Sibling>, replaced: &[Dot]) -> Option<Vec<u8>> {
        let mut bytes = Vec::new();
        let of = |dot: &Dot| ReplacedDot { dot: *dot, tombstone: false, expires_at: None };
        let prev: Vec<ReplacedDot> = replaced.iter().map(of).collect();
        encode(&mut bytes, &SiblingSet::from_parts(Default::default(), siblings), &prev, |_| false);
        Some(bytes)
    }

    fn sums(property: &[u8]) -> (BTreeMap<(u16, Option<Period>), u64>, bool) {
        let mut found = BTreeMap::new();
        let insert = |leaf, end, sum| assert_eq!(found.insert((leaf, end), sum), None);
        let complete = each_sum(property, &Ends::default(), insert);
        (found, complete)
    }

    #[test]
    fn a_table_has_what_its_records_hold_minus_what_they_replaced() {
        let (first, second, third) = (dot(1), dot(2), dot(3));
        let property = collected(&[
            (b"\x00\x05aaaa", head(vec![Sibling::value(first, "v".into(), None)], &[])),
            (b"\x00\x05bbbb", head(vec![Sibling::tombstone(second)], &[third])),
            (b"\x00\x06bbbb", head(vec![Sibling::value(first, "v".into(), None)], &[first])),
            (b"\xff\xffcccc", head(vec![Sibling::value(third, "v".into(), Some(1 << 40))], &[])),
        ]);
        let lasting = hash_of(first).wrapping_sub(hash_of(third));
        // The tombstone was written in period 0, so it ends in period 1. The last value expires after 2^40
        // ms. Its end is the next multiple of 2^37 ms (lifetime / 8): 9 × 2^37 ms.
        let expected = [
            ((5, None), lasting),
            ((5, Some(Period(1))), hash_of(second)),
            ((u16::MAX, Some(Period(9 << (37 - 18)))), hash_of(third)),
        ];
        assert_eq!(sums(&property), (expected.into(), true));
        let ends = 1 + (1 + 1) + (4 + 1);
        assert_eq!(property.len(), 3 + ends + (1 + 1 + 8) + (1 + 1 + 8) + (3 + 4 + 8));
    }

    #[test]
    fn a_compaction_that_changes_a_sum_is_repeated_and_then_counted_again() {
        let (first, second) = (dot(1), dot(2));
        let value = |dot| vec![Sibling::value(dot, "v".into(), None)];
        let old = collected(&[(b"\x00\x05aa", head(value(first), &[]))]);
        let new = collected(&[(b"\x00\x05aa", head(value(second), &[first]))]);
        let compacted = collected(&[(b"\x00\x05aa", head(value(second), &[]))]);
        let watermark: Arc<Watermark> = Arc::default();
        let factory = TableDigests::new("k.heads", watermark.clone());
        assert_eq!(factory.check(&[&new, &old], &[], false), Ok(()), "the files are not trusted yet");
        watermark.table_digests.set("k.heads", true);
        assert_eq!(factory.check(&[&new, &old], &[&compacted], false), Ok(()));
        assert!(factory.check(&[&new, &old], &[&old], false).is_err());
        assert!(factory.check(&[&new, &old], &[], false).is_err());
        assert_eq!(watermark.table_digests.take_wrong("k.heads"), [].into());
        assert_eq!(factory.check(&[&new, &old], &[], true), Ok(()));
        assert_eq!(watermark.table_digests.take_wrong("k.heads"), [5].into());
        // A compaction may drop a tombstone only once the watermark has passed it.
        let tombstone = collected(&[(b"\x00\x05aa", head(vec![Sibling::tombstone(second)], &[first]))]);
        assert!(factory.check(&[&tombstone, &old], &[], false).is_err());
        let periods = Periods::default();
        let settled = Settlement { verified: Period(1), settled: Period(1), ..Settlement::default() };
        let watermark = Arc::new(Watermark::new(periods, settled));
        watermark.table_digests.set("k.heads", true);
        let factory = TableDigests::new("k.heads", watermark);
        assert_eq!(factory.check(&[&tombstone, &old], &[], false), Ok(()));
    }

    #[test]
    fn records_can_be_dropped_once_all_of_them_is_covered() {
        let periods = Periods::default();
        let at = |period: u32| Dot { actor: Actor(1), counter: periods.watermark(Period(period)) + 1 };
        let with_clock = |dot: Dot, siblings| {
            let mut bytes = Vec::new();
            let clock = [dot].into_iter().collect();
            encode(&mut bytes, &SiblingSet::from_parts(clock, siblings), &[], |_| false);
            Some(bytes)
        };
        let property = collected(&[
            (b"\x00\x00a", with_clock(at(3), vec![Sibling::tombstone(at(3))])),
            (b"\x00\x00b", with_clock(at(7), vec![Sibling::tombstone(at(3))])),
            (b"\x00\x00c", with_clock(at(7), vec![])),
            (b"\x00\x00d", with_clock(at(3), vec![Sibling::value(at(3), "v".into(), None)])),
            (b"\x00\x00e", with_clock(at(3), vec![Sibling::value(at(3), "v".into(), Some(0))])),
        ]);
        let watermark: Arc<Watermark> = Arc::default();
        let droppable = TableDigests::new("k.heads", watermark.clone()).droppable(&property).unwrap();
        for (passed, expected) in [(3, 0), (4, 2), (7, 2), (8, 4)] {
            let passed = Period(passed);
            watermark.set(Settlement { verified: passed, settled: passed, ..Settlement::default() });
            assert_eq!(droppable(), expected, "{passed:?}");
        }
        let lasting =
            collected(&[(b"\x00\x00a", with_clock(at(3), vec![Sibling::value(at(3), "v".into(), None)]))]);
        assert!(TableDigests::new("k.heads", watermark).droppable(&lasting).is_none());
    }

    #[test]
    fn entries_without_dots_make_the_property_incomplete() {
        let whole = head(vec![Sibling::tombstone(dot(1))], &[]);
        for bad in [None, Some(b"damaged".to_vec())] {
            let (found, complete) = sums(&collected(&[(b"\x00\x00a", whole.clone()), (b"\x00\x00b", bad)]));
            assert_eq!((found, complete), ([((0, Some(Period(1))), hash_of(dot(1)))].into(), false));
        }
        let property = collected(&[(b"\x00\x00a", whole)]);
        let newer = [&[VERSION + 1], &property[1..]].concat();
        assert!(
            sums(&property).1 && !sums(&property[..property.len() - 1]).1 && !sums(&[]).1 && !sums(&newer).1
        );
        assert!(!each_sum(&property, &Ends::new(Periods { log2_millis: 12 }), |_, _, _| {}));
    }
}
