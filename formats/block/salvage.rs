//! Salvage: finds the intact data blocks of a damaged file, without its index.
//!
//! A stored block does not contain its own length. The index has the lengths, but the index may be lost.
//! However, every block ends with its checksum. So the search extends a running checksum byte by byte, until
//! the next four bytes match it. The next block starts directly after that, or after a gap of zeros. After a
//! damaged block, the search goes on at the next byte where a block [may start](crate::block_starts).

use crate::block_starts::{BlockStarts, SEARCH_LIMIT, crc_with};
use crate::codec::Decoder;
use crate::dict::has_rows;
use crate::handle::Handle;
use esker_table::layout::gap;
use esker_table::layout::stored::{self, FRAME, Flags};
use esker_table::layout::window::Window;
use esker_table::{BlockSource, EachEntry, Kind, Result, Slice, TableError, Trailer};

/// At the start of the file and after an intact block, the search looks for the end of the next block within
/// this many bytes. No data block is longer.
const EXPECTED_LIMIT: usize = 80 << 20;

/// Limits the work of a search. It gives up after checksumming `BUDGET.0 × file length + BUDGET.1` bytes.
const BUDGET: (u64, u64) = (64, 1 << 30);

/// The data blocks of a format.
#[derive(Clone, Copy)]
pub(crate) struct DataBlocks {
    pub(crate) decoder: Decoder,
    /// Whether the format has tables of version 1, whose data blocks are not [marked](Flags::has_entries).
    pub(crate) may_be_unmarked: bool,
}

/// Calls `each` for every entry of every intact data block.
pub(crate) fn salvage(source: &BlockSource, blocks: DataBlocks, each: &mut EachEntry<'_>) -> Result<()> {
    let file = &mut Window::new(source);
    let mut budget = source.len().saturating_mul(BUDGET.0).saturating_add(BUDGET.1);
    let (mut at, mut gap, mut limit) = (0, 0, EXPECTED_LIMIT);
    let mut starts = BlockStarts::default();
    while at + FRAME < file.file_len() && budget > 0 {
        let start = at + gap;
        match stored_len(file, start, limit, &mut budget)? {
            Some(len) if entries(source, blocks, file.get(start, len)?, start as u64, each)? => {
                at = start + len;
                gap = gap_len(&file.get(at, gap::after(at as u64))?, at);
                limit = EXPECTED_LIMIT;
            }
            // The zeros may have been the start of a block.
            _ if gap > 0 => gap = 0,
            _ => {
                at = starts.after(file, at)?;
                limit = SEARCH_LIMIT;
            }
        }
    }
    Ok(())
}

/// Returns the length of the zero padding at the start of `bytes`, or 0 if there is none. `at` is the file
/// offset of `bytes`.
fn gap_len(bytes: &[u8], at: usize) -> usize {
    let len = gap::after(at as u64);
    let zeros = bytes.iter().take(len).take_while(|&&byte| byte == 0).count();
    if zeros == len { len } else { 0 }
}

/// The length of the stored block at the offset `at`, if there is one.
fn stored_len(file: &mut Window<'_>, at: usize, limit: usize, budget: &mut u64) -> Result<Option<usize>> {
    let limit = limit.min(file.file_len() - at);
    let mut crc = !0u32;
    for done in (0..limit).step_by(SEARCH_LIMIT) {
        let bytes = file.get(at + done, SEARCH_LIMIT + FRAME)?;
        for (i, &byte) in bytes.iter().enumerate().take(SEARCH_LIMIT.min(limit - done)) {
            crc = crc_with(crc, byte);
            if Flags(byte).are_valid() {
                let stored = bytes[i + 1..].first_chunk().map(|end| u32::from_le_bytes(*end));
                if stored.is_none_or(|stored| stored == !crc) {
                    *budget = budget.saturating_sub((done + i) as u64 + 1);
                    return Ok(stored.map(|_| done + i + FRAME));
                }
            }
        }
    }
    *budget = budget.saturating_sub(limit as u64);
    Ok(None)
}

/// Calls `each` for every entry of the `block` at the offset `at`, if it is a data block. Returns whether it
/// is a valid block of any kind.
fn entries(
    source: &BlockSource,
    blocks: DataBlocks,
    block: Slice,
    at: u64,
    each: &mut EachEntry<'_>,
) -> Result<bool> {
    let Some(flags) = Flags::of(&block) else { return Ok(false) };
    let body = match stored::body(block, at) {
        Ok(body) => body,
        // There was no memory for it.
        Err(error @ TableError::Io(_)) => return Err(error),
        Err(_) => return Ok(false),
    };
    if !flags.has_entries() && (flags.is_in_pieces() || !blocks.may_be_unmarked) {
        return Ok(true);
    }
    let mut found = Vec::new();
    let mut keep = |key: &[u8], trailer, value: &[u8]| {
        found.push((key.to_vec(), trailer, value.to_vec()));
        Ok(())
    };
    if (blocks.decoder.each_entry)(&body, at, &mut keep).is_err() {
        // An intact block that is not a data block, for example the properties.
        return Ok(true);
    }
    let is_entry = |trailer: Trailer| trailer.kind().is_some_and(Kind::is_in_tables);
    if (flags.has_entries() || has_rows(&body) || !is_index(&found, source))
        && found.iter().all(|(_, trailer, _)| is_entry(*trailer))
    {
        found.iter().for_each(|(key, trailer, value)| each(key, *trailer, value));
    }
    Ok(true)
}

/// Returns whether the entries `found` of an unmarked block are those of an index. It has the layout of a
/// data block, so this needs a heuristic.
///
/// In an index block, all values are handles, and most keys have `Trailer::FIRST`, which no real entry has.
/// But a separator between two versions of one key has a real trailer, and an index partition may hold only
/// such separators. So a block also counts as an index if its handles ascend and at least one points to an
/// intact block.
fn is_index(found: &[(Vec<u8>, Trailer, Vec<u8>)], source: &BlockSource) -> bool {
    let handles: Option<Vec<Handle>> = found.iter().map(|(_, _, value)| Handle::decode(value)).collect();
    let is_block = |handle: &Handle| {
        let len = usize::try_from(handle.end() - handle.offset).ok().filter(|&len| len <= EXPECTED_LIMIT);
        let stored = len.and_then(|len| source.read(handle.offset, len).ok());
        stored.is_some_and(|stored| stored::check(&stored, handle.offset).is_ok())
    };
    handles.is_some_and(|handles| {
        found.iter().any(|(_, trailer, _)| *trailer == Trailer::FIRST)
            || handles.is_sorted_by(|a, b| a.end() <= b.offset) && handles.iter().any(is_block)
    })
}

#[cfg(test)]
mod tests {
    use super::SEARCH_LIMIT;
    use crate::BlockFormat;
    use esker_table::codec::Compression;
    use esker_table::codec::checksum::crc32c;
    use esker_table::{BlockSource, Kind, TableFormat, Trailer, WriteOptions};

    const KINDS: [(Compression, bool); 4] = [
        (Compression::None, false),
        (Compression::Lz4, false),
        (Compression::None, true),
        (Compression::Lz4, true),
    ];

    type Entry = (Vec<u8>, u64, Vec<u8>);

    fn table(compression: Compression, fit_pages: bool) -> (Vec<u8>, Vec<Entry>) {
        let mut bytes = Vec::new();
        let options = WriteOptions::default()
            .with_block_size(512)
            .with_index_block_size(256)
            .with_compression(compression)
            .with_fit_pages(fit_pages);
        let mut writer = BlockFormat::new().writer(Box::new(&mut bytes), &options).unwrap();
        let mut entries = Vec::new();
        for i in 0..500u64 {
            let (key, value) = (format!("key{:05}", i / 3).into_bytes(), vec![i as u8; 20 + i as usize % 7]);
            let trailer = Trailer::new(1000 - i, if i % 9 == 0 { Kind::Delete } else { Kind::Put });
            let value = if i % 9 == 0 { Vec::new() } else { value };
            writer.add(&key, trailer, &value).unwrap();
            entries.push((key, trailer.0, value));
        }
        writer.finish(Vec::new()).unwrap();
        (bytes, entries)
    }

    fn salvage(bytes: &[u8]) -> Vec<Entry> {
        let mut found = Vec::new();
        let source = BlockSource::from_memory(bytes.to_vec());
        let known = BlockFormat::new()
            .salvage(source, &mut |key, trailer, value| found.push((key.to_vec(), trailer.0, value.to_vec())))
            .unwrap();
        assert!(known);
        found
    }

    #[test]
    fn everything_is_found_without_index_and_footer() {
        for (compression, fit_pages) in KINDS {
            let (bytes, entries) = table(compression, fit_pages);
            assert_eq!(salvage(&bytes), entries);
            assert_eq!(salvage(&bytes[..bytes.len() - 70]), entries);
            for cut in (0..bytes.len()).step_by(997) {
                let found = salvage(&bytes[..cut]);
                assert_eq!(found, entries[..found.len()], "cut at {cut}");
            }
        }
    }

    /// Trying each of these bytes as the start of a block would use up the budget.
    #[test]
    fn the_blocks_behind_much_damage_are_found() {
        let (bytes, entries) = table(Compression::Lz4, false);
        for len in [1, SEARCH_LIMIT - 1, SEARCH_LIMIT, SEARCH_LIMIT + 1, 5 * SEARCH_LIMIT + 7] {
            let noise = Vec::from_iter((0..len).map(|at| crc32c(&at.to_le_bytes()) as u8));
            for damage in [noise, vec![0; len]] {
                assert!(salvage(&[&damage[..], &bytes].concat()) == entries, "after {len} bytes");
            }
        }
    }

    /// If one key has many versions, some index partitions hold only separators whose trailers look like
    /// those of data entries.
    #[test]
    fn the_index_of_many_versions_is_not_taken_for_data() {
        let options = WriteOptions::default().with_block_size(512).with_index_block_size(256);
        let mut bytes = Vec::new();
        let mut writer = BlockFormat::new().writer(Box::new(&mut bytes), &options).unwrap();
        let entries: Vec<Entry> =
            (0..3000).map(|i| (b"key".to_vec(), Trailer::new(5000 - i, Kind::Put).0, vec![7; 16])).collect();
        entries.iter().for_each(|(key, trailer, value)| writer.add(key, Trailer(*trailer), value).unwrap());
        writer.finish(Vec::new()).unwrap();
        assert_eq!(salvage(&bytes), entries);
    }

    /// A block may begin with a zero right after a block that ends near the end of a page.
    #[test]
    fn what_begins_with_a_zero_is_no_gap() {
        let options = WriteOptions::default().with_block_size(3000);
        for len in 4000..4090 {
            let mut bytes = Vec::new();
            let mut writer = BlockFormat::new().writer(Box::new(&mut bytes), &options).unwrap();
            writer.add(b"a", Trailer::new(1, Kind::Put), &vec![7; len]).unwrap();
            for i in 0..256 {
                writer.add(b"b", Trailer::new(500 - i, Kind::Delete), b"").unwrap();
            }
            writer.finish(Vec::new()).unwrap();
            assert_eq!(salvage(&bytes).len(), 257, "{len}");
        }
    }

    #[test]
    fn a_damaged_gap_costs_nothing() {
        let (bytes, entries) = table(Compression::None, true);
        let gaps: Vec<usize> = (4096..bytes.len())
            .step_by(4096)
            .filter(|page| bytes[page - 4..*page] == [0; 4])
            .flat_map(|page| page - 4..page)
            .collect();
        let reader = BlockFormat::new().open(BlockSource::from_memory(bytes.clone())).unwrap();
        let data = reader.estimated_offset(b"z") as usize;
        let gaps: Vec<usize> = gaps.into_iter().filter(|at| *at < data).collect();
        assert!(gaps.len() >= 8, "{gaps:?}");
        for at in gaps {
            let mut bad = bytes.clone();
            bad[at] = 1;
            assert_eq!(salvage(&bad), entries, "{at}");
        }
    }

    #[test]
    fn a_flip_costs_one_block() {
        for (compression, fit_pages) in KINDS {
            let (bytes, entries) = table(compression, fit_pages);
            for at in (0..bytes.len()).step_by(331) {
                let mut bad = bytes.clone();
                bad[at] ^= 1;
                let found = salvage(&bad);
                assert!(found.iter().all(|entry| entries.contains(entry)), "flip at {at}");
                assert!(found.len() + 60 > entries.len(), "flip at {at}: {} found", found.len());
            }
        }
    }
}
