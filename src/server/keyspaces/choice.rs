//! [`Choice`]: the one place that decides which kind of keyspace a command gets.

use super::absent::Absent;
use super::replicas::Copies;
use super::replicated::Replicated;
use super::requester::{Levels, Requester};
use crate::config::Siblings;
use crate::database::{Database, ServedKeyspace};
use crate::server::Server;
use esker_cluster::causality::ConflictMode;
use esker_cluster::store::KeyspaceId;
use esker_redis::keyspace::Keyspace;
use std::sync::Arc;
use std::sync::atomic::AtomicU32;

/// The kind of a keyspace. It changes as the cluster does.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Kind {
    Plain,
    /// The first write will create the keyspace.
    Absent,
    /// The id is `None` while the node is not part of a cluster that has the keyspace.
    Replicated(Copies, Option<KeyspaceId>),
}

impl Kind {
    fn of(server: &Server, database: &Database) -> Kind {
        if let ServedKeyspace::Plain(_) = database.keyspace() {
            return Kind::Plain;
        }
        let view = server.node.view();
        let members = view.state.as_ref().map_or(0, |state| state.members.len());
        let definition = view.keyspace(&database.name);
        let copies = match definition {
            None if database.on_demand && !view.lists(&database.name) => return Kind::Absent,
            Some(_) if view.is_alone() => Copies::Single,
            Some(definition) if definition.mode == ConflictMode::Linearizable && members > 1 => {
                Copies::Linearizable
            }
            _ if members == 1 && view.state.as_ref().is_some_and(|state| state.ring.is_none()) => {
                Copies::Unsealed
            }
            _ => Copies::Quorum,
        };
        Kind::Replicated(copies, definition.map(|definition| definition.id))
    }
}

/// All that decides how a connection uses a database. While it is the same, the connection keeps its
/// keyspace.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Choice {
    pub(crate) database: usize,
    pub(crate) kind: Kind,
    pub(crate) levels: Levels,
}

impl Choice {
    /// Chooses for the database with this number, if there is one.
    pub(crate) fn of(server: &Server, database: usize, levels: Levels) -> Option<Choice> {
        Some(Choice { database, kind: Kind::of(server, server.databases.get(database)?), levels })
    }

    /// Returns the chosen keyspace. It stores in `acks` how many replicas have acknowledged its last write.
    pub(crate) fn keyspace(self, server: &Arc<Server>, acks: &Arc<AtomicU32>) -> Option<Arc<dyn Keyspace>> {
        self.keyspace_with(server, acks, server.config.siblings)
    }

    /// Like [`keyspace`](Choice::keyspace), with another rule for keys that have several values.
    pub(super) fn keyspace_with(
        self,
        server: &Arc<Server>,
        acks: &Arc<AtomicU32>,
        siblings: Siblings,
    ) -> Option<Arc<dyn Keyspace>> {
        let database = server.databases.get(self.database)?;
        Some(match self.kind {
            Kind::Plain => database.plain()?.clone(),
            Kind::Absent => Arc::new(Absent { server: server.clone(), database: self.database }),
            Kind::Replicated(copies, id) => {
                let (server, keyspace) = (server.clone(), database.replicated().clone());
                Arc::new(Replicated::new(
                    copies,
                    Requester { server, keyspace, id, levels: self.levels, siblings, acks: acks.clone() },
                ))
            }
        })
    }
}
