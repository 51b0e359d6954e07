//! [`Bypassed`]: the parts of the log that no longer tell the whole story. `FORMAT.md` specifies its file.
//!
//! A change that bypasses the log may delete a key whose put is still in the log. Once a compaction has
//! dropped both from the tables, only the MANIFEST knows that the put must not be replayed. A repair may have
//! to do without the MANIFEST, so a small file repeats these facts. It is written after the edit, so it may
//! lag behind but is never wrong. The same file holds the copy of the [`Limits`].

use super::edit::{KeyspaceId, VersionEdit};
use super::limits::{Limits, Position};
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
    version: 2,
    advice: "the next opening of the store writes it again",
};

/// A file without limits keeps the version that 0.1.3 can read.
const FORMAT_WITHOUT_LIMITS: TextFormat = TextFormat { version: 1, ..FORMAT };

/// The content of the file [`BYPASSED`].
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Bypassed {
    seqnos: BTreeMap<KeyspaceId, SeqNo>,
    /// The ids of dropped keyspaces.
    dropped: Vec<Range<KeyspaceId>>,
    pub(crate) limits: Limits,
}

impl Bypassed {
    /// Takes the facts from `state`, which MANIFEST `manifest` holds. No keyspace may be in the middle of its
    /// creation, because its id would count as dropped.
    fn of(state: &StoreState, manifest: u64) -> Bypassed {
        let mut bypassed = Bypassed { limits: Limits::of(state, manifest), ..Bypassed::default() };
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

    /// Writes the file for a copy of a store, whose MANIFEST has the number `manifest`. Returns whether the
    /// copy needs the file.
    pub(crate) fn write_for(
        state: &StoreState,
        manifest: u64,
        env: &dyn Env,
        dir: &Path,
        keys: &Keys,
    ) -> Result<bool> {
        let content = Bypassed::of(state, manifest);
        if content == Bypassed::default() { Ok(false) } else { content.write(env, dir, keys).map(|()| true) }
    }

    /// The same for a copy that is not encrypted, from its MANIFEST. The opening reports one that cannot be
    /// used.
    pub(crate) fn write_from_manifest(env: &dyn Env, dir: &Path, number: u64) -> Result<()> {
        let path = FileName::Manifest(number).path(dir);
        let source = env.open(&path).map_err(|error| Error::io(&path, "open", error))?;
        match log::replay(source, &path, &Keys::NONE, number, Recovery::TolerateTornTail, &Default::default())
        {
            Ok(loaded) => Bypassed::write_for(&loaded.state, number, env, dir, &Keys::NONE).map(drop),
            Err(error @ Error::Io { .. }) => Err(error),
            Err(_) => Ok(()),
        }
    }

    /// Adds the facts of a durable edit that ends at `end`. Returns whether it has any.
    fn apply(&mut self, edit: &VersionEdit, end: Position) -> bool {
        let mut is_changed = self.limits.apply(edit, end);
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
        after_live.max(self.dropped.last().map_or(0, |range| range.end)).max(self.limits.next_keyspace())
    }

    /// Reads the file in `dir`. Without a file, nothing has bypassed the log.
    pub(crate) fn read(env: &dyn Env, dir: &Path, keys: &Keys) -> Result<Bypassed> {
        let mut bypassed = Bypassed::default();
        FORMAT.read_encrypted(env, &dir.join(BYPASSED), keys, |word, rest| bypassed.read_line(word, rest))?;
        Ok(bypassed)
    }

    fn read_line(&mut self, word: &str, rest: &str) -> Option<()> {
        match (word, numbers(rest)) {
            ("keyspace", Some(([id, seqno], _))) => drop(self.seqnos.insert(id.try_into().ok()?, seqno)),
            ("dropped", Some(([first, end], _))) => {
                self.add_dropped(first.try_into().ok()?..end.try_into().ok()?)
            }
            _ => self.limits.read_line(word, rest)?,
        }
        Some(())
    }

    fn write(&self, env: &dyn Env, dir: &Path, keys: &Keys) -> Result<()> {
        if *self == Bypassed::default() {
            return fs::remove_if_there(env, &dir.join(BYPASSED)).map(drop);
        }
        let seqnos = self.seqnos.iter().map(|(id, seqno)| format!("keyspace {id} {seqno}"));
        let dropped = self.dropped.iter().map(|ids| format!("dropped {} {}", ids.start, ids.end));
        let limits = self.limits.lines();
        let format = if limits.is_empty() { FORMAT_WITHOUT_LIMITS } else { FORMAT };
        let lines = seqnos.chain(dropped).chain(limits).collect();
        format.write(env, dir, BYPASSED, format.encrypted(keys, dir, lines)?)
    }
}

/// Keeps the file of a store current.
#[derive(Debug, Default)]
pub(super) struct BypassedFile {
    content: Bypassed,
    is_stale: bool,
}

impl BypassedFile {
    /// Called once MANIFEST `manifest` holds `state`. Writes the file if it is missing, damaged or behind.
    ///
    /// # Errors
    /// `Io`. A full disk is an error only if `state` lifts a limit.
    pub(super) fn open(
        env: &dyn Env,
        dir: &Path,
        keys: &Keys,
        state: &StoreState,
        manifest: u64,
    ) -> Result<BypassedFile> {
        let (content, found) = (Bypassed::of(state, manifest), Bypassed::read(env, dir, keys).ok());
        let lifts_limit = found.as_ref().is_some_and(|found| {
            state.keyspaces.iter().any(|(&id, keyspace)| found.limits.are_lifted_by(id, &keyspace.record))
        });
        let mut file = BypassedFile { is_stale: found.as_ref() != Some(&content), content };
        file.write_if_stale(env, dir, keys, lifts_limit).map(|()| file)
    }

    /// Writes the file anew, under the current key.
    pub(super) fn rewrite(&self, env: &dyn Env, dir: &Path, keys: &Keys) -> Result<()> {
        self.content.write(env, dir, keys)
    }

    /// Called after each durable edit, which ends at `end`, before anybody acts on it.
    ///
    /// # Errors
    /// `Io`. A full disk is an error only if the edit lifts a limit. The edit is then left out, because
    /// [`resume`](super::VersionSet::resume) undoes it.
    pub(super) fn update(
        &mut self,
        env: &dyn Env,
        dir: &Path,
        keys: &Keys,
        edit: &VersionEdit,
        end: Position,
    ) -> Result<()> {
        let lifts_limit = edit.keyspaces.iter().any(|keyspace| {
            keyspace.record.as_ref().is_some_and(|new| self.content.limits.are_lifted_by(keyspace.id, new))
        });
        let before = lifts_limit.then(|| self.content.clone());
        self.is_stale |= self.content.apply(edit, end);
        self.write_if_stale(env, dir, keys, lifts_limit).inspect_err(|_| {
            if let Some(before) = before {
                self.content = before;
            }
        })
    }

    fn write_if_stale(&mut self, env: &dyn Env, dir: &Path, keys: &Keys, lifts_limit: bool) -> Result<()> {
        if self.is_stale {
            match self.content.write(env, dir, keys) {
                Ok(()) => self.is_stale = false,
                // The edit may be the one that frees space. The next one tries again.
                Err(error) if error.is_out_of_space() && !lifts_limit => {}
                Err(error) => return Err(error),
            }
        }
        Ok(())
    }
}
