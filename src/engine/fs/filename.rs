//! The names of a store's files.
//!
//! ```text
//!   LOCK              locked while the store is open
//!   CURRENT           the name of the current MANIFEST, and its checksum
//!   CURRENT.tmp       the next CURRENT, before it is renamed
//!   MANIFEST-000005   which tables and keyspaces exist
//!   000005.mirror     a second copy of that MANIFEST, for a repair
//!   000012.wal        a segment of the write-ahead log
//!   000012.wal.tmp    a copy of a segment, before it is renamed over the original
//!   000017.sst        a table that a synced MANIFEST names or has named
//!   000018.sst.tmp    a table that no MANIFEST names yet, or whose renaming was interrupted
//!   000021.spill      a part of a large commit that is being prepared
//!   KEYS, KEYS.copy   the data keys, if the store is encrypted
//!   CHANGES           the subscriptions to changes, if there are any
//!   kept-log/         segments that only readers of changes need
//!   CHECKSUMS         the checksums of tables that a backup has read
//!   ESKER-RESERVE     allocated space without data, for the way out of a full disk
//!   ESKER-RESERVE.shared  the part of it that the stores of a pool share, by hard links
//!   SCRUB             how far scrubbing has come
//!   STORE-ID          the identity under which the store is backed up
//!   STORE-ORIGIN      where a restored or copied store came from
//! ```
//!
//! All numbers come from one counter and have at least six digits.

use std::path::{Path, PathBuf};

/// The folder that a new file system has. A directory with nothing else counts as empty.
pub(crate) const LOST_AND_FOUND: &str = "lost+found";

pub(crate) const LOCK: &str = "LOCK";
pub(crate) const CURRENT: &str = "CURRENT";
/// The directory where repair puts replaced files.
pub(crate) const LOST: &str = "lost";
pub(crate) const CURRENT_TMP: &str = "CURRENT.tmp";
/// The file with the data keys of an encrypted store, and its copy.
pub(crate) const KEY_FILES: [&str; 2] = ["KEYS", "KEYS.copy"];
/// The file with the subscriptions to changes.
pub(crate) const CHANGES: &str = "CHANGES";
/// The file in which releases up to 0.1.4 repeated some facts of the MANIFEST.
pub(crate) const BYPASSED: &str = "BYPASSED";
/// The directory for log segments that only readers of changes need.
pub(crate) const KEPT_LOG: &str = "kept-log";
/// How the files in that directory begin that hold the unsent log of a continuous backup.
pub(crate) const UNSENT: &str = "unsent-";
/// The file with the checksums of tables that a backup has read.
pub(crate) const CHECKSUMS: &str = "CHECKSUMS";
/// The file that says how far scrubbing has come.
pub(crate) const SCRUB: &str = "SCRUB";
/// The file with the identity under which the store is backed up.
pub(crate) const STORE_ID: &str = "STORE-ID";
/// The file that says where a restored or copied store came from.
pub(crate) const STORE_ORIGIN: &str = "STORE-ORIGIN";
/// The file that holds the reserve. Its content is not checked, so it has a name that no file of a user has.
pub(crate) const RESERVE: &str = "ESKER-RESERVE";
/// The part of the reserve that the stores of a pool share.
pub(crate) const SHARED_RESERVE: &str = "ESKER-RESERVE.shared";

/// Returns whether `name` is one of the store's auxiliary files or directories, which the MANIFEST does not
/// list.
pub(crate) fn is_side_file(name: &str) -> bool {
    [LOST, KEPT_LOG, RESERVE, SHARED_RESERVE].contains(&name)
        || is_key_file(name)
        || [BYPASSED, CHANGES, CHECKSUMS, SCRUB, STORE_ID, STORE_ORIGIN]
            .contains(&name.strip_suffix(".tmp").unwrap_or(name))
}

/// Whether a file of this name holds the keys of a store, or is written to replace one that does.
pub(crate) fn is_key_file(name: &str) -> bool {
    KEY_FILES.contains(&name.strip_suffix(".tmp").unwrap_or(name))
}

/// The file in which `esker-migrate` and `esker-rocksdb` keep the options of a program for RocksDB. The
/// engine only backs it up.
pub(crate) const PROGRAM_OPTIONS: &str = "OPTIONS";

/// The folder in which `esker-migrate` builds a store that will replace the one around it.
pub const NEW_STORE: &str = "esker-new";

/// Whether a file or a folder of this name belongs to the store in its directory.
pub fn is_store_file(name: &str) -> bool {
    FileName::parse(name).is_some() || is_side_file(name)
}

/// The name of a file in a store's directory.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum FileName {
    Lock,
    Current,
    CurrentTmp,
    Manifest(u64),
    Mirror(u64),
    Wal(u64),
    WalTmp(u64),
    Table(u64),
    TableTmp(u64),
    Spill(u64),
    /// The empty file by which releases up to 0.1.4 marked a replaced table. It sorts after the tables,
    /// so debris loses a mark only after its table.
    Replaced(u64),
}

impl FileName {
    /// Parses a name. Returns `None` if Esker does not create files with such a name.
    pub(crate) fn parse(name: &str) -> Option<FileName> {
        let number = |prefix: &str, suffix: &str| -> Option<u64> {
            let digits = name.strip_prefix(prefix)?.strip_suffix(suffix)?;
            let plain = digits.len() >= 6 && digits.bytes().all(|b| b.is_ascii_digit());
            (plain && (digits.len() == 6 || !digits.starts_with('0'))).then(|| digits.parse().ok())?
        };
        match name {
            LOCK => Some(FileName::Lock),
            CURRENT => Some(FileName::Current),
            CURRENT_TMP => Some(FileName::CurrentTmp),
            _ => number("MANIFEST-", "")
                .map(FileName::Manifest)
                .or_else(|| number("", ".mirror").map(FileName::Mirror))
                .or_else(|| number("", ".wal").map(FileName::Wal))
                .or_else(|| number("", ".wal.tmp").map(FileName::WalTmp))
                .or_else(|| number("", ".sst").map(FileName::Table))
                .or_else(|| number("", ".sst.tmp").map(FileName::TableTmp))
                .or_else(|| number("", ".spill").map(FileName::Spill))
                .or_else(|| number("", ".replaced").map(FileName::Replaced)),
        }
    }

    /// The number in the name.
    pub(crate) fn number(self) -> Option<u64> {
        match self {
            FileName::Lock | FileName::Current | FileName::CurrentTmp => None,
            FileName::Manifest(n)
            | FileName::Mirror(n)
            | FileName::Wal(n)
            | FileName::WalTmp(n)
            | FileName::Table(n)
            | FileName::TableTmp(n)
            | FileName::Spill(n)
            | FileName::Replaced(n) => Some(n),
        }
    }

    /// The number, if this is a segment of the log.
    pub(crate) fn segment(self) -> Option<u64> {
        if let FileName::Wal(number) = self { Some(number) } else { None }
    }

    /// The two files that hold MANIFEST `number`.
    pub(crate) fn of_manifest(number: u64) -> [FileName; 2] {
        [FileName::Manifest(number), FileName::Mirror(number)]
    }

    /// The number, if this is a MANIFEST or its mirror.
    pub(crate) fn manifest(self) -> Option<u64> {
        if let FileName::Manifest(number) | FileName::Mirror(number) = self { Some(number) } else { None }
    }

    /// The path of this file in the store's directory.
    pub(crate) fn path(self, dir: &Path) -> PathBuf {
        dir.join(self.to_string())
    }
}

impl std::fmt::Display for FileName {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self {
            FileName::Lock => f.write_str(LOCK),
            FileName::Current => f.write_str(CURRENT),
            FileName::CurrentTmp => f.write_str(CURRENT_TMP),
            FileName::Manifest(n) => write!(f, "MANIFEST-{n:06}"),
            FileName::Mirror(n) => write!(f, "{n:06}.mirror"),
            FileName::Wal(n) => write!(f, "{n:06}.wal"),
            FileName::WalTmp(n) => write!(f, "{n:06}.wal.tmp"),
            FileName::Table(n) => write!(f, "{n:06}.sst"),
            FileName::TableTmp(n) => write!(f, "{n:06}.sst.tmp"),
            FileName::Spill(n) => write!(f, "{n:06}.spill"),
            FileName::Replaced(n) => write!(f, "{n:06}.replaced"),
        }
    }
}

#[cfg(test)]
#[cfg(not(loom))]
mod tests {
    use super::*;

    #[test]
    fn names_round_trip_and_strangers_are_none() {
        for n in [0, 7, 999_999, 1_000_000, u64::MAX] {
            for name in [
                FileName::Manifest(n),
                FileName::Mirror(n),
                FileName::Wal(n),
                FileName::WalTmp(n),
                FileName::Table(n),
                FileName::TableTmp(n),
                FileName::Replaced(n),
            ] {
                assert_eq!(FileName::parse(&name.to_string()), Some(name));
            }
        }
        for stranger in
            ["1.sst", "0000001.sst", "MANIFEST", "MANIFEST-", "00000x.wal", "notes.txt", "-00001.sst"]
        {
            assert_eq!(FileName::parse(stranger), None, "{stranger}");
        }
    }
}
