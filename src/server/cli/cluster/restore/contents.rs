//! [`Contents`]: the open stores of a backup, and the list of keyspaces to restore from them.

use super::collections::Collections;
use super::joined::Joined;
use super::pairs::{self, Pairs};
use super::source::unreadable;
use crate::cli::cluster::backup::{Description, Owners, Stores};
use crate::cli::failure::Failure;
use crate::config::show_conflicts;
use crate::database::{ExpiryLookup, now_ms};
use esker::Db;
use esker_cluster::store::{KeyspaceDefinition, Offline, is_internal};
use esker_cluster::{ClusterState, NodeId};
use std::cell::Cell;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// An open backup.
pub(super) struct Contents {
    pub(super) state: ClusterState,
    owners: Option<Owners>,
    /// How many collections have lacked pages so far.
    pub(super) damaged: Cell<usize>,
    replicas: Arc<[(NodeId, Offline)]>,
    /// The nodes that had all their data.
    ready: BTreeSet<NodeId>,
    /// For the name of each plain keyspace, the nodes whose stores have pairs in it.
    plain: BTreeMap<String, Vec<(NodeId, Db)>>,
}

/// One keyspace to restore, and the source of its pairs in the backup.
pub(super) struct Part {
    pub(super) name: String,
    /// The definition of the replicated keyspace with the same name in the backup, if there is one.
    pub(super) definition: Option<KeyspaceDefinition>,
    /// If set, the pairs come from this plain keyspace and not from the replicated one.
    plain: Option<Plain>,
}

/// A plain keyspace in the backup.
struct Plain {
    node: NodeId,
    db: Db,
    name: String,
}

impl Contents {
    pub(super) fn of(cluster: &Description, stores: &Stores) -> Result<Contents, Failure> {
        let (state, ready) = (cluster.state.clone(), cluster.ready.clone());
        let replicas = stores.iter().map(|(node, db)| Offline::of(db).map(|store| (*node, store)));
        let replicas = replicas.collect::<Result<_, _>>().map_err(unreadable)?;
        let mut contents = Contents {
            state,
            owners: cluster.owners.clone(),
            ready,
            replicas,
            damaged: Cell::new(0),
            plain: BTreeMap::new(),
        };
        for &(node, ref db) in stores {
            let names = db.keyspaces();
            for name in names.iter().filter(|name| !is_internal(name)) {
                let belongs_to_another =
                    ExpiryLookup::is_name(name, |base| names.iter().any(|other| other == base));
                if !belongs_to_another && db.keyspace(name)?.first()?.is_some() {
                    contents.plain.entry(name.clone()).or_default().push((node, db.clone()));
                }
            }
        }
        Ok(contents)
    }

    /// Returns the keyspaces to restore. Different keyspaces with the same name are never merged: each plain
    /// one is renamed to `NAME-NODE`.
    pub(super) fn parts(&self) -> Result<Vec<Part>, Failure> {
        let replicated = |keyspace: &KeyspaceDefinition| Part {
            name: keyspace.name.clone(),
            definition: Some(keyspace.clone()),
            plain: None,
        };
        let mut parts: Vec<Part> = self.state.keyspaces.iter().map(replicated).collect();
        for (name, stores) in &self.plain {
            let namesake = self.state.keyspaces.iter().find(|keyspace| keyspace.name == *name);
            // Check whether the replicated keyspace of this name has any pair. Pass time 0 so that expired
            // values count too: a restore that is repeated later must choose the same names.
            let first = namesake.and_then(|keyspace| self.replicated(keyspace, 0).next()).transpose()?;
            for (node, db) in stores {
                let plain = Some(Plain { node: *node, db: db.clone(), name: name.clone() });
                if stores.len() == 1 && first.is_none() {
                    parts.retain(|part| part.name != *name);
                    parts.push(Part { name: name.clone(), definition: namesake.cloned(), plain });
                } else {
                    parts.push(Part { name: format!("{name}-{node}"), definition: None, plain });
                }
            }
        }
        Ok(parts)
    }

    /// Returns the pairs to restore for the keyspace `part`.
    pub(super) fn pairs<'a>(&'a self, part: &'a Part) -> Result<Pairs<'a>, Failure> {
        match (&part.plain, &part.definition) {
            (Some(Plain { db, name, .. }), _) => pairs::of_plain(db, name, now_ms()),
            (None, Some(keyspace)) => {
                let collections =
                    Collections { stores: self.replicas.clone(), keyspace: keyspace.name.clone() };
                Ok(collections.whole(self.replicated(keyspace, now_ms()), &self.damaged))
            }
            (None, None) => Ok(Box::new(std::iter::empty())),
        }
    }

    fn replicated<'a>(&'a self, keyspace: &'a KeyspaceDefinition, now: u64) -> Pairs<'a> {
        pairs::of_replicated(Joined::new(&self.replicas, &self.ready, self.owners.as_ref(), keyspace), now)
    }
}

impl Part {
    /// Returns a one-line summary for the operator. `keys` is the number of keys in the keyspace.
    pub(super) fn summary(&self, keys: u64) -> String {
        let mut line = format!("{}: {keys} {}", self.name, if keys == 1 { "key" } else { "keys" });
        if let Some(definition) = &self.definition {
            line += &format!("; conflicts {}", show_conflicts(definition.mode));
        }
        if let Some(Plain { node, name, .. }) = &self.plain {
            line += &format!("; replicated, from the plain keyspace `{name}` of the node {node}");
        }
        line
    }
}
