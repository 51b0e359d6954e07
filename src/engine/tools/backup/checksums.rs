//! [`Checksums`]: the digests of a store's tables, which the store remembers between backups.
//!
//! They are kept with the store and not with its backups, because a table number is unique only within one
//! store.

use super::digest::Digest;
use crate::error::Result;
use crate::fs::Env;
use crate::fs::filename::CHECKSUMS;
use crate::manifest::{DataFile, StoreState};
use crate::record::text::{TextFormat, numbers};
use std::collections::BTreeMap;
use std::path::Path;

const FORMAT: TextFormat = TextFormat { name: "esker-checksums", version: 1, advice: "remove it" };

/// Identifies a table within its store, even if a repair has reused the table's file number.
pub(super) type TableKey = [u64; 4];

pub(super) fn key(state: &StoreState, file: DataFile<'_>) -> TableKey {
    [file.number(), file.len(), file.created_millis(), state.repaired]
}

/// The known digests of tables.
#[derive(Debug, Default, PartialEq, Eq)]
pub(super) struct Checksums(pub(super) BTreeMap<TableKey, Digest>);

impl Checksums {
    /// Reads the `CHECKSUMS` file in `dir`. Returns no digests if the file cannot be read.
    pub(super) fn read(env: &dyn Env, dir: &Path) -> Checksums {
        let mut known = BTreeMap::new();
        let read = FORMAT.read(env, &dir.join(CHECKSUMS), |word, rest| {
            let (key, digest) = numbers(rest).filter(|_| word == "table")?;
            known.insert(key, Digest::parse(digest)?);
            Some(())
        });
        if read.is_ok() { Checksums(known) } else { Checksums::default() }
    }

    pub(super) fn write(&self, env: &dyn Env, dir: &Path) -> Result<()> {
        let line = |([number, len, created, repaired], digest): (&TableKey, &Digest)| {
            format!("table {number} {len} {created} {repaired} {digest}")
        };
        FORMAT.write(env, dir, CHECKSUMS, self.0.iter().map(line))
    }
}
