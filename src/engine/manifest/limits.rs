//! [`Limits`]: the time to live and the FIFO limit of each keyspace, as the file
//! [`Bypassed`](super::Bypassed) of an earlier release has them. A lifted limit is always up to date there.
//! A new or narrower one may lag behind.

use super::edit::{KeyspaceId, KeyspaceRecord};
use super::encoding::keyspace_options;
use crate::encryption::hex;
use crate::options::Chosen;
use crate::record::text::numbers;
use crate::sorted::FlatMap;

/// A place in a MANIFEST, up to which it is durable.
#[derive(Clone, Copy, Debug)]
struct Position {
    manifest: u64,
    offset: u64,
}

/// The limits of all keyspaces of a store.
#[derive(Debug, Default)]
pub(crate) struct Limits {
    /// The keyspaces that have a limit, or have overruled one. The records hold only their limits.
    records: FlatMap<KeyspaceId, KeyspaceRecord>,
    /// Where the MANIFEST has these limits. `None` if it has had none since the store was opened.
    as_of: Option<Position>,
    /// The next file number at that place.
    next_file: u64,
}

impl Limits {
    /// Whether the record `new` lifts or widens a limit of keyspace `id`.
    pub(crate) fn are_lifted_by(&self, id: KeyspaceId, new: &KeyspaceRecord) -> bool {
        self.records.get(&id).is_some_and(|old| old.keeps_less_than(new))
    }

    /// The number of the MANIFEST that these limits belong to.
    pub(crate) fn manifest(&self) -> Option<u64> {
        self.as_of.map(|as_of| as_of.manifest)
    }

    /// Whether the table of this number was begun before these limits were recorded.
    pub(crate) fn are_newer_than(&self, table: u64) -> bool {
        table < self.next_file
    }

    /// Whether MANIFEST `manifest`, whose intact records end at `offset`, has lost the edit with these
    /// limits. Damage that also takes the seal after the last edit looks like a torn tail otherwise.
    pub(crate) fn prove_lost_edit(&self, manifest: u64, offset: u64) -> bool {
        self.as_of.is_some_and(|as_of| as_of.manifest == manifest && as_of.offset > offset)
    }

    /// An id above all that it names.
    pub(super) fn next_keyspace(&self) -> KeyspaceId {
        self.records.keys().next_back().map_or(0, |id| id.saturating_add(1))
    }

    /// A record that holds only the limits of keyspace `id`, if it has any.
    pub(crate) fn get(&self, id: KeyspaceId) -> Option<&KeyspaceRecord> {
        self.records.get(&id)
    }

    /// Reads a line of the file. Returns `None` if it is not valid.
    pub(super) fn read_line(&mut self, word: &str, rest: &str) -> Option<()> {
        match word {
            "manifest" => {
                let ([manifest, offset, next_file], _) = numbers(rest)?;
                self.as_of = Some(Position { manifest, offset });
                self.next_file = next_file;
            }
            "limits" => {
                let (choices, ids) = rest.split_once(' ')?;
                let decode = |digits: &str| keyspace_options::decode(&hex::decode(digits.as_bytes())?).ok();
                let choices: Vec<Chosen> = choices.split(',').map(decode).collect::<Option<_>>()?;
                let [own, inherited, overruled] = choices.try_into().ok()?;
                let limits = KeyspaceRecord { own, inherited, overruled, ..Default::default() };
                for id in ids.split(' ') {
                    self.records.insert(id.parse().ok()?, limits.clone());
                }
            }
            _ => return None,
        }
        Some(())
    }
}
