//! Tests of what the format `block` promises beyond the contract: verification finds every changed byte,
//! blocks end at the right places, and the memory of a reader does not grow with the data.

use esker_format_block::{BlockFormat, DictFormat};
use esker_table::codec::Compression;
use esker_table::key::{Kind, MAX_SEQNO};
use esker_table::layout::stored;
use esker_table::random::Random;
use esker_table::{
    BlockCache, BlockSource, ByteSource, CachedBlock, LookupKey, ReadOptions, Run, Slice, TableFormat,
    TableReader, Trailer, WriteOptions,
};
use std::collections::HashMap;
use std::io::{self, Write};
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Mutex};

#[derive(Clone, Default)]
struct Shared(Arc<Mutex<Vec<u8>>>);

impl Write for Shared {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.0.lock().unwrap().extend_from_slice(bytes);
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

/// A table with `keys` keys and values of `value_len` bytes.
fn table(keys: u32, value_len: usize, format: impl TableFormat, options: &WriteOptions) -> Vec<u8> {
    let out = Shared::default();
    let mut writer = format.writer(Box::new(out.clone()), options).unwrap();
    for i in 0..keys {
        let value: Vec<u8> = (0..value_len).map(|j| (i as usize * 31 + j) as u8).collect();
        writer.add(&key(i), Trailer::new(1 + u64::from(i), Kind::Put), &value).unwrap();
    }
    writer.finish(vec![("collector".into(), vec![9; 30])]).unwrap();
    std::mem::take(&mut *out.0.lock().unwrap())
}

fn key(i: u32) -> Vec<u8> {
    format!("key{i:07}").into_bytes()
}

/// A file that is read by position. Counts the bytes that are read.
struct Counted {
    bytes: Vec<u8>,
    read: AtomicU64,
}

/// A mapped file that is read by position while the tables are larger than memory.
struct Switched {
    map: Slice,
    file: Counted,
    is_larger_than_memory: AtomicBool,
}

impl ByteSource for Switched {
    fn len(&self) -> u64 {
        self.map.len() as u64
    }

    fn read(&self, offset: u64, len: usize) -> io::Result<Slice> {
        Ok(self.map.slice(offset as usize..offset as usize + len))
    }

    fn is_mapped(&self) -> bool {
        true
    }

    fn by_position(&self) -> Option<&dyn ByteSource> {
        self.is_larger_than_memory.load(Ordering::Relaxed).then_some(&self.file)
    }
}

impl ByteSource for Counted {
    fn len(&self) -> u64 {
        self.bytes.len() as u64
    }

    fn read(&self, offset: u64, len: usize) -> io::Result<Slice> {
        self.read.fetch_add(len as u64, Ordering::Relaxed);
        Ok(Slice::copy_from(&self.bytes[offset as usize..][..len]))
    }

    fn is_mapped(&self) -> bool {
        false
    }
}

/// A cache that keeps everything. It counts the calls of `wants_too`, which offers a block that is also in
/// the OS page cache.
#[derive(Default)]
struct KeepAll(Mutex<HashMap<u64, CachedBlock>>, AtomicU64);

impl BlockCache for KeepAll {
    fn get(&self, _table: u64, _offset: u64) -> Option<Slice> {
        unreachable!("this format asks for blocks in any form")
    }

    fn insert(&self, _table: u64, _offset: u64, _block: Slice) {
        unreachable!("this format inserts blocks in any form")
    }

    fn get_block(&self, _table: u64, offset: u64) -> Option<CachedBlock> {
        self.0.lock().unwrap().get(&offset).cloned()
    }

    fn insert_block(&self, _table: u64, offset: u64, block: CachedBlock) {
        self.0.lock().unwrap().insert(offset, block);
    }

    fn wants_too(&self, _table: u64, _offset: u64) -> bool {
        self.1.fetch_add(1, Ordering::Relaxed);
        true
    }
}

#[test]
fn verification_finds_every_changed_byte() {
    let tiny = WriteOptions::default().with_block_size(256).with_index_block_size(200);
    for (format, options) in [
        (BlockFormat::new(), tiny.clone()),
        (BlockFormat::new(), tiny.clone().with_compression(Compression::Lz4)),
        (BlockFormat::new(), tiny.with_fit_pages(true)),
    ] {
        // A table with gaps has many blocks. Changing each of its bytes would take too long.
        let (keys, step) = if options.fit_pages { (300, 7) } else { (100, 1) };
        let file = table(keys, 10, format, &options);
        assert_eq!(in_pages(&file).1 > 0, options.fit_pages);
        let near_gap = if options.fit_pages { 3500..4200 } else { 0..0 };
        for at in (0..file.len()).step_by(step).chain(near_gap) {
            let mut bytes = file.clone();
            bytes[at] ^= 1 << (at % 8);
            if let Ok(reader) = format.open(BlockSource::from_memory(bytes)) {
                let error = reader.verify().expect_err("a changed byte was not found");
                assert!(error.is_corruption(), "byte {at}: {error}");
            }
        }
    }
}

#[test]
fn large_values_have_a_block_to_themselves_and_versions_stay_together() {
    let out = Shared::default();
    let options = WriteOptions::default().with_block_size(1000);
    let mut writer = BlockFormat::new().writer(Box::new(out.clone()), &options).unwrap();
    writer.add(b"a", Trailer::new(1, Kind::Put), b"small").unwrap();
    writer.add(b"b", Trailer::new(1, Kind::Put), &[1; 5000]).unwrap();
    writer.add(b"c", Trailer::new(1, Kind::Put), b"small").unwrap();
    assert_eq!(writer.finish(Vec::new()).unwrap().properties.data_blocks, 3);

    let mut writer = BlockFormat::new().writer(Box::new(out), &options).unwrap();
    writer.add(b"a", Trailer::new(1, Kind::Put), &[0; 990]).unwrap();
    for seqno in (1..=20).rev() {
        writer.add(b"k", Trailer::new(seqno, Kind::Put), &[0; 100]).unwrap();
    }
    assert_eq!(writer.finish(Vec::new()).unwrap().properties.data_blocks, 2, "twenty versions are one block");
}

/// Returns the start and end offset of each data block. Requires that no user key spans two blocks.
fn blocks(file: &[u8]) -> Vec<(u64, u64)> {
    let reader = BlockFormat::new().open(BlockSource::from_memory(file)).unwrap();
    let (mut cursor, mut run) = (reader.clone().cursor(&ReadOptions::default()), esker_table::Run::new());
    let mut found = Vec::new();
    cursor.first(&mut run, usize::MAX).unwrap();
    while !run.is_empty() {
        // A run may begin inside a block, but never goes beyond its end.
        if let Some(raw) = reader.raw_block_at(run.key(0), run.trailer(0)).unwrap() {
            let start = reader.estimated_offset(&raw.first_key);
            found.push((start, start + raw.stored.len() as u64));
        }
        cursor.next(&mut run, usize::MAX).unwrap();
    }
    assert_eq!(found.len() as u64, reader.properties().data_blocks);
    found
}

/// Returns how many blocks per 1000 cross a page boundary, and the total bytes of padding between blocks.
fn in_pages(file: &[u8]) -> (usize, u64) {
    let blocks = blocks(file);
    let across = blocks.iter().filter(|(start, end)| start / 4096 != (end - 1) / 4096).count();
    (across * 1000 / blocks.len(), blocks.windows(2).map(|pair| pair[1].0 - pair[0].1).sum())
}

/// Values that compress to about half their size.
struct Values(Random);

impl Values {
    fn next(&mut self, len: usize) -> Vec<u8> {
        let mut value = vec![0; len];
        for byte in &mut value[len / 2..] {
            *byte = self.0.next_u64() as u8;
        }
        value
    }
}

/// Writes a table of 20,000 entries, whose value lengths cycle through `lengths`.
fn table_of(lengths: &[usize], options: &WriteOptions) -> Vec<u8> {
    let out = Shared::default();
    let mut writer = BlockFormat::new().writer(Box::new(out.clone()), options).unwrap();
    let mut values = Values(Random::new(1));
    for i in 0..20_000 {
        let value = values.next(lengths[i as usize % lengths.len()]);
        writer.add(&key(i), Trailer::new(1, Kind::Put), &value).unwrap();
    }
    writer.finish(Vec::new()).unwrap();
    std::mem::take(&mut *out.0.lock().unwrap())
}

#[test]
fn blocks_lie_within_pages_if_that_is_wanted() {
    let lz4 = WriteOptions::default().with_compression(Compression::Lz4);
    let in_pages_of = |lengths: &[usize], options: &WriteOptions| {
        let file = table_of(lengths, options);
        BlockFormat::new().open(BlockSource::from_memory(&file[..])).unwrap().verify().unwrap();
        let (across, gaps) = in_pages(&file);
        (across, gaps * 1000 / file.len() as u64)
    };
    let (across, gaps) = in_pages_of(&[100], &lz4);
    assert!(across > 300 && gaps == 0, "{across} across, {gaps} in gaps");
    for (lengths, options, most) in [
        (&[100][..], lz4.clone(), 20),
        (&[100], lz4.clone().with_compression(Compression::None), 20),
        (&[20, 300, 0, 70], lz4.clone(), 50),
        // A value larger than a block has a block of its own. The writer closes the previous block earlier
        // than planned, so more blocks cross a boundary.
        (&[[100; 400].as_slice(), &[9000]].concat(), lz4.clone(), 180),
    ] {
        let (across, gaps) = in_pages_of(lengths, &options.with_fit_pages(true));
        assert!(across < most && gaps < 60, "{} lengths: {across} across, {gaps} in gaps", lengths.len());
    }
}

/// A block that lies within a page in its old table may cross a boundary in the new one. The writer then
/// refuses to copy it, and gets its entries one by one.
#[test]
fn what_is_copied_lies_within_pages() {
    let lz4 = WriteOptions::default().with_compression(Compression::Lz4);
    let fit_pages = lz4.clone().with_fit_pages(true);
    for (from, min_copied) in [(lz4, 100), (fit_pages.clone(), 600)] {
        let source = table_of(&[100], &from);
        let reader = BlockFormat::new().open(BlockSource::from_memory(&source[..])).unwrap();
        let out = Shared::default();
        let mut writer = BlockFormat::new().writer(Box::new(out.clone()), &fit_pages).unwrap();
        let (mut values, mut copied, mut i) = (Values(Random::new(1)), 0, 0);
        while i < 20_000 {
            let value = values.next(100);
            let trailer = Trailer::new(1, Kind::Put);
            // The first entry is not copied, so all blocks move to other offsets.
            let raw = reader.raw_block_at(&key(i), trailer).unwrap().filter(|_| i > 0);
            match raw.filter(|raw| writer.add_raw_block(raw).unwrap()) {
                Some(raw) => {
                    (1..raw.counts.entries).for_each(|_| drop(values.next(100)));
                    (i, copied) = (i + raw.counts.entries as u32, copied + 1);
                }
                None => {
                    writer.add(&key(i), trailer, &value).unwrap();
                    i += 1;
                }
            }
        }
        writer.finish(Vec::new()).unwrap();
        let file = std::mem::take(&mut *out.0.lock().unwrap());
        let reader = BlockFormat::new().open(BlockSource::from_memory(&file[..])).unwrap();
        reader.verify().unwrap();
        assert_eq!(reader.properties().entries, 20_000);
        assert!(copied >= min_copied, "{copied} blocks were copied");
        let most = blocks(&source).len() * 5 / 4;
        assert!(blocks(&file).len() <= most, "{} blocks", blocks(&file).len());
        let (across, _) = in_pages(&file);
        assert!(across < 50, "{across} across");
    }
}

#[test]
fn the_end_of_a_long_common_prefix_makes_no_large_block() {
    for block_size in [4096, 64 << 10] {
        let out = Shared::default();
        let options = WriteOptions::default().with_block_size(block_size);
        let mut writer = BlockFormat::new().writer(Box::new(out.clone()), &options).unwrap();
        for group in 0..4 {
            // These keys take only a few KiB, because of their long common prefix. If the next key, which
            // lacks the prefix, joined the block, they would take hundreds of KiB.
            for i in 0..300 {
                let key = format!("{group}{}{i:05}", "p".repeat(2000));
                writer.add(key.as_bytes(), Trailer::new(1, Kind::Put), b"v").unwrap();
            }
            writer.add(format!("{group}q").as_bytes(), Trailer::new(1, Kind::Put), b"v").unwrap();
        }
        writer.finish(Vec::new()).unwrap();
        let file = std::mem::take(&mut *out.0.lock().unwrap());
        let lengths: Vec<usize> = blocks(&file).iter().map(|(start, end)| (end - start) as usize).collect();
        let longest = lengths.iter().max().unwrap();
        assert!(*longest <= block_size * 3, "a block of {longest} bytes where {block_size} were wanted");
        assert!(lengths.len() < 40, "{} blocks for so little", lengths.len());
    }
}

#[test]
fn a_block_holds_no_more_of_its_keys_than_a_reader_can_bear() {
    let out = Shared::default();
    let options = WriteOptions::default().with_block_size(1 << 20).with_filter_bits(0);
    let mut writer = BlockFormat::new().writer(Box::new(out.clone()), &options).unwrap();
    for i in 0..1500 {
        let key = format!("{}{i:05}", "p".repeat(2000));
        writer.add(key.as_bytes(), Trailer::new(1, Kind::Put), b"").unwrap();
    }
    let blocks = writer.finish(Vec::new()).unwrap().properties.data_blocks;
    assert_eq!(blocks, 3, "3 MB of keys, of which each block holds 1 MiB");
}

#[test]
fn positioned_reads_hold_little_and_read_little() {
    let file = table(200_000, 20, BlockFormat::new(), &WriteOptions::default());
    let source = Arc::new(Counted { bytes: file, read: AtomicU64::new(0) });
    let cache = Arc::new(KeepAll::default());
    let reader = BlockFormat::new().open(BlockSource::with_cache(source.clone(), cache, 1)).unwrap();
    assert!(reader.heap_bytes() < 16 << 10, "a reader holds {} bytes", reader.heap_bytes());
    let opened = source.read.swap(0, Ordering::Relaxed);
    assert!(opened <= 16 << 10, "opening reads {opened} bytes");
    let wanted = key(77_777);
    let lookup = LookupKey::new(&wanted, MAX_SEQNO);
    assert!(reader.get(&lookup, &ReadOptions::default()).unwrap().is_some());
    let first = source.read.swap(0, Ordering::Relaxed);
    assert!(
        first <= 3 * 4200,
        "a lookup reads a filter page, a partition and a block, but {first} bytes were read"
    );
    assert!(reader.get(&lookup, &ReadOptions::default()).unwrap().is_some());
    assert_eq!(source.read.load(Ordering::Relaxed), 0, "the second time everything is cached");
}

/// An open table, its file and its cache. The test can switch the file's "larger than memory" mode on and
/// off.
struct Opened {
    source: Arc<Switched>,
    cache: Arc<KeepAll>,
    reader: Arc<dyn TableReader>,
}

impl Opened {
    fn new(file: Vec<u8>, format: BlockFormat) -> Opened {
        let source = Arc::new(Switched {
            map: Slice::copy_from(&file),
            file: Counted { bytes: file, read: AtomicU64::new(0) },
            is_larger_than_memory: AtomicBool::new(true),
        });
        let cache = Arc::new(KeepAll::default());
        let reader = format.open(BlockSource::with_cache(source.clone(), cache.clone(), 1)).unwrap();
        Opened { source, cache, reader }
    }

    fn value(&self, key: &[u8]) -> Slice {
        let lookup = LookupKey::new(key, MAX_SEQNO);
        self.reader.get(&lookup, &ReadOptions::default()).unwrap().unwrap().value
    }

    fn scanned(&self, key: &[u8]) -> Slice {
        let mut run = Run::new();
        let mut cursor = self.reader.clone().cursor(&ReadOptions::default());
        cursor.seek(key, Trailer::FIRST, &mut run, 1).unwrap();
        assert_eq!(run.key(0), key);
        run.value_slice(0)
    }

    /// The number of cached blocks, and how many of them are compressed.
    fn kept(&self) -> (usize, usize) {
        let cache = self.cache.0.lock().unwrap();
        (cache.len(), cache.values().filter(|block| matches!(block, CachedBlock::Compressed(_))).count())
    }
}

#[test]
fn where_memory_is_small_compressed_blocks_are_kept_as_they_are_stored() {
    let plain = WriteOptions::default().with_compression(Compression::None);
    let lz4 = WriteOptions::default().with_compression(Compression::Lz4);
    // Two data blocks, a partition of the index for each, and a page of the filter.
    const KEPT: usize = 5;
    for (options, stored) in [(lz4, 2), (plain, 0)] {
        let opened = Opened::new(table(20_000, 100, BlockFormat::new(), &options), BlockFormat::new());
        let larger = |yes| opened.source.is_larger_than_memory.store(yes, Ordering::Relaxed);
        let (found, seen) = (opened.value(&key(7_777)), opened.scanned(&key(12_345)));
        assert!(found.len() == 100 && seen.len() == 100);
        assert_eq!(opened.kept(), (KEPT, stored));
        assert_eq!(opened.cache.1.load(Ordering::Relaxed), 2, "what the system holds too is offered as that");
        let read = opened.source.file.read.load(Ordering::Relaxed);
        assert!(read > 0);
        for _ in 0..2 {
            assert_eq!(
                [opened.value(&key(7_777)), opened.scanned(&key(7_777))],
                [found.clone(), found.clone()]
            );
            assert_eq!(
                [opened.value(&key(12_345)), opened.scanned(&key(12_345))],
                [seen.clone(), seen.clone()]
            );
            assert_eq!(opened.source.file.read.load(Ordering::Relaxed), read, "everything is cached");
            // The tables fit into memory again, so decoded blocks replace the compressed ones.
            larger(false);
        }
        assert_eq!(opened.kept(), (KEPT, 0));
        larger(true);
        assert_eq!([opened.value(&key(7_777)), opened.scanned(&key(12_345))], [found, seen]);
        assert_eq!((opened.kept(), opened.source.file.read.load(Ordering::Relaxed)), ((KEPT, 0), read));
    }
}

#[test]
fn a_newer_version_or_feature_is_refused_in_words() {
    let file = table(10, 10, BlockFormat::new(), &WriteOptions::default());
    let refused = |change: &dyn Fn(&mut esker_table::footer::Footer)| {
        let mut footer = esker_table::footer::Footer::decode(&file, file.len() as u64).unwrap();
        change(&mut footer);
        let bytes = [&file[..file.len() - 64], &footer.encode()[..]].concat();
        match BlockFormat::new().open(BlockSource::from_memory(bytes)) {
            Err(error) => error.to_string(),
            Ok(reader) => format!("opened, read-only: {}", reader.properties().read_only),
        }
    };
    let newer = refused(&|footer| footer.version = 3);
    assert!(
        newer.starts_with("unsupported: version 3") && newer.ends_with("open it with a newer Esker"),
        "{newer}"
    );
    assert!(refused(&|footer| footer.features.incompatible |= 1 << 31).starts_with("unsupported"));
    assert_eq!(refused(&|footer| footer.features.read_only_compatible = 4), "opened, read-only: true");
    assert_eq!(refused(&|footer| footer.features.compatible = 4), "opened, read-only: false");
}

#[test]
fn a_delete_has_no_value() {
    let options = WriteOptions::default();
    let mut writer = BlockFormat::new().writer(Box::new(Shared::default()), &options).unwrap();
    let refused = writer.add(b"k", Trailer::new(2, Kind::Delete), b"v").unwrap_err();
    assert!(matches!(refused, esker_table::TableError::Invalid { .. }), "{refused}");
    writer.add(b"k", Trailer::new(2, Kind::Delete), b"").unwrap();
    assert_eq!(writer.finish(Vec::new()).unwrap().properties.entries, 1);
}

/// Blocks of older tables may have a hash index.
#[test]
fn tables_whose_blocks_have_a_hash_index_are_read() {
    const KEYS: u32 = 1000;
    let (format, options) = (BlockFormat::new(), ReadOptions::default());
    let file = table(KEYS, 9, format, &WriteOptions::default());
    let without = format.open(BlockSource::from_memory(file)).unwrap();
    for compression in [Compression::None, Compression::Lz4] {
        let out = Shared::default();
        let write_options = WriteOptions::default().with_compression(compression);
        let mut writer = format.writer(Box::new(out.clone()), &write_options).unwrap();
        let mut next = 0;
        while next < KEYS {
            let mut raw = without.raw_block_at(&key(next), Trailer::FIRST).unwrap().unwrap();
            let body = &raw.stored[..raw.stored.len() - stored::FRAME];
            // The hash index lies before the common prefix and the values. These keys have no tails.
            let prefix_len = usize::from(u16::from_le_bytes([body[4], body[5]]));
            let at = body.len() - prefix_len - raw.counts.entries as usize * 9;
            let mut older = [&body[..at], &[0xab; 81], &body[at..]].concat();
            older[28..30].copy_from_slice(&81u16.to_le_bytes());
            let mut sealed = Vec::new();
            stored::seal_as(&older, stored::Storage::Whole(compression), true, &mut sealed);
            raw.stored = Slice::from(sealed);
            assert!(writer.add_raw_block(&raw).unwrap());
            next += raw.counts.entries as u32;
        }
        writer.finish(Vec::new()).unwrap();
        let file = std::mem::take(&mut *out.0.lock().unwrap());
        let reader = format.open(BlockSource::from_memory(file)).unwrap();
        reader.verify().unwrap();
        let value = |reader: &Arc<dyn TableReader>, i: u32| {
            reader.get(&LookupKey::new(&key(i), MAX_SEQNO), &options).unwrap().unwrap().value
        };
        let (mut cursor, mut run, mut seen) = (reader.clone().cursor(&options), Run::new(), 0);
        cursor.first(&mut run, 64).unwrap();
        while !run.is_empty() {
            for i in 0..run.len() {
                let expected = value(&without, seen);
                assert_eq!((run.key(i), run.value(i)), (&key(seen)[..], &expected[..]));
                assert_eq!(value(&reader, seen), expected);
                seen += 1;
            }
            cursor.next(&mut run, 64).unwrap();
        }
        assert_eq!(seen, KEYS);
    }
}

#[test]
fn a_malformed_block_behind_a_right_checksum_is_an_error_and_never_a_panic() {
    change_each_byte_of_a_block(BlockFormat::new(), 5);
    change_each_byte_of_a_block(DictFormat::new(), 80);
}

fn change_each_byte_of_a_block(format: impl TableFormat + Copy, value_len: usize) {
    let options = WriteOptions::default().with_block_size(60 * value_len).with_index_block_size(200);
    let file = table(60, value_len, format, &options);
    let first = format.open(BlockSource::from_memory(file.clone())).unwrap();
    let len = first.raw_block_at(&key(0), Trailer::FIRST).unwrap().unwrap().stored.len();
    for at in 0..len - 4 {
        for value in [0, 1, 0x80, 0xff] {
            let mut bytes = file.clone();
            bytes[at] = value;
            let crc = esker_table::codec::checksum::crc32c(&bytes[..len - 4]);
            bytes[len - 4..len].copy_from_slice(&crc.to_le_bytes());
            read_all(format, bytes);
        }
    }
}

/// Reads everything that can be read. Errors are fine, panics are not.
fn read_all(format: impl TableFormat, bytes: Vec<u8>) {
    let Ok(reader) = format.open(BlockSource::from_memory(bytes)) else { return };
    let options = ReadOptions::default();
    let mut cursor = reader.clone().cursor(&options);
    let mut run = esker_table::Run::new();
    let mut step = cursor.first(&mut run, 7);
    while step.is_ok() && !run.is_empty() {
        step = cursor.next(&mut run, 7);
    }
    let mut step = cursor.last(&mut run, 7);
    while step.is_ok() && !run.is_empty() {
        step = cursor.prev(&mut run, 7);
    }
    for i in 0..60 {
        let _ = reader.get(&LookupKey::new(&key(i), MAX_SEQNO), &options);
        let _ = cursor.seek(&key(i), Trailer::FIRST, &mut run, 3);
        let _ = cursor.seek_before(&key(i), Trailer::FIRST, &mut run, 3);
    }
    cursor.allow_coded_values();
    for i in 0..60 {
        cursor.announce(&key(i), Trailer::FIRST);
        let _ = cursor.seek(&key(i), Trailer::FIRST, &mut run, 3);
        (0..run.len()).for_each(|entry| drop(run.decode(entry)));
    }
    let _ = reader.verify();
    let _ = reader.raw_block_at(&key(0), Trailer::FIRST);
}

#[test]
fn short_values_take_little_more_space_in_dict_than_in_block() {
    let size = |format: &dyn TableFormat, value_len| {
        let (out, mut random) = (Shared::default(), Random::new(1));
        let options = WriteOptions::default().with_compression(Compression::Lz4);
        let mut writer = format.writer(Box::new(out.clone()), &options).unwrap();
        for i in 0..30_000u64 {
            let value = format!(r#"{{"id":{},"state":"open"}},"#, random.index(100_000)).repeat(3);
            let trailer = Trailer::new(1 + i, Kind::Put);
            writer.add(&i.to_be_bytes(), trailer, &value.as_bytes()[..value_len]).unwrap();
        }
        writer.finish(Vec::new()).unwrap();
        out.0.lock().unwrap().len() as f64
    };
    for value_len in [0, 8, 16, 30, 60] {
        let ratio = size(&DictFormat::new(), value_len) / size(&BlockFormat::new(), value_len);
        assert!(ratio < 1.2, "values of {value_len} bytes: {ratio}");
    }
}
