//! [`Description`]: what a generation records about its cluster, and what follows from it about missing data.
//!
//! A catalog is plain, and a backup may be made without any key. So the description of an encrypted cluster
//! has no names at all. A restore finds those of the keyspaces in the stores.

use super::owners::Owners;
use crate::backup::protocol::{state_from_text, state_to_text};
use crate::cli::failure::Failure;
use crate::cli::output::say;
use crate::cli::progress;
use esker::Db;
use esker::layers::ClusterBackup;
use esker::tools::BackupReport;
use esker_cluster::store::Offline;
use esker_cluster::{ClusterState, NodeId};
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;

/// A cluster at the time of a backup.
pub(crate) struct Description {
    pub(crate) state: ClusterState,
    /// Stands for the ring of `state`, which a catalog may lack.
    pub(crate) owners: Option<Owners>,
    /// Whether the catalog has no names. A decoded keyspace is then called by its number.
    pub(super) is_nameless: bool,
    /// The nodes in the backup that had all their data. Only a forced backup has others.
    pub(crate) ready: BTreeSet<NodeId>,
    pub(super) unready: BTreeSet<NodeId>,
    /// Whether no keys were moving between nodes. Only a forced backup is made otherwise.
    pub(super) is_steady: bool,
}

#[derive(Serialize, Deserialize)]
struct Encoded {
    #[serde(flatten)]
    state: EncodedState,
    unready: Vec<String>,
    steady: bool,
}

/// Releases up to 0.1.3 know only the first, and ask for a newer release if they find the second.
#[derive(Serialize, Deserialize)]
#[serde(untagged)]
enum EncodedState {
    Named { state: String },
    Nameless { nameless_state: String, owners: Option<Owners> },
}

/// The open stores of a backup, by node.
pub(crate) type Stores = Vec<(NodeId, Db)>;

fn without_names(state: &ClusterState) -> ClusterState {
    let mut state = ClusterState { ring: None, other_ring: None, ..state.clone() };
    for member in &mut state.members {
        member.peer_address.clear();
        member.zone.clear();
        member.dc.clear();
    }
    for keyspace in &mut state.keyspaces {
        keyspace.name = format!("#{}", keyspace.id.0);
    }
    state
}

impl Description {
    /// Describes a steady cluster, of which the backup has no nodes yet.
    pub(super) fn new(state: ClusterState) -> Description {
        let owners = state.ring.as_ref().map(Owners::of);
        Description {
            state,
            owners,
            is_nameless: false,
            ready: BTreeSet::new(),
            unready: BTreeSet::new(),
            is_steady: true,
        }
    }

    /// Decodes the [state](esker::tools::Generation::state) of a generation that has `nodes`.
    pub(crate) fn decode(text: &str, nodes: &[String]) -> Result<Description, Failure> {
        let Encoded { state, unready, steady } = serde_json::from_str(text).map_err(|_| newer())?;
        let described = match state {
            EncodedState::Named { state } => Description::of(&state, nodes, &unready)?,
            EncodedState::Nameless { owners: Some(owners), .. } if !owners.is_valid() => return Err(newer()),
            EncodedState::Nameless { nameless_state, owners } => Description {
                owners,
                is_nameless: true,
                ..Description::of(&nameless_state, nodes, &unready)?
            },
        };
        Ok(Description { is_steady: steady, ..described })
    }

    /// Gives the keyspaces of a decoded description the names that they have in `stores`.
    pub(crate) fn named_by(mut self, stores: &Stores) -> Result<Description, Failure> {
        if !self.is_nameless {
            return Ok(self);
        }
        let mut known = Vec::new();
        for (node, db) in stores {
            known.extend(Offline::of(db)?.keyspaces().map(|keyspace| (*node, keyspace.clone())));
        }
        known.sort_by_key(|(node, _)| !self.ready.contains(node));
        for mut keyspace in std::mem::take(&mut self.state.keyspaces) {
            let Some((_, stored)) = known.iter().find(|(_, stored)| stored.id == keyspace.id) else {
                say(&format!("note: no node in the backup had the keyspace {} yet", keyspace.name));
                continue;
            };
            keyspace.name.clone_from(&stored.name);
            self.state.keyspaces.push(keyspace);
        }
        Ok(self)
    }

    /// `state` is from [`state_to_text`]. `unready` are among `nodes`.
    pub(super) fn of(state: &str, nodes: &[String], unready: &[String]) -> Result<Description, Failure> {
        let state = state_from_text(state).ok_or_else(newer)?;
        let mut described = Description::new(state);
        for name in nodes.iter().chain(unready) {
            let set = if unready.contains(name) { &mut described.unready } else { &mut described.ready };
            set.insert(name.parse().map_err(|_| newer())?);
        }
        Ok(described)
    }

    fn encode(&self) -> String {
        let unready = self.unready.iter().map(NodeId::to_string).collect();
        let state = if self.is_nameless {
            let nameless_state = state_to_text(&without_names(&self.state));
            EncodedState::Nameless { nameless_state, owners: self.owners.clone() }
        } else {
            EncodedState::Named { state: state_to_text(&self.state) }
        };
        serde_json::json!(Encoded { state, unready, steady: self.is_steady }).to_string()
    }

    /// Verifies the copies in `backup`, and completes it as a generation with this description. Also returns
    /// the stores that it could open.
    pub(super) fn complete(
        &self,
        backup: ClusterBackup,
        began_millis: u64,
    ) -> Result<(BackupReport, Stores), Failure> {
        let _spinner = progress::spinner("verifying");
        let mut stores = Stores::new();
        let keep = |node: &str, db| stores.extend(node.parse::<NodeId>().ok().map(|node| (node, db)));
        match backup.complete_with(self.state.cluster, began_millis, self.is_partial(), &self.encode(), keep)
        {
            Ok(report) => Ok((report, stores)),
            Err(error) if error.is_corruption() => Err(Failure::new(format!(
                "the copy of a node is damaged ({error}). If this happens again, that node's own file is \
                 damaged: stop the node, and check it with `esker verify`"
            ))),
            Err(error) => Err(error.into()),
        }
    }

    /// The members that the backup does not include.
    pub(crate) fn missing(&self) -> Vec<String> {
        let members = self.state.members.iter().map(|member| member.id);
        members
            .filter(|id| !self.ready.contains(id) && !self.unready.contains(id))
            .map(|id| id.to_string())
            .collect()
    }

    fn is_partial(&self) -> bool {
        !self.missing().is_empty() || !self.unready.is_empty() || !self.losses().is_empty()
    }

    /// Returns a sentence for each reason why the backup may lack writes that were acknowledged at QUORUM:
    /// keys were moving, or a majority of the replicas of some partitions is not in it.
    pub(crate) fn losses(&self) -> Vec<String> {
        let Some(owners) = &self.owners else { return Vec::new() };
        let percent = |count: usize| (count * 100).div_ceil(owners.partitions());
        let mut losses = Vec::new();
        for keyspace in &self.state.keyspaces {
            let replicas = usize::from(keyspace.replicas).min(owners.replicas());
            let absent = |partition| {
                owners
                    .of_partition(partition)
                    .take(replicas)
                    .filter(|node| !self.ready.contains(node))
                    .count()
            };
            let absent: Vec<usize> = (0..owners.partitions()).map(absent).collect();
            let without = |copies: usize| percent(absent.iter().filter(|absent| **absent >= copies).count());
            let (name, doubtful, gone) = (&keyspace.name, without(replicas / 2 + 1), without(replicas));
            if doubtful > 0 {
                let gone = match gone {
                    0 => "every key has a copy in it".to_owned(),
                    _ => format!(
                        "{gone} % of the keys have no complete copy in it, and may be missing altogether"
                    ),
                };
                losses.push(format!(
                    "the backup may lack acknowledged writes and deletes for {doubtful} % of the keys of `{name}`; {gone}"
                ));
            }
        }
        if !self.is_steady {
            losses.push("the cluster was changing, so the backup may lack keys that were moving".to_owned());
        }
        losses
    }
}

pub(super) fn newer() -> Failure {
    Failure::new("the cluster or its backup is of a newer release; use its `esker`")
}
