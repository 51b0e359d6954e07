//! [`TableError`]: errors of tables. They never contain a path; the engine adds it.

use std::{fmt, io};

/// The result of a table operation.
pub type Result<T, E = TableError> = std::result::Result<T, E>;

/// The reason why a table cannot be read or written.
#[derive(Debug)]
#[non_exhaustive]
pub enum TableError {
    /// The bytes at `offset` do not follow the format.
    Corruption {
        /// Where in the file, in bytes from its start.
        offset: u64,
        /// What is wrong there.
        what: String,
    },
    /// The device or the file system failed.
    Io(io::Error),
    /// This build or the format does not support something: the table's version, a feature, a compression or
    /// an operation. The table is not damaged.
    Unsupported {
        /// What is not supported.
        what: String,
    },
    /// The caller broke a rule of the contract. For example, entries are out of order, or a key is too long.
    Invalid {
        /// The broken rule.
        what: String,
    },
}

impl TableError {
    /// Creates a `Corruption` error for damage at `offset`.
    pub fn corruption(offset: u64, what: impl Into<String>) -> TableError {
        TableError::Corruption { offset, what: what.into() }
    }

    /// Creates an `Unsupported` error. `what` names the unsupported feature or operation.
    pub fn unsupported(what: impl Into<String>) -> TableError {
        TableError::Unsupported { what: what.into() }
    }

    /// Creates an `Invalid` error. `what` describes the rule that the caller broke.
    pub fn invalid(what: impl Into<String>) -> TableError {
        TableError::Invalid { what: what.into() }
    }

    /// Returns whether this error reports a damaged file.
    pub fn is_corruption(&self) -> bool {
        matches!(self, TableError::Corruption { .. })
    }
}

impl fmt::Display for TableError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            TableError::Corruption { offset, what } => write!(f, "corruption at offset {offset}: {what}"),
            TableError::Io(source) => write!(f, "input or output failed: {source}"),
            TableError::Unsupported { what } => write!(f, "unsupported: {what}"),
            TableError::Invalid { what } => write!(f, "invalid: {what}"),
        }
    }
}

impl std::error::Error for TableError {
    fn source(&self) -> Option<&(dyn std::error::Error + 'static)> {
        match self {
            TableError::Io(source) => Some(source),
            _ => None,
        }
    }
}

impl From<io::Error> for TableError {
    fn from(source: io::Error) -> TableError {
        TableError::Io(source)
    }
}
