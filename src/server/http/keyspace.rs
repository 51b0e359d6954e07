//! `POST /keyspace?name=NAME&replicas=N&conflicts=MODE` changes a replicated keyspace. A parameter that is
//! left out changes nothing. `GET` returns the progress.

use super::call::{Call, Query, Refused, bad_request, conflict, not_found};
use super::node_state::{cluster_state, status, until};
use super::room::lack_of_room;
use crate::config::{parse_conflicts, show_conflicts};
use esker_cluster::causality::ConflictMode;
use esker_cluster::formation::Growth;
use esker_cluster::membership::Liveness;
use esker_cluster::ring::MAX_REPLICAS;
use esker_cluster::store::KeyspaceDefinition;
use esker_cluster::{ClusterState, Event, NodeStatus};
use serde_json::{Value, json};

/// What an operator asks for. A setting that is `None` stays as it is.
struct Wanted {
    name: String,
    mode: Option<ConflictMode>,
    replicas: Option<u8>,
}

impl Wanted {
    fn parse(query: &Query) -> Result<Wanted, Refused> {
        let most = MAX_REPLICAS as u8;
        let number = |text: String| {
            let number = text.trim().parse().ok().filter(|number| (1..=most).contains(number));
            number.ok_or_else(|| bad_request(format!("`{text}` is no number of copies: give 1 to {most}")))
        };
        let name =
            query.given("name").ok_or_else(|| bad_request("say which keyspace: /keyspace?name=NAME"))?;
        let mode =
            query.given("conflicts").map(|text| parse_conflicts(&text)).transpose().map_err(bad_request)?;
        Ok(Wanted { name, mode, replicas: query.given("replicas").map(number).transpose()? })
    }

    fn definition<'s>(&self, state: &'s ClusterState) -> Option<&'s KeyspaceDefinition> {
        state.keyspaces.iter().find(|keyspace| keyspace.name == self.name)
    }

    /// Whether the change has ended.
    fn is_done(&self, state: &ClusterState) -> bool {
        let has_copies = |keyspace: &KeyspaceDefinition| {
            let resizes = state.resize.is_some_and(|resize| resize.keyspace == keyspace.id);
            self.replicas.is_none_or(|replicas| replicas == keyspace.replicas && !resizes)
        };
        self.definition(state).is_some_and(|keyspace| {
            has_copies(keyspace)
                && self.mode.is_none_or(|mode| mode == keyspace.mode && mode == state.next_mode(keyspace))
        })
    }

    /// Whether the change has begun.
    fn has_begun(&self, state: &ClusterState) -> bool {
        self.definition(state).is_some_and(|keyspace| {
            self.replicas.is_none_or(|replicas| state.is_resized(keyspace, replicas))
                && self.mode.is_none_or(|mode| mode == state.next_mode(keyspace))
        })
    }
}

pub(super) async fn keyspace(Call { server, is_post, query, .. }: Call) -> Result<Value, Refused> {
    let (wanted, known) = (Wanted::parse(&query)?, cluster_state(&server)?);
    if wanted.definition(&known).is_none() {
        let names: Vec<&str> = known.keyspaces.iter().map(|keyspace| keyspace.name.as_str()).collect();
        let why =
            format!("the cluster has no replicated keyspace `{}`; it has {}", wanted.name, names.join(", "));
        return Err(not_found(why));
    }
    if let Some(replicas) = wanted.replicas.filter(|_| is_post) {
        let growth = Growth::Copies(&wanted.name, replicas);
        lack_of_room(&server, &status(&server).await?, &known, growth)
            .map_or(Ok(()), |why| Err(conflict(why)))?;
    }
    let has_begun = |_: &NodeStatus| {
        let has_begun = server.node.cluster_state().is_some_and(|state| wanted.has_begun(&state));
        if is_post && !has_begun {
            let Wanted { name, mode, replicas } = &wanted;
            let (name, mode, replicas) = (name.clone(), *mode, *replicas);
            server.node.tell(Event::ChangeKeyspace { name, mode, replicas });
        }
        has_begun
    };
    if is_post && !until(&server, &has_begun).await {
        return Err(conflict(obstacle(&status(&server).await?)));
    }
    let state = cluster_state(&server)?;
    let progress = match (wanted.is_done(&state), wanted.has_begun(&state)) {
        (true, _) => "done",
        (_, true) => "running",
        _ => "none",
    };
    let keyspace = wanted.definition(&state);
    Ok(json!({
        "state": progress,
        "progress": status(&server).await?.progress(),
        "replicas": keyspace.map(|keyspace| keyspace.replicas),
        "conflicts": keyspace.map(|keyspace| show_conflicts(keyspace.mode)),
        "nodes": state.members.len(),
    }))
}

/// Returns a message that explains why a change of the cluster has not begun.
pub(super) fn obstacle(status: &NodeStatus) -> String {
    let absent = status.members.iter().find(|member| member.liveness != Liveness::Alive);
    let absent = absent
        .map(|member| format!("all nodes must be up, and {} at {} is not", member.id, member.peer_address));
    match (&status.ring_change, absent) {
        (Some(what), None) => format!("the cluster is changing already: {what}. Try again when that is done"),
        (Some(what), Some(absent)) => format!(
            "the cluster is changing already: {what}. And {absent}: start it, or forget it, see `esker cluster status`"
        ),
        (None, Some(absent)) => absent,
        (None, None) => {
            "all nodes must be up and run a release that can do this; try again in some seconds".to_owned()
        }
    }
}
