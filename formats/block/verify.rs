//! Verification and description of a whole table.

use crate::codec::Decoder;
use crate::index_walk::IndexWalk;
use crate::loader::Access;
use crate::reader::BlockTable;
use crate::sections;
use esker_table::key::{MAX_KEY_LEN, filter_hash};
use esker_table::layout::entries::Entries;
use esker_table::layout::gap;
use esker_table::layout::readahead::Readahead;
use esker_table::layout::sections::Section;
use esker_table::layout::tail::{self, check_tiling, read_section};
use esker_table::{ReadOptions, Result, Slice, TableError, Verify};

/// Verifies every meaningful byte of the table. See [`esker_table::TableReader::verify`].
pub(crate) fn verify(table: &BlockTable) -> Result<()> {
    let is_filter = |kind| kind == sections::FILTER || kind == sections::PAGED_FILTER;
    check_tiling(table.source(), &table.sections, is_filter)?;
    for kind in [sections::ROOT, sections::PROPERTIES, sections::TOMBSTONES] {
        table.sections.get(kind).map(|section| read_section(table.source(), &section)).transpose()?;
    }
    let filter = table.filter.map(|filter| filter.load(table.source())).transpose()?;
    let is_known = |hash| filter.as_ref().is_none_or(|filter| filter.may_contain(hash));
    let mut entries = Entries::default();
    let data = table.sections.get(sections::DATA).unwrap_or_default();
    let end = if data.len > 0 { walk_blocks(table, &is_known, &mut entries)? } else { 0 };
    if end != data.end() || entries.counts.data_blocks != data.extra & !sections::SOME_COMPRESSED {
        return Err(TableError::corruption(end, "the data blocks do not fill their section"));
    }
    check_partitions(table)?;
    let ranges = table.sections.get(sections::TOMBSTONES);
    let section = table.sections.get(sections::PROPERTIES).unwrap_or_default();
    entries.verify_properties(table.source(), ranges, &section, &table.properties)
}

/// Checks the checksums of the index partitions, and that they fill their section. Their content is checked
/// during the walk over the data blocks.
fn check_partitions(table: &BlockTable) -> Result<()> {
    let Some(section) = table.sections.get(sections::PARTITIONS) else { return Ok(()) };
    let Some(root) = table.root()? else { return Ok(()) };
    let mut end = section.offset;
    for i in 0..root.len() {
        let handle = crate::index::handle_at(&root, i, section.offset)?;
        if handle.offset != end {
            return Err(TableError::corruption(handle.offset, "index partitions overlap or leave a hole"));
        }
        table.loader.verified_body(handle, Access::Single)?;
        end = handle.end();
    }
    if end != section.end() || root.len() as u64 != section.extra {
        return Err(TableError::corruption(end, "the index partitions do not fill their section"));
    }
    Ok(())
}

/// Checks all data blocks and counts them in `entries`. Returns where they end. `is_known` asks the filter
/// for a hash.
fn walk_blocks(table: &BlockTable, is_known: &dyn Fn(u64) -> bool, entries: &mut Entries) -> Result<u64> {
    let options = ReadOptions::default().with_verify(Verify::Always).with_fill_cache(false);
    let mut walk = IndexWalk::new();
    let mut ahead = Readahead::new(table.loader.data_end());
    let mut end = 0;
    let mut next = walk.first(table, &options)?;
    while let Some(handle) = next {
        let bad = |what: &str| TableError::corruption(handle.offset, what);
        gap::check(table.source(), end, handle.offset)?;
        if u64::from(handle.ordinal) != entries.counts.data_blocks {
            return Err(bad("a data block has another's number"));
        }
        let (separator, separator_trailer) = walk.separator()?;
        let body = table.loader.verified_body(handle, Access::Sequential(&mut ahead))?;
        let is_above_earlier = entries.are_before(&separator, separator_trailer);
        check_entries(table.decoder, &body, is_known, entries, handle.offset)?;
        if !is_above_earlier || (table.decoder.search)(&body, &separator, separator_trailer) != Some(0) {
            return Err(bad("the index's separator is not between the blocks"));
        }
        entries.counts.data_blocks += 1;
        entries.counts.data_bytes += u64::from(handle.len);
        end = handle.end();
        next = walk.next(table, &options)?;
    }
    Ok(end)
}

fn check_entries(
    decoder: Decoder,
    body: &Slice,
    is_known: &dyn Fn(u64) -> bool,
    entries: &mut Entries,
    at: u64,
) -> Result<()> {
    let before = entries.counts.entries;
    (decoder.each_entry)(body, at, &mut |user_key, trailer, value| {
        let i = entries.counts.entries - before;
        let bad = |what: &str| Err(TableError::corruption(at, format!("entry {i} of a block: {what}")));
        if !entries.are_before(user_key, trailer) {
            return bad("it is not above the one before");
        }
        if user_key.len() > MAX_KEY_LEN {
            return bad("its key is too long");
        }
        let new_key = entries.is_new_key(user_key);
        if new_key && !is_known(filter_hash(user_key)) {
            return bad("the filter does not know its key");
        }
        entries.add(user_key, trailer, value, new_key);
        Ok(())
    })
}

/// Describes each part of the file in one line.
pub(crate) fn describe(table: &BlockTable, line: &mut dyn FnMut(String)) {
    let what = |section: &Section| {
        let Section { kind, extra, .. } = *section;
        Some(match kind {
            sections::DATA => {
                let compressed =
                    if extra & sections::SOME_COMPRESSED != 0 { ", some compressed" } else { "" };
                format!("{} data blocks{compressed}", extra & !sections::SOME_COMPRESSED)
            }
            sections::PARTITIONS => format!("{extra} index partitions"),
            sections::FILTER | sections::PAGED_FILTER => {
                format!("Bloom filter: {} lines of 64 bytes, {} probes", extra as u32, extra >> 32)
            }
            sections::TOMBSTONES => format!("{} range tombstones", table.properties.range_tombstones),
            sections::ROOT => format!("index root, {extra} level{}", if extra == 1 { "" } else { "s" }),
            sections::PROPERTIES => format!("properties: {}", table.properties.summary()),
            _ => return None,
        })
    };
    tail::describe(table.source(), &table.sections, (table.name, &table.footer), what, line);
}
