//! [`Program`]: what a program for RocksDB needs of an export, by the options that `esker-rocksdb` has recorded for it.

use crate::directory::{Options, PROGRAM_OPTIONS};
use crate::disk::Disk;
use esker::Result;
use std::path::{Path, PathBuf};

/// The value of `compaction_style` for FIFO.
const FIFO: &str = "2";

/// The default of `max_table_files_size`.
const FIFO_BYTES: u64 = 1 << 30;

/// The options of the stores that are exported. Only a store that such a program has opened has any.
#[derive(Debug, Default)]
pub(crate) struct Program(Vec<(PathBuf, Options)>);

impl Program {
    /// Adds the options of the store in `dir`.
    pub(crate) fn add(&mut self, disk: &Disk, dir: &Path) -> Result<()> {
        // The path of a store in memory is no directory, and on Windows not even a valid name.
        if self.0.iter().all(|(known, _)| known != dir) && disk.is_dir(dir).unwrap_or(false) {
            self.0.push((dir.to_owned(), Options::read(disk, &dir.join(PROGRAM_OPTIONS))?));
        }
        Ok(())
    }

    fn option(&self, family: &str, name: &str) -> Option<&str> {
        self.0.iter().find_map(|(_, options)| options.of_family(family, name))
    }

    /// The size in bytes above which RocksDB deletes tables of a family, if that has FIFO compaction.
    pub(crate) fn fifo_limit(&self, family: &str) -> Option<u64> {
        let limit = self.option(family, "max_table_files_size").and_then(size).unwrap_or(FIFO_BYTES);
        (self.option(family, "compaction_style") == Some(FIFO)).then_some(limit)
    }

    /// The number of levels that a family may use, if its options limit that.
    pub(crate) fn levels(&self, family: &str) -> Option<u8> {
        if self.fifo_limit(family).is_some() {
            return Some(1);
        }
        self.option(family, "num_levels")?.parse().ok()
    }

    /// The option that keeps the program from reading block-based tables in a family, if there is one.
    pub(crate) fn other_table_factory(&self, family: &str) -> Option<String> {
        ["table_factory", "plain_table_factory", "cuckoo_table_factory"].into_iter().find_map(|name| {
            let value = self.option(family, name).filter(|value| !value.contains("BlockBasedTable"))?;
            Some(format!("{name}={value}"))
        })
    }

    /// Whether RocksDB would refuse a store without a log.
    pub(crate) fn needs_log(&self) -> bool {
        self.0.iter().any(|(_, options)| options.is_on("track_and_verify_wals"))
    }

    /// Where RocksDB would look for that log, if not in the store.
    pub(crate) fn log_dir(&self) -> Option<&str> {
        self.0
            .iter()
            .find_map(|(_, options)| options.get("DBOptions", "wal_dir"))
            .filter(|dir| !dir.is_empty())
    }
}

/// A size such as `4096` or `64M`.
fn size(text: &str) -> Option<u64> {
    let digits = text.trim_end_matches(char::is_alphabetic);
    let power =
        ["", "k", "m", "g", "t"].iter().position(|unit| text[digits.len()..].eq_ignore_ascii_case(unit))?;
    Some((digits.parse::<f64>().ok()? as u64).saturating_mul(1 << (10 * power)))
}
