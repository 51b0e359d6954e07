//! [`View`]: what a node knows about its cluster, for the rest of the process.

use esker_cluster::ClusterState;
use esker_cluster::NodeId;
use esker_cluster::store::{KeyspaceDefinition, KeyspaceId};
use std::collections::BTreeSet;
use std::sync::Arc;

/// What a node knew about its cluster at some moment. It is immutable: the driver publishes a new one after
/// each change.
#[derive(Clone, Debug)]
pub struct View {
    /// The id of the node.
    pub id: NodeId,
    /// The state that the members agree on. `None` until the node is a member.
    pub state: Option<Arc<ClusterState>>,
    /// Keyspaces of this state that cannot be used yet, because a majority may not have stored their
    /// definitions.
    pub(super) undecided: BTreeSet<KeyspaceId>,
}

impl View {
    /// Returns the replicated keyspace `name`, once a majority of the members have stored its definition.
    pub fn keyspace(&self, name: &str) -> Option<&KeyspaceDefinition> {
        self.definition(name).filter(|keyspace| !self.undecided.contains(&keyspace.id))
    }

    /// Whether the state has the keyspace `name`, even if it cannot be used yet. Such a keyspace must not
    /// pass for missing or empty: it may have data, if this node has only missed the decision.
    pub(crate) fn lists(&self, name: &str) -> bool {
        self.definition(name).is_some()
    }

    fn definition(&self, name: &str) -> Option<&KeyspaceDefinition> {
        self.state.as_ref()?.keyspaces.iter().find(|keyspace| keyspace.name == name)
    }

    /// Whether this node's store has the only copy of all replicated keyspaces. That is so if the node is the
    /// only member of its cluster, and the ring is sealed: the keys are assigned to it.
    pub fn is_alone(&self) -> bool {
        self.state.as_ref().is_some_and(|state| {
            let alone = matches!(state.members.as_slice(), [member] if member.id == self.id);
            alone && state.ring.is_some()
        })
    }
}
