//! [`Knowledge`]: what can still be read from the MANIFEST of a store under repair, and from its mirror.

use crate::encryption::Keys;
use crate::fs::Env;
use crate::fs::filename::FileName;
use crate::manifest::{
    self, Ages, Bypassed, DecodeError, FileMeta, KeyspaceId, KeyspaceRecord, Loaded, StoreState, VersionEdit,
};
use crate::options::Recovery;
use crate::record::{HEADER_LEN, LogEnd, LogKind, Salvage};
use crate::salvage::HIGHEST_ID;
use crate::sorted::FlatMap;
use crate::{Error, Result};
use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;
use std::sync::Arc;

/// What can still be read from the MANIFEST.
#[derive(Debug, Default)]
pub(super) struct Knowledge {
    /// What is wrong with CURRENT and the MANIFEST.
    pub(super) problems: Vec<String>,
    /// The complete state, if the MANIFEST or its mirror could be read without a gap.
    pub(super) state: Option<StoreState>,
    /// Whether that state is of a mirror whose last record is unfinished or damaged.
    pub(super) may_lack_last_edit: bool,
    pub(super) ages: FlatMap<KeyspaceId, Ages>,
    pub(super) keyspaces: FlatMap<KeyspaceId, KeyspaceRecord>,
    /// The next file number when each of these records was written. Tables with lower numbers know of no
    /// later one.
    pub(super) recorded_at: FlatMap<KeyspaceId, u64>,
    dropped: BTreeSet<KeyspaceId>,
    pub(super) bypassed: Bypassed,
    /// Why the file of `bypassed` could not be read.
    bypassed_error: Option<Error>,
    /// The number of the MANIFEST that was in force, as far as CURRENT or the names of the files tell.
    current: Option<u64>,
    /// Tables that were added and not removed, according to the readable edits.
    pub(super) tables: BTreeMap<u64, (KeyspaceId, Arc<FileMeta>)>,
    /// The bundles that the MANIFEST's snapshot names. Their tables that it does not name were dead by then.
    pub(super) listed_bundles: BTreeSet<u64>,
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

/// The files of the store.
struct Files<'a> {
    env: &'a dyn Env,
    dir: &'a Path,
    keys: &'a Keys,
    names: &'a BTreeSet<FileName>,
}

/// How far the intact records of one copy of a MANIFEST go.
#[derive(Default)]
struct Extent {
    /// An offset within the last edit.
    last_edit: u64,
    /// The offset of the last seal, which is the end of an edit.
    last_seal: u64,
}

impl Files<'_> {
    /// Adds the intact edits of one copy of MANIFEST `number` to `edits`, by their offsets.
    fn salvage(&self, name: FileName, number: u64, edits: &mut FlatMap<u64, VersionEdit>) -> Result<Extent> {
        let mut extent = Extent::default();
        if !self.names.contains(&name) {
            return Ok(extent);
        }
        let path = name.path(self.dir);
        let source = self.env.open(&path).map_err(|e| Error::io(&path, "open", e))?;
        let mut salvage = match Salvage::open(source, &path, LogKind::Manifest, number, self.keys) {
            Ok(salvage) => salvage,
            // The file's header belongs to another log, so the records say nothing about this store.
            Err(error) if error.is_corruption() => return Ok(extent),
            Err(error) => return Err(error),
        };
        let reclaim = Arc::default();
        while let Some(record) = salvage.next()? {
            if record.payload.is_empty() {
                extent.last_seal = record.offset;
                continue;
            }
            extent.last_edit = record.offset + 1;
            match VersionEdit::decode(&record.payload, &reclaim) {
                Ok(edit) => drop(edits.insert(record.offset, edit)),
                // Only a newer version can repair this MANIFEST.
                Err(DecodeError::Unsupported(_)) => return Err(newer(&path)),
                // The replay reports this damage, or an earlier one.
                Err(DecodeError::Damaged(_)) => {}
            }
        }
        Ok(extent)
    }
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
        let numbers = BTreeSet::from_iter(names.iter().filter_map(|name| name.manifest()));
        known.current = current.as_ref().ok().copied().flatten().or(numbers.last().copied());
        let problem = match current {
            Ok(Some(number)) if numbers.contains(&number) => {
                return known.read_manifest(&Files { env, dir, keys, names }, number).map(|_| known);
            }
            Ok(Some(number)) => format!("{}, which CURRENT names, is missing", FileName::Manifest(number)),
            Ok(None) => "CURRENT is missing".to_owned(),
            Err(error) if error.is_corruption() => "CURRENT is damaged".to_owned(),
            Err(error) => return Err(error),
        };
        known.problems.push(problem);
        if numbers.is_empty() {
            known.problems.push("there is no MANIFEST".to_owned());
        }
        for &number in numbers.iter().rev() {
            // The newest MANIFEST may be an unfinished replacement that has no edits yet. In that case, try
            // the previous one.
            if known.read_manifest(&Files { env, dir, keys, names }, number)? {
                // A release without mirrors leaves an old one behind.
                let is_outdated =
                    Some(number) < known.current && !names.contains(&FileName::Manifest(number));
                known.state.take_if(|_| is_outdated);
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

    /// Leaves out the tables that an earlier release has marked as replaced.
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

    /// Reads both copies of one MANIFEST, past any damage. Returns whether any edit is readable.
    fn read_manifest(&mut self, files: &Files<'_>, number: u64) -> Result<bool> {
        let [manifest, mirror] = FileName::of_manifest(number);
        let mut edits = FlatMap::new();
        let in_manifest = files.salvage(manifest, number, &mut edits)?;
        let in_mirror = files.salvage(mirror, number, &mut edits)?;
        // An edit reaches the mirror once it is durable in the MANIFEST, and is sealed after that.
        for (name, reached) in [(manifest, in_mirror.last_edit), (mirror, in_manifest.last_seal)] {
            match self.replay(files, name, number, reached)? {
                Ok(loaded) => {
                    self.may_lack_last_edit = name == mirror && matches!(loaded.end, LogEnd::Torn { .. });
                    self.state = Some(loaded.state);
                    break;
                }
                Err(problem) => self.problems.push(problem),
            }
        }
        if self.problems.is_empty() && files.names.contains(&mirror) {
            let problem = self.replay(files, mirror, number, 0)?.err();
            self.problems.extend(problem);
        }
        let in_snapshot = edits.get(&(HEADER_LEN as u64)).into_iter().flat_map(VersionEdit::added);
        self.listed_bundles.extend(in_snapshot.filter_map(|added| Some(added.meta.bundle()?.number)));
        let has_edits = !edits.is_empty();
        edits.into_values().for_each(|edit| self.learn(edit));
        Ok(has_edits)
    }

    /// Replays one copy, which must be intact up to the offset `reached`. Otherwise says what is wrong.
    fn replay(
        &self,
        &Files { env, dir, keys, names }: &Files<'_>,
        name: FileName,
        number: u64,
        reached: u64,
    ) -> Result<Result<Loaded, String>> {
        if !names.contains(&name) {
            return Ok(Err(format!("{name} is missing")));
        }
        let path = name.path(dir);
        let source = env.open(&path).map_err(|e| Error::io(&path, "open", e))?;
        Ok(match manifest::replay(source, &path, keys, number, Recovery::TolerateTornTail, &Arc::default()) {
            Ok(loaded) if loaded.read_only => return Err(newer(&path)),
            Ok(loaded) if loaded.edits == 0 => Err(format!("{name} is empty")),
            Ok(Loaded { offset, .. })
                if offset < reached || self.bypassed.limits.prove_lost_edit(number, offset) =>
            {
                Err(format!("{name} has lost an edit"))
            }
            Ok(loaded) => Ok(loaded),
            Err(error) if error.is_corruption() => Err(error.to_string()),
            Err(error) => return Err(error),
        })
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
            if !keyspace.ages.is_empty() {
                self.ages.insert(id, keyspace.ages);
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
