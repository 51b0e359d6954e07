//! [`DataFile`]: a file that a version needs. [`StoreState::files`](super::StoreState::files) is the one list
//! of these files.
//!
//! Opening checks this list and removes what is not on it. A checkpoint links it, a backup copies it, a
//! verification reads it, and a repair looks for what it lacks. So a new kind of file is a new variant here,
//! and the compiler shows who must know more about it than its name and length.

use super::file_meta::{Bundle, FileMeta};
use crate::fs::filename::FileName;
use std::collections::BTreeSet;
use std::sync::Arc;

/// A file that a version needs. It is written under a temporary name, and never changes once a MANIFEST names
/// it.
#[derive(Clone, Copy, Debug)]
pub(crate) enum DataFile<'a> {
    Table(&'a Arc<FileMeta>),
    Bundle(&'a Bundle),
}

impl<'a> DataFile<'a> {
    /// The file that holds a table.
    pub(crate) fn of(table: &'a Arc<FileMeta>) -> DataFile<'a> {
        table.bundle().map_or(DataFile::Table(table), |bundle| DataFile::Bundle(bundle))
    }

    /// The number in both of its names. No other file of the store has it.
    pub(crate) fn number(self) -> u64 {
        match self {
            DataFile::Table(table) => table.number,
            DataFile::Bundle(bundle) => bundle.number,
        }
    }

    /// Its length in bytes.
    pub(crate) fn len(self) -> u64 {
        match self {
            DataFile::Table(table) => table.size,
            DataFile::Bundle(bundle) => bundle.len,
        }
    }

    /// When it was written, in milliseconds since 1970.
    pub(crate) fn created_millis(self) -> u64 {
        match self {
            DataFile::Table(table) => table.created_millis,
            DataFile::Bundle(bundle) => bundle.created_millis,
        }
    }

    pub(crate) fn name(self) -> FileName {
        FileName::Table(self.number())
    }

    /// Its name until the edit that adds it is durable.
    pub(crate) fn temporary_name(self) -> FileName {
        FileName::TableTmp(self.number())
    }

    /// The name under which a directory with `names` holds the file: the temporary one, if a crash came
    /// before the rename.
    pub(crate) fn name_among(self, names: &BTreeSet<FileName>) -> FileName {
        let is_temporary = !names.contains(&self.name()) && names.contains(&self.temporary_name());
        if is_temporary { self.temporary_name() } else { self.name() }
    }
}
