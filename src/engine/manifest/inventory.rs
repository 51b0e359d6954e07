//! [`Inventory`]: compares the files in a store's directory with those that its state needs.

use super::data_file::DataFile;
use super::edit::{KeyspaceId, KeyspaceRecord};
use super::state::StoreState;
use crate::encryption::Keys;
use crate::fs::Env;
use crate::fs::filename::FileName;
use crate::record::{LogKind, Salvage};
use crate::{Error, Result};
use std::collections::BTreeSet;
use std::path::Path;

/// Checks that `file` lies in `dir` under `name`, with its recorded length.
pub(super) fn check_len(env: &dyn Env, dir: &Path, name: FileName, file: DataFile<'_>) -> Result<()> {
    let (path, why) = (name.path(dir), "the MANIFEST names this table");
    let len = env.file_len(&path).map_err(|e| Error::of_needed(&path, "look at", e, why))?;
    if len != file.len() {
        let what = format!("the file has {len} bytes, but {} are recorded", file.len());
        return Err(Error::corruption(&path, len.min(file.len()), what));
    }
    Ok(())
}

/// Tells whether a keyspace may be opened with [lost tables](LostTable).
pub(crate) type MayLoseTables<'a> = &'a dyn Fn(&KeyspaceRecord) -> bool;

/// A table whose file is missing, or has another length than the MANIFEST records.
#[derive(Debug)]
pub(crate) struct LostTable {
    pub(crate) keyspace: KeyspaceId,
    pub(crate) number: u64,
    pub(crate) error: Error,
}

/// The files of a store, to be compared with its state.
pub(super) struct Inventory<'a> {
    pub(super) env: &'a dyn Env,
    pub(super) dir: &'a Path,
    pub(super) keys: &'a Keys,
    pub(super) names: &'a BTreeSet<FileName>,
    pub(super) manifest: &'a Path,
}

impl Inventory<'_> {
    /// Checks that all tables of `state` exist with their recorded lengths. Returns those that do not, if
    /// their keyspaces `may_lose` them.
    pub(super) fn lost_tables(
        &self,
        state: &StoreState,
        may_lose: MayLoseTables<'_>,
    ) -> Result<Vec<LostTable>> {
        let (mut lost, mut whole) = (Vec::new(), BTreeSet::new());
        for (&id, keyspace) in &state.keyspaces {
            for table in keyspace.version.all_tables() {
                let file = DataFile::of(table);
                if whole.contains(&file.number()) {
                    continue;
                }
                match check_len(self.env, self.dir, file.name_among(self.names), file) {
                    Err(error) if error.is_corruption() && may_lose(&keyspace.record) => {
                        lost.push(LostTable { keyspace: id, number: table.number, error });
                    }
                    checked => whole.extend(checked.map(|()| table.bundle().map(|bundle| bundle.number))?),
                }
            }
        }
        Ok(lost)
    }

    /// Checks that the log segments that `state` needs exist, and that `state` knows every table and every
    /// non-empty log segment in the directory. Returns the files that still have their temporary names.
    pub(super) fn check<'s>(&self, state: &'s StoreState) -> Result<Vec<DataFile<'s>>> {
        for (number, which) in [(state.oldest_wal, "oldest"), (state.newest_wal, "newest")] {
            if number != 0 && !self.names.contains(&FileName::Wal(number)) {
                return Err(Error::MissingFile {
                    path: FileName::Wal(number).path(self.dir),
                    what: format!("the MANIFEST names it as the {which} segment of the log"),
                });
            }
        }
        for &name in self.names {
            let is_proof = match name {
                FileName::Wal(number) => number > state.newest_wal && self.holds_record(name, number)?,
                _ => state.has_lost_edit_for(name),
            };
            if is_proof {
                let at = self.env.file_len(self.manifest).unwrap_or(0);
                let what = format!("it does not know {name}, so it has lost an edit; run `esker repair`");
                return Err(Error::corruption(self.manifest, at, what));
            }
        }
        Ok(state.files().filter(|file| file.name_among(self.names) != file.name()).collect())
    }

    /// Whether a log segment has a record. Records are written only after a durable edit names the segment.
    fn holds_record(&self, name: FileName, number: u64) -> Result<bool> {
        let path = name.path(self.dir);
        let source = self.env.open(&path).map_err(|e| Error::io(&path, "open", e))?;
        Ok(Salvage::open(source, &path, LogKind::Wal, number, self.keys)?.next()?.is_some())
    }

    /// The files that nothing needs. Valid only if [`check`](Inventory::check) found no problem.
    pub(super) fn debris(&self, state: &StoreState, manifest: u64) -> Vec<FileName> {
        let needed: BTreeSet<FileName> = state.files().map(|file| file.name_among(self.names)).collect();
        let is_debris = |name: &FileName| match *name {
            FileName::Lock | FileName::Current => false,
            FileName::CurrentTmp | FileName::WalTmp(_) | FileName::Spill(_) | FileName::Replaced(_) => true,
            FileName::Manifest(number) | FileName::Mirror(number) => number != manifest,
            FileName::Wal(number) => number < state.oldest_wal,
            FileName::Table(_) | FileName::TableTmp(_) => !needed.contains(name),
        };
        self.names.iter().copied().filter(is_debris).collect()
    }
}
