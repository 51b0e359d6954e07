//! [`DirectoryInfo`]: facts about the data directory. The store compares them at the next opening, to detect
//! whether data was lost.
//!
//! These facts are not part of the stored identity, because programs of 0.1.0 would reject an identity with
//! more fields. Those programs ignore this separate entry.
//!
//! ```text
//! ┌───────────┬────────┬────────────┬─────────┐
//! │ version 1 │ born 8 │ repaired 8 │ flags 1 │   flags: 1 empty; numbers are little-endian; further bytes are ignored
//! └───────────┴────────┴────────────┴─────────┘
//! ```

use crate::bytes::Reader;

pub(crate) const CONDITION_KEY: &str = "condition";
const VERSION: u8 = 1;
const EMPTY: u8 = 1;

/// Facts about the data directory.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct DirectoryInfo {
    /// The creation time of the directory, from its file system; 0 if unknown.
    pub(crate) born: u64,
    /// The last repair of the engine's store; see [`esker::stats::RecoveryReport::repaired`].
    pub(crate) repaired: u64,
    /// Whether the node joined with an empty directory and is not rebuilt yet; see
    /// [`super::Identity::empty`].
    pub(crate) empty: bool,
}

impl DirectoryInfo {
    pub(crate) fn encode(self) -> Vec<u8> {
        let mut out = vec![VERSION];
        out.extend_from_slice(&self.born.to_le_bytes());
        out.extend_from_slice(&self.repaired.to_le_bytes());
        out.push(if self.empty { EMPTY } else { 0 });
        out
    }

    /// Returns `None` if the bytes are damaged.
    pub(crate) fn decode(bytes: &[u8]) -> Option<DirectoryInfo> {
        let mut reader = Reader::new(bytes.strip_prefix(&[VERSION])?);
        let (born, repaired) = (reader.u64()?, reader.u64()?);
        Some(DirectoryInfo { born, repaired, empty: reader.u8()? & EMPTY != 0 })
    }

    /// Returns whether this info may describe a directory with the creation time `born`. An unknown time (0)
    /// matches any time.
    pub(crate) fn is_of(self, born: u64) -> bool {
        self.born == born || self.born == 0 || born == 0
    }
}
