//! Salvage: reads the intact parts of a damaged file.
//!
//! Pages have checksums, entries do not. An entry is intact if all its pages are. After a damaged page
//! nothing in the data says where the next entry begins, so the search continues at the next group of the
//! ordered index.
//!
//! If the end of the file is lost, so is the section table that locates the checksums. Salvage then searches
//! for them: they begin at a multiple of 64 bytes, and must match some pages of data. The data ends before
//! the checksums. The leaves of the ordered index come after the checksums, and can be recognised by their
//! content.

use crate::data::{LINE_SUMS, PAGE};
use crate::entry::{EntryLayout, MAX_HEADER, UNIT};
use crate::index::{self, LEAF_GROUPS};
use crate::{expected, sections};
use esker_table::codec::checksum::crc32c;
use esker_table::layout::lines::{LINE, PAGE as LINES_PAGE, PAGE_LINES, paged_len};
use esker_table::layout::tail::Tail;
use esker_table::layout::window::Window;
use esker_table::{BlockSource, EachEntry, Kind, Result, Slice, TableError};
use std::ops::Range;

/// The search for the checksums tries pages from about this many places, because the first ones may be
/// damaged too.
const SAMPLES: usize = 16;

/// Calls `each` for every entry in intact pages. After a damaged page, skips entries up to the start of the
/// next group.
pub(crate) fn salvage(source: &BlockSource, each: &mut EachEntry<'_>) -> Result<()> {
    let Some(layout) = Layout::of(source)? else { return Ok(()) };
    let mut groups = groups_in(source, layout.index.clone())?.into_iter();
    let mut data = Data {
        layout,
        file: Window::new(source),
        sums: Window::new(source),
        start: 0,
        intact: Slice::default(),
    };
    let mut next = Some(0);
    while let Some(mut at) = next {
        while let Some((entry, bytes)) = data.whole_entry(at)? {
            each(entry.key(&bytes), entry.trailer, entry.value_bytes(&bytes));
            at += entry.end;
        }
        next = groups.find(|&group| group > at);
    }
    Ok(())
}

/// Reads the entries, and verifies their pages as it reads them.
struct Data<'a> {
    layout: Layout,
    file: Window<'a>,
    sums: Window<'a>,
    /// The offset of `intact`.
    start: usize,
    /// The pages that were verified last.
    intact: Slice,
}

impl Data<'_> {
    /// The entry at `at` and the bytes that it begins, if it is well-formed and all its pages are intact.
    fn whole_entry(&mut self, at: usize) -> Result<Option<(EntryLayout, Slice)>> {
        let Some(entry) = EntryLayout::decode(&self.intact_part(at, MAX_HEADER)?, 0) else { return Ok(None) };
        let bytes = self.intact_part(at, entry.end)?;
        let is_kind = !matches!(entry.trailer.kind(), None | Some(Kind::RangeDelete));
        Ok((is_kind && entry.end <= bytes.len()).then_some((entry, bytes)))
    }

    /// The `len` bytes at `at`, or those before the first damaged page or the end of the data.
    fn intact_part(&mut self, at: usize, len: usize) -> Result<Slice> {
        if at < self.start || at + len > self.start + self.intact.len() {
            self.start = at / PAGE * PAGE;
            let end = (at + len).next_multiple_of(PAGE).min(self.layout.data_len);
            let bytes = self.file.get(self.start, end.saturating_sub(self.start))?;
            let mut verified = 0;
            for (number, page) in (at / PAGE..).zip(bytes.chunks(PAGE)) {
                if sum_in(&mut self.sums, self.layout.sums, number)? != Some(crc32c(page)) {
                    break;
                }
                verified += page.len();
            }
            self.intact = bytes.slice(..verified);
        }
        let [from, to] = [at, at + len].map(|offset| (offset - self.start).min(self.intact.len()));
        Ok(self.intact.slice(from..to))
    }
}

/// What is known about a damaged file.
struct Layout {
    data_len: usize,
    /// The offset of the checksums.
    sums: usize,
    /// The ordered index is somewhere in here.
    index: Range<usize>,
}

impl Layout {
    fn of(source: &BlockSource) -> Result<Option<Layout>> {
        let tail = match Tail::read(source, &expected()) {
            Ok(tail) => tail,
            Err(TableError::Io(error)) => return Err(TableError::Io(error)),
            Err(_) => return Layout::searched(&mut Window::new(source)),
        };
        let section = |kind| {
            let section = tail.sections.get(kind)?;
            Some(usize::try_from(section.offset).ok()?..usize::try_from(section.end()).ok()?)
        };
        let (Some(data), Some(sums)) = (section(sections::DATA), section(sections::CHECKSUMS)) else {
            return Ok(None);
        };
        if data.start != 0 || data.end as u64 > source.len() {
            return Ok(None);
        }
        let index =
            section(sections::INDEX).filter(|index| index.end as u64 <= source.len()).unwrap_or_default();
        Ok(Some(Layout { data_len: data.end, sums: sums.start, index }))
    }

    /// Reconstructs the layout of a file whose footer or section table is lost, by searching for the page
    /// checksums.
    fn searched(file: &mut Window<'_>) -> Result<Option<Layout>> {
        let pages = file.file_len().div_ceil(PAGE);
        let mut firsts = (0..pages).step_by(LINE_SUMS.max(pages / SAMPLES));
        let Some(sums) = firsts.find_map(|first| find_sums(file, first).transpose()).transpose()? else {
            return Ok(None);
        };
        // If the last page is damaged, its length is unknown and does not matter.
        let data_len = end_of_data(file, sums, LINES_PAGE)?.unwrap_or(sums / PAGE * PAGE);
        let lines = sums.div_ceil(PAGE).div_ceil(LINE_SUMS);
        let behind = sums.saturating_add(paged_len(lines as u64) as usize);
        Ok(Some(Layout { data_len, sums, index: behind..file.file_len() }))
    }
}

/// Returns the offset of the checksums, if the pages from `first` on are intact enough to tell it.
fn find_sums(file: &mut Window<'_>, first: usize) -> Result<Option<usize>> {
    let pages = file.get(first * PAGE, LINE_SUMS * PAGE)?;
    let sample: Vec<u32> = pages.as_chunks::<PAGE>().0.iter().map(|page| crc32c(page)).collect();
    for at in (first * PAGE + LINE..file.file_len()).step_by(LINE) {
        // At least half of the pages must match. A single match may be chance, and some of the pages may be
        // damaged.
        let whole = sample.len().min(at / PAGE - first);
        let mut right = 0;
        for (page, &sum) in (first..).zip(&sample[..whole]) {
            right += usize::from(sum_in(file, at, page)? == Some(sum));
        }
        // In a small table, a match of the last, partial page is enough. That page may be the only one.
        let is_short = at <= LINE_SUMS * PAGE;
        if (right > 0 && 2 * right >= whole) || (is_short && end_of_data(file, at, LINE)?.is_some()) {
            return Ok(Some(at));
        }
    }
    Ok(None)
}

/// Reads the stored checksum of data page `page`, from the checksum section at offset `sums`. The section
/// itself need not be verified: if a stored checksum matches its page, both are intact.
fn sum_in(file: &mut Window<'_>, sums: usize, page: usize) -> Result<Option<u32>> {
    let line = page / LINE_SUMS;
    let at = sums + line / PAGE_LINES * LINES_PAGE + line % PAGE_LINES * LINE + page % LINE_SUMS * 4;
    Ok(file.get(at, size_of::<u32>())?.first_chunk().map(|bytes| u32::from_le_bytes(*bytes)))
}

/// Returns the end offset of the data, given that the checksums begin at `sums`. Fewer than `padding` zeros
/// lie between the two. So this function tries each possible end until the last page matches its checksum.
/// Returns `None` if the last page is damaged.
fn end_of_data(file: &mut Window<'_>, sums: usize, padding: usize) -> Result<Option<usize>> {
    let ends = sums.saturating_sub(padding) / UNIT + 1..=sums / UNIT;
    for end in ends.rev().map(|units| units * UNIT) {
        let page = (end - 1) / PAGE;
        let sum = crc32c(&file.get(page * PAGE, end - page * PAGE)?);
        if sum_in(file, sums, page)? == Some(sum) {
            return Ok(Some(end));
        }
    }
    Ok(None)
}

/// Finds the intact leaves of the ordered index in a part of the file, and returns the data offsets of their
/// groups in ascending order. `part` must start at a 64-byte line boundary.
fn groups_in(source: &BlockSource, mut part: Range<usize>) -> Result<Vec<usize>> {
    let mut file = Window::new(source);
    let mut groups = Vec::new();
    while !part.is_empty() {
        let bytes = file.get(part.start, part.len().min((PAGE_LINES + 1) * LINE))?;
        let page = page_of_lines(bytes.as_chunks().0).unwrap_or(&[]);
        groups.extend(page.iter().filter_map(locations_in).flatten().map(|at| at as usize * UNIT));
        part.start += (page.len() + 1) * LINE;
    }
    groups.sort_unstable();
    Ok(groups)
}

/// Returns the lines of the first page in `lines`, if that page is intact. A page ends at the first line that
/// holds only a checksum and zeros.
fn page_of_lines(lines: &[[u8; LINE]]) -> Option<&[[u8; LINE]]> {
    let is_last = |line: &[u8; LINE]| line[..4] != [0; 4] && line[4..].iter().all(|&byte| byte == 0);
    let count = lines.iter().take(PAGE_LINES + 1).position(is_last)?;
    let (page, last) = (&lines[..count], &lines[count]);
    (last[..4] == crc32c(page.as_flattened()).to_le_bytes()).then_some(page)
}

/// Returns the group locations in `line`, if it is a leaf of the ordered index.
///
/// A leaf has ascending locations and ends with four zero bytes. Other lines fail this test. If an inner line
/// ends with four zero bytes, all its heads are below 2^32, so every second 32-bit word is zero and the words
/// do not ascend. If a line of the hash index ends with four zero bytes, it is empty.
fn locations_in(line: &[u8; LINE]) -> Option<impl Iterator<Item = u32> + use<>> {
    let locations: [u32; LEAF_GROUPS] = std::array::from_fn(|place| index::group_in(line, place).1);
    let count = locations.iter().position(|&location| location == u32::MAX).unwrap_or(LEAF_GROUPS);
    let (groups, beyond) = locations.split_at(count);
    let is_leaf = line[LINE - 4..] == [0; 4]
        && groups.is_sorted_by(|a, b| a < b)
        && beyond.iter().all(|&location| location == u32::MAX);
    is_leaf.then(|| locations.into_iter().take(count))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::PlainFormat;
    use esker_table::footer::FOOTER_LEN;
    use esker_table::{RangeTombstone, TableFormat, Trailer, WriteOptions};

    type Entry = (Vec<u8>, u64, Vec<u8>);

    /// A table that was written, and where its parts lie.
    struct Written {
        file: Vec<u8>,
        entries: Vec<Entry>,
        /// The range of each entry in the file.
        places: Vec<Range<usize>>,
        /// The number of each entry's group.
        groups: Vec<usize>,
        sums: usize,
        /// The end of the last section that salvage needs.
        index_end: usize,
    }

    /// Entries with versions, equal heads, and some values longer than a page.
    fn entries(count: u64) -> Vec<Entry> {
        let entry = |i: u64| {
            let key = format!("key/{:03}/many have this head/{:05}", i / 100, i / 3).into_bytes();
            let kind = if i.is_multiple_of(9) { Kind::Delete } else { Kind::Put };
            let len = match i % 50 {
                0..9 => 0,
                20 if i.is_multiple_of(20) => 9000,
                more => more as usize * 3,
            };
            let value = if kind == Kind::Put { vec![i as u8; len] } else { Vec::new() };
            (key, Trailer::new(100_000 - i, kind).0, value)
        };
        (0..count).map(entry).collect()
    }

    fn write(entries: Vec<Entry>, filter_bits: u32) -> Written {
        let mut file = Vec::new();
        let options = WriteOptions::default().with_filter_bits(filter_bits);
        let mut writer = PlainFormat::new().writer(Box::new(&mut file), &options).unwrap();
        let (mut data, mut index) = (Vec::new(), index::IndexBuilder::default());
        let (mut places, mut groups) = (Vec::new(), Vec::new());
        for (key, trailer, value) in &entries {
            writer.add(key, Trailer(*trailer), value).unwrap();
            let start = data.len();
            index.add(key, (start / UNIT) as u32);
            EntryLayout::encode(key, Trailer(*trailer), value, &mut data);
            places.push(start..data.len());
            groups.push(index.groups() - 1);
        }
        let tombstone = RangeTombstone { start: b"a".to_vec(), end: b"b".to_vec(), seqno: 4 };
        writer.add_range_tombstone(&tombstone).unwrap();
        writer.finish(vec![("zeros".into(), vec![0; 500])]).unwrap();
        assert!(file.starts_with(&data));
        let tail = Tail::read(&BlockSource::from_memory(file.clone()), &expected()).unwrap();
        let section = |kind| tail.sections.get(kind).unwrap();
        let (sums, index_end) = (section(sections::CHECKSUMS).offset, section(sections::INDEX).end());
        Written { file, entries, places, groups, sums: sums as usize, index_end: index_end as usize }
    }

    impl Written {
        fn data_len(&self) -> usize {
            self.places.last().unwrap().end
        }

        /// The end of the last page's checksum.
        fn sums_end(&self) -> usize {
            self.sums + 4 * self.data_len().div_ceil(PAGE)
        }

        /// Returns the entries that salvage should recover if the bytes in `damaged` are corrupt. A damaged
        /// entry is lost, and so is the rest of its group.
        fn left_without(&self, damaged: &Range<usize>) -> Vec<Entry> {
            let mut broken = None;
            let mut left = Vec::new();
            for ((entry, place), group) in self.entries.iter().zip(&self.places).zip(&self.groups) {
                if place.start < damaged.end && damaged.start < place.end {
                    broken = Some(group);
                }
                if broken != Some(group) {
                    left.push(entry.clone());
                }
            }
            left
        }
    }

    /// Tables of many sizes: less than a page, a few pages, and more pages than there are checksums in a
    /// line.
    fn tables() -> impl Iterator<Item = Written> {
        [1, 3, 40, 100, 217, 1700]
            .into_iter()
            .flat_map(|count| [10, 0].map(|filter_bits| write(entries(count), filter_bits)))
    }

    fn salvaged(file: &[u8]) -> Vec<Entry> {
        let mut found = Vec::new();
        let source = BlockSource::from_memory(file.to_vec());
        let known = PlainFormat::new()
            .salvage(source, &mut |key, trailer, value| found.push((key.to_vec(), trailer.0, value.to_vec())))
            .unwrap();
        assert!(known);
        found
    }

    /// Returns variants of `file` in which the last `len` bytes are cut off, or overwritten in various ways.
    fn without_end(file: &[u8], len: usize) -> Vec<Vec<u8>> {
        let kept = &file[..file.len() - len];
        let overwritten = |by: &dyn Fn(usize) -> u8| [kept, &(0..len).map(by).collect::<Vec<u8>>()].concat();
        vec![
            kept.to_vec(),
            overwritten(&|_| 0),
            overwritten(&|_| 0xff),
            overwritten(&|i| (i * i / 7) as u8),
            // The footer is intact, but the parts that it points to are not.
            [&overwritten(&|_| 0x55)[..file.len() - FOOTER_LEN], &file[file.len() - FOOTER_LEN..]].concat(),
        ]
    }

    #[test]
    fn a_damaged_page_costs_what_lies_in_it_and_the_rest_of_its_group() {
        for table in tables() {
            assert!(salvaged(&table.file) == table.entries);
            for start in (0..table.data_len()).step_by(PAGE) {
                let page = start..table.data_len().min(start + PAGE);
                let left = table.left_without(&page);
                for at in [page.start, (page.start + page.end) / 2, page.end - 1] {
                    let mut bad = table.file.clone();
                    bad[at] ^= 0x10;
                    assert!(salvaged(&bad) == left, "damage at {at} of {}", bad.len());
                }
                let mut bad = table.file.clone();
                bad[page.clone()].fill(0);
                assert!(salvaged(&bad) == left, "page at {start} of {}", bad.len());
            }
        }
    }

    #[test]
    fn a_table_without_its_footer_and_its_first_half_keeps_the_second() {
        let table = write(entries(5000), 10);
        let damaged = 0..(table.data_len() / 2).next_multiple_of(PAGE);
        assert!(damaged.end > LINE_SUMS * PAGE);
        let mut bad = table.file[..table.file.len() - 1].to_vec();
        bad[damaged.clone()].fill(0);
        assert!(salvaged(&bad) == table.left_without(&damaged));
    }

    #[test]
    fn entries_on_both_sides_of_a_damaged_page_come_back() {
        let table = write(entries(1700), 10);
        let page = 10 * PAGE..11 * PAGE;
        let mut bad = table.file.clone();
        bad[page.start + 100] ^= 1;
        let found = salvaged(&bad);
        let before = table.places.iter().filter(|place| place.end <= page.start).count();
        assert!(found[..before] == table.entries[..before]);
        let behind = table.places.iter().position(|place| place.start >= page.end).unwrap();
        let group = (behind..).find(|&i| table.groups[i] != table.groups[i - 1]).unwrap();
        assert!(group < behind + 8);
        assert!(found.ends_with(&table.entries[group..]));
    }

    #[test]
    fn nothing_is_lost_with_the_end_of_the_file() {
        for table in tables() {
            let most = table.file.len() - table.index_end;
            for len in [1, 8, FOOTER_LEN, 200, most] {
                for bad in without_end(&table.file, len) {
                    assert!(salvaged(&bad) == table.entries, "{len} of {} are lost", table.file.len());
                }
            }
            // A file cut off right after the last checksum still yields all entries. Walking the entries
            // needs no index, and a checksum that matches its page needs no verification of its own.
            assert!(salvaged(&table.file[..table.sums_end()]) == table.entries);
        }
    }

    #[test]
    fn a_damaged_page_costs_no_more_if_the_end_of_the_file_is_lost_too() {
        for table in tables() {
            for start in (0..table.data_len()).step_by(PAGE) {
                let page = start..table.data_len().min(start + PAGE);
                let mut bad = table.file.clone();
                bad[(page.start + page.end) / 2] ^= 1;
                let left = table.left_without(&page);
                for bad in without_end(&bad, 200) {
                    assert!(salvaged(&bad) == left, "page at {start} of {}", table.file.len());
                }
            }
        }
    }

    #[test]
    fn an_index_is_found_behind_a_large_hash_index() {
        let table = write(entries(24_000), 10);
        // A hash index of this size is page-aligned, so zero padding precedes it.
        assert!(table.entries.len() / 3 / 6 * LINE > 16 * LINES_PAGE);
        let page = 40 * PAGE..41 * PAGE;
        let mut bad = table.file.clone();
        bad[page.start] ^= 1;
        bad.truncate(bad.len() - 200);
        assert!(salvaged(&bad) == table.left_without(&page));
    }

    #[test]
    fn damaged_checksums_cost_the_pages_that_they_are_of() {
        for table in tables() {
            for page in 0..table.data_len().div_ceil(PAGE) {
                let mut bad = table.file.clone();
                bad[table.sums + 4 * page + page % 4] ^= 1;
                let start = page * PAGE;
                let left = table.left_without(&(start..table.data_len().min(start + PAGE)));
                assert!(salvaged(&bad) == left, "checksum {page} of {}", table.file.len());
            }
        }
    }

    #[test]
    fn a_damaged_index_costs_nothing_without_other_damage() {
        for table in tables() {
            for at in (table.sums_end()..table.file.len()).step_by(37) {
                let mut bad = table.file.clone();
                bad[at] ^= 1;
                assert!(salvaged(&bad) == table.entries, "damage at {at} of {}", bad.len());
            }
        }
    }

    #[test]
    fn what_is_no_table_gives_nothing() {
        assert_eq!(salvaged(&[]), []);
        for len in [1, 63, 64, 65, 4095, 4096, 4160, 100_000] {
            for byte in [0, 1, 0xff] {
                assert_eq!(salvaged(&vec![byte; len]), []);
            }
        }
    }
}
