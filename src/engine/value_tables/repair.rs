//! [`ValueRepair`]: the value tables of a store under repair.
//!
//! An intact value table stays as it is. A table that points into a damaged or missing one is rewritten: it
//! gets the intact values themselves, and loses the entries of the others. A value that nothing points to is
//! never restored, because it may have been deleted.

use crate::Result;
use crate::entry::Entry as Decoded;
use crate::fs::filename::FileName;
use crate::manifest::{AddedFile, FileGuard, FileMeta, KeyspaceEdit, Pointers};
use crate::salvage::{Candidate, DamagedTable, Entry, Scratch, Sorted};
use crate::sorted::FlatMap;
use esker_table::{Slice, Trailer};
use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};
use std::sync::Arc;

/// The value tables that exist or that are pointed into.
#[derive(Default)]
pub(crate) struct ValueRepair {
    intact: FlatMap<u64, Arc<FileMeta>>,
    /// The intact entries of the others, ascending.
    salvaged: FlatMap<u64, Sorted>,
    /// The files that exist, with their numbers.
    pub(crate) names: Vec<(u64, FileName)>,
    pub(crate) damaged: Vec<DamagedTable>,
}

impl ValueRepair {
    /// Takes the value tables out of `candidates`. `known` are the tables that the MANIFEST lists.
    pub(crate) fn take_from<'k>(
        candidates: &mut BTreeMap<u64, Candidate>,
        known: impl Iterator<Item = &'k Arc<FileMeta>>,
        dir: &Path,
        now: u64,
        scratch: &Scratch,
    ) -> Result<ValueRepair> {
        let mut needed: BTreeSet<u64> = known.flat_map(|table| table.pointers.tables()).collect();
        for properties in candidates.values().filter_map(Candidate::properties) {
            needed.extend(Pointers::stored_in(properties).tables());
        }
        let is_value_table = |c: &Candidate| {
            c.known.as_ref().is_some_and(|meta| meta.is_value_table())
                || c.properties().and_then(FileMeta::value_bytes_in).is_some()
        };
        let found = candidates.values().filter(|c| is_value_table(c)).map(|c| c.number);
        let mut values = ValueRepair::default();
        for number in BTreeSet::from_iter(found.chain(needed.iter().copied())) {
            let candidate = candidates.remove(&number);
            values.names.extend(candidate.as_ref().map(|candidate| (number, candidate.name)));
            let sound =
                candidate.as_ref().filter(|candidate| candidate.is_intact() && is_value_table(candidate));
            let described =
                |c: &Candidate| c.describe(now, FileGuard::new(number, Arc::default())).map(Arc::new);
            if let Some(meta) = sound.and_then(|c| c.known.clone().or_else(|| described(c))) {
                values.intact.insert(number, meta);
            } else if needed.contains(&number) {
                values.add_damaged(FileName::Table(number).path(dir), candidate.as_ref(), scratch)?;
            }
        }
        Ok(values)
    }

    fn add_damaged(&mut self, path: PathBuf, candidate: Option<&Candidate>, scratch: &Scratch) -> Result<()> {
        let Some(candidate) = candidate else {
            self.damaged.push(DamagedTable::lost(path, "it is missing".to_owned(), None));
            return Ok(());
        };
        let mut what = Vec::from_iter(candidate.damage.clone());
        let (salvaged, is_whole) = candidate.salvaged(None, scratch, &mut what)?;
        what.dedup();
        let kept = salvaged.len();
        self.damaged.push(DamagedTable { path, what, kept, entries: candidate.entries(), is_whole });
        self.salvaged.insert(candidate.number, salvaged);
        Ok(())
    }

    /// Whether all values that `table` points to are in intact value tables.
    pub(crate) fn are_intact_for(&self, table: &FileMeta) -> bool {
        table.pointers.tables().all(|number| self.intact.contains_key(&number))
    }

    /// Replaces a pointer into a damaged or missing value table by its value. `None` if the value is lost.
    pub(crate) fn mend(&self, entry: Entry) -> Result<Option<Entry>> {
        let (to, expires_at) = match Decoded::decode(entry.trailer, &entry.value) {
            Some(Decoded::Pointer { to, expires_at }) if !self.intact.contains_key(&to.table) => {
                (to, expires_at)
            }
            _ => return Ok(Some(entry)),
        };
        let seqno = entry.trailer.seqno();
        let Some(values) = self.salvaged.get(&to.table) else { return Ok(None) };
        let Some(value) = values.value(&entry.key, seqno)? else { return Ok(None) };
        let (kind, stored) = Decoded::Value { bytes: &value[..], expires_at }.encode();
        Ok(Some(Entry { trailer: Trailer::new(seqno, kind), value: Slice::copy_from(&stored), ..entry }))
    }

    /// Adds the value tables that the tables of `edit` point into.
    pub(crate) fn add_to(&self, edit: &mut KeyspaceEdit) {
        let needed: BTreeSet<u64> = edit.added.iter().flat_map(|file| file.meta.pointers.tables()).collect();
        let needed = needed.iter().filter_map(|number| self.intact.get(number));
        edit.added.extend(needed.cloned().map(AddedFile::value_table));
    }
}
