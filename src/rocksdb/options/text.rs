//! Options as text: `name=value; group={name=value}`.

use super::{Options, Treatment};
use crate::hooks::{Prefix, RemoveEmpty};
use crate::quota::Quota;
use crate::status::{Code, Result};
use esker::hooks::CompactionFilter;
pub(super) use esker_migrate::option_number as number;
use std::sync::Arc;

/// Options whose value is more options.
const GROUPS: [&str; 3] =
    ["block_based_table_factory", "compaction_options_fifo", "compaction_options_universal"];

/// Ignored options that have parts.
const IGNORED_GROUPS: [&str; 3] = ["blob_compression_opts", "memtable_factory", "metadata_cache_options"];

/// The names of values. The position of each is its number in the C interface.
const COMPRESSIONS: &str = "kNoCompression kSnappyCompression kZlibCompression kBZip2Compression kLZ4Compression kLZ4HCCompression kXpressCompression kZSTD";
const STYLES: &str =
    "kCompactionStyleLevel kCompactionStyleUniversal kCompactionStyleFIFO kCompactionStyleNone";
const RECOVERIES: &str =
    "kTolerateCorruptedTailRecords kAbsoluteConsistency kPointInTimeRecovery kSkipAnyCorruptedRecords";
const LOG_LEVELS: &str = "DEBUG_LEVEL INFO_LEVEL WARN_LEVEL ERROR_LEVEL FATAL_LEVEL HEADER_LEVEL";

const PRIORITIES: &str =
    "kByCompensatedSize kOldestLargestSeqFirst kOldestSmallestSeqFirst kMinOverlappingRatio kRoundRobin";
const STOP_STYLES: &str = "kCompactionStopStyleSimilarSize kCompactionStopStyleTotalSize";
const PREPOPULATIONS: &str = "kDisable kFlushOnly";

/// The parts of `compression_opts`, in the order of its short form, with RocksDB's defaults.
const COMPRESSION_PARTS: [(&str, &str); 11] = [
    ("window_bits", "-14"),
    ("level", "32767"),
    ("strategy", "0"),
    ("max_dict_bytes", "0"),
    ("zstd_max_train_bytes", "0"),
    ("parallel_threads", "1"),
    ("enabled", "false"),
    ("max_dict_buffer_bytes", "0"),
    ("use_zstd_dict_trainer", "true"),
    ("max_compressed_bytes_per_kb", "896"),
    ("checksum", "false"),
];

/// The options that have those parts.
const COMPRESSION_GROUPS: [&str; 2] = ["compression_opts", "bottommost_compression_opts"];

/// Mapped options that take any text, because programs for earlier releases may rely on that. One that makes
/// no sense has no effect.
const LENIENT: [&str; 8] = [
    "allow_compaction",
    "blob_compression_type",
    "block_size",
    "enable_blob_files",
    "max_data_files_size",
    "max_total_wal_size",
    "rate_limiter_bytes_per_sec",
    "row_cache",
];

/// In RocksDB, -1 gives these the greatest number.
const UNSIGNED_LIMITS: [&str; 4] =
    ["WAL_size_limit_MB", "WAL_ttl_seconds", "max_data_files_size", "max_table_files_size"];

/// The mapped and refused options that are true or false.
const FLAGS: &str = "allow_2pc allow_compaction allow_mmap_reads allow_mmap_writes atomic_flush create_if_missing \
    create_missing_column_families disable_auto_compactions \
    disallow_memtable_writes enable_blob_files error_if_exists esker_accept_loss \
    esker_take_over no_block_cache use_delta_encoding";

pub(super) fn flag(text: &str) -> Option<bool> {
    match &*text.trim().to_ascii_lowercase() {
        "true" | "yes" | "on" => Some(true),
        "false" | "0" | "no" | "off" | "" => Some(false),
        // In C, all but 0 is true.
        other => other.parse::<i64>().ok().map(|number| number != 0),
    }
}

/// A whole number with its sign, a flag, or the name of a choice.
pub(super) fn integer(text: &str) -> Option<i128> {
    let chosen = |names| choice(names, text)?.parse().ok();
    let by_name = || [COMPRESSIONS, PRIORITIES, STOP_STYLES, PREPOPULATIONS].into_iter().find_map(chosen);
    text.parse()
        .ok()
        .or_else(|| number(text).map(i128::from))
        .or_else(by_name)
        .or_else(|| flag(text).map(i128::from))
}

/// A text without the braces around all of it.
fn unbraced(mut text: &str) -> &str {
    while let Some(inner) = text.trim().strip_prefix('{').and_then(|rest| rest.strip_suffix('}')) {
        text = inner;
    }
    text.trim()
}

/// The name of an object that is given as `{id=NAME}`, or else the text itself.
fn object(text: &str) -> &str {
    match pairs(text).as_deref() {
        Ok([("id", name)]) => name,
        _ => text,
    }
}

/// Cuts a string into its pairs. Braces around all of them do not count. Semicolons within other braces
/// belong to the value.
fn pairs(text: &str) -> Result<Vec<(&str, &str)>> {
    let text = unbraced(text);
    let mut depth = 0i64;
    let is_end = |letter: char| {
        depth += i64::from(letter == '{') - i64::from(letter == '}');
        letter == ';' && depth == 0
    };
    let parts = Vec::from_iter(text.split(is_end).map(str::trim).filter(|part| !part.is_empty()));
    let pair = |part| match str::split_once(part, '=') {
        Some((name, value)) if depth == 0 => Ok((name.trim(), value.trim())),
        _ => Err(Code::InvalidArgument
            .with(format!("`{part}` is no option; write `name=value`, and close all braces"))),
    };
    parts.into_iter().map(pair).collect()
}

/// The number of a value that may be given by its name.
fn choice(names: &str, value: &str) -> Option<String> {
    let number = names.split(' ').position(|name| name.eq_ignore_ascii_case(value));
    number
        .or_else(|| (value == "kDisableCompressionOption").then_some(255))
        .or(value.parse().ok())
        .map(|number| number.to_string())
}

/// A cache, given by its size or by its options.
fn cache(value: &str) -> Option<Quota> {
    let by_name = pairs(value).ok().and_then(|pairs| pairs.into_iter().find(|pair| pair.0 == "capacity"));
    Some(Quota::new(number(by_name.map_or(value, |pair| pair.1))? as usize))
}

fn prefix(value: &str) -> Option<Prefix> {
    match value.rsplit_once([':', '.'])? {
        ("fixed" | "rocksdb.FixedPrefix", len) => len.parse().ok().map(Prefix::Fixed),
        ("capped" | "rocksdb.CappedPrefix", len) => len.parse().ok().map(Prefix::Capped),
        ("rocksdb", "Noop") => Some(Prefix::Capped(usize::MAX)),
        _ => None,
    }
}

impl Options {
    /// These options, changed by a string such as `write_buffer_size=4M; compression=kZSTD`.
    pub fn with_text(&self, text: &str) -> Result<Options> {
        let mut options = self.clone();
        pairs(text)?.into_iter().try_for_each(|(name, value)| options.set_checked(name, value))?;
        Ok(options)
    }

    /// Sets an option. `InvalidArgument` if it is unknown, or is not ignored and cannot have this value.
    pub fn set_checked(&mut self, name: &str, value: &str) -> Result<()> {
        if name.ends_with("table_factory") {
            self.reset_table_factory();
        }
        if name == "compaction_options_fifo" && number(value).is_some() {
            return self.set_checked("max_table_files_size", value);
        }
        // The `ttl` in the group of FIFO is a leftover of RocksDB 5, and not the family's.
        if name == "compaction_options_fifo.ttl" {
            return Ok(());
        }
        if GROUPS.contains(&name) {
            let mut parts = pairs(value)?;
            parts.retain(|(part, _)| !GROUPS.contains(part) && *part != "ttl");
            return parts.into_iter().try_for_each(|(part, value)| self.set_checked(part, value));
        }
        if COMPRESSION_GROUPS.contains(&name) {
            self.set_known_parts(name, value);
            return Ok(());
        }
        let name = match name.split_once('.') {
            Some((group, name)) if GROUPS.contains(&group) || group == "table_factory" => name,
            _ => name,
        };
        match name.split_once('.') {
            Some((group, part)) if COMPRESSION_GROUPS.contains(&group) => {
                return self.set_checked_part(group, part, value);
            }
            Some((group, _)) if IGNORED_GROUPS.contains(&group) => return Ok(()),
            _ => {}
        }
        let unknown = || {
            Code::InvalidArgument.with(format!(
                "there is no option `{name}`; docs/library/rocksdb-options.md of Esker lists all"
            ))
        };
        let checked = match Treatment::of(name).ok_or_else(unknown)? {
            Treatment::Ignored => Some(value.to_owned()),
            _ => self.understand(name, value),
        };
        if checked.is_none() && LENIENT.contains(&name) {
            return Ok(());
        }
        let wrong = || Code::InvalidArgument.with(format!("the option `{name}` cannot be `{value}`"));
        self.set(name, checked.ok_or_else(wrong)?);
        Ok(())
    }

    /// Sets the parts of a compression group, given by name or in order. It is as lenient as the options in
    /// [`LENIENT`].
    fn set_known_parts(&mut self, name: &str, text: &str) {
        let in_order = COMPRESSION_PARTS.iter().map(|(part, _)| *part).zip(text.split(':'));
        let parts = if text.contains('=') { pairs(text).unwrap_or_default() } else { in_order.collect() };
        for (part, value) in parts {
            let _ = self.set_checked_part(name, part, value);
        }
    }

    fn set_checked_part(&mut self, name: &str, part: &str, value: &str) -> Result<()> {
        if COMPRESSION_PARTS.iter().all(|(known, _)| *known != part) || integer(value).is_none() {
            return Err(
                Code::InvalidArgument.with(format!("the option `{name}` cannot have `{part}={value}`"))
            );
        }
        self.set_compression_part(name, part, value);
        Ok(())
    }

    /// Sets a part of `compression_opts` or `bottommost_compression_opts`, such as `level`.
    pub fn set_compression_part(&mut self, name: &str, part: &str, value: impl ToString) {
        let value = value.to_string();
        let parts = COMPRESSION_PARTS
            .map(|(other, _)| if other == part { &value } else { self.compression_text(name, other) });
        let text = parts.join(":");
        self.set(name, text);
    }

    /// The value of such a part.
    pub fn compression_part(&self, name: &str, part: &str) -> i128 {
        integer(self.compression_text(name, part)).unwrap_or(0)
    }

    fn compression_text(&self, name: &str, part: &str) -> &str {
        let mut given = self.text(name).unwrap_or_default().split(':');
        let mut parts = COMPRESSION_PARTS
            .iter()
            .map(|(part, default)| (*part, given.next().filter(|text| !text.is_empty()).unwrap_or(default)));
        parts.find(|(other, _)| *other == part).map_or("", |(_, text)| text)
    }

    /// Returns the value in the form that the C interface gives it, and sets the object that it names.
    fn understand(&mut self, name: &str, value: &str) -> Option<String> {
        let value = object(value);
        let given = Some(value).filter(|value| !["", "nullptr"].contains(value));
        match name {
            "compression" | "bottommost_compression" | "blob_compression_type" => {
                return choice(COMPRESSIONS, value);
            }
            "compression_per_level" => {
                let levels = unbraced(value)
                    .split(':')
                    .filter(|level| !level.is_empty())
                    .map(|level| choice(COMPRESSIONS, level));
                return levels.collect::<Option<Vec<_>>>().map(|levels| levels.join(":"));
            }
            "compaction_style" => return choice(STYLES, value),
            "wal_recovery_mode" => return choice(RECOVERIES, value),
            "info_log_level" => return choice(LOG_LEVELS, value),
            "merge_operator" => {
                // That function takes the form of a file, in which a backslash escapes.
                let built_in = |name: &str| esker_migrate::built_in_operator(&name.replace('\\', "\\\\"));
                self.merge_operator = given.map_or(Some(None), |name| built_in(name).map(Some))?
            }
            "prefix_extractor" => {
                self.prefix_extractor = given.map_or(Some(None), |name| prefix(name).map(Some))?
            }
            "rate_limiter_bytes_per_sec" => {
                self.rate_limiter = Some(Quota::new(number(value)?.try_into().unwrap_or(usize::MAX)))
            }
            "block_cache" => self.block_cache = Some(cache(value)?),
            "row_cache" => self.row_cache = given.map_or(Some(None), |value| cache(value).map(Some))?,
            "compaction_filter" if value == RemoveEmpty.name() => {
                self.compaction_filter = Some(Arc::new(RemoveEmpty))
            }
            "compaction_filter"
            | "compaction_filter_factory"
            | "env"
            | "statistics"
            | "info_log"
            | "sst_file_manager"
            | "write_buffer_manager" => given.is_none().then_some(())?,
            "compaction_service" | "comparator" | "filter_policy" | "wal_dir" | "wal_filter" => {}
            _ if FLAGS.split(' ').any(|flag| flag == name) => {
                return flag(value).map(|flag| flag.to_string());
            }
            _ if UNSIGNED_LIMITS.contains(&name) && integer(value)? < 0 => return Some(u64::MAX.to_string()),
            _ => drop(number(value)?),
        }
        Some(value.to_owned())
    }
}
