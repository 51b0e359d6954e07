//! Access to the data directory of a stopped node. [`Offline`] reads its replicated keyspaces. [`DirectoryOptions`] provides the
//! engine options for compacting it.

use super::clear::Cleared;
use super::directory_info::{CONDITION_KEY, DirectoryInfo};
use super::gained::Gained;
use super::keyspace::KeyspaceDefinition;
use super::open::OpenError;
use super::operation::{Record, StoreFailure};
use super::pages::record_of;
use super::records::{fill_bodies, read_head};
use super::replicated::{KEYSPACES_KEY, ReplicatedKeyspace};
use super::settlement::{Settlement, Watermark};
use super::{failure, layout, registry};
use crate::causality::{Periods, SiblingSet};
use crate::ring::Token;
use esker::{Db, Error, Keyspace, KeyspaceOptions, Range, ReadOptions, Snapshot};
use std::sync::Arc;

/// Read-only access to the replicated keyspaces of a data directory. Writes are not offered, because the cluster would not know
/// of a record that was written without a node.
#[derive(Debug)]
pub struct Offline {
    db: Db,
    is_node: bool,
    keyspaces: Vec<ReplicatedKeyspace>,
}

impl Offline {
    /// Reads the list of replicated keyspaces. It is empty if no node ever used this directory.
    ///
    /// # Errors
    /// If the engine cannot be read, or the list is damaged.
    pub fn of(db: &Db) -> Result<Offline, OpenError> {
        let mut offline = Offline { db: db.clone(), is_node: false, keyspaces: Vec::new() };
        let Some(node) = existing(db, layout::NODE)? else { return Ok(offline) };
        offline.is_node = true;
        let Some(bytes) = node.get(KEYSPACES_KEY)? else { return Ok(offline) };
        let watermark = Arc::new(Watermark::new(Periods::default(), Settlement::load(&node)?));
        let damaged = || OpenError::Damaged { entry: format!("`{KEYSPACES_KEY}`") };
        for definition in registry::decode(&bytes).ok_or_else(damaged)? {
            let heads = existing(db, &layout::heads_of(&definition.name))?;
            let bodies = existing(db, &layout::bodies_of(&definition.name))?;
            if let (Some(heads), Some(bodies)) = (heads, bodies) {
                let cleared = Cleared::load(db, &bodies)?;
                let (key_counter, digests) = Default::default();
                let watermark = watermark.clone();
                offline.keyspaces.push(ReplicatedKeyspace {
                    definition,
                    heads,
                    bodies,
                    cleared,
                    key_counter,
                    digests,
                    watermark,
                });
            }
        }
        Ok(offline)
    }

    /// Whether a node ever used this directory.
    pub fn is_node(&self) -> bool {
        self.is_node
    }

    /// The replicated keyspaces, by number.
    pub fn keyspaces(&self) -> impl Iterator<Item = &KeyspaceDefinition> {
        self.keyspaces.iter().map(|keyspace| &keyspace.definition)
    }

    fn named(&self, name: &str) -> Option<&ReplicatedKeyspace> {
        self.keyspaces.iter().find(|keyspace| keyspace.definition.name == name)
    }

    /// Whether the replicated keyspace with this name has a record.
    ///
    /// # Errors
    /// `Unreadable` if a file of the engine is damaged or missing; `Engine` for its other errors.
    pub fn has_records(&self, name: &str) -> Result<bool, StoreFailure> {
        let Some(keyspace) = self.named(name) else { return Ok(false) };
        Ok(keyspace.heads.first().map_err(failure::of_read)?.is_some())
    }

    /// Reads everything that is known of a key, with its values. Empty if there is no such keyspace.
    ///
    /// # Errors
    /// `Unreadable` if the record or a value is damaged; `Engine` for other errors of the engine.
    pub fn get(&self, name: &str, key: &[u8]) -> Result<SiblingSet, StoreFailure> {
        let Some(keyspace) = self.named(name) else { return Ok(SiblingSet::new()) };
        let mut storage_key = Vec::new();
        layout::storage_key(&mut storage_key, Token::of_key(key), key);
        let mut set = read_head(keyspace, &storage_key)?.set;
        fill_bodies(keyspace, &storage_key, &mut set, &ReadOptions::new())?;
        Ok(set)
    }

    /// All records of a keyspace with their values, in the order of their tokens, from one snapshot. Empty if there is
    /// no such keyspace.
    pub fn records(&self, name: &str) -> impl DoubleEndedIterator<Item = Result<Record, StoreFailure>> + '_ {
        let snapshot = self.db.snapshot();
        self.named(name).into_iter().flat_map(move |keyspace| Records {
            range: snapshot.range_in(&keyspace.heads, ..),
            snapshot: snapshot.clone(),
            keyspace,
        })
    }
}

/// The options of the engine's keyspaces in the directory of a node, for a program that compacts it while no node runs.
///
/// Like [`options_for`](super::options_for), but compaction removes deleted and expired records that no replica needs. Expired
/// values that are stored separately stay until the node runs again.
#[derive(Clone, Debug, Default)]
pub struct DirectoryOptions(Arc<Watermark>);

impl DirectoryOptions {
    /// The options of a keyspace with a reserved name.
    pub fn of_keyspace(&self, name: &str) -> Option<KeyspaceOptions> {
        layout::options_with(name, &self.0)
    }

    /// Loads the watermark from `db`, which tells compaction which records no replica needs. Before this call, and if the store
    /// was just repaired, compaction removes no records.
    ///
    /// # Errors
    /// If the engine cannot be read, or an entry is damaged.
    pub fn load(&self, db: &Db) -> Result<(), OpenError> {
        let Some(node) = existing(db, layout::NODE)? else { return Ok(()) };
        let noted = node.get(CONDITION_KEY)?.and_then(|bytes| DirectoryInfo::decode(&bytes));
        if noted.is_some_and(|noted| noted.repaired >= db.recovery().repaired) {
            self.0.set_gained(Gained::load(&node)?);
            self.0.set(Settlement::load(&node)?);
        }
        Ok(())
    }
}

/// Iterates over the records of a keyspace.
struct Records<'a> {
    keyspace: &'a ReplicatedKeyspace,
    snapshot: Snapshot,
    range: Range,
}

impl Records<'_> {
    fn record(&self, entry: esker::Result<(esker::Slice, esker::Slice)>) -> Result<Record, StoreFailure> {
        let (storage_key, head) = entry.map_err(failure::of_read)?;
        record_of(self.keyspace, &self.snapshot, &storage_key, &head, true)
    }
}

impl Iterator for Records<'_> {
    type Item = Result<Record, StoreFailure>;

    fn next(&mut self) -> Option<Self::Item> {
        let entry = self.range.next()?;
        Some(self.record(entry))
    }
}

impl DoubleEndedIterator for Records<'_> {
    fn next_back(&mut self) -> Option<Self::Item> {
        let entry = self.range.next_back()?;
        Some(self.record(entry))
    }
}

fn existing(db: &Db, name: &str) -> esker::Result<Option<Keyspace>> {
    match db.keyspace(name) {
        Err(Error::NoSuchKeyspace { .. }) => Ok(None),
        found => found.map(Some),
    }
}
