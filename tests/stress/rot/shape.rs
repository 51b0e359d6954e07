//! [`Shape`]: the options of a store, and the pairs that it gets.

use esker::layers::random::Random;
use esker::memory::Cache;
use esker::options::{ByLevel, CompactionStrategy, Compression, TableIo};
use esker::{Builder, Db, KeyspaceOptions, MIN_MEMORY_BUDGET};
use esker_format_leveldb::LevelDbFormat;
use esker_format_rocksdb::RocksDbFormat;
use std::sync::Arc;

pub(super) const FORMATS: [&str; 5] = ["dict", "block", "plain", "leveldb", "rocksdb"];

/// A value of this length goes into a value table.
const LONG_VALUE: usize = 10_000;

/// The lengths of the values.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Values {
    Short,
    /// Flushes copy the long ones into value tables.
    Mixed,
    /// Nearly all go to value tables.
    Long,
}

#[derive(Clone, Copy, Debug)]
pub(super) struct Shape {
    pub(super) format: &'static str,
    pub(super) values: Values,
    compression: Compression,
    block_bytes: usize,
    table_io: TableIo,
    memory: usize,
    /// A cache would hide most damage from a store this small.
    has_cache: bool,
    is_encrypted: bool,
}

impl Shape {
    pub(super) fn draw(random: &mut Random) -> Shape {
        let compressions = [Compression::None, Compression::None, Compression::Lz4, Compression::Zstd(1)];
        Shape {
            format: random.pick(&FORMATS),
            values: random.pick(&[Values::Short, Values::Short, Values::Mixed, Values::Long]),
            compression: random.pick(&compressions),
            // The smallest blocks give the index a second level.
            block_bytes: random.pick(&[64, 512, 4096]),
            table_io: if random.one_in(6) { TableIo::Pread } else { TableIo::Mmap },
            memory: random.pick(&[MIN_MEMORY_BUDGET, 2 << 20, 64 << 20]),
            has_cache: random.one_in(2),
            is_encrypted: random.one_in(8),
        }
    }

    pub(super) fn builder(&self) -> Builder {
        let options = KeyspaceOptions::new()
            .format(ByLevel::all(self.format.to_owned()))
            .compression(ByLevel::all(self.compression))
            .block_bytes(self.block_bytes)
            .compaction(CompactionStrategy::Leveled { l0_trigger: 3, ratio: 3, table_bytes: 32 << 10 });
        let builder = Db::builder()
            .table_format(Arc::new(LevelDbFormat::new()))
            .table_format(Arc::new(RocksDbFormat::new()))
            .keyspace_defaults(options)
            .table_io(self.table_io)
            .memory_budget(self.memory)
            .reserve_space(false);
        let builder = if self.has_cache { builder } else { builder.cache(&Cache::new(0)) };
        if self.is_encrypted { builder.encryption_key([7; 32]) } else { builder }
    }

    /// The number of different keys.
    pub(super) fn keys(&self) -> u64 {
        match self.values {
            Values::Short => 1000,
            Values::Mixed => 300,
            Values::Long => 100,
        }
    }

    pub(super) fn key(number: u64) -> Vec<u8> {
        format!("key {number:05}").into_bytes()
    }

    pub(super) fn value(&self, random: &mut Random) -> Arc<[u8]> {
        let is_long = self.values == Values::Long || (self.values == Values::Mixed && random.one_in(10));
        let len = if is_long { LONG_VALUE } else { random.index(100) };
        let mut value = random.bytes(len);
        if random.one_in(2) {
            value[len / 2..].fill(b'.');
        }
        value.into()
    }
}
