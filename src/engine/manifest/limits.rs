//! [`Limits`]: a second copy of the options that remove entries, which are the time to live and the FIFO
//! limit. It is a part of the file [`Bypassed`](super::Bypassed).
//!
//! If the only record of a lifted limit were destroyed, the old limit would come back and remove intact
//! entries. So an edit that lifts a limit succeeds only once this copy has it too. The copy of a new or
//! narrower limit may lag behind, because that removes nothing.

use super::edit::{KeyspaceId, KeyspaceRecord, VersionEdit};
use super::encoding::keyspace_options;
use super::state::StoreState;
use crate::encryption::hex;
use crate::options::Chosen;
use crate::record::text::numbers;
use std::collections::BTreeMap;

/// A place in a MANIFEST, up to which it is durable.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Position {
    pub(super) manifest: u64,
    pub(super) offset: u64,
}

impl Position {
    pub(super) fn start_of(manifest: u64) -> Position {
        Position { manifest, offset: 0 }
    }
}

/// The limits of all keyspaces of a store.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Limits {
    /// The keyspaces that have a limit, or have overruled one. The records hold only their limits.
    records: BTreeMap<KeyspaceId, KeyspaceRecord>,
    /// Where the MANIFEST has these limits. `None` if it has had none since the store was opened.
    as_of: Option<Position>,
    /// The next file number at that place.
    next_file: u64,
}

/// Whether `limit` keeps more than `other`. `None` is no limit.
fn keeps_more<T: Ord>(limit: Option<T>, other: Option<T>) -> bool {
    other.is_some_and(|other| limit.is_none_or(|limit| limit > other))
}

/// A record with only the limits of this one. `None` if it names no limit.
fn limits_of(record: &KeyspaceRecord) -> Option<KeyspaceRecord> {
    let mut limits = KeyspaceRecord::default();
    limits.take_limits(record);
    record.choices().into_iter().any(|chosen| !chosen.limits().is_empty()).then_some(limits)
}

impl Limits {
    /// The limits of `state`, with which MANIFEST `manifest` begins.
    pub(super) fn of(state: &StoreState, manifest: u64) -> Limits {
        let records: BTreeMap<_, _> = state
            .keyspaces
            .iter()
            .filter_map(|(&id, keyspace)| Some((id, limits_of(&keyspace.record)?)))
            .collect();
        if records.is_empty() {
            return Limits::default();
        }
        Limits { records, as_of: Some(Position::start_of(manifest)), next_file: state.next_file }
    }

    /// Takes the limits of a durable edit that ends at `end`. Returns whether anything has changed.
    pub(super) fn apply(&mut self, edit: &VersionEdit, end: Position) -> bool {
        let mut is_changed = self.as_of.is_some_and(|as_of| as_of.manifest != end.manifest);
        for keyspace in edit.keyspaces.iter().filter(|k| k.dropped || k.record.is_some()) {
            let new = keyspace.record.as_ref().and_then(limits_of);
            is_changed |= self.records.remove(&keyspace.id) != new;
            self.records.extend(new.map(|limits| (keyspace.id, limits)));
        }
        if is_changed {
            self.as_of = Some(end);
            self.next_file = edit.next_file.unwrap_or(self.next_file);
        }
        is_changed
    }

    /// Whether the record `new` lifts or widens a limit of keyspace `id`.
    pub(crate) fn are_lifted_by(&self, id: KeyspaceId, new: &KeyspaceRecord) -> bool {
        self.records.get(&id).is_some_and(|old| {
            keeps_more(new.ttl(), old.ttl()) || keeps_more(new.fifo_limit(), old.fifo_limit())
        })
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

    /// Returns the lines for the file. Neighbours with the same limits share one.
    pub(super) fn lines(&self) -> Vec<String> {
        let as_of = self.as_of.map(|at| format!("manifest {} {} {}", at.manifest, at.offset, self.next_file));
        let records: Vec<_> = self.records.iter().collect();
        let limits = records.chunk_by(|a, b| a.1 == b.1).map(|same| {
            let choices = same[0].1.choices().map(|chosen| hex::encode(&keyspace_options::encode(chosen)));
            let ids: Vec<String> = same.iter().map(|(id, _)| id.to_string()).collect();
            format!("limits {} {}", choices.join(","), ids.join(" "))
        });
        as_of.into_iter().chain(limits).collect()
    }

    /// Reads one of those lines. Returns `None` if it is not valid.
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
                let limits = limits_of(&KeyspaceRecord { own, inherited, overruled, ..Default::default() })?;
                for id in ids.split(' ') {
                    self.records.insert(id.parse().ok()?, limits.clone());
                }
            }
            _ => return None,
        }
        Some(())
    }
}
