//! The engine's options that follow from RocksDB's. The engine remembers options and RocksDB does not, so all of them are always given.

use super::{Options, Treatment, text};
use crate::hooks::{Filter, Operator};
use crate::quota::Quota;
use crate::status::{Code, Result, Status};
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

/// The builder for a store with these options and families, and the quotas that it draws on.
pub(crate) fn builder(
    options: &Options,
    families: &[(&str, &Options)],
    writes: bool,
) -> Result<(Builder, Vec<Quota>)> {
    let mut quotas: Vec<Quota> = Vec::new();
    for cache in families.iter().filter_map(|(_, family)| family.block_cache.as_ref()) {
        if !quotas.iter().any(|other| other.is(cache)) {
            quotas.push(cache.clone());
        }
    }
    let has_cache = families.iter().any(|(_, family)| !family.flag("no_block_cache"));
    let caches = quotas.iter().map(|cache| cache.bytes() as u64).reduce(u64::saturating_add);
    let caches = caches.unwrap_or(if has_cache { DEFAULT_CACHE } else { 0 });

    let number = |options: &Options, name| options.number(name).unwrap_or(0);
    let of_family = |family| {
        number(family, "write_buffer_size").saturating_mul(number(family, "max_write_buffer_number").max(2))
    };
    let mut memtables = Vec::from_iter(families.iter().map(|(_, family)| of_family(family)));
    memtables.sort_unstable();
    let memtables = memtables.into_iter().rev().take(BUSY_FAMILIES).fold(0, u64::saturating_add);
    let managed = options.write_buffer_manager.as_ref().map(|manager| manager.bytes() as u64);
    let limit =
        managed.or(options.number("db_write_buffer_size")).filter(|&limit| limit > 0).unwrap_or(u64::MAX);
    let budget = caches
        .saturating_add(memtables.min(limit))
        .clamp(8 << 20, (usize::MAX as u64 / 8).min(64 << 30)) as usize;

    let threads = number(options, "max_background_flushes") + number(options, "max_background_compactions");
    let threads = threads.max(number(options, "max_background_jobs")).clamp(2, 16) as usize;
    let is_absolute = options.number("wal_recovery_mode") == Some(1);
    let recovery = if is_absolute { Recovery::Absolute } else { Recovery::TolerateTornTail };
    let builder = Builder::new()
        .memory_budget(budget)
        .background_threads(threads)
        .recovery(recovery)
        .allow_other_files(true);
    quotas.splice(..0, options.write_buffer_manager.clone());
    if writes
        && let Some(quota) = quotas.first()
        && let Some(pool) = quota.pool(budget, threads)?
    {
        return Ok((builder.pool(&pool), quotas));
    }
    Ok((builder, quotas))
}

impl Options {
    /// Fails with the name of the first refused option.
    pub(crate) fn check(&self) -> Result<()> {
        let is_default = |name: &str, value: &str| {
            ["nullptr", esker_format_rocksdb::BYTEWISE].contains(&value)
                || text::flag(value) == Some(name == "use_delta_encoding")
        };
        let refused = self.values().find(|(name, value)| {
            Treatment::of(name) == Some(Treatment::Refused) && !is_default(name, value)
        });
        refused.map_or(Ok(()), |(name, value)| Err(Status::refused(&format!("the option `{name}={value}`"))))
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

    /// The options of a family's keyspace, without the merge operator. `ttl` is that of [`Filter`].
    pub(crate) fn keyspace(&self, ttl: Option<u64>) -> KeyspaceOptions {
        let bits = self.text("filter_policy").and_then(|policy| text::number(policy.split(':').nth(1)?));
        let mut options = KeyspaceOptions::new()
            .compression(ByLevel::levels((0..7).map(|level| self.compression_at(level))))
            .filter_bits(ByLevel::all(bits.map_or(10, |bits| bits.min(64) as u32)))
            .compaction(self.strategy())
            .no_ttl();
        // RocksDB's own "not set" is a number near the greatest.
        let seconds = |name| self.number(name).filter(|&seconds| seconds < u64::MAX / 2);
        if let (CompactionStrategy::Fifo { .. }, Some(ttl @ 1..)) = (options.compaction, seconds("ttl")) {
            options = options.ttl(Duration::from_secs(ttl));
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

    fn strategy(&self) -> CompactionStrategy {
        let number = |name| self.number(name).unwrap_or(0);
        let trigger = number("level0_file_num_compaction_trigger").clamp(1, 64) as usize;
        match number("compaction_style") {
            1 => CompactionStrategy::Tiered {
                runs: trigger.max(2),
                max_space_amp_percent: number("max_size_amplification_percent"),
            },
            2 => CompactionStrategy::Fifo { max_bytes: number("max_table_files_size") },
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
        let effort =
            |name| self.text(name)?.split(':').nth(1)?.parse().ok().filter(|level| (1..=22).contains(level));
        let effort = bottommost.and(effort("bottommost_compression_opts")).or(effort("compression_opts"));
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
