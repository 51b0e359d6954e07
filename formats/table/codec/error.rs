//! [`DecompressError`]: why a block cannot be decompressed.

use crate::TableError;

/// The reason why a block cannot be decompressed.
#[derive(Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum DecompressError {
    /// The bytes are damaged.
    Damaged(String),
    /// The compression is unknown or not part of this build.
    Unavailable(String),
    /// There is no memory for the decompressed block. That says nothing about its bytes.
    OutOfMemory,
}

impl DecompressError {
    /// The error of a table whose block at `offset` cannot be decompressed.
    pub fn at(self, offset: u64) -> TableError {
        match self {
            DecompressError::Damaged(what) => TableError::corruption(offset, what),
            DecompressError::Unavailable(what) => TableError::unsupported(what),
            DecompressError::OutOfMemory => TableError::Io(std::io::ErrorKind::OutOfMemory.into()),
        }
    }
}
