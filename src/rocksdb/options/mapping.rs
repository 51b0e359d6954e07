//! The engine's options that follow from RocksDB's. The engine remembers options and RocksDB does not, so all of them are always given.

use super::{Options, Treatment, text};
use crate::hooks::{Filter, Operator};
use crate::quota::Quota;
use crate::status::{Code, Result, Status};
use crate::threads::Threads;
use esker::operator::MergeOperator;
use esker::options::{ByLevel, CompactionStrategy, Compression, Recovery};
use esker::{Builder, KeyspaceOptions};
use esker_migrate::SourceOptions;
use std::sync::Arc;
use std::time::Duration;

/// RocksDB's numbers of codecs.
const NO_CODEC: u64 = 0;
const ZLIB: u64 = 2;
const BZIP2: u64 = 3;
const LZ4: u64 = 4;
const LZ4HC: u64 = 5;
const ZSTD: u64 = 7;

const DEFAULT_CACHE: u64 = 32 << 20;

/// RocksDB gives each family its own memtables, but few fill theirs at once. So only this many count for the budget.
const BUSY_FAMILIES: usize = 4;

/// How often RocksDB shows a table to the compaction filter at least, by default.
const FILTER_PERIOD: u64 = 30 * 24 * 3600;

/// The time to live of a paused family, in seconds. With none at all, the engine would forget the ages of its entries.
const PAUSED_TTL: u64 = 100 * 365 * 24 * 3600;

/// The least rate of compactions that the engine takes, in bytes a second.
const LEAST_RATE: u64 = 64 << 10;

/// What a store needs, by its options and those of its families.
pub(crate) struct Needs {
    /// The bytes of the memory budget, and of its part for memtables.
    budget: usize,
    memtables: usize,
    threads: usize,
    /// The caches and the write buffer manager that it draws on.
    pub(crate) quotas: Vec<Quota>,
}

impl Needs {
    pub(crate) fn of(options: &Options, families: &[(&str, &Options)]) -> Needs {
        let mut quotas: Vec<Quota> = Vec::new();
        for cache in families.iter().filter_map(|(_, family)| family.block_cache.as_ref()) {
            if !quotas.iter().any(|other| other.is(cache)) {
                quotas.push(cache.clone());
            }
        }
        let has_cache = families.iter().any(|(_, family)| !family.flag("no_block_cache"));
        let caches = quotas.iter().map(|cache| cache.bytes() as u64).reduce(u64::saturating_add);
        let caches = caches.unwrap_or(if has_cache { DEFAULT_CACHE } else { 0 });
        let caches =
            caches.saturating_add(options.row_cache.as_ref().map_or(0, |cache| cache.bytes() as u64));

        let number = |options: &Options, name| options.number(name).unwrap_or(0);
        let of_family = |family| {
            number(family, "write_buffer_size")
                .saturating_mul(number(family, "max_write_buffer_number").max(2))
        };
        let mut memtables = Vec::from_iter(families.iter().map(|(_, family)| of_family(family)));
        memtables.sort_unstable();
        let memtables = memtables.into_iter().rev().take(BUSY_FAMILIES).fold(0, u64::saturating_add);
        let managed = options.write_buffer_manager.as_ref().map(|manager| manager.bytes() as u64);
        let limit =
            managed.or(options.number("db_write_buffer_size")).filter(|&limit| limit > 0).unwrap_or(u64::MAX);
        let memtables = memtables.min(limit);
        let within = |bytes: u64| bytes.clamp(8 << 20, (usize::MAX as u64 / 8).min(64 << 30)) as usize;

        let threads =
            number(options, "max_background_flushes") + number(options, "max_background_compactions");
        quotas.splice(..0, options.write_buffer_manager.clone());
        Needs {
            budget: within(caches.saturating_add(memtables)),
            memtables: within(memtables),
            threads: threads.max(number(options, "max_background_jobs")).clamp(2, 16) as usize,
            quotas,
        }
    }

    /// The builder for the store. One that writes has a part in the `threads` of the process.
    pub(crate) fn builder(&self, options: &Options, threads: Option<&Threads>) -> Result<Builder> {
        let is_absolute = options.number("wal_recovery_mode") == Some(1);
        let builder = Builder::new()
            .memory_budget(self.budget)
            .max_memtable_bytes(self.memtables)
            .max_log_bytes(
                options.number("max_total_wal_size").filter(|&bytes| bytes > 0).unwrap_or(u64::MAX),
            )
            .background_threads(self.threads)
            .recovery(if is_absolute { Recovery::Absolute } else { Recovery::TolerateTornTail })
            .keep_changed_options(false)
            .allow_other_files(true);
        let Some(threads) = threads else { return Ok(builder) };
        if let Some(quota) = self.quotas.first()
            && let Some(pool) = quota.pool(self.budget, self.threads, self.memtables)?
        {
            return Ok(builder.pool(&pool));
        }
        // A compaction with a limit sleeps on its thread, which would hold up other stores.
        if options.compaction_rate().is_none()
            && let Some(pool) = threads.pool(self.threads)?
        {
            return Ok(builder.pool(&pool));
        }
        Ok(builder)
    }
}

impl Options {
    /// Fails with the names of all refused options.
    pub(crate) fn check(&self) -> Result<()> {
        Status::join(self.refusals())
    }

    /// An error for each refused option.
    pub(crate) fn refusals(&self) -> impl Iterator<Item = Status> {
        let is_default = |value: &str| {
            ["nullptr", esker_format_rocksdb::BYTEWISE].contains(&value) || text::flag(value) == Some(false)
        };
        let refused = self.values().filter(move |(name, value)| {
            Treatment::of(name) == Some(Treatment::Refused) && !is_default(value)
        });
        refused.map(|(name, value)| Status::refused(&format!("the option `{name}={value}`")))
    }

    /// The limit on what compactions write, in bytes a second.
    pub(crate) fn compaction_rate(&self) -> Option<u64> {
        self.number("rate_limiter_bytes_per_sec").filter(|&rate| rate > 0).map(|rate| rate.max(LEAST_RATE))
    }

    /// Whether an iterator with `pin_data` would have to keep all its keys.
    pub(crate) fn pins_keys(&self) -> bool {
        self.integer("use_delta_encoding") == Some(0)
    }

    /// Whether one of Esker's own flags is true, as an option or as the environment variable of that name in capitals.
    pub(crate) fn allows(&self, name: &str) -> bool {
        self.flag(name)
            || std::env::var(name.to_uppercase()).is_ok_and(|value| text::flag(&value) == Some(true))
    }

    /// How a directory of RocksDB is read.
    pub(crate) fn source(&self) -> SourceOptions {
        let mut options = SourceOptions::default();
        options.log_dir = self.text("wal_dir").filter(|dir| !dir.is_empty()).map(Into::into);
        options.accept_loss = self.allows("esker_accept_loss");
        options
    }

    /// Fails unless the program or its environment allows `change` of a directory of RocksDB.
    pub(crate) fn check_take_over(&self, path: &std::path::Path, change: &str) -> Result<()> {
        if self.allows("esker_take_over") {
            return Ok(());
        }
        Err(Code::NotSupported.with(format!(
            "{} is a store of RocksDB, and this program runs on Esker. Nothing was changed. To let Esker {change}, set the \
             environment variable ESKER_TAKE_OVER=1",
            path.display()
        )))
    }

    /// The merge operator for a family whose values have stamps or not.
    pub(crate) fn operator(&self, has_stamps: bool) -> Option<Arc<dyn MergeOperator>> {
        Some(Arc::new(Operator { own: self.merge_operator.clone()?, has_stamps }))
    }

    /// The bits for each key that the filter policy asks for, if there is one.
    pub(crate) fn filter_bits(&self) -> Option<u32> {
        let bits = text::number(self.text("filter_policy")?.split(':').nth(1)?)?;
        Some(bits.min(64) as u32)
    }

    /// The options of a family's keyspace, without the merge operator. `ttl` is that of [`Filter`].
    pub(crate) fn keyspace(&self, ttl: Option<u64>) -> KeyspaceOptions {
        let mut options = KeyspaceOptions::new()
            .compression(ByLevel::levels((0..7).map(|level| self.compression_at(level))))
            .filter_bits(ByLevel::all(self.filter_bits().unwrap_or(10)))
            .compaction(self.strategy())
            .no_ttl();
        // RocksDB's own "not set" is a number near the greatest.
        let seconds = |name| self.number(name).filter(|&seconds| seconds < u64::MAX / 2);
        if let (CompactionStrategy::Fifo { .. }, Some(ttl @ 1..)) = (options.compaction, seconds("ttl")) {
            options =
                options.ttl(Duration::from_secs(if self.pauses_compaction() { PAUSED_TTL } else { ttl }));
        }
        let own = self.compaction_filter.clone().or(self.compaction_filter_factory.clone());
        if own.is_none() && ttl.unwrap_or(0) == 0 {
            return options;
        }
        let periods =
            [seconds("periodic_compaction_seconds").unwrap_or(FILTER_PERIOD), seconds("ttl").unwrap_or(0)];
        let max_table_age = periods.into_iter().filter(|&seconds| seconds > 0).min().map(Duration::from_secs);
        options.filter(Arc::new(Filter { own, ttl, max_table_age }))
    }

    /// Whether background work leaves the family's tables alone.
    pub(crate) fn pauses_compaction(&self) -> bool {
        self.flag("disable_auto_compactions") || self.number("compaction_style") == Some(3)
    }

    /// These options without their pause, if they are those of a paused FIFO family.
    pub(crate) fn resumed_fifo(&self) -> Option<Options> {
        let is_fifo = matches!(self.strategy(), CompactionStrategy::Fifo { .. });
        let mut resumed = (is_fifo && self.pauses_compaction()).then(|| self.clone())?;
        resumed.set("disable_auto_compactions", false);
        Some(resumed)
    }

    fn fifo(&self) -> CompactionStrategy {
        let max_bytes = match self.number("max_data_files_size") {
            Some(bytes @ 1..) => bytes,
            // RocksDB's other limit counts no blobs, so it may keep any number of bytes.
            _ if self.flag("enable_blob_files") => u64::MAX,
            _ => self.number("max_table_files_size").unwrap_or(0),
        };
        CompactionStrategy::Fifo { max_bytes }
    }

    fn strategy(&self) -> CompactionStrategy {
        let number = |name| self.number(name).unwrap_or(0);
        let trigger = number("level0_file_num_compaction_trigger").clamp(1, 64) as usize;
        match number("compaction_style") {
            1 => CompactionStrategy::Tiered {
                runs: trigger.max(2),
                max_space_amp_percent: number("max_size_amplification_percent"),
            },
            // The engine keeps a limit also while compactions are paused, and RocksDB does not.
            2 if self.pauses_compaction() => CompactionStrategy::Fifo { max_bytes: u64::MAX },
            2 => self.fifo(),
            _ => CompactionStrategy::Leveled {
                l0_trigger: trigger,
                ratio: number("max_bytes_for_level_multiplier").clamp(2, 100),
                table_bytes: self
                    .number("target_file_size_base")
                    .unwrap_or(32 << 20)
                    .clamp(64 << 10, 4 << 30),
            },
        }
    }

    /// The number of the codec that the program has chosen for a level, and zstd's effort there.
    fn codec_at(&self, level: usize) -> (Option<u64>, i32) {
        let bottommost = self.number("bottommost_compression").filter(|&kind| level == 6 && kind != 255);
        let by_level = self
            .text("compression_per_level")
            .and_then(|all| text::number(all.split(':').take(level + 1).last()?));
        let effort = |name| {
            self.compression_part(name, "level").try_into().ok().filter(|level| (1..=22).contains(level))
        };
        let has_own =
            bottommost.is_some() && self.compression_part("bottommost_compression_opts", "enabled") != 0;
        let effort = effort("bottommost_compression_opts").filter(|_| has_own).or(effort("compression_opts"));
        (bottommost.or(by_level).or(self.number("compression")), effort.unwrap_or(3))
    }

    fn compression_at(&self, level: usize) -> Compression {
        match self.codec_at(level) {
            (Some(NO_CODEC), _) => Compression::None,
            (Some(ZLIB | BZIP2 | ZSTD), effort) if Compression::Zstd(effort).is_available() => {
                Compression::Zstd(effort)
            }
            _ => Compression::Lz4,
        }
    }

    /// The compression of a table that RocksDB may read. The program's build of it is only known to have the codec that it has chosen.
    pub(crate) fn portable_compression(&self) -> Compression {
        match self.codec_at(6) {
            (Some(LZ4 | LZ4HC), _) => Compression::Lz4,
            (Some(ZSTD), effort) if Compression::Zstd(effort).is_available() => Compression::Zstd(effort),
            _ => Compression::None,
        }
    }
}
