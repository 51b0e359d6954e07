//! [`RepairReport`]: what a repair found, kept and lost.

use crate::salvage::DamagedTable;
use std::fmt;
use std::path::PathBuf;

/// A damaged part of the write-ahead log.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct DamagedLog {
    /// The original path of the segment.
    pub path: PathBuf,
    /// The offset of the damaged part.
    pub offset: u64,
    /// Its length in bytes.
    pub bytes: u64,
}

/// What [`repair`](crate::tools::repair) found and did.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct RepairReport {
    /// Whether entries or options may be lost, or removed entries may be back. If not, the store is as it was
    /// before the damage.
    pub has_losses: bool,
    /// What was wrong with CURRENT and the MANIFEST; empty if they were intact.
    pub manifest: Vec<String>,
    /// How many tables were not changed.
    pub tables_kept: usize,
    /// How many tables were replaced by new ones: because a table was damaged or missing, because their order
    /// was lost, or because the log had entries that no table held.
    pub tables_rewritten: usize,
    /// Tables that were damaged or missing.
    pub damaged_tables: Vec<DamagedTable>,
    /// Damaged parts of the write-ahead log. All records around them were kept.
    pub damaged_log: Vec<DamagedLog>,
    /// Segments of the write-ahead log that are missing.
    pub missing_log: Vec<PathBuf>,
    /// The new paths of all replaced files. Nothing was deleted.
    pub set_aside: Vec<PathBuf>,
    /// The keyspaces of the repaired store.
    pub keyspaces: Vec<String>,
    /// Other facts that matter to anyone who relies on the data.
    pub notes: Vec<String>,
}

impl RepairReport {
    /// Whether the store was intact. It was then not changed.
    pub fn is_intact(&self) -> bool {
        self.manifest.is_empty()
            && self.damaged_tables.is_empty()
            && self.damaged_log.is_empty()
            && self.missing_log.is_empty()
    }
}

impl fmt::Display for RepairReport {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if self.is_intact() {
            return write!(f, "the store is intact: {} tables, nothing changed", self.tables_kept);
        }
        for what in &self.manifest {
            writeln!(f, "{what}")?;
        }
        for table in &self.damaged_tables {
            write!(f, "{}: kept {}", table.path.display(), table.kept)?;
            if let Some(entries) = table.entries {
                write!(f, " of {entries}")?;
            }
            writeln!(f, " entries; {}", table.what.join("; "))?;
        }
        for part in &self.damaged_log {
            writeln!(f, "{}: {} bytes at offset {} are lost", part.path.display(), part.bytes, part.offset)?;
        }
        for path in &self.missing_log {
            writeln!(f, "{}: this segment of the log is missing", path.display())?;
        }
        for note in &self.notes {
            writeln!(f, "{note}")?;
        }
        for path in &self.set_aside {
            writeln!(f, "set aside: {}", path.display())?;
        }
        let verdict = if self.has_losses { "data may be lost, as said above" } else { "nothing is lost" };
        writeln!(f, "{verdict}")?;
        write!(
            f,
            "the store has {} keyspaces; {} tables stayed as they were, {} were written anew",
            self.keyspaces.len(),
            self.tables_kept,
            self.tables_rewritten
        )
    }
}
