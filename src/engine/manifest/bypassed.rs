//! [`Bypassed`]: reads the facts that releases up to 0.1.4 repeated for a repair, as they had no mirror of
//! the MANIFEST. `FORMAT.md` specifies the file. The first opening for writing removes it.
//!
//! A change that bypasses the log may delete a key whose put is still in the log. The file says which records
//! must not be replayed. It may lag behind, but is never wrong. It also holds the [`Limits`].

use super::edit::KeyspaceId;
use super::limits::Limits;
use crate::Result;
use crate::encryption::Keys;
use crate::fs::Env;
use crate::fs::filename::BYPASSED;
use crate::record::text::{TextFormat, numbers};
use crate::sorted::FlatMap;
use esker_table::SeqNo;
use std::ops::Range;
use std::path::Path;

const FORMAT: TextFormat =
    TextFormat { name: "esker-bypassed", version: 2, advice: "the next opening of the store removes it" };

/// The content of the file [`BYPASSED`].
#[derive(Debug, Default)]
pub(crate) struct Bypassed {
    seqnos: FlatMap<KeyspaceId, SeqNo>,
    /// The ids of dropped keyspaces.
    dropped: Vec<Range<KeyspaceId>>,
    pub(crate) limits: Limits,
}

impl Bypassed {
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
        after_live
            .max(self.dropped.iter().map(|range| range.end).max().unwrap_or(0))
            .max(self.limits.next_keyspace())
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
                self.dropped.push(first.try_into().ok()?..end.try_into().ok()?)
            }
            _ => self.limits.read_line(word, rest)?,
        }
        Some(())
    }
}
