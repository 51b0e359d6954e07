//! [`Program`]: what a program for RocksDB needs of an export, by the options that an import or
//! `esker-rocksdb` has recorded for it.

use crate::directory::{Options, PROGRAM_OPTIONS, unescape};
use crate::disk::Disk;
use esker::Result;
use std::path::{Path, PathBuf};

/// The value of `compaction_style` for FIFO.
const FIFO: &str = "2";

/// The number of levels that both engines have by default.
pub(crate) const LEVELS: u8 = 7;

/// The default of `max_table_files_size`.
const FIFO_BYTES: u64 = 1 << 30;

/// The options of the stores that are exported. Only a store that came from such a program, or was opened by
/// one, has any.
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

    /// The size in bytes above which RocksDB deletes tables of a family, if that has FIFO compaction. Also
    /// the name of that option.
    pub(crate) fn fifo_limit(&self, family: &str) -> Option<(&'static str, u64)> {
        let is_fifo = self.option(family, "compaction_style") == Some(FIFO);
        is_fifo.then(|| fifo_limit(|name| self.option(family, name)))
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

/// The section with those of RocksDB's options that a [`Program`] reads for the whole store. Empty if they
/// ask nothing of an export.
pub(crate) fn store_options(theirs: &Options) -> String {
    if !theirs.is_on("track_and_verify_wals") {
        return String::new();
    }
    let mut lines = "[DBOptions]\ntrack_and_verify_wals=true\n".to_owned();
    let log_dir = theirs.get("DBOptions", "wal_dir").map(unescape);
    lines.extend(log_dir.filter(|dir| !dir.contains('\n')).map(|dir| format!("wal_dir={dir}\n")));
    lines
}

/// The same for a family, but without a heading, because an import may rename the family.
pub(crate) fn family_options(theirs: &Options, family: &str) -> String {
    let option = |name| theirs.of_family(family, name);
    let mut lines = String::new();
    let levels = option("num_levels").and_then(|levels| levels.parse::<u8>().ok());
    if let Some(levels) = levels.filter(|levels| *levels < LEVELS) {
        lines += &format!("num_levels={levels}\n");
    }
    if option("compaction_style") == Some("kCompactionStyleFIFO") {
        let group = option("compaction_options_fifo").unwrap_or_default().split(['{', ';', '}']);
        let (name, limit) = fifo_limit(|name| {
            group.clone().find_map(|pair| pair.trim().strip_prefix(name)?.strip_prefix('='))
        });
        lines += &format!("compaction_style={FIFO}\n{name}={limit}\n");
    }
    if let Some(factory @ ("PlainTable" | "CuckooTable")) = option("table_factory") {
        lines += &format!("table_factory={factory}\n");
    }
    lines
}

/// The name and the value of the option that limits FIFO compaction.
fn fifo_limit<'a>(option: impl Fn(&str) -> Option<&'a str>) -> (&'static str, u64) {
    match option("max_data_files_size").and_then(option_number) {
        Some(bytes @ 1..) => ("max_data_files_size", bytes),
        _ => (
            "max_table_files_size",
            option("max_table_files_size").and_then(option_number).unwrap_or(FIFO_BYTES),
        ),
    }
}

/// A number as RocksDB's options have it: perhaps with a fraction, which is dropped, or with `k`, `m`, `g` or
/// `t` for a power of 1024. `b` or `ib` may follow.
pub fn option_number(text: &str) -> Option<u64> {
    let text = text.to_ascii_lowercase();
    let text = text.strip_suffix("ib").or(text.strip_suffix('b')).unwrap_or(&text);
    let unit = ["k", "m", "g", "t"]
        .iter()
        .zip(1..)
        .find_map(|(unit, power)| Some((text.strip_suffix(unit)?, power)));
    let (digits, power) = unit.unwrap_or((text, 0));
    let whole = digits.parse().ok().or_else(|| digits.parse::<f64>().ok().map(|number| number as u64))?;
    Some(u64::saturating_mul(whole, 1 << (10 * power)))
}
