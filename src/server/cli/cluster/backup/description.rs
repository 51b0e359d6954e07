//! [`Description`]: what a generation records about its cluster, and what follows from it about missing data.

use crate::backup::protocol::{state_from_text, state_to_text};
use crate::cli::failure::Failure;
use crate::cli::progress;
use esker::{BackupReport, ClusterBackup};
use esker_cluster::ring::Partition;
use esker_cluster::{ClusterState, NodeId};
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;

/// A cluster at the time of a backup.
pub(crate) struct Description {
    pub(crate) state: ClusterState,
    /// The nodes in the backup that had all their data. Only a forced backup has others.
    pub(crate) ready: BTreeSet<NodeId>,
    pub(super) unready: BTreeSet<NodeId>,
    /// Whether no keys were moving between nodes. Only a forced backup is made otherwise.
    pub(super) is_steady: bool,
}

#[derive(Serialize, Deserialize)]
struct Encoded {
    state: String,
    unready: Vec<String>,
    steady: bool,
}

impl Description {
    /// Decodes the [state](esker::Generation::state) of a generation that has `nodes`.
    pub(crate) fn decode(text: &str, nodes: &[String]) -> Result<Description, Failure> {
        let Encoded { state, unready, steady } = serde_json::from_str(text).map_err(|_| newer())?;
        Ok(Description { is_steady: steady, ..Description::of(&state, nodes, &unready)? })
    }

    /// `state` is from [`state_to_text`]. `unready` are among `nodes`.
    pub(super) fn of(state: &str, nodes: &[String], unready: &[String]) -> Result<Description, Failure> {
        let state = state_from_text(state).ok_or_else(newer)?;
        let mut described =
            Description { state, ready: BTreeSet::new(), unready: BTreeSet::new(), is_steady: true };
        for name in nodes.iter().chain(unready) {
            let set = if unready.contains(name) { &mut described.unready } else { &mut described.ready };
            set.insert(name.parse().map_err(|_| newer())?);
        }
        Ok(described)
    }

    fn encode(&self) -> String {
        let unready = self.unready.iter().map(NodeId::to_string).collect();
        serde_json::json!(Encoded { state: state_to_text(&self.state), unready, steady: self.is_steady })
            .to_string()
    }

    /// Verifies the copies in `backup`, and completes it as a generation with this description.
    pub(super) fn complete(&self, backup: ClusterBackup, began_millis: u64) -> Result<BackupReport, Failure> {
        let _spinner = progress::spinner("verifying");
        let completed = backup.complete(self.state.cluster, began_millis, self.is_partial(), &self.encode());
        completed.map_err(|error| if error.is_corruption() { Failure::new(format!(
                "the copy of a node is damaged ({error}). If this happens again, that node's own file is damaged: stop the node, and \
                 check it with `esker verify`"
            )) } else { error.into() })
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

    /// Returns a sentence for each reason why the backup may lack writes that were acknowledged at QUORUM: keys were moving, or a
    /// majority of the replicas of some partitions is not in it.
    pub(crate) fn losses(&self) -> Vec<String> {
        let Some(ring) = &self.state.ring else { return Vec::new() };
        let percent = |count: usize| (count * 100).div_ceil(ring.partitions() as usize);
        let mut losses = Vec::new();
        for keyspace in &self.state.keyspaces {
            let replicas = usize::from(keyspace.replicas).min(ring.replicas());
            let absent = |partition| {
                ring.preference_list(partition)
                    .take(replicas)
                    .filter(|node| !self.ready.contains(node))
                    .count()
            };
            let absent: Vec<usize> = (0..ring.partitions()).map(Partition).map(absent).collect();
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
