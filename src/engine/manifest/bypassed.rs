//! [`Bypassed`]: the parts of the log that no longer tell the whole story. `FORMAT.md` specifies its file.
//!
//! A change that bypasses the log may delete a key whose put is still in the log. Once a compaction has
//! dropped both from the tables, only the MANIFEST knows that the put must not be replayed. A repair may have
//! to do without the MANIFEST, so a small file repeats these facts. It is written after the edit, so it may
//! lag behind but is never wrong.

use super::edit::{KeyspaceId, VersionEdit};
use super::log;
use super::state::StoreState;
use crate::encryption::Keys;
use crate::fs::filename::{BYPASSED, FileName};
use crate::fs::{self, Env};
use crate::options::Recovery;
use crate::record::text::{TextFormat, numbers};
use crate::{Error, Result};
use esker_table::SeqNo;
use std::collections::BTreeMap;
use std::ops::Range;
use std::path::Path;

const FORMAT: TextFormat = TextFormat {
    name: "esker-bypassed",
    version: 1,
    advice: "the next opening of the store writes it again",
};

/// The content of the file [`BYPASSED`].
#[derive(Debug, Default, PartialEq, Eq)]
pub(crate) struct Bypassed {
    seqnos: BTreeMap<KeyspaceId, SeqNo>,
    /// The ids of dropped keyspaces.
    dropped: Vec<Range<KeyspaceId>>,
}

impl Bypassed {
    /// Takes the facts from `state`. No keyspace may be in the middle of its creation, because its id would
    /// count as dropped.
    fn of(state: &StoreState) -> Bypassed {
        let mut bypassed = Bypassed::default();
        let mut next = 0;
        for (&id, keyspace) in &state.keyspaces {
            if keyspace.bypassed_seqno > 0 {
                bypassed.seqnos.insert(id, keyspace.bypassed_seqno);
            }
            bypassed.add_dropped(next..id);
            next = id + 1;
        }
        bypassed.add_dropped(next..state.next_keyspace);
        bypassed
    }

    /// Writes the file for a copy of a store, if it needs one. Returns whether it does.
    pub(crate) fn write_for(state: &StoreState, env: &dyn Env, dir: &Path, keys: &Keys) -> Result<bool> {
        let content = Bypassed::of(state);
        if content == Bypassed::default() { Ok(false) } else { content.write(env, dir, keys).map(|()| true) }
    }

    /// The same for a copy that is not encrypted, from its MANIFEST. The opening reports one that cannot be
    /// used.
    pub(crate) fn write_from_manifest(env: &dyn Env, dir: &Path, number: u64) -> Result<()> {
        let path = FileName::Manifest(number).path(dir);
        let source = env.open(&path).map_err(|error| Error::io(&path, "open", error))?;
        match log::replay(source, &path, &Keys::NONE, number, Recovery::TolerateTornTail, &Default::default())
        {
            Ok(loaded) => Bypassed::write_for(&loaded.state, env, dir, &Keys::NONE).map(drop),
            Err(error @ Error::Io { .. }) => Err(error),
            Err(_) => Ok(()),
        }
    }

    /// Adds the facts of a durable edit. Returns whether it has any.
    fn apply(&mut self, edit: &VersionEdit) -> bool {
        let mut is_changed = false;
        for keyspace in &edit.keyspaces {
            if keyspace.dropped {
                self.seqnos.remove(&keyspace.id);
                self.add_dropped(keyspace.id..keyspace.id + 1);
                is_changed = true;
            } else if let Some(seqno) = keyspace.bypassed_seqno {
                self.seqnos.insert(keyspace.id, seqno);
                is_changed = true;
            }
        }
        is_changed
    }

    /// Joins adjacent ranges, so that there are never more of them than keyspaces.
    fn add_dropped(&mut self, mut ids: Range<KeyspaceId>) {
        if ids.is_empty() {
            return;
        }
        let at = self.dropped.partition_point(|range| range.end < ids.start);
        while self.dropped.get(at).is_some_and(|range| range.start <= ids.end) {
            let neighbour = self.dropped.remove(at);
            ids = ids.start.min(neighbour.start)..ids.end.max(neighbour.end);
        }
        self.dropped.insert(at, ids);
    }

    /// The sequence number of the last change of a keyspace that bypassed the log, or 0.
    pub(crate) fn seqno(&self, id: KeyspaceId) -> SeqNo {
        self.seqnos.get(&id).copied().unwrap_or(0)
    }

    pub(crate) fn is_dropped(&self, id: KeyspaceId) -> bool {
        self.dropped.iter().any(|range| range.contains(&id))
    }

    /// The highest sequence number that it names.
    pub(crate) fn last_seqno(&self) -> SeqNo {
        self.seqnos.values().copied().max().unwrap_or(0)
    }

    /// An id above all that it names.
    pub(crate) fn next_keyspace(&self) -> KeyspaceId {
        let after_live = self.seqnos.keys().next_back().map_or(0, |id| id.saturating_add(1));
        after_live.max(self.dropped.last().map_or(0, |range| range.end))
    }

    /// Reads the file in `dir`. Without a file, nothing has bypassed the log.
    pub(crate) fn read(env: &dyn Env, dir: &Path, keys: &Keys) -> Result<Bypassed> {
        let mut bypassed = Bypassed::default();
        FORMAT.read_encrypted(env, &dir.join(BYPASSED), keys, |word, rest| {
            let ([id, number], _) = numbers(rest)?;
            let id = KeyspaceId::try_from(id).ok()?;
            match word {
                "keyspace" => drop(bypassed.seqnos.insert(id, number)),
                "dropped" => bypassed.add_dropped(id..number.try_into().ok()?),
                _ => return None,
            }
            Some(())
        })?;
        Ok(bypassed)
    }

    fn write(&self, env: &dyn Env, dir: &Path, keys: &Keys) -> Result<()> {
        if *self == Bypassed::default() {
            return fs::remove_if_there(env, &dir.join(BYPASSED)).map(drop);
        }
        let seqnos = self.seqnos.iter().map(|(id, seqno)| format!("keyspace {id} {seqno}"));
        let dropped = self.dropped.iter().map(|ids| format!("dropped {} {}", ids.start, ids.end));
        FORMAT.write(env, dir, BYPASSED, FORMAT.encrypted(keys, dir, seqnos.chain(dropped).collect())?)
    }
}

/// Keeps the file of a store current.
#[derive(Debug, Default)]
pub(super) struct BypassedFile {
    content: Bypassed,
    is_stale: bool,
}

impl BypassedFile {
    /// The file may be missing, damaged, or behind after a crash. The first edit then writes it.
    pub(super) fn open(env: &dyn Env, dir: &Path, keys: &Keys, state: &StoreState) -> BypassedFile {
        let content = Bypassed::of(state);
        let is_stale = !Bypassed::read(env, dir, keys).is_ok_and(|found| found == content);
        BypassedFile { content, is_stale }
    }

    /// Writes the file anew, under the current key.
    pub(super) fn rewrite(&self, env: &dyn Env, dir: &Path, keys: &Keys) -> Result<()> {
        self.content.write(env, dir, keys)
    }

    /// Called after each durable edit, before the tables that it replaces can be removed.
    pub(super) fn update(
        &mut self,
        env: &dyn Env,
        dir: &Path,
        keys: &Keys,
        edit: &VersionEdit,
    ) -> Result<()> {
        self.is_stale |= self.content.apply(edit);
        if self.is_stale {
            match self.content.write(env, dir, keys) {
                Ok(()) => self.is_stale = false,
                // The edit may be the one that frees space. The next one tries again.
                Err(error) if error.is_out_of_space() => {}
                Err(error) => return Err(error),
            }
        }
        Ok(())
    }
}
