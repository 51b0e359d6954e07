//! The fuzz targets as plain functions of arbitrary bytes. They panic if they find an error.
//! `fuzz/fuzz_targets` calls them, and so does a test with the seed corpus in `fuzz/seeds`.

mod backups;
mod segments;

pub use backups::{archived_log, backup_catalog, sample_catalog, sample_commits};
pub use segments::segment_table;

use crate::bytes::Bytes;
use crate::op::Case;
use crate::tampering;
use esker::env::Env;
use esker::options::Recovery;
use esker::testing::{self, Header, SimEnv};
use esker_format_block::{BlockFormat, DictFormat};
use esker_format_leveldb::LevelDbFormat;
use esker_format_leveldb::family::{BlockBuilder, masked_crc};
use esker_format_plain::PlainFormat;
use esker_format_rocksdb::RocksDbFormat;
use esker_table::codec::Compression;
use esker_table::codec::checksum::crc32c;
use esker_table::layout::stored;
use esker_table::{
    BlockSource, ByteSource, FormatId, LookupKey, RangeTombstone, ReadOptions, Run, Slice, TableError,
    TableFormat, TableReader, Trailer, WriteOptions,
};
use std::path::Path;
use std::sync::{Arc, Mutex};

/// The name of a target and its function.
pub type Target = (&'static str, fn(&[u8]));

/// The targets of the engine and its formats.
pub const TARGETS: [Target; 14] = [
    ("table_open", table_open),
    ("block_decode", block_decode),
    ("wal_replay", wal_replay),
    ("manifest_replay", manifest_replay),
    ("batch_decode", batch_decode),
    ("db_operations", db_operations),
    ("leveldb_table", leveldb_table),
    ("rocksdb_table", rocksdb_table),
    ("foreign_log", foreign_log),
    ("foreign_manifest", foreign_manifest),
    ("encrypted_store", encrypted_store),
    ("segment_table", segment_table),
    ("backup_catalog", backup_catalog),
    ("archived_log", archived_log),
];

/// Invalid bytes in memory must give `Corruption` or `Unsupported`.
fn typed(error: &TableError) {
    assert!(
        matches!(error, TableError::Corruption { .. } | TableError::Unsupported { .. }),
        "an error that is not about the bytes: {error:?}"
    );
}

/// Opens a table and reads all of it. The first byte selects the format and the meaning of the rest: a file,
/// or entries that are written as a table and then damaged. The second form reaches code behind the
/// checksums, which arbitrary bytes do not pass.
pub fn table_open(data: &[u8]) {
    let Some((&mode, rest)) = data.split_first() else { return };
    let format: &dyn TableFormat = match mode & 6 {
        0 => &BlockFormat::new(),
        4 => &DictFormat::new(),
        _ => &PlainFormat::new(),
    };
    if mode.is_multiple_of(2) {
        let _ = format.salvage(BlockSource::from_memory(rest.to_vec()), &mut |_, _, _| ()).inspect_err(typed);
        return ask_table(format, rest, None);
    }
    let mut bytes = Bytes::new(rest);
    let flips: Vec<(u16, u8)> = (0..bytes.below(4)).map(|_| (bytes.u16(), bytes.u8())).collect();
    let (mut file, entries) = written_table(format, &mut bytes);
    if flips.is_empty() {
        return ask_table(format, &file, Some(&entries));
    }
    for (at, mask) in flips {
        let at = usize::from(at) % file.len();
        file[at] ^= mask;
    }
    salvage_table(format, &file, &entries);
    ask_table(format, &file, None);
}

/// Reads a table of LevelDB. If the first byte is odd, the rest is one data block, which gets a table with
/// right checksums around it.
pub fn leveldb_table(data: &[u8]) {
    let Some((&mode, rest)) = data.split_first() else { return };
    if mode.is_multiple_of(2) {
        return ask_table(&LevelDbFormat::new(), rest, None);
    }
    let framed = |block: &[u8], codec: u8| {
        let checked = [block, &[codec]].concat();
        [&checked[..], &masked_crc(&checked).to_le_bytes()].concat()
    };
    let handle = |offset: usize, block: &[u8]| {
        let mut out = Vec::new();
        [offset, block.len()]
            .into_iter()
            .for_each(|number| esker_table::codec::varint::put(&mut out, number as u64));
        out
    };
    let (metaindex, index) =
        (BlockBuilder::of([("", ""); 0]), BlockBuilder::of([([0xff; 20], handle(0, rest))]));
    let mut footer =
        [handle(rest.len() + 5, &metaindex), handle(rest.len() + metaindex.len() + 10, &index)].concat();
    footer.resize(40, 0);
    footer.extend(esker_format_leveldb::MAGIC.to_le_bytes());
    ask_table(
        &LevelDbFormat::new(),
        &[framed(rest, mode >> 1 & 7), framed(&metaindex, 0), framed(&index, 0), footer].concat(),
        None,
    );
}

/// Reads a table of RocksDB. If the first byte is odd, the footer is changed to say that there are no
/// checksums.
pub fn rocksdb_table(data: &[u8]) {
    let Some((&mode, rest)) = data.split_first() else { return };
    let mut file = rest.to_vec();
    if let Some(kind_of_checksum) = file.len().checked_sub(53)
        && mode % 2 == 1
    {
        file[kind_of_checksum] = 0;
    }
    ask_table(&RocksDbFormat::new(), &file, None);
}

/// Reads a log of LevelDB or RocksDB. If the first byte is odd, the rest is one record, which gets an intact
/// frame.
pub fn foreign_log(data: &[u8]) {
    let Some((&mode, rest)) = data.split_first() else { return };
    let _ = esker_migrate::fuzz::log(rest, mode % 2 == 1).inspect_err(typed);
}

/// Like [`foreign_log`], for a MANIFEST.
pub fn foreign_manifest(data: &[u8]) {
    let Some((&mode, rest)) = data.split_first() else { return };
    let _ = esker_migrate::fuzz::manifest(rest, mode % 2 == 1).inspect_err(typed);
}

/// Every salvaged entry must have been written. Entries of index blocks are an exception in `block` and
/// `dict`: an index block looks like a data block if all its separators lie between versions of one key.
fn salvage_table(format: &dyn TableFormat, file: &[u8], entries: &[Entry]) {
    let source = BlockSource::from_memory(file.to_vec());
    let salvaged = format.salvage(source, &mut |key, trailer, value| {
        let was_written = entries.iter().any(|(k, t, v)| (&k[..], *t, &v[..]) == (key, trailer, value));
        let may_be_index = format.id() != FormatId::PLAIN && value.len() == 16;
        assert!(was_written || may_be_index, "{key:?} at {trailer:?} is salvaged and was never written");
    });
    let _ = salvaged.inspect_err(typed);
}

type Entry = (Vec<u8>, Trailer, Vec<u8>);

/// A sink whose content the test can read.
#[derive(Clone, Default)]
struct Sink(Arc<Mutex<Vec<u8>>>);

impl std::io::Write for Sink {
    fn write(&mut self, bytes: &[u8]) -> std::io::Result<usize> {
        self.0.lock().expect("one thread").extend_from_slice(bytes);
        Ok(bytes.len())
    }

    fn flush(&mut self) -> std::io::Result<()> {
        Ok(())
    }
}

/// Writes a table with entries from the bytes. Returns the table and the entries.
fn written_table(format: &dyn TableFormat, bytes: &mut Bytes<'_>) -> (Vec<u8>, Vec<Entry>) {
    let compression = bytes.pick(&[Compression::None, Compression::Lz4, Compression::Zstd(1)]);
    let options = WriteOptions::default()
        .with_compression(compression)
        .with_block_size(bytes.pick(&[64, 200, 4096]))
        .with_index_block_size(bytes.pick(&[64, 300, 4096]))
        .with_filter_bits(bytes.pick(&[0, 10]))
        .with_fit_pages(bytes.one_in(2));
    let tombstones = bytes.below(3);
    let mut entries: Vec<Entry> = Vec::new();
    while !bytes.is_empty() && entries.len() < 300 {
        let len = bytes.below(6);
        let key = bytes.take(len).to_vec();
        let kind = if bytes.one_in(4) { esker_table::Kind::Delete } else { esker_table::Kind::Put };
        let trailer = Trailer::new(1 + u64::from(bytes.u8()), kind);
        let len = if kind == esker_table::Kind::Put { bytes.below(20) * bytes.below(8) } else { 0 };
        entries.push((key, trailer, vec![bytes.u8(); len]));
    }
    entries.sort_by(|a, b| a.0.cmp(&b.0).then(b.1.cmp(&a.1)));
    entries.dedup_by(|a, b| a.0 == b.0 && a.1.seqno() == b.1.seqno());
    let sink = Sink::default();
    let mut writer = format.writer(Box::new(sink.clone()), &options).expect("the options are good");
    for (key, trailer, value) in &entries {
        writer.add(key, *trailer, value).expect("entries are in order");
    }
    for i in 0..tombstones {
        let tombstone = RangeTombstone { start: vec![i as u8 * 2], end: vec![i as u8 * 2 + 1], seqno: 7 };
        writer.add_range_tombstone(&tombstone).expect("tombstones are in order");
    }
    writer.finish(vec![("name".to_owned(), b"collected".to_vec())]).expect("a sink does not fail");
    (std::mem::take(&mut *sink.0.lock().expect("one thread")), entries)
}

/// A file that is read by position.
struct Positioned(Vec<u8>);

impl ByteSource for Positioned {
    fn len(&self) -> u64 {
        self.0.len() as u64
    }

    fn read(&self, offset: u64, len: usize) -> std::io::Result<Slice> {
        let start = usize::try_from(offset).ok();
        let part = start.and_then(|start| self.0.get(start..start.checked_add(len)?));
        part.map(Slice::copy_from).ok_or_else(|| std::io::ErrorKind::UnexpectedEof.into())
    }

    fn is_mapped(&self) -> bool {
        false
    }
}

/// Reads a whole table from memory and by position. Compares it with its entries if they are known and the
/// table is not damaged.
fn ask_table(format: &dyn TableFormat, file: &[u8], entries: Option<&[Entry]>) {
    ask_source(format, BlockSource::from_memory(file.to_vec()), entries);
    ask_source(format, BlockSource::new(Arc::new(Positioned(file.to_vec()))), entries);
}

fn ask_source(format: &dyn TableFormat, source: BlockSource, entries: Option<&[Entry]>) {
    let reader = match format.open(source) {
        Ok(reader) => reader,
        Err(error) => {
            assert!(entries.is_none(), "a good table does not open: {error}");
            return typed(&error);
        }
    };
    let intact = reader.verify().inspect_err(typed).is_ok();
    assert!(intact || entries.is_none(), "a good table does not verify");
    let options = ReadOptions::default();
    let walked = walk_table(&reader, &options).inspect_err(typed);
    if let (Ok((forward, backward)), true) = (&walked, intact) {
        assert!(forward.iter().eq(backward.iter().rev()), "the two directions differ");
        let properties = reader.properties();
        assert!(properties.is_partial || forward.len() as u64 == properties.entries, "the properties count");
    }
    if let (Ok((forward, _)), Some(entries)) = (&walked, entries) {
        assert_eq!(forward, entries);
    }
    let probes = [&b""[..], b"a", b"ab", b"key/010", &[0xff; 4]];
    let known = walked.as_ref().map(|(forward, _)| forward.as_slice()).unwrap_or_default();
    let keys = known.iter().take(50).map(|(key, ..)| key.as_slice()).chain(probes);
    for key in keys {
        for snapshot in [3, esker_table::key::MAX_SEQNO] {
            let got = reader.get(&LookupKey::new(key, snapshot), &options).inspect_err(typed);
            let wanted = known.iter().find(|(k, trailer, _)| k == key && trailer.seqno() <= snapshot);
            if let (Ok(got), true) = (got, intact) {
                let got = got.map(|found| (found.trailer, found.value.to_vec()));
                assert_eq!(got, wanted.map(|(_, trailer, value)| (*trailer, value.clone())));
            }
        }
        reader.estimated_offset(key);
    }
    let _ = reader.range_tombstones().inspect_err(typed);
    let _ = reader.split_points(4).inspect_err(typed);
    let _ = reader.describe(&mut |_| {}).inspect_err(typed);
    let _ = reader.properties();
}

fn entry(run: &Run, i: usize) -> Entry {
    (run.key(i).to_vec(), run.trailer(i), run.value(i).to_vec())
}

fn walk_table(
    reader: &Arc<dyn TableReader>,
    options: &ReadOptions,
) -> Result<(Vec<Entry>, Vec<Entry>), TableError> {
    let (mut forward, mut backward) = (Vec::new(), Vec::new());
    let mut cursor = reader.clone().cursor(options);
    let mut run = Run::new();
    cursor.first(&mut run, 3)?;
    while !run.is_empty() {
        forward.extend((0..run.len()).map(|i| entry(&run, i)));
        cursor.next(&mut run, 5)?;
    }
    cursor.last(&mut run, 3)?;
    while !run.is_empty() {
        backward.extend((0..run.len()).rev().map(|i| entry(&run, i)));
        cursor.prev(&mut run, 5)?;
    }
    Ok((forward, backward))
}

/// Decodes a part of a table without its checksum. The first byte selects the part.
pub fn block_decode(data: &[u8]) {
    use esker_format_block::testing as block;
    let Some((&part, rest)) = data.split_first() else { return };
    let result = match part % 4 {
        0 => {
            let probe = rest.get(..3).unwrap_or_default();
            block::rows(rest, probe);
            block::pieces(rest, probe);
            block::block(rest, probe).map(drop)
        }
        1 => block::range_tombstones(rest).map(drop),
        2 => block::sections(rest),
        _ => {
            // The checksum is corrected, so that the code after it is reached.
            let mut stored = rest.to_vec();
            let crc = crc32c(&stored);
            stored.extend_from_slice(&crc.to_le_bytes());
            decode_in_pieces(&stored);
            block::stored_block(&stored).map(drop)
        }
    };
    if let Err(error) = result {
        typed(&error);
    }
}

/// Partial decompression must give the beginning of the complete result.
fn decode_in_pieces(bytes: &[u8]) {
    let Ok(mut decoding) = stored::decoding(bytes, 0) else { return };
    let whole = stored::body(Slice::copy_from(bytes), 0).ok();
    let len = decoding.plain_len();
    for end in [0, len / 3, len / 2, len] {
        match (decoding.reach(end), &whole) {
            (Ok(front), Some(whole)) => assert!(front.len() >= end && whole.starts_with(front)),
            (Ok(front), None) => assert!(front.len() >= end && end < len),
            (Err(error), None) => return typed(&error),
            (Err(error), Some(_)) => panic!("the whole can be decompressed, and not {end} bytes: {error}"),
        }
    }
}

const DIR: &str = "store";

fn disk() -> SimEnv {
    let env = SimEnv::new();
    env.create_dir_all(Path::new(DIR)).expect("a new disk");
    env
}

/// Splits bytes into pieces. Each has its length before it.
fn pieces<'a>(bytes: &mut Bytes<'a>, most: usize) -> Vec<&'a [u8]> {
    let mut pieces = Vec::new();
    while !bytes.is_empty() && pieces.len() < most {
        let len = usize::from(bytes.u16());
        pieces.push(bytes.take(len));
    }
    pieces
}

/// The inverse of `pieces`.
pub fn join(pieces: &[Vec<u8>]) -> Vec<u8> {
    let mut out = Vec::new();
    for piece in pieces {
        let len = u16::try_from(piece.len()).expect("pieces are short");
        out.extend_from_slice(&len.to_le_bytes());
        out.extend_from_slice(piece);
    }
    out
}

/// Replays a log of up to three segments. If the first byte is even, the others are the segments. Otherwise
/// they are payloads, which are framed and then damaged. The result must be a prefix of what was written, or
/// an error.
pub fn wal_replay(data: &[u8]) {
    let mut bytes = Bytes::new(data);
    let mode = bytes.u8();
    let env = disk();
    let name = |number: u64| format!("{DIR}/{number:06}.wal");
    let mut written: Vec<Vec<u8>> = Vec::new();
    if mode.is_multiple_of(2) {
        for (i, segment) in pieces(&mut bytes, 3).into_iter().enumerate() {
            env.write_file(name(i as u64 + 2), segment).expect("a new disk");
        }
    } else {
        let segments = 1 + u64::from(mode >> 2 & 1);
        let flips: Vec<(u8, u16, u8)> =
            (0..mode >> 6).map(|_| (bytes.u8(), bytes.u16(), bytes.u8())).collect();
        let payloads = pieces(&mut bytes, 50);
        let (mut previous, mut previous_end) = (0, 0);
        for (i, part) in payloads.chunks(payloads.len().div_ceil(segments as usize).max(1)).enumerate() {
            let number = i as u64 + 2;
            let header = Header { wal: true, number, previous, previous_end };
            let file = testing::frame(header, part, mode & 8 != 0);
            (previous, previous_end) = (number, file.len() as u64);
            env.write_file(name(number), &file).expect("a new disk");
            written.extend(part.iter().filter(|p| !p.is_empty()).map(|p| p.to_vec()));
        }
        for (segment, at, mask) in &flips {
            let name = name(2 + u64::from(*segment) % segments);
            if let Ok(len) = env.read_file(&name).map(|file| file.len()) {
                env.flip(name, u64::from(*at) % len as u64, *mask).expect("it is there");
            }
        }
    }
    let read = |recovery, settle| testing::replay_wal(&env, Path::new(DIR), recovery, settle);
    let absolute = read(Recovery::Absolute, false);
    let tolerant = read(Recovery::TolerateTornTail, false);
    for error in [&absolute, &tolerant].into_iter().filter_map(|r| r.as_ref().err()) {
        damage(error);
    }
    let Ok(tolerant) = tolerant else {
        assert!(absolute.is_err(), "absolute recovery takes what tolerant recovery refuses");
        return;
    };
    if let Ok(absolute) = absolute {
        assert_eq!(absolute, tolerant);
        assert!(!absolute.torn);
    }
    // Packed commits and indexes are not read as they were written.
    let is_unpacked = |payload: &Vec<u8>| matches!(payload[..], [0, 0, 0, 1 | 2, ..]);
    if mode % 2 == 1 && !written.iter().any(is_unpacked) {
        let got: Vec<&Vec<u8>> = tolerant.records.iter().map(|(_, payload)| payload).collect();
        assert!(got.len() <= written.len() && got.iter().zip(&written).all(|(got, written)| *got == written));
    }
    if tolerant.read_only {
        return;
    }
    // After recovery the log must give the same result, and must be intact.
    let settled = read(Recovery::TolerateTornTail, true).expect("it was read before");
    assert_eq!(settled, tolerant);
    let again = read(Recovery::Absolute, false).expect("a settled log is whole");
    assert_eq!(again.records, tolerant.records);
}

/// Invalid bytes on disk must give an error about damage, a missing file or store, or an unsupported version.
fn damage(error: &esker::Error) {
    use esker::Error::{Corruption, MissingFile, NoStore, Unsupported};
    assert!(
        matches!(error, Corruption { .. } | MissingFile { .. } | Unsupported { .. } | NoStore { .. }),
        "an error that is not about the bytes: {error:?}"
    );
}

/// Loads a MANIFEST. If the first byte is even, the others are the file. Otherwise they are edits, which are
/// framed.
pub fn manifest_replay(data: &[u8]) {
    let Some((&mode, rest)) = data.split_first() else { return };
    let env = disk();
    let header = Header { wal: false, number: 1, previous: 0, previous_end: 0 };
    let file = match mode % 2 {
        0 => rest.to_vec(),
        _ => testing::frame(header, &pieces(&mut Bytes::new(rest), 50), true),
    };
    let name = "MANIFEST-000001";
    env.write_file(format!("{DIR}/{name}"), &file).expect("a new disk");
    let current = format!("{name} {:08x}\n", crc32c(name.as_bytes()));
    env.write_file(format!("{DIR}/CURRENT"), current.as_bytes()).expect("a new disk");
    let load = |recovery| testing::load_manifest(Arc::new(env.clone()), Path::new(DIR), recovery);
    let tolerant = load(Recovery::TolerateTornTail);
    if let Err(error) = &tolerant {
        damage(error);
    }
    match load(Recovery::Absolute) {
        Ok(state) => assert_eq!(Some(&state), tolerant.as_ref().ok()),
        Err(error) => damage(&error),
    }
    // Opens a store with this MANIFEST too, because later code must not trust its content.
    match esker::Db::builder().env(Arc::new(env.clone())).read_only(true).open(DIR) {
        Ok(db) => {
            assert!(tolerant.is_ok());
            for name in db.keyspaces() {
                let keyspace = db.keyspace(&name).expect("it was just named");
                for entry in keyspace.range(..) {
                    if let Err(error) = entry {
                        damage(&error);
                    }
                }
            }
        }
        Err(error) => damage(&error),
    }
}

/// Changes the files of an encrypted store as the bytes say, and corrects their checksums. No answer may be
/// wrong, also after a repair.
pub fn encrypted_store(data: &[u8]) {
    let (mut bytes, mut files) = (Bytes::new(data), tampering::sample());
    for _ in 0..1 + bytes.below(3) {
        let (from, to) = (bytes.below(files.len()), bytes.below(files.len()));
        let source = files[from].1.clone();
        let (name, file) = &mut files[to];
        // Headers and footers lie at the ends.
        let reach = bytes.pick(&[64, 64, file.len().max(1)]);
        let distance = (usize::from(bytes.u16()) % reach).min(file.len());
        let at = if bytes.one_in(2) { distance } else { file.len() - distance };
        match bytes.below(5) {
            0 => file.truncate(at),
            1 => *file = source,
            2 => file
                .iter_mut()
                .zip(source)
                .skip(at)
                .take(bytes.u16().into())
                .for_each(|(byte, other)| *byte = other),
            _ => file.iter_mut().skip(at).take(1 + bytes.below(4)).for_each(|byte| *byte ^= bytes.u8()),
        }
        tampering::correct_checksums(name, file);
    }
    tampering::is_noticed(&files);
    tampering::repair(&files);
}

/// Decodes the payload of a log record. Its keys, values and sequence numbers must be within their limits.
pub fn batch_decode(data: &[u8]) {
    let Some((first, ops)) = testing::decode_batch(data) else { return };
    assert!(first.checked_add(ops.len() as u64).is_some_and(|last| last <= esker_table::key::MAX_SEQNO));
    for op in ops {
        assert!(op.key.len() <= esker::MAX_KEY_LEN && op.value.len() <= esker::MAX_VALUE_LEN);
    }
}

/// Runs operations from the bytes on a store, and compares it with the model.
pub fn db_operations(data: &[u8]) {
    let case = Case::decode(data);
    if let Err(finding) = crate::run::run(&case) {
        panic!("{finding}\n{case}");
    }
}
