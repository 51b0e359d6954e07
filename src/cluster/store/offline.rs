//! Access to the data directory of a stopped node. [`Offline`] reads its replicated keyspaces.
//! [`DirectoryOptions`] provides the engine options for compacting it.

use super::engine::existing;
use super::failure::{self, OpenError, StoreFailure};
use super::identity::{CONDITION_KEY, DirectoryInfo};
use super::keyspace::KeyspaceDefinition;
use super::layout;
use super::operation::Record;
use super::replicated::{KEYSPACES_KEY, Registry, ReplicatedKeyspace, options, pages};
use super::watermark::{Gained, Settlement, Watermark};
use crate::causality::{Periods, SiblingSet};
use crate::ring::Token;
use esker::{Db, KeyspaceOptions, ReadOptions, Readable};
use std::sync::Arc;

/// Read-only access to the replicated keyspaces of a data directory. Writes are not offered, because the
/// cluster would not know of a record that was written without a node.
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
        if !node.contains_key(KEYSPACES_KEY)? {
            return Ok(offline);
        }
        let (settlement, ends) = Settlement::load(&node, Periods::default())?;
        let watermark = Arc::new(Watermark::new(ends.periods, settlement));
        watermark.set_ends(ends);
        for definition in Registry::load(&node)? {
            let heads = existing(db, &layout::heads_of(&definition.name))?;
            let bodies = existing(db, &layout::bodies_of(&definition.name))?;
            if let Some(both) = heads.zip(bodies) {
                offline.keyspaces.push(ReplicatedKeyspace::new(db, definition, both, &watermark)?);
            }
        }
        Ok(offline)
    }

    /// Whether a node ever used this directory.
    pub fn is_node(&self) -> bool {
        self.is_node
    }

    /// What the node has kept of its cluster. `formation::kept` reads it.
    ///
    /// # Errors
    /// If the store cannot be read.
    pub fn cluster_state_bytes(&self) -> Result<Option<esker::Slice>, OpenError> {
        let Some(node) = existing(&self.db, layout::NODE)? else { return Ok(None) };
        Ok(node.get(layout::CLUSTER_KEY)?)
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
        let storage_key = layout::storage_key_of(Token::of_key(key), key);
        let mut set = keyspace.read_head(&storage_key)?;
        keyspace.fill_bodies(&storage_key, &mut set, &ReadOptions::new())?;
        Ok(set)
    }

    /// All records of a keyspace with their values, in the order of their tokens, from one snapshot. Empty if
    /// there is no such keyspace.
    pub fn records(&self, name: &str) -> impl DoubleEndedIterator<Item = Result<Record, StoreFailure>> + '_ {
        let snapshot = self.db.snapshot();
        self.named(name).into_iter().flat_map(move |keyspace| {
            let snapshot = snapshot.clone();
            snapshot.keyspace(&keyspace.heads).range(..).map(move |entry| {
                let (storage_key, head) = entry.map_err(failure::of_read)?;
                pages::record_of(keyspace, &snapshot, &storage_key, &head, true)
            })
        })
    }
}

/// The options of the engine's keyspaces in the directory of a node, for a program that compacts it while no
/// node runs.
///
/// Like [`options_for`](super::options_for), but compaction removes deleted and expired records that no
/// replica needs. Expired values that are stored separately stay until the node runs again.
#[derive(Clone, Debug, Default)]
pub struct DirectoryOptions(Arc<Watermark>);

impl DirectoryOptions {
    /// The options of a keyspace with a reserved name.
    pub fn of_keyspace(&self, name: &str) -> Option<KeyspaceOptions> {
        options::options_with(name, &self.0)
    }

    /// Loads the watermark from `db`, which tells compaction which records no replica needs. Before this
    /// call, and if the store was just repaired, compaction removes no records.
    ///
    /// # Errors
    /// If the engine cannot be read, or an entry is damaged.
    pub fn load(&self, db: &Db) -> Result<(), OpenError> {
        let Some(node) = existing(db, layout::NODE)? else { return Ok(()) };
        let (settlement, ends) = Settlement::load(&node, Periods::default())?;
        self.0.set_ends(ends);
        let noted = node.get(CONDITION_KEY)?.and_then(|bytes| DirectoryInfo::decode(&bytes));
        if noted.is_some_and(|noted| noted.repaired >= db.recovery().repaired) {
            self.0.set_gained(Gained::load(&node)?);
            self.0.set(settlement);
        }
        Ok(())
    }
}
