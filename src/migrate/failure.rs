//! Makes the engine's errors, each with the file that it is about.

use esker::Error;
use esker_table::TableError;
use std::io;
use std::path::Path;
use std::sync::Arc;

pub(crate) fn io(path: &Path, action: &'static str) -> impl FnOnce(io::Error) -> Error {
    move |source| Error::Io { path: path.to_owned(), action, source: Arc::new(source) }
}

/// `MissingFile` would advise a repair by Esker.
pub(crate) fn missing(path: &Path, why: &str) -> Error {
    io(path, "find")(io::Error::new(io::ErrorKind::NotFound, why))
}

pub(crate) fn damaged(path: &Path, offset: u64, what: impl Into<String>) -> Error {
    Error::Corruption { path: path.to_owned(), offset, what: what.into() }
}

pub(crate) fn refused(path: &Path, what: impl Into<String>) -> Error {
    Error::Unsupported { path: path.to_owned(), what: what.into() }
}

/// Adds the path to an error about bytes.
pub(crate) fn in_file(path: &Path) -> impl Fn(TableError) -> Error + Copy {
    move |error| match error {
        TableError::Corruption { offset, what } => damaged(path, offset, what),
        TableError::Io(source) => io(path, "read or write")(source),
        TableError::Unsupported { what } => refused(path, what),
        other => refused(path, other.to_string()),
    }
}
