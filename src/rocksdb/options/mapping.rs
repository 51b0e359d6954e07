//! The engine's options that follow from RocksDB's. The engine remembers options and RocksDB does not, so all
//! of them are always given.

use super::{Options, Treatment, text};
use crate::hooks::{Filter, Operator};
use crate::status::{Code, Result, Status};
use esker::KeyspaceOptions;
use esker::layers::FifoTables;
use esker::operator::MergeOperator;
use esker::options::{ByLevel, CompactionStrategy, Compression};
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

/// The sizes of blocks: the default of both engines, and the engine's limit.
const MIN_BLOCK: u64 = 4 << 10;
const MAX_BLOCK: u64 = 1 << 20;

/// The multiple of its limit that a compressed FIFO family gets. Data of few letters can take twice as much
/// with the engine's LZ4 as with RocksDB's fast codecs.
const ZSTD_MARGIN: u64 = 2;
const LZ4_MARGIN: u64 = 4;

/// How often RocksDB shows a table to the compaction filter at least, by default.
const FILTER_PERIOD: u64 = 30 * 24 * 3600;

/// The age at which RocksDB drops a table of a FIFO family, by default.
const FIFO_TTL: u64 = 30 * 24 * 3600;

/// Whether LZ4 cannot stand in for a codec.
fn is_strong(codec: Option<u64>) -> bool {
    matches!(codec, Some(ZLIB | BZIP2 | ZSTD))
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
        let refused = refused.map(|(name, value)| Status::refused(&format!("the option `{name}={value}`")));
        refused.chain(self.unbounded_fifo())
    }

    /// The error for a FIFO family that would grow until the disk is full.
    fn unbounded_fifo(&self) -> Option<Status> {
        let cause = self.lifts_fifo_limit().filter(|_| self.fifo_ttl().is_none())?;
        Some(Code::NotSupported.with(format!(
            "a FIFO family with {cause} has no bound, because Esker cannot tell how much RocksDB keeps within its \
             size limit; change that, or set `ttl` above 0"
        )))
    }

    /// Whether an iterator with `pin_data` would have to keep all its keys.
    pub(crate) fn pins_keys(&self) -> bool {
        self.integer("use_delta_encoding") == Some(0)
    }

    /// Whether one of Esker's own flags is true, as an option or as the environment variable of that name in
    /// capitals.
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
        let options = KeyspaceOptions::new()
            .compression(ByLevel::levels((0..7).map(|level| self.compression_at(level))))
            .filter_bits(ByLevel::all(self.filter_bits().unwrap_or(10)))
            .compaction(self.strategy())
            .fifo_tables(self.fifo_tables())
            .no_ttl();
        // The limit of FIFO counts compressed bytes. Equal blocks find the same repetitions as RocksDB's.
        let (format, block_bytes) = if self.is_compressed_fifo() {
            ("block", self.block_size().min(MAX_BLOCK))
        } else {
            ("dict", MIN_BLOCK)
        };
        let options = options.format(ByLevel::all(format.to_owned())).block_bytes(block_bytes as usize);
        let own = self.compaction_filter.clone().or(self.compaction_filter_factory.clone());
        // RocksDB then never rewrites a table, so no filter removes anything.
        let only_drops = self.is_fifo() && !self.flag("allow_compaction");
        if only_drops {
            return options;
        }
        let has_filter = own.is_some() || ttl.unwrap_or(0) > 0;
        // With leveled compaction, `ttl` leaves the last level alone. So it must not show that to a filter.
        let is_universal = matches!(options.compaction, CompactionStrategy::Tiered { .. });
        let by_ttl = if is_universal || !has_filter { self.seconds("ttl").unwrap_or(0) } else { 0 };
        let default_period = if has_filter { FILTER_PERIOD } else { 0 };
        let periods = [self.seconds("periodic_compaction_seconds").unwrap_or(default_period), by_ttl];
        let max_table_age = periods.into_iter().filter(|&seconds| seconds > 0).min().map(Duration::from_secs);
        // Without a filter, the age only makes deleted data leave the disk. FIFO drops whole tables instead.
        if !has_filter && (max_table_age.is_none() || self.is_fifo()) {
            return options;
        }
        options.filter(Arc::new(Filter { own, ttl, max_table_age }))
    }

    /// Whether background work leaves the family's tables alone.
    pub(crate) fn pauses_compaction(&self) -> bool {
        self.flag("disable_auto_compactions") || self.number("compaction_style") == Some(3)
    }

    /// These options without their pause, if they are those of a paused FIFO family.
    pub(crate) fn resumed_fifo(&self) -> Option<Options> {
        let mut resumed = (self.is_fifo() && self.pauses_compaction()).then(|| self.clone())?;
        resumed.set("disable_auto_compactions", false);
        Some(resumed)
    }

    /// RocksDB's own "not set" is a number near the greatest.
    fn seconds(&self, name: &str) -> Option<u64> {
        self.number(name).filter(|&seconds| seconds < u64::MAX / 2)
    }

    fn fifo_ttl(&self) -> Option<Duration> {
        self.seconds("ttl").or(Some(FIFO_TTL)).filter(|&seconds| seconds > 0).map(Duration::from_secs)
    }

    /// The `ttl` of a FIFO family whose program has set none.
    pub(crate) fn default_fifo_ttl(&self) -> Option<Duration> {
        self.fifo_ttl().filter(|_| self.is_fifo() && self.seconds("ttl").is_none())
    }

    /// These options as their file has them. That shows a later opening that the default `ttl` has applied.
    pub(crate) fn as_recorded(&self) -> Options {
        let mut recorded = self.clone();
        if let Some(ttl) = self.default_fifo_ttl() {
            recorded.set("ttl", ttl.as_secs());
        }
        recorded
    }

    /// Whether these recorded options have let FIFO drop all that its default `ttl` drops.
    pub(crate) fn has_applied_fifo_ttl(&self) -> bool {
        self.is_fifo() && self.seconds("ttl").is_some_and(|ttl| (1..=FIFO_TTL).contains(&ttl))
    }

    fn fifo_tables(&self) -> FifoTables {
        if self.pauses_compaction() {
            return FifoTables::default();
        }
        let max_age = self.fifo_ttl();
        let buffer = self.number("write_buffer_size").unwrap_or(0);
        if !self.flag("allow_compaction") {
            // RocksDB flushes a key at most once for each write buffer. The engine's memtables are smaller,
            // so its runs would fill the limit with more overwritten values.
            return FifoTables { max_age, small_runs: 0, small_bytes: buffer, only_for_room: true };
        }
        FifoTables {
            max_age,
            small_runs: self.number("level0_file_num_compaction_trigger").unwrap_or(0) as usize,
            // RocksDB compacts tables of up to about 1.5 write buffers.
            small_bytes: buffer.saturating_mul(2),
            only_for_room: false,
        }
    }

    pub(crate) fn is_fifo(&self) -> bool {
        self.number("compaction_style") == Some(2)
    }

    fn block_size(&self) -> u64 {
        self.number("block_size").unwrap_or(0).max(MIN_BLOCK)
    }

    fn is_compressed_fifo(&self) -> bool {
        self.is_fifo() && self.fifo_codec() != Some(NO_CODEC)
    }

    /// The strongest of the codecs with which RocksDB writes the flushes, compactions and blobs of a FIFO
    /// family.
    fn fifo_codec(&self) -> Option<u64> {
        let mut codecs = vec![self.codec_at(0).0];
        if self.flag("allow_compaction") {
            codecs.push(self.number("compression"));
        }
        if self.flag("enable_blob_files") {
            codecs.push(self.number("blob_compression_type").or(Some(NO_CODEC)));
        }
        codecs.into_iter().max_by_key(|&codec| (is_strong(codec), codec != Some(NO_CODEC))).flatten()
    }

    /// Why a FIFO family gets no size limit: with this, RocksDB may fit any multiple of Esker's pairs into
    /// it.
    fn lifts_fifo_limit(&self) -> Option<&'static str> {
        if !self.is_fifo() {
            None
        } else if self.flag("enable_blob_files") && self.number("max_data_files_size").unwrap_or(0) == 0 {
            Some("`enable_blob_files` without `max_data_files_size`")
        } else if self.is_compressed_fifo() && self.compression_part("compression_opts", "max_dict_bytes") > 0
        {
            Some("`max_dict_bytes`")
        } else if is_strong(self.fifo_codec()) && self.compression_at(0) == Compression::Lz4 {
            Some("its compression in a build without the feature `zstd`")
        } else {
            None
        }
    }

    fn fifo(&self) -> CompactionStrategy {
        // The engine keeps a limit also while compactions are paused, and RocksDB does not.
        if self.pauses_compaction() || self.lifts_fifo_limit().is_some() {
            return CompactionStrategy::Fifo { max_bytes: u64::MAX };
        }
        let max_bytes = match self.number("max_data_files_size") {
            Some(bytes @ 1..) => bytes,
            _ => self.number("max_table_files_size").unwrap_or(0),
        };
        // The engine may keep only three quarters of its limit.
        if !self.is_compressed_fifo() {
            return CompactionStrategy::Fifo { max_bytes: max_bytes.saturating_add(max_bytes / 2) };
        }
        // Also, another codec may lose against RocksDB's, and each piece of a larger block may take as much
        // as the whole.
        let margin = if self.compression_at(0) == Compression::Lz4 { LZ4_MARGIN } else { ZSTD_MARGIN };
        let pieces = self.block_size().div_ceil(MAX_BLOCK);
        CompactionStrategy::Fifo { max_bytes: max_bytes.saturating_mul(margin * pieces) }
    }

    fn strategy(&self) -> CompactionStrategy {
        let number = |name| self.number(name).unwrap_or(0);
        let trigger = number("level0_file_num_compaction_trigger").clamp(1, 64) as usize;
        match number("compaction_style") {
            1 => CompactionStrategy::Tiered {
                runs: trigger.max(2),
                max_space_amp_percent: number("max_size_amplification_percent"),
            },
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
        let (codec, effort) = self.codec_at(level);
        let codec = if self.is_fifo() { self.fifo_codec() } else { codec };
        if codec == Some(NO_CODEC) {
            Compression::None
        } else if (is_strong(codec) || self.is_fifo()) && Compression::Zstd(effort).is_available() {
            Compression::Zstd(effort)
        } else {
            Compression::Lz4
        }
    }

    /// The compression of a table that RocksDB may read. The program's build of it is only known to have the
    /// codec that it has chosen.
    pub(crate) fn portable_compression(&self) -> Compression {
        match self.codec_at(6) {
            (Some(LZ4 | LZ4HC), _) => Compression::Lz4,
            (Some(ZSTD), effort) if Compression::Zstd(effort).is_available() => Compression::Zstd(effort),
            _ => Compression::None,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ttl_brings_tables_to_the_filter_only_with_universal_compaction() {
        for (style, seconds) in [("Level", FILTER_PERIOD), ("Universal", 5)] {
            let text = format!("compaction_style=kCompactionStyle{style}; ttl=5");
            let filter =
                Options::default().with_text(&text).unwrap().keyspace(Some(1)).filter.clone().unwrap();
            assert_eq!(filter.max_table_age(), Some(Duration::from_secs(seconds)));
        }
    }

    #[test]
    fn a_fifo_family_drops_tables_after_thirty_days_by_default() {
        for (text, seconds) in [("", Some(2_592_000)), ("ttl=0", None), ("ttl=5", Some(5))] {
            let options =
                Options::default().with_text(&format!("compaction_style=kCompactionStyleFIFO; {text}"));
            assert_eq!(options.unwrap().fifo_tables().max_age, seconds.map(Duration::from_secs));
        }
    }

    #[test]
    fn ages_that_the_program_has_set_apply_without_a_filter() {
        for (text, seconds) in [
            ("", None),
            ("ttl=0", None),
            ("ttl=5", Some(5)),
            ("ttl=9; periodic_compaction_seconds=7", Some(7)),
        ] {
            let filter = Options::default().with_text(text).unwrap().keyspace(None).filter.clone();
            assert_eq!(filter.and_then(|filter| filter.max_table_age()), seconds.map(Duration::from_secs));
        }
    }
}
