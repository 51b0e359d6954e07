//! [`DataFile`]: a file that a version needs. [`Version::files`](super::Version::files) is the one list of
//! these files.
//!
//! Opening checks this list and removes what is not on it. A checkpoint links it, a backup copies it, a
//! verification reads it, and a repair looks for what it lacks. So a new kind of file is a new variant here,
//! and the compiler shows who must know more about it than its name and length.

use super::file_meta::FileMeta;
use crate::fs::filename::FileName;
use std::collections::BTreeSet;
use std::sync::Arc;

/// A file that a version needs. It is written under a temporary name, and never changes once a MANIFEST names
/// it.
#[derive(Clone, Copy, Debug)]
pub(crate) enum DataFile<'a> {
    Table(&'a Arc<FileMeta>),
}

impl DataFile<'_> {
    /// The number in both of its names. No other file of the store has it.
    pub(crate) fn number(self) -> u64 {
        let DataFile::Table(table) = self;
        table.number
    }

    /// Its length in bytes.
    pub(crate) fn len(self) -> u64 {
        let DataFile::Table(table) = self;
        table.size
    }

    pub(crate) fn name(self) -> FileName {
        let DataFile::Table(table) = self;
        FileName::Table(table.number)
    }

    /// Its name until the edit that adds it is durable.
    pub(crate) fn temporary_name(self) -> FileName {
        let DataFile::Table(table) = self;
        FileName::TableTmp(table.number)
    }

    /// The name under which a directory with `names` holds the file: the temporary one, if a crash came
    /// before the rename.
    pub(crate) fn name_among(self, names: &BTreeSet<FileName>) -> FileName {
        let is_temporary = !names.contains(&self.name()) && names.contains(&self.temporary_name());
        if is_temporary { self.temporary_name() } else { self.name() }
    }
}
