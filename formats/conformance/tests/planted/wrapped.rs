//! The format `block`, wrapped to have one bug at a time. These bugs need blocks, a cache or the common
//! footer.

use crate::{Promise, assert_found};
use esker_format_block::BlockFormat;
use esker_table::codec::checksum::crc32c;
use esker_table::footer::{FOOTER_LEN, Footer};
use esker_table::{
    BlockSource, Capabilities, FormatId, Found, Fragments, Kind, LookupKey, Properties, RangeTombstone,
    ReadOptions, Result, Run, TableCursor, TableFormat, TableReader, TableSummary, TableWriter, Trailer,
    Verify, WriteOptions,
};
use esker_table_conformance as suite;
use std::io::{self, Write};
use std::sync::Arc;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Bug {
    None,
    VerifyChecksNothing,
    VerifyUsesTheCache,
    OnlyTheFirstBlockIsChecked,
    LookupsIgnoreAlways,
    CursorsIgnoreAlways,
    ValueLengthHas24Bits,
    KeyLengthHas15Bits,
    SeqnoHas32Bits,
    BlockCountHas16Bits,
    TombstoneCountHas16Bits,
    PointersBecomePuts,
    ShortWritesAreIgnored,
    NewerVersionIsRead,
    IncompatibleFeatureIsIgnored,
    ReadOnlyFeatureIsIgnored,
    CompatibleFeatureIsRefused,
    HeapIsUnderstated,
    HeapIsOverstated,
}

impl Bug {
    /// Changes a file so that a right reader does with it what one with the bug does with the original.
    fn disguise(self, file: &mut [u8]) {
        let Ok(mut footer) = Footer::decode(file, file.len() as u64) else { return };
        match self {
            Bug::NewerVersionIsRead => footer.version = footer.version.min(esker_format_block::VERSION),
            Bug::IncompatibleFeatureIsIgnored => footer.features.incompatible = 0,
            Bug::ReadOnlyFeatureIsIgnored => footer.features.read_only_compatible = 0,
            Bug::CompatibleFeatureIsRefused => footer.features.incompatible |= footer.features.compatible,
            _ => {}
        }
        let at = file.len() - FOOTER_LEN;
        file[at..].copy_from_slice(&footer.encode());
    }
}

/// Gives the second data block the checksum of whatever it holds.
fn mend_second_block(file: &mut [u8]) {
    let Ok(reader) = BlockFormat::new().open(BlockSource::from_memory(file.to_vec())) else { return };
    let borders = reader.split_points(1000).unwrap_or_default();
    let [start, end, ..] =
        Vec::from_iter(borders.iter().map(|key| reader.estimated_offset(key) as usize))[..]
    else {
        return;
    };
    if let Some((framed, checksum)) = file[start..end].split_last_chunk_mut() {
        *checksum = crc32c(framed).to_le_bytes();
    }
}

impl TableFormat for Bug {
    fn id(&self) -> FormatId {
        FormatId::BLOCK
    }

    fn name(&self) -> &'static str {
        "buggy"
    }

    fn capabilities(&self) -> Capabilities {
        Capabilities::ALL.with_block_copy(false)
    }

    fn writer<'a>(
        &self,
        out: Box<dyn Write + Send + 'a>,
        options: &WriteOptions,
    ) -> Result<Box<dyn TableWriter + 'a>> {
        let inner = BlockFormat::new().writer(Box::new(Output(*self, out)), options)?;
        Ok(Box::new(Writer { bug: *self, inner, block_size: options.block_size, blocks: 0, tombstones: 0 }))
    }

    fn open(&self, mut source: BlockSource) -> Result<Arc<dyn TableReader>> {
        let are_in_opening = [
            Bug::OnlyTheFirstBlockIsChecked,
            Bug::NewerVersionIsRead,
            Bug::IncompatibleFeatureIsIgnored,
            Bug::ReadOnlyFeatureIsIgnored,
            Bug::CompatibleFeatureIsRefused,
        ];
        if are_in_opening.contains(self) {
            let mut file = source.read(0, source.len() as usize)?.to_vec();
            self.disguise(&mut file);
            if *self == Bug::OnlyTheFirstBlockIsChecked {
                mend_second_block(&mut file);
            }
            source = BlockSource::from_memory(file);
        }
        Ok(Arc::new(Reader(*self, BlockFormat::new().open(source)?)))
    }
}

struct Output<'a>(Bug, Box<dyn Write + Send + 'a>);

impl Write for Output<'_> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        let taken = self.1.write(bytes)?;
        Ok(if self.0 == Bug::ShortWritesAreIgnored { bytes.len() } else { taken })
    }

    fn flush(&mut self) -> io::Result<()> {
        self.1.flush()
    }
}

struct Writer<'a> {
    bug: Bug,
    inner: Box<dyn TableWriter + 'a>,
    block_size: usize,
    /// The blocks that hold a single long value.
    blocks: usize,
    tombstones: usize,
}

impl TableWriter for Writer<'_> {
    fn add(&mut self, mut key: &[u8], mut trailer: Trailer, mut value: &[u8]) -> Result<()> {
        self.blocks += usize::from(value.len() > self.block_size);
        match self.bug {
            Bug::ValueLengthHas24Bits => value = &value[..value.len() & 0xff_ffff],
            Bug::KeyLengthHas15Bits => key = &key[..key.len() & 0x7fff],
            Bug::SeqnoHas32Bits => trailer = trailer.with_seqno(trailer.seqno() & 0xffff_ffff),
            Bug::BlockCountHas16Bits if self.blocks > 0xffff => value = b"",
            Bug::PointersBecomePuts if trailer.kind() == Some(Kind::ValuePointer) => {
                trailer = Trailer::new(trailer.seqno(), Kind::Put);
            }
            _ => {}
        }
        self.inner.add(key, trailer, value)
    }

    fn add_range_tombstone(&mut self, tombstone: &RangeTombstone) -> Result<()> {
        self.tombstones += 1;
        if self.bug == Bug::TombstoneCountHas16Bits && self.tombstones > 0xffff {
            return Ok(());
        }
        self.inner.add_range_tombstone(tombstone)
    }

    fn estimated_size(&self) -> u64 {
        self.inner.estimated_size()
    }

    fn entries(&self) -> u64 {
        self.inner.entries()
    }

    fn finish(self: Box<Self>, collected: Vec<(String, Vec<u8>)>) -> Result<TableSummary> {
        self.inner.finish(collected)
    }
}

struct Reader(Bug, Arc<dyn TableReader>);

impl Reader {
    fn options(&self, options: &ReadOptions, ignored_by: Bug) -> ReadOptions {
        if self.0 == ignored_by { options.with_verify(Verify::OnLoad) } else { *options }
    }
}

impl TableReader for Reader {
    fn properties(&self) -> &Properties {
        self.1.properties()
    }

    fn get(&self, key: &LookupKey<'_>, options: &ReadOptions) -> Result<Option<Found>> {
        self.1.get(key, &self.options(options, Bug::LookupsIgnoreAlways))
    }

    fn may_contain(&self, hash: u64) -> Result<bool> {
        self.1.may_contain(hash)
    }

    fn cursor(self: Arc<Self>, options: &ReadOptions) -> Box<dyn TableCursor> {
        self.1.clone().cursor(&self.options(options, Bug::CursorsIgnoreAlways))
    }

    fn range_tombstones(&self) -> Result<Arc<Fragments>> {
        self.1.range_tombstones()
    }

    fn estimated_offset(&self, user_key: &[u8]) -> u64 {
        self.1.estimated_offset(user_key)
    }

    fn split_points(&self, parts: usize) -> Result<Vec<Vec<u8>>> {
        self.1.split_points(parts)
    }

    fn verify(&self) -> Result<()> {
        match self.0 {
            Bug::VerifyChecksNothing => Ok(()),
            Bug::VerifyUsesTheCache => {
                self.1.clone().cursor(&ReadOptions::default()).first(&mut Run::new(), 1)
            }
            _ => self.1.verify(),
        }
    }

    fn heap_bytes(&self) -> usize {
        match self.0 {
            Bug::HeapIsUnderstated => size_of::<Reader>(),
            Bug::HeapIsOverstated => 1 << 30,
            _ => self.1.heap_bytes(),
        }
    }

    fn describe(&self, line: &mut dyn FnMut(String)) -> Result<()> {
        self.1.describe(line)
    }
}

const CASES: [(Bug, Promise); 18] = [
    (Bug::VerifyChecksNothing, suite::a_changed_byte_is_damage),
    (Bug::OnlyTheFirstBlockIsChecked, suite::a_changed_byte_is_damage),
    (Bug::VerifyUsesTheCache, suite::verification_bypasses_the_cache),
    (Bug::LookupsIgnoreAlways, suite::verification_bypasses_the_cache),
    (Bug::CursorsIgnoreAlways, suite::verification_bypasses_the_cache),
    (Bug::ValueLengthHas24Bits, suite::limits_are_reached),
    (Bug::KeyLengthHas15Bits, suite::limits_are_reached),
    (Bug::SeqnoHas32Bits, suite::limits_are_reached),
    (Bug::BlockCountHas16Bits, suite::limits_are_reached),
    (Bug::TombstoneCountHas16Bits, suite::limits_are_reached),
    (Bug::PointersBecomePuts, suite::round_trip),
    (Bug::ShortWritesAreIgnored, suite::short_writes_are_continued),
    (Bug::NewerVersionIsRead, suite::unknown_features_follow_their_rule),
    (Bug::IncompatibleFeatureIsIgnored, suite::unknown_features_follow_their_rule),
    (Bug::ReadOnlyFeatureIsIgnored, suite::unknown_features_follow_their_rule),
    (Bug::CompatibleFeatureIsRefused, suite::unknown_features_follow_their_rule),
    (Bug::HeapIsUnderstated, suite::memory_is_claimed),
    (Bug::HeapIsOverstated, suite::memory_is_claimed),
];

#[test]
fn every_bug_is_found() {
    for (bug, promise) in CASES {
        assert_found(&bug, promise);
    }
}

#[test]
fn the_wrapper_alone_passes() {
    let subject = suite::Subject { format: &Bug::None, options: &WriteOptions::default() };
    suite::round_trip(&subject);
    suite::a_changed_byte_is_damage(&subject);
    suite::verification_bypasses_the_cache(&subject);
    suite::limits_are_reached(&subject);
    suite::short_writes_are_continued(&subject);
    suite::unknown_features_follow_their_rule(&subject);
    suite::memory_is_claimed(&subject);
}
