//! [`Options`]: the options of a store, of a family and of its tables, by RocksDB's names.
//!
//! | part | what it is |
//! |---|---|
//! | [`treatment`] | whether an option is mapped, ignored or refused |
//! | [`text`], [`file`](mod@file) | options as strings, and in a file |
//! | [`mapping`] | the engine's options that follow from them |
//! | [`needs`] | the memory, threads and rate that follow from them |
//! | [`calls`] | the options of single reads and writes |

mod bounds;
mod calls;
mod file;
mod mapping;
mod needs;
mod text;
mod treatment;

pub(crate) use bounds::Bounds;
pub use bounds::IterBound;
pub use calls::{ReadOptions, WriteOptions};
pub(crate) use file::OptionsFile;
pub(crate) use needs::Needs;
pub use treatment::Treatment;

use crate::hooks::{Logger, Prefix};
use crate::listeners::Listener;
use crate::quota::Quota;
use crate::statistics::Statistics;
use esker::hooks::CompactionFilter;
use esker::operator::MergeOperator;
use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::{Arc, Mutex};

/// Keeps stores in memory, by their paths, until the last clone is dropped. Each has a flag that says whether
/// it is open.
#[derive(Clone, Debug, Default)]
pub struct MemoryEnv(pub(crate) Arc<Mutex<BTreeMap<PathBuf, (esker::Db, bool)>>>);

/// Options. As in RocksDB's C interface, one type serves stores and families. The fields are the options that
/// are no text.
#[derive(Clone, Default)]
pub struct Options {
    /// The options that were set.
    values: BTreeMap<String, String>,
    /// Applies operands.
    pub merge_operator: Option<Arc<dyn MergeOperator>>,
    /// Decides about values in compactions.
    pub compaction_filter: Option<Arc<dyn CompactionFilter>>,
    /// Makes a filter for each compaction, by [`for_compaction`](CompactionFilter::for_compaction). A
    /// `compaction_filter` wins over it.
    pub compaction_filter_factory: Option<Arc<dyn CompactionFilter>>,
    pub(crate) prefix_extractor: Option<Prefix>,
    /// Memory for blocks.
    pub block_cache: Option<Quota>,
    /// Memory for the memtables of all families.
    pub write_buffer_manager: Option<Quota>,
    /// Memory for pairs.
    pub row_cache: Option<Quota>,
    /// Limits the bytes of the tables, unless its size is 0.
    pub sst_file_manager: Option<Quota>,
    /// Limits the bytes a second that the compactions of its stores write, unless its size is 0.
    pub rate_limiter: Option<Quota>,
    /// They are told of flushes, compactions, ingests and failures.
    pub listeners: Vec<Listener>,
    /// Keeps the store in memory.
    pub env: Option<MemoryEnv>,
    /// Counts and times calls.
    pub statistics: Option<Arc<Statistics>>,
    /// Gets the messages in place of the file `LOG`.
    pub info_log: Option<Logger>,
}

/// RocksDB's defaults, of the options that are ever read.
const DEFAULTS: &[(&str, &str)] = &[
    ("level0_file_num_compaction_trigger", "4"),
    ("max_background_jobs", "2"),
    ("max_bytes_for_level_multiplier", "10"),
    ("max_size_amplification_percent", "200"),
    ("max_table_files_size", "1073741824"),
    ("max_write_buffer_number", "2"),
    ("write_buffer_size", "67108864"),
    ("write_dbid_to_manifest", "true"),
];

impl Options {
    /// Sets an option without checking it. [`with_text`](Options::with_text) checks.
    pub fn set(&mut self, name: &str, value: impl ToString) {
        debug_assert!(Treatment::of(name).is_some(), "{name} is not in the table of options");
        self.values.insert(name.to_owned(), value.to_string());
    }

    /// Lets the family have block-based tables, whatever was set before. That only matters to an export.
    pub fn reset_table_factory(&mut self) {
        self.values.retain(|name, _| !name.ends_with("table_factory"));
    }

    /// Sets the prefix of [`ReadOptions::prefix_same_as_start`].
    pub fn set_prefix(&mut self, prefix: Option<Prefix>) {
        match &prefix {
            Some(Prefix::Fixed(len)) => self.set("prefix_extractor", format_args!("fixed:{len}")),
            Some(Prefix::Capped(len)) => self.set("prefix_extractor", format_args!("capped:{len}")),
            _ => drop(self.values.remove("prefix_extractor")),
        }
        self.prefix_extractor = prefix;
    }

    /// Gives these options their defaults again.
    pub fn reset(&mut self, names: &[&str]) {
        self.values.retain(|name, _| !names.contains(&&**name));
    }

    /// Adds the options that are set in a group, such as those of tables.
    pub fn include(&mut self, group: &Options) {
        self.values.extend(group.values.clone());
        self.block_cache = group.block_cache.clone().or(self.block_cache.take());
    }

    /// The value of an option, if it is set or has a known default.
    pub fn text(&self, name: &str) -> Option<&str> {
        let default = || DEFAULTS.iter().find(|(known, _)| *known == name).map(|(_, value)| *value);
        self.values.get(name).map(String::as_str).or_else(default)
    }

    /// Whether an option is true.
    pub fn flag(&self, name: &str) -> bool {
        self.text(name).and_then(text::flag) == Some(true)
    }

    /// The value of a numeric option. A negative one counts as 0.
    pub fn number(&self, name: &str) -> Option<u64> {
        self.text(name).and_then(text::number)
    }

    /// The value of an option as the C interface gives it, with its sign. A flag is 0 or 1, and a choice has
    /// its number.
    pub fn integer(&self, name: &str) -> Option<i128> {
        self.text(name).and_then(text::integer)
    }

    /// The options that were set, by name.
    pub(crate) fn values(&self) -> impl Iterator<Item = (&str, &str)> {
        self.values.iter().map(|(name, value)| (&**name, &**value))
    }
}

impl std::fmt::Debug for Options {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        self.values.fmt(f)
    }
}
