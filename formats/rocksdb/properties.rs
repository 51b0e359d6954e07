//! [`TableProperties`]: the block in which RocksDB describes a table, as pairs of a name and a varint, a text
//! or a fixed-width number.

use esker_format_leveldb::block_based::{Block, BlockFile, IndexShape, Parts, u32_at};
use esker_table::codec::varint::Reader;
use esker_table::{Properties, Result, TableError};
use std::collections::BTreeMap;
use std::fmt;

pub(crate) const BLOCK: &str = "rocksdb.properties";

/// The name of the order by bytes.
pub const BYTEWISE: &str = "leveldb.BytewiseComparator";

/// RocksDB may write this property into a finished file when it ingests it, and leaves the block's checksum
/// as it was.
const GLOBAL_SEQNO: &[u8] = b"rocksdb.external_sst_file.global_seqno";

/// Refuses every order of keys but that by bytes.
///
/// # Errors
/// `Unsupported`, with the name.
pub fn check_comparator(name: &[u8]) -> Result<()> {
    let shown = name.escape_ascii();
    Err(TableError::unsupported(match name {
        _ if name == BYTEWISE.as_bytes() => return Ok(()),
        _ if name.ends_with(b".u64ts") => {
            format!("its keys have user timestamps (comparator `{shown}`), which Esker does not have")
        }
        _ => format!("it has the custom comparator `{shown}`, and Esker orders keys only by their bytes"),
    }))
}

/// What a table says about itself. Empty for a table that LevelDB has written.
#[derive(Clone, Debug, Default)]
pub struct TableProperties(BTreeMap<Vec<u8>, Vec<u8>>);

impl TableProperties {
    pub(crate) fn read(file: &BlockFile, parts: &Parts) -> Result<TableProperties> {
        let Some(handle) = parts.find(BLOCK) else { return Ok(TableProperties::default()) };
        let stored = file.stored(handle)?;
        let pairs = |bytes: &[u8]| Block::parse(bytes, handle.offset)?.pairs();
        let bytes = file.unpack(handle, stored.clone(), false).or_else(|error| {
            let unverified = pairs(&stored[..handle.len as usize]).unwrap_or_default();
            let Some((_, seqno)) = unverified.into_iter().find(|(name, _)| name == GLOBAL_SEQNO) else {
                return Err(error);
            };
            let mut written = stored.to_vec();
            written[seqno].fill(0);
            file.unpack(handle, written.into(), false)
        })?;
        Ok(TableProperties(
            pairs(&bytes)?.into_iter().map(|(name, value)| (name, bytes[value].to_vec())).collect(),
        ))
    }

    /// The property `rocksdb.NAME`.
    pub(crate) fn bytes(&self, name: &str) -> Option<&[u8]> {
        self.0.get(format!("rocksdb.{name}").as_bytes()).map(Vec::as_slice)
    }

    fn number(&self, name: &str) -> Option<u64> {
        Reader::new(self.bytes(name)?).varint()
    }

    /// Whether the table may have merge operands.
    pub fn has_operands(&self) -> bool {
        self.number("merge.operands").map_or(self.merge_operator().is_some(), |operands| operands > 0)
    }

    /// The name of the merge operator that the table was written with.
    pub fn merge_operator(&self) -> Option<String> {
        self.bytes("merge.operator")
            .filter(|name| !name.is_empty() && name != b"nullptr")
            .map(|name| String::from_utf8_lossy(name).into())
    }

    /// Whether the table was made to be ingested. All its entries then have the sequence number that the
    /// store's MANIFEST records.
    pub fn is_ingested(&self) -> bool {
        self.bytes("external_sst_file.version").is_some()
    }

    /// Refuses a table that would be misread.
    pub(crate) fn check(&self) -> Result<()> {
        self.bytes("comparator").filter(|name| !name.is_empty()).map_or(Ok(()), check_comparator)?;
        // From version 7 on, the name of the codecs' family comes first, before a semicolon.
        let compression = String::from_utf8_lossy(self.bytes("compression").unwrap_or_default());
        let what = match compression.split_once(';') {
            Some((family, _)) if !["", "BuiltinV2"].contains(&family) => {
                format!("the custom compression `{}`", family.escape_debug())
            }
            _ if self.bytes("embedded.blob.stats").is_some() => "blobs inside the table".to_owned(),
            _ if self.number("udi.is.primary.index").is_some_and(|is_set| is_set > 0) => {
                "a custom index".to_owned()
            }
            _ => return Ok(()),
        };
        Err(TableError::unsupported(format!(
            "it has {what}, which Esker does not read; compact the store without that option"
        )))
    }

    /// How the index is stored, and whether it is partitioned.
    pub(crate) fn index(&self) -> Result<(IndexShape, bool)> {
        let is_set = |name| self.number(name).is_some_and(|number| number > 0);
        let kind = self.bytes("block.based.table.index.type").and_then(|kind| u32_at(kind, 0)).unwrap_or(0);
        let (has_user_keys, has_deltas) =
            (is_set("index.key.is.user.key"), is_set("index.value.is.delta.encoded"));
        match kind {
            // Binary, hashed, partitioned, and with first keys.
            0..=3 => Ok((IndexShape { has_user_keys, has_deltas, has_first_keys: kind == 3 }, kind == 2)),
            _ => Err(TableError::unsupported(format!("it has index type {kind}, of a newer RocksDB"))),
        }
    }

    /// The counts. RocksDB counts range tombstones as entries and as deletes too.
    pub(crate) fn properties(&self, has_tombstones: bool) -> Option<Properties> {
        let (ranges, mut known) = (self.number("num.range-deletions").unwrap_or(0), Properties::default());
        known.data_blocks = self.number("num.data.blocks")?;
        known.entries = self.number("num.entries")?.saturating_sub(ranges).max(known.data_blocks);
        known.deletes = self.number("deleted.keys").unwrap_or(0).saturating_sub(ranges).min(known.entries);
        known.range_tombstones = ranges.max(has_tombstones.into());
        // No file has that many, and sums of such counts could overflow.
        (known.entries.max(ranges) < 1 << 48).then_some(known)
    }
}

/// One line for each property that is a text and matters to a reader.
impl fmt::Display for TableProperties {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let names =
            ["column.family.name", "compression", "filter.policy", "prefix.extractor.name", "merge.operator"];
        let mut known = names
            .into_iter()
            .filter_map(|name| Some((name, self.bytes(name).filter(|text| !text.is_empty())?)));
        known.try_for_each(|(name, text)| writeln!(f, "rocksdb.{name}: {}", text.escape_ascii()))
    }
}
