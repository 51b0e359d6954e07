//! `POST /adopt?keyspace=K`: converts a plain keyspace of this node to a replicated one.
//!
//! This starts the adoption, or starts it again if it failed. The adoption continues when the client
//! disconnects. `GET` of the same path returns the progress. Older clients may add `&alone`, which has no
//! effect.

use super::call::{Call, Refused, bad_request, conflict, not_found, value};
use crate::database::{AdoptionProgress, Database, ServedKeyspace};
use crate::server::Server;
use crate::tasks;
use serde_json::{Value, json};
use std::time::Duration;

/// How long the cluster may take to create a keyspace.
const DEFINED_WITHIN: Duration = Duration::from_secs(10);

pub(super) async fn adopt(Call { server, is_post, query, .. }: Call) -> Result<Value, Refused> {
    let name = query.0.and_then(|query| value(query.split('&').next()?, "keyspace"));
    let name = name.ok_or_else(|| bad_request("say which keyspace: /adopt?keyspace=NAME"))?;
    let served = server.databases.iter().enumerate().find(|(_, database)| database.name == name);
    let (number, database) = served.ok_or_else(|| {
        not_found(format!(
            "the node serves no keyspace `{name}`; add it to its option `databases` and restart the node"
        ))
    })?;
    let (progress, pairs) = database.adoption();
    let waits = matches!(progress, AdoptionProgress::None | AdoptionProgress::Failed(_));
    if !is_post || !waits || matches!(database.keyspace(), ServedKeyspace::Replicated(_)) {
        return Ok(describe(&name, progress, pairs));
    }
    prepare(&server, database).await.map_err(conflict)?;
    if !database.begin_adoption() {
        let (progress, pairs) = database.adoption();
        return Ok(describe(&name, progress, pairs));
    }
    let adoption = format!("the adoption of the keyspace `{name}`");
    tasks::spawn(async move {
        let Some(database) = server.databases.get(number) else { return };
        database.adopt(server.config.max_pair_bytes).await;
        match database.adoption() {
            (AdoptionProgress::Failed(why), _) => tracing::warn!("{adoption} failed: {why}"),
            (_, pairs) => tracing::info!("{adoption} ended: {pairs} pairs"),
        }
    });
    Ok(describe(&name, AdoptionProgress::Running, 0))
}

fn describe(name: &str, progress: AdoptionProgress, pairs: u64) -> Value {
    let (state, reason) = match progress {
        AdoptionProgress::None => ("plain", None),
        AdoptionProgress::Running => ("adopting", None),
        AdoptionProgress::Failed(why) => ("failed", Some(why)),
        AdoptionProgress::Done => ("adopted", None),
    };
    json!({ "keyspace": name, "state": state, "pairs": pairs, "reason": reason })
}

/// Creates the keyspace in the cluster if needed.
async fn prepare(server: &Server, database: &Database) -> Result<(), String> {
    let node = server.node.status().await.ok_or("the node is stopped")?;
    if node.members.is_empty() {
        return Err("the node is of no cluster yet; ask again when it has joined".to_owned());
    }
    if database.replicated().id().is_some() {
        return Ok(());
    }
    let mut views = server.node.views();
    let replicas = server.copies_of_new_keyspaces(node.replicas);
    server.node.define_keyspace(&database.name, server.config.conflicts, replicas).await?;
    let known = async { while database.replicated().id().is_none() && views.changed().await.is_ok() {} };
    let _ = tokio::time::timeout(DEFINED_WITHIN, known).await;
    match database.replicated().id() {
        Some(_) => Ok(()),
        None => Err("the cluster does not have the keyspace yet; try again in a moment".to_owned()),
    }
}
