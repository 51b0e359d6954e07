//! [`Knowledge`]: what can still be read from the MANIFEST of a store under repair.

use crate::encryption::Keys;
use crate::fs::Env;
use crate::fs::filename::FileName;
use crate::manifest::{
    self, Bypassed, DecodeError, FileMeta, KeyspaceId, KeyspaceRecord, StoreState, VersionEdit,
};
use crate::options::Recovery;
use crate::record::{LogKind, Salvage};
use crate::salvage::HIGHEST_ID;
use crate::{Error, Result};
use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;
use std::sync::Arc;

/// What can still be read from the MANIFEST.
#[derive(Debug, Default)]
pub(super) struct Knowledge {
    /// What is wrong with CURRENT and the MANIFEST.
    pub(super) problems: Vec<String>,
    /// The complete state, if the MANIFEST could be read without a gap.
    pub(super) state: Option<StoreState>,
    pub(super) keyspaces: BTreeMap<KeyspaceId, KeyspaceRecord>,
    /// The next file number when each of these records was written. Tables with lower numbers know of no
    /// later one.
    pub(super) recorded_at: BTreeMap<KeyspaceId, u64>,
    dropped: BTreeSet<KeyspaceId>,
    pub(super) bypassed: Bypassed,
    /// Why the file of `bypassed` could not be read.
    bypassed_error: Option<Error>,
    /// The number of the MANIFEST that was in force, as far as CURRENT or the names of the files tell.
    current: Option<u64>,
    /// Tables that were added and not removed, according to the readable edits.
    pub(super) tables: BTreeMap<u64, (KeyspaceId, Arc<FileMeta>)>,
    /// Tables that were removed.
    pub(super) removed: BTreeSet<u64>,
    pub(super) next_keyspace: KeyspaceId,
    pub(super) last_seqno: u64,
}

/// The record of a keyspace, as the table of this number has it.
pub(super) struct Stamped {
    pub(super) table: u64,
    pub(super) record: KeyspaceRecord,
}

/// The error for a file that only a newer version can rewrite without losing something.
pub(super) fn newer(path: &Path) -> Error {
    let what = "it uses a feature that this version cannot write; repair the store with a newer Esker";
    Error::Unsupported { path: path.to_owned(), what: what.to_owned() }
}

impl Knowledge {
    /// Reads the MANIFEST that CURRENT names. If there is none, reads the newest one that has an edit.
    ///
    /// # Errors
    /// `Unsupported` if it is from a newer version. Only that version can repair the store. `Io`.
    pub(super) fn read(
        env: &dyn Env,
        dir: &Path,
        keys: &Keys,
        names: &BTreeSet<FileName>,
    ) -> Result<Knowledge> {
        let mut known = Knowledge::default();
        match Bypassed::read(env, dir, keys) {
            Ok(bypassed) => known.bypassed = bypassed,
            Err(error) => known.bypassed_error = Some(error),
        }
        let current = manifest::read_current(env, dir);
        let newest = names.iter().rfind(|name| matches!(name, FileName::Manifest(_)));
        known.current = current.as_ref().ok().copied().flatten().or(newest.and_then(|name| name.number()));
        let problem = match current {
            Ok(Some(number)) if names.contains(&FileName::Manifest(number)) => {
                return known.read_manifest(env, dir, keys, number).map(|_| known);
            }
            Ok(Some(number)) => format!("{}, which CURRENT names, is missing", FileName::Manifest(number)),
            Ok(None) => "CURRENT is missing".to_owned(),
            Err(error) if error.is_corruption() => "CURRENT is damaged".to_owned(),
            Err(error) => return Err(error),
        };
        known.problems.push(problem);
        if newest.is_none() {
            known.problems.push("there is no MANIFEST".to_owned());
        }
        for &name in names.iter().rev() {
            // The newest MANIFEST may be an unfinished replacement that has no edits yet. In that case, try
            // the previous one.
            if let FileName::Manifest(number) = name
                && known.read_manifest(env, dir, keys, number)? > 0
            {
                break;
            }
        }
        Ok(known)
    }

    /// Adds what the file of [`Bypassed`] says. Fails if it could not be read.
    pub(super) fn note_bypassed(&mut self) -> Result<()> {
        if let Some(error) = self.bypassed_error.take() {
            return Err(error);
        }
        self.keyspaces.retain(|&id, _| !self.bypassed.is_dropped(id));
        self.tables.retain(|_, (id, _)| !self.bypassed.is_dropped(*id));
        self.last_seqno = self.last_seqno.max(self.bypassed.last_seqno());
        self.next_keyspace = self.next_keyspace.max(self.bypassed.next_keyspace()).min(HIGHEST_ID + 1);
        Ok(())
    }

    /// Whether the copy of the limits of keyspace `id` belongs to the last MANIFEST. A version of Esker that
    /// does not know the copy may have written a later one. If no file names the last MANIFEST, only the
    /// `stamps` of later tables can show that.
    pub(super) fn has_current_limits(&self, id: KeyspaceId, stamps: &[Stamped]) -> bool {
        let limits = &self.bypassed.limits;
        if self.current.is_some() {
            return limits.manifest() >= self.current;
        }
        let mut later = stamps.iter().filter(|stamp| !limits.are_newer_than(stamp.table));
        !later.any(|stamp| limits.are_lifted_by(id, &stamp.record))
    }

    /// Leaves out the tables that are marked as replaced.
    pub(super) fn note_marks(&mut self, names: &BTreeSet<FileName>) {
        for name in names {
            if let FileName::Replaced(number) = name {
                self.tables.remove(number);
                self.removed.insert(*number);
            }
        }
    }

    pub(super) fn is_dropped(&self, id: KeyspaceId) -> bool {
        self.dropped.contains(&id) || self.bypassed.is_dropped(id)
    }

    /// Reads one MANIFEST, past any damage. Returns the number of readable edits.
    fn read_manifest(&mut self, env: &dyn Env, dir: &Path, keys: &Keys, number: u64) -> Result<u64> {
        let path = FileName::Manifest(number).path(dir);
        let source = env.open(&path).map_err(|e| Error::io(&path, "open", e))?;
        let reclaim = Arc::default();
        match manifest::replay(Arc::clone(&source), &path, keys, number, Recovery::TolerateTornTail, &reclaim)
        {
            Ok(loaded) if loaded.read_only => return Err(newer(&path)),
            Ok(loaded) if self.bypassed.limits.prove_lost_edit(number, loaded.offset) => {
                let name = FileName::Manifest(number);
                self.problems
                    .push(format!("{name} has lost an edit that changed a time to live or a FIFO limit"));
            }
            Ok(loaded) if loaded.edits > 0 => self.state = Some(loaded.state),
            Ok(_) => self.problems.push(format!("{} is empty", FileName::Manifest(number))),
            Err(error) if error.is_corruption() => self.problems.push(error.to_string()),
            Err(error) => return Err(error),
        }
        let mut salvage = match Salvage::open(source, &path, LogKind::Manifest, number, keys) {
            Ok(salvage) => salvage,
            // The file's header belongs to another log, so the records say nothing about this store.
            Err(error) if error.is_corruption() => return Ok(0),
            Err(error) => return Err(error),
        };
        let mut learnt = 0;
        while let Some(record) = salvage.next()? {
            if record.payload.is_empty() {
                // An empty record (a *seal*) only states how far the file was synced.
                continue;
            }
            match VersionEdit::decode(&record.payload, &reclaim) {
                Ok(edit) => {
                    self.learn(edit);
                    learnt += 1;
                }
                // Only a newer version can repair this MANIFEST. The replay above did not notice, because it
                // ended at damage before this edit.
                Err(DecodeError::Unsupported(_)) => return Err(newer(&path)),
                // Skip the edit. `problems` has this damage or an earlier one.
                Err(DecodeError::Damaged(_)) => {}
            }
        }
        Ok(learnt)
    }

    fn learn(&mut self, edit: VersionEdit) {
        self.next_keyspace = self.next_keyspace.max(edit.next_keyspace.unwrap_or(0)).min(HIGHEST_ID + 1);
        self.last_seqno = self.last_seqno.max(edit.last_seqno.unwrap_or(0));
        self.removed.extend(edit.obsolete);
        for keyspace in edit.keyspaces {
            let id = keyspace.id;
            if id > HIGHEST_ID {
                self.problems.push(format!("the MANIFEST names a keyspace {id}, which no store has"));
                continue;
            }
            self.next_keyspace = self.next_keyspace.max(id + 1);
            if let Some(record) = keyspace.record {
                self.keyspaces.insert(id, record);
                self.recorded_at.insert(id, edit.next_file.unwrap_or(0));
            }
            if keyspace.dropped {
                self.keyspaces.remove(&id);
                self.dropped.insert(id);
                let gone = self.tables.iter().filter(|(_, (of, _))| *of == id).map(|(&number, _)| number);
                self.removed.extend(gone.collect::<Vec<_>>());
                self.tables.retain(|_, (of, _)| *of != id);
            }
            for (_, number) in keyspace.removed {
                self.tables.remove(&number);
                self.removed.insert(number);
            }
            for added in keyspace.added {
                self.removed.remove(&added.meta.number);
                self.tables.insert(added.meta.number, (id, added.meta));
            }
        }
    }
}
