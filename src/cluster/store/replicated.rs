//! [`ReplicatedKeyspace`]: an open replicated keyspace. Also creates keyspaces.

use super::clear::{self, Cleared};
use super::digests::RangeDigests;
use super::gained::{GAINED_KEY, KeyspaceLeaves};
use super::key_count::KeyCounter;
use super::keyspace::{KeyspaceDefinition, KeyspaceId};
use super::operation::StoreFailure;
use super::settlement::{Settlement, Watermark};
use super::store::{Store, locked};
use super::{failure, layout, registry};
use esker::{Db, Durability, Error, Keyspace, WriteBatch};
use std::collections::BTreeMap;
use std::sync::{Arc, PoisonError};

pub(super) const KEYSPACES_KEY: &str = "keyspaces";
pub(super) const CLUSTER_KEY: &str = "cluster";

/// An open replicated keyspace.
#[derive(Debug)]
pub(super) struct ReplicatedKeyspace {
    pub(super) definition: KeyspaceDefinition,
    pub(super) heads: Keyspace,
    pub(super) bodies: Keyspace,
    pub(super) cleared: Arc<Cleared>,
    pub(super) key_counter: Arc<KeyCounter>,
    pub(super) digests: Arc<RangeDigests>,
    pub(super) watermark: Arc<Watermark>,
}

impl ReplicatedKeyspace {
    /// Opens the two engine keyspaces of a replicated keyspace, and creates them if they are missing.
    pub(super) fn open(
        db: &Db,
        definition: KeyspaceDefinition,
        settlement: Settlement,
        watermark: &Arc<Watermark>,
    ) -> esker::Result<ReplicatedKeyspace> {
        let heads = open_or_create(db, &layout::heads_of(&definition.name), watermark)?;
        let bodies = open_or_create(db, &layout::bodies_of(&definition.name), watermark)?;
        let cleared = Cleared::load(db, &bodies)?;
        let is_doubtful = clear::distrusts_files(&bodies)?;
        let digests = Arc::new(RangeDigests::of(&heads, is_doubtful, settlement, watermark.periods()));
        // With one replica, the store removes records with engine deletes. The digests in tables do not account for those
        // deletes, so they cannot be used to check compactions.
        watermark.table_digests.set(heads.name(), !is_doubtful && definition.replicas > 1);
        let (key_counter, watermark) = (Arc::default(), watermark.clone());
        Ok(ReplicatedKeyspace { definition, heads, bodies, cleared, key_counter, digests, watermark })
    }
}

impl ReplicatedKeyspace {
    /// Notes in memory that the digests in this keyspace's tables may be wrong.
    pub(super) fn doubt_files(&self) {
        self.digests.doubt_files();
        self.watermark.table_digests.set(self.heads.name(), false);
    }
}

/// Opens a keyspace of the engine, or creates it with its options.
pub(super) fn open_or_create(db: &Db, name: &str, watermark: &Arc<Watermark>) -> esker::Result<Keyspace> {
    match db.keyspace(name) {
        Err(Error::NoSuchKeyspace { .. }) => {
            db.create_keyspace(name, layout::options_with(name, watermark).unwrap_or_default())
        }
        found => found,
    }
}

impl Store {
    pub(super) fn replicated(&self, id: KeyspaceId) -> Result<Arc<ReplicatedKeyspace>, StoreFailure> {
        let keyspaces = self.keyspaces.read().unwrap_or_else(PoisonError::into_inner);
        keyspaces.get(&id).cloned().ok_or(StoreFailure::NoSuchKeyspace(id))
    }

    /// The definitions of all replicated keyspaces, by number.
    pub fn keyspaces(&self) -> Vec<KeyspaceDefinition> {
        let keyspaces = self.keyspaces.read().unwrap_or_else(PoisonError::into_inner);
        keyspaces.values().map(|replicated| replicated.definition.clone()).collect()
    }

    /// Stores the cluster state and creates missing keyspaces. Both are durable when this returns.
    ///
    /// A keyspace that is missing in `definitions` is no longer served, but its data stays. See [`Store::gain`] for
    /// `gained`.
    pub(super) fn keep_cluster_state(
        &self,
        bytes: Vec<u8>,
        definitions: Vec<KeyspaceDefinition>,
        gained: Option<KeyspaceLeaves>,
    ) -> Result<(), StoreFailure> {
        let mut state = locked(&self.cluster_state);
        let known = self.keyspaces.read().unwrap_or_else(PoisonError::into_inner).clone();
        let mut next: BTreeMap<KeyspaceId, Arc<ReplicatedKeyspace>> = BTreeMap::new();
        for definition in definitions {
            let open = match known.get(&definition.id) {
                Some(open) if open.definition == definition => open.clone(),
                Some(open) if open.definition.name == definition.name => Arc::new(ReplicatedKeyspace {
                    definition: definition.clone(),
                    heads: open.heads.clone(),
                    bodies: open.bodies.clone(),
                    cleared: open.cleared.clone(),
                    key_counter: open.key_counter.clone(),
                    digests: open.digests.clone(),
                    watermark: open.watermark.clone(),
                }),
                _ => Arc::new(self.create_replicated(definition.clone())?),
            };
            next.insert(definition.id, open);
        }
        let gained = self.gain(&next, gained)?;
        let mut batch = WriteBatch::new();
        self.node.put_to(&mut batch, CLUSTER_KEY, &bytes);
        match gained.is_kept() {
            true => self.node.put_to(&mut batch, GAINED_KEY, gained.encode()),
            false => self.node.delete_to(&mut batch, GAINED_KEY),
        };
        let registry =
            registry::encode(next.values().map(|open| &open.definition).collect::<Vec<_>>().into_iter());
        self.node.put_to(&mut batch, KEYSPACES_KEY, registry);
        self.db.write(batch, Durability::Synced).map_err(failure::of_write)?;
        self.watermark.set_gained(gained);
        *self.keyspaces.write().unwrap_or_else(PoisonError::into_inner) = next;
        *state = Some(bytes);
        Ok(())
    }

    /// Creates a replicated keyspace. Fails if the store still has records of an earlier keyspace with the same name.
    fn create_replicated(&self, definition: KeyspaceDefinition) -> Result<ReplicatedKeyspace, StoreFailure> {
        let name = definition.name.clone();
        if layout::is_internal(&name) {
            let what = format!("`{name}` cannot be the name of a keyspace: it is kept for the store's own");
            return Err(StoreFailure::Engine(what));
        }
        let created = ReplicatedKeyspace::open(&self.db, definition, self.settlement(), &self.watermark)
            .map_err(failure::of_write)?;
        self.apply_keyspace_options(&created).map_err(failure::of_write)?;
        // A repair may have lost the list of keyspaces but not their records.
        let was_forgotten = self.keyspaces().is_empty() && self.db.recovery().repaired > 0;
        match created.heads.first().map_err(failure::of_read)? {
            None => Ok(created),
            Some(_) if was_forgotten => Ok(created),
            Some(_) => Err(StoreFailure::Engine(format!(
                "there are records of an earlier keyspace `{name}` in the store: choose another name"
            ))),
        }
    }
}
