//! [`Placement`]: which keyspaces and leaves a store holds. The cluster state determines both, so they are
//! stored with it.

mod removal;

use super::layout::CLUSTER_KEY;
use crate::store::engine::{Engine, existing, no_stall, unlimited};
use crate::store::failure::{self, OpenError, Result, StoreFailure};
use crate::store::keys::Records;
use crate::store::keyspace::{KeyspaceDefinition, KeyspaceId};
use crate::store::layout;
use crate::store::lock::locked;
use crate::store::progress::Progress;
use crate::store::replicated::{Keyspaces, Registry, ReplicatedKeyspace};
use crate::store::watermark::{GAINED_KEY, Gained, KeyspaceLeaves};
use esker::{Durability, KeyspaceOptions, Writable, WriteBatch};
use removal::Removal;
use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::{Arc, Mutex};

/// How many ranges of leaves one step removes. Writes wait meanwhile.
const REMOVED_RANGES: usize = 16;

/// Keeps the cluster state, creates keyspaces, and empties the leaves that the store gains or gives up.
pub(crate) struct Placement {
    engine: Engine,
    records: Arc<Records>,
    progress: Arc<Progress>,
    /// The encoded cluster state. Locked while the store replaces it and the keyspaces.
    cluster_state: Mutex<Option<Vec<u8>>>,
    /// Engine options, by the keyspace names that users see.
    keyspace_options: Mutex<BTreeMap<String, KeyspaceOptions>>,
}

impl Placement {
    /// Opens the stored keyspaces.
    pub(crate) fn open(records: Arc<Records>, progress: Arc<Progress>) -> Result<Placement, OpenError> {
        let (engine, mut keyspaces) = (records.engine.clone(), Keyspaces::new());
        for definition in Registry::load(&engine.node)? {
            let open =
                ReplicatedKeyspace::open(&engine.db, definition, progress.settlement(), &progress.watermark)?;
            keyspaces.insert(open.definition.id, Arc::new(open));
        }
        records.keyspaces.replace(keyspaces);
        let cluster_state = Mutex::new(engine.node.get(CLUSTER_KEY)?.map(|bytes| bytes.to_vec()));
        Ok(Placement { engine, records, progress, cluster_state, keyspace_options: Mutex::default() })
    }

    pub(crate) fn cluster_state(&self) -> Option<Vec<u8>> {
        locked(&self.cluster_state).clone()
    }

    /// Stores the cluster state and creates missing keyspaces. Both are durable when this returns.
    ///
    /// A keyspace that is missing in `definitions` is no longer served, but its data stays. See
    /// [`Placement::gain`] for `gained`.
    pub(crate) fn keep_cluster_state(
        &self,
        bytes: Vec<u8>,
        definitions: Vec<KeyspaceDefinition>,
        gained: Option<KeyspaceLeaves>,
    ) -> Result<()> {
        let mut state = locked(&self.cluster_state);
        let known = self.records.keyspaces.all().clone();
        let mut next = Keyspaces::new();
        for definition in definitions {
            let open = match known.get(&definition.id) {
                Some(open) if open.definition == definition => open.clone(),
                Some(open) if open.definition.name == definition.name => {
                    Arc::new(ReplicatedKeyspace { definition, ..ReplicatedKeyspace::clone(open) })
                }
                _ => Arc::new(self.create_replicated(definition)?),
            };
            next.insert(open.definition.id, open);
        }
        let gained = self.gain(&next, gained)?;
        let mut batch = WriteBatch::new();
        batch.keyspace(&self.engine.node).put(CLUSTER_KEY, &bytes).map_err(failure::of_write)?;
        if gained.is_kept() {
            batch.keyspace(&self.engine.node).put(GAINED_KEY, gained.encode()).map_err(failure::of_write)?;
        } else {
            batch.keyspace(&self.engine.node).delete(GAINED_KEY).map_err(failure::of_write)?;
        }
        Registry::put_to(&self.engine.node, &mut batch, &next).map_err(failure::of_write)?;
        self.engine.db.write_with(&batch, unlimited(Durability::Synced)).map_err(failure::of_write)?;
        self.progress.watermark.set_gained(gained);
        self.records.keyspaces.replace(next);
        *state = Some(bytes);
        Ok(())
    }

    /// Creates a replicated keyspace. Fails if the store still has records of an earlier keyspace with the
    /// same name.
    fn create_replicated(&self, definition: KeyspaceDefinition) -> Result<ReplicatedKeyspace> {
        let name = definition.name.clone();
        if layout::is_internal(&name) {
            let what = format!("`{name}` cannot be the name of a keyspace: it is kept for the store's own");
            return Err(StoreFailure::Engine(what));
        }
        let (settlement, watermark) = (self.progress.settlement(), &self.progress.watermark);
        let created = ReplicatedKeyspace::open(&self.engine.db, definition, settlement, watermark)
            .map_err(failure::of_write)?;
        self.apply_keyspace_options(&created).map_err(failure::of_write)?;
        // A repair may have lost the list of keyspaces but not their records.
        let was_forgotten = self.records.keyspaces.all().is_empty() && self.engine.db.recovery().repaired > 0;
        match created.heads.first().map_err(failure::of_read)? {
            None => Ok(created),
            Some(_) if was_forgotten => Ok(created),
            Some(_) => Err(StoreFailure::Engine(format!(
                "there are records of an earlier keyspace `{name}` in the store: choose another name"
            ))),
        }
    }

    /// Sets engine options by keyspace name, for the keyspaces that exist and for those that are created
    /// later.
    pub(crate) fn set_keyspace_options(
        &self,
        options: BTreeMap<String, KeyspaceOptions>,
    ) -> esker::Result<()> {
        // The lock prevents the creation of keyspaces meanwhile.
        let _state = locked(&self.cluster_state);
        for (name, options) in &options {
            if let Some(plain) = existing(&self.engine.db, name)? {
                plain.set_options(options.clone())?;
            }
        }
        *locked(&self.keyspace_options) = options;
        let keyspaces = self.records.keyspaces.all().clone();
        keyspaces.values().try_for_each(|replicated| self.apply_keyspace_options(replicated))
    }

    /// Applies the options that were set for this keyspace's name, if there are any, to its two engine
    /// keyspaces.
    fn apply_keyspace_options(&self, replicated: &ReplicatedKeyspace) -> esker::Result<()> {
        let options = locked(&self.keyspace_options).get(&replicated.definition.name).cloned();
        let Some(options) = options else { return Ok(()) };
        replicated.heads.set_options(options.clone())?;
        replicated.bodies.set_options(options)
    }

    /// Prepares the store to gain the leaves in `gained`, which come from a new cluster state. Empties the
    /// leaves that the store was not already gaining. Returns the new list of gained leaves. If `gained` is
    /// `None`, returns the previous list, marked as no longer current.
    fn gain(&self, keyspaces: &Keyspaces, gained: Option<KeyspaceLeaves>) -> Result<Gained> {
        let before = self.progress.watermark.gained();
        let Some(gained) = gained else {
            return Ok(Gained { is_current: false, by_heads: before.by_heads.clone() });
        };
        let mut now = Gained { is_current: true, by_heads: BTreeMap::new() };
        for (id, leaves) in gained {
            if let Some(replicated) = keyspaces.get(&id) {
                let heads = replicated.heads.name();
                Removal { records: &self.records, replicated, leaves: before.others(heads, &leaves) }
                    .run(unlimited(Durability::Buffered))?;
                now.by_heads.insert(heads.to_owned(), leaves);
            }
        }
        Ok(now)
    }

    /// Runs one step of removing the records in `leaves`, starting at the storage key `from`. Returns where
    /// to continue. Skips leaves that the store currently [gains](Gained). Call this only when no other node
    /// needs these records from this store.
    pub(crate) fn remove_leaves(
        &self,
        id: KeyspaceId,
        leaves: &[Range<u32>],
        from: &[u8],
    ) -> Result<Option<Vec<u8>>> {
        let replicated = self.records.keyspaces.get(id)?;
        // Holding this lock prevents the store from gaining leaves during the removal.
        let _state = locked(&self.cluster_state);
        let mut leaves = self.progress.watermark.gained().others(replicated.heads.name(), leaves);
        leaves.retain(|leaves| leaves.end > layout::leaf_of(from).into());
        let next = leaves.get(REMOVED_RANGES).map(|next| layout::first_key(next.start).to_vec());
        leaves.truncate(REMOVED_RANGES);
        Removal { records: &self.records, replicated: &replicated, leaves }
            .run(no_stall(Durability::Buffered))?;
        Ok(next)
    }
}
