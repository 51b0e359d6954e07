//! The filters of a table: one for all keys, or partitions under an index of their own, or LevelDB's filters
//! by block.

mod bits;
mod hash;

pub(crate) use bits::build;

use crate::properties::TableProperties;
use esker_format_leveldb::block_based::{BlockFile, Filter, Handle, Index, IndexShape, Lazy, Parts};
use esker_format_leveldb::{BlockFilters, Tail};
use esker_table::{ReadOptions, Result, SeqNo, Slice};

/// The name of a whole filter in the metaindex. All of RocksDB's own kinds have it.
pub(crate) const WHOLE: &str = "fullfilter.rocksdb.BuiltinBloomFilter";

/// Returns the filter of a table, if it has one that a lookup can use.
pub(crate) fn of(parts: &Parts, facts: &TableProperties) -> Option<Box<dyn Filter>> {
    let whole =
        |keys| parts.find(WHOLE).map(|handle| Box::new(Whole { handle, keys, bits: Lazy::default() }) as _);
    if facts.bytes("block.based.table.whole.key.filtering") == Some(b"0") {
        let extractor = str::from_utf8(facts.bytes("prefix.extractor.name")?).ok()?;
        return whole(match extractor.rsplit_once('.')? {
            ("rocksdb.FixedPrefix", len) => Keys::Fixed(len.parse().ok()?),
            ("rocksdb.CappedPrefix", len) => Keys::Capped(len.parse().ok()?),
            _ => return None,
        });
    }
    let shape = IndexShape { has_first_keys: false, ..parts.shape };
    let partitioned = |handle| Box::new(Partitioned { handle, shape, index: Lazy::default() }) as _;
    whole(Keys::Capped(usize::MAX))
        .or_else(|| parts.find("partitionedfilter.rocksdb.BuiltinBloomFilter").map(partitioned))
        .or_else(|| {
            parts
                .find("filter.rocksdb.BuiltinBloomFilter")
                .map(|at| Box::new(BlockFilters::new(at, Tail::Signed)) as _)
        })
}

/// What a filter holds of each key.
enum Keys {
    /// So many bytes, and nothing of a shorter key.
    Fixed(usize),
    /// At most so many bytes.
    Capped(usize),
}

struct Whole {
    handle: Handle,
    keys: Keys,
    bits: Lazy<Slice>,
}

impl Filter for Whole {
    fn table_may_have(&self, file: &BlockFile, user_key: &[u8]) -> Result<bool> {
        let prefix = match self.keys {
            Keys::Fixed(len) if user_key.len() < len => return Ok(true),
            Keys::Fixed(len) | Keys::Capped(len) => &user_key[..len.min(user_key.len())],
        };
        Ok(bits::may_have(self.bits.get_or(|| file.meta(self.handle))?, prefix))
    }

    fn heap_bytes(&self) -> usize {
        self.bits.get().map_or(0, |bits| bits.len())
    }
}

struct Partitioned {
    handle: Handle,
    shape: IndexShape,
    index: Lazy<Index>,
}

impl Filter for Partitioned {
    fn table_may_have(&self, file: &BlockFile, user_key: &[u8]) -> Result<bool> {
        let index = self.index.get_or(|| Index::read(file, self.handle, self.shape))?;
        // The partition of a key's newest entry has the key.
        let Some(partition) = index.handle(index.search(user_key, SeqNo::MAX)) else { return Ok(true) };
        Ok(bits::may_have(
            &file.cached(partition, &ReadOptions::default(), || file.meta(partition))?,
            user_key,
        ))
    }

    fn heap_bytes(&self) -> usize {
        self.index.get().map_or(0, Index::heap_bytes)
    }
}
