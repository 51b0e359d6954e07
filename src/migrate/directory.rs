//! [`Directory`]: the names of a store's files, and its two text files, CURRENT and OPTIONS.

use crate::disk::Disk;
use crate::failure::{damaged, missing, refused};
use esker::Result;
use std::collections::BTreeSet;
use std::path::{Path, PathBuf};

/// An encrypted file begins with a header of this length.
const ENCRYPTION_HEADER: u64 = 4096;

/// The file in which an import or `esker-rocksdb` records the identity of a store of Esker, and the options
/// of its program.
pub(crate) const PROGRAM_OPTIONS: &str = "OPTIONS";

#[derive(Debug)]
pub(crate) struct Directory {
    pub(crate) disk: Disk,
    pub(crate) path: PathBuf,
    names: BTreeSet<String>,
}

/// The number in a name such as `000012.log`.
pub(crate) fn number_in(name: &str, prefix: &str, suffix: &str) -> Option<u64> {
    name.strip_prefix(prefix)?.strip_suffix(suffix)?.parse().ok()
}

/// The number of a log.
pub(crate) fn log_number(path: &Path) -> Option<u64> {
    number_in(path.file_name()?.to_str()?, "", ".log")
}

impl Directory {
    pub(crate) fn list(disk: &Disk, path: &Path) -> Result<Directory> {
        Ok(Directory {
            disk: disk.clone(),
            path: path.to_owned(),
            names: disk.list(path)?.into_iter().collect(),
        })
    }

    /// The files with such names, by number.
    pub(crate) fn numbered(&self, prefix: &str, suffix: &str) -> Vec<(u64, PathBuf)> {
        let mut files = Vec::from_iter(
            self.names
                .iter()
                .filter_map(|name| Some((number_in(name, prefix, suffix)?, self.path.join(name)))),
        );
        files.sort();
        files
    }

    /// Whether the names are those of LevelDB or RocksDB, and not of Esker or Pebble.
    pub(crate) fn is_known(&self) -> bool {
        let is_of_others = |name: &String| {
            let marks = [
                "marker.manifest.",
                "marker.format-version.",
                "unfinished-checkpoint",
                "unfinished-restore",
                "unfinished-move",
            ];
            number_in(name, "", ".wal").is_some() || marks.iter().any(|mark| name.starts_with(mark))
        };

        (self.names.contains("CURRENT") || !self.numbered("MANIFEST-", "").is_empty())
            && !self.names.iter().any(is_of_others)
            && !self.has_own_current().unwrap_or(false)
    }

    /// Whether CURRENT has the form that Esker gives it.
    pub(crate) fn has_own_current(&self) -> Result<bool> {
        let line = self.disk.read_if_there(&self.path.join("CURRENT"))?;
        Ok(line.starts_with(b"MANIFEST-") && line.trim_ascii().split(|byte| *byte == b' ').count() == 2)
    }

    /// Refuses a directory that is not [known](Directory::is_known). Programs often keep their store in a
    /// folder below the one that users know.
    pub(crate) fn check(&self) -> Result<()> {
        if self.is_known() {
            return Ok(());
        }
        let is_store = |folder: Directory| folder.names.contains("CURRENT") && folder.is_known();
        let mut folders = self.names.iter().map(|name| self.path.join(name));
        let advice = match folders.find(|path| Directory::list(&self.disk, path).is_ok_and(is_store)) {
            Some(store) => format!("give {}, which is one", store.display()),
            None => "give the directory with its CURRENT and its MANIFEST".to_owned(),
        };
        Err(refused(&self.path, format!("this is no store of LevelDB or RocksDB; {advice}")))
    }

    /// Whether it has files that only RocksDB writes.
    pub(crate) fn is_of_rocksdb(&self) -> bool {
        self.names.contains("IDENTITY") || !self.numbered("OPTIONS-", "").is_empty()
    }

    /// The path of a table. LevelDB has used both endings.
    pub(crate) fn table(&self, number: u64, usual_ending: &str) -> PathBuf {
        let name = |ending| format!("{number:06}.{ending}");
        let found = [usual_ending, "ldb", "sst"].map(name).into_iter().find(|name| self.names.contains(name));
        self.path.join(found.unwrap_or_else(|| name(usual_ending)))
    }

    fn current_line(&self) -> Result<String> {
        let path = self.path.join("CURRENT");
        if self.disk.len(&path)? >= ENCRYPTION_HEADER {
            return Err(refused(
                &path,
                "it is no text, so the store is encrypted, and Esker cannot read that; copy its pairs into a store without encryption",
            ));
        }
        Ok(String::from_utf8_lossy(&self.disk.read(&path)?).into_owned())
    }

    /// The MANIFEST that CURRENT names.
    pub(crate) fn manifest(&self) -> Result<PathBuf> {
        let line = self.current_line()?;
        let name = line.trim_start_matches('\u{feff}').trim();
        if number_in(name, "MANIFEST-", "").is_none() {
            return Err(damaged(
                &self.path.join("CURRENT"),
                0,
                "it is not the name of a MANIFEST; if the store is encrypted, Esker cannot read it",
            ));
        }
        let path = self.path.join(name);
        if self.names.contains(name) { Ok(path) } else { Err(missing(&path, "CURRENT names it")) }
    }

    /// Reads the newest OPTIONS file. RocksDB does without one, so it may be missing.
    pub(crate) fn options(&self) -> Result<Options> {
        let Some((_, path)) = self.numbered("OPTIONS-", "").pop() else { return Ok(Options::default()) };
        let options = Options::read(&self.disk, &path)?;
        if options.0.contains("pebble_version=") {
            return Err(refused(&self.path, "this is a store of Pebble, which Esker does not read"));
        }
        Ok(options)
    }
}

/// The options that RocksDB was last opened with: lines of `name=value` in sections.
#[derive(Debug, Default)]
pub(crate) struct Options(String);

/// Puts a backslash before the characters that mean something in OPTIONS.
pub(crate) fn escape(text: &str) -> String {
    text.replace('\\', "\\\\")
        .replace('#', "\\#")
        .replace(':', "\\:")
        .replace('\n', "\\n")
        .replace('\r', "\\r")
}

/// The opposite of [`escape`].
pub(crate) fn unescape(text: &str) -> String {
    let part = |part: &str| part.replace("\\n", "\n").replace("\\r", "\r").replace('\\', "");
    Vec::from_iter(text.split("\\\\").map(part)).join("\\")
}

impl Options {
    /// A missing file has no options.
    pub(crate) fn read(disk: &Disk, path: &Path) -> Result<Options> {
        Ok(Options(String::from_utf8_lossy(&disk.read_if_there(path)?).into_owned()))
    }

    /// Whether an option of the whole store is true.
    pub(crate) fn is_on(&self, name: &str) -> bool {
        matches!(self.get("DBOptions", name), Some("true" | "1"))
    }

    /// The compaction filters and their factories, of all column families.
    pub(crate) fn compaction_filters(&self) -> Vec<String> {
        let options = self.0.lines().filter_map(|line| line.trim().split_once('='));
        let filters = options.filter(|(name, value)| {
            ["compaction_filter", "compaction_filter_factory"].contains(name)
                && !["", "nullptr"].contains(value)
        });
        filters.map(|(_, value)| unescape(value)).collect()
    }

    /// The value of an option of a column family, still escaped.
    pub(crate) fn of_family(&self, family: &str, name: &str) -> Option<&str> {
        self.get(&format!("CFOptions \"{family}\""), name)
    }

    /// The value of an option, still escaped, in the section whose heading is `[section]`.
    pub(crate) fn get(&self, section: &str, name: &str) -> Option<&str> {
        let heading = format!("[{section}]");
        let lines = self
            .0
            .lines()
            .map(str::trim)
            .skip_while(|line| !line.starts_with('[') || unescape(line) != heading)
            .skip(1);
        lines
            .take_while(|line| !line.starts_with('['))
            .find_map(|line| line.strip_prefix(name)?.strip_prefix('='))
    }
}
