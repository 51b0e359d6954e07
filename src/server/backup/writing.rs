//! Writes restored pairs to their replicas, at QUORUM and synced.
//!
//! A batch may be sent again after a failure or an interruption. In that case the node first reads each key,
//! and writes only the missing values. Otherwise the repeated write could become a sibling of the first one.

use super::protocol::{Pair, RestoreBatch, Value};
use super::target;
use crate::database::ReplicatedKeyspace;
use crate::server::Server;
use esker::Slice;
use esker::layers::shown;
use esker_cluster::causality::{ConflictMode, Context};
use esker_cluster::request::{Level, Rejection, Response, Version};
use esker_cluster::store::{Change, KeyspaceDefinition};
use std::sync::Arc;
use tokio::task::JoinSet;

/// How many keys are written concurrently.
const AT_ONCE: usize = 256;

/// The reason why a batch was not written completely.
#[derive(Debug)]
pub(crate) struct NotWritten {
    pub(crate) why: String,
    /// Whether another attempt may succeed without an operator.
    pub(crate) is_temporary: bool,
}

struct Writer {
    keyspace: ReplicatedKeyspace,
    definition: KeyspaceDefinition,
    is_repeated: bool,
}

/// Writes a batch. Even after a failure, it returns only when every write that it began has been answered.
pub(crate) async fn write(
    server: &Server,
    definition: KeyspaceDefinition,
    batch: RestoreBatch,
    is_repeated: bool,
) -> Result<(), NotWritten> {
    let writer =
        Arc::new(Writer { keyspace: target::keyspace(server, &definition.name), definition, is_repeated });
    let (mut pairs, mut under_way, mut result) = (batch.pairs.into_iter(), JoinSet::new(), Ok(()));
    loop {
        if result.is_ok() {
            for pair in pairs.by_ref().take(AT_ONCE - under_way.len()) {
                under_way.spawn(writer.clone().write_pair(pair));
            }
        }
        let Some(ended) = under_way.join_next().await else { return result };
        result = result.and(
            ended.unwrap_or_else(|error| Err(NotWritten { why: error.to_string(), is_temporary: false })),
        );
    }
}

impl Writer {
    async fn write_pair(self: Arc<Self>, Pair { key, mut values }: Pair) -> Result<(), NotWritten> {
        let (id, key) = (self.definition.id, Slice::from(key));
        // To restore several values as siblings, write each with an empty context: in a causal keyspace, such
        // a write replaces nothing. Writes in the other modes must have no context.
        let context =
            (self.definition.mode == ConflictMode::Causal && values.len() > 1).then(Context::default);
        if self.is_repeated {
            match self.keyspace.get(id, key.clone(), Level::Quorum).await {
                Response::Found { versions, .. } => values = missing(values, &versions),
                other => return Err(not_written(&key, other)),
            }
        }
        for Value { bytes, expires_at } in values {
            let change = Change::Put { value: Slice::from(bytes), expires_at };
            match self.keyspace.write(id, key.clone(), change, context.clone(), Level::Quorum).await {
                Response::Written { .. } => {}
                other => return Err(not_written(&key, other)),
            }
        }
        Ok(())
    }
}

/// Returns the values of `wanted` that are not yet in `found`. Returns no values if `found` has a value that
/// is not in `wanted`, because a client has then written the key in the meantime.
fn missing(mut wanted: Vec<Value>, found: &[Version]) -> Vec<Value> {
    let is_same = |value: &Value, version: &Version| {
        value.bytes == *version.value && value.expires_at == version.expires_at
    };
    if !found.iter().all(|version| wanted.iter().any(|value| is_same(value, version))) {
        return Vec::new();
    }
    for version in found {
        if let Some(at) = wanted.iter().position(|value| is_same(value, version)) {
            wanted.remove(at);
        }
    }
    wanted
}

fn not_written(key: &[u8], response: Response) -> NotWritten {
    let (why, is_temporary) = match response {
        Response::Rejected(why @ Rejection::PairTooLarge { .. }) => {
            (format!("{why}; raise `max-pair-bytes` on every node"), false)
        }
        Response::Rejected(why @ (Rejection::Invalid(_) | Rejection::TooManySiblings { .. })) => {
            (why.to_string(), false)
        }
        Response::Rejected(why) => (why.to_string(), true),
        Response::Unknown { why, .. } => (why, true),
        _ => ("the node gave an unexpected response; see its log".to_owned(), false),
    };
    NotWritten { why: format!("cannot write the key `{}`: {why}", shown(key)), is_temporary }
}

#[cfg(test)]
mod tests {
    use super::*;
    use esker_cluster::causality::{Actor, Dot};

    #[test]
    fn a_repeated_batch_adds_only_missing_siblings() {
        let values = |text: &str| {
            text.bytes().map(|byte| Value { bytes: vec![byte], expires_at: None }).collect::<Vec<_>>()
        };
        let version = |byte| Version {
            value: Slice::from(vec![byte]),
            dot: Dot { actor: Actor(1), counter: 1 },
            expires_at: None,
        };
        for (wanted, found, rest) in
            [("ab", "", "ab"), ("ab", "ba", ""), ("aab", "a", "ab"), ("ab", "aa", "b"), ("ab", "x", "")]
        {
            let found: Vec<Version> = found.bytes().map(version).collect();
            assert_eq!(missing(values(wanted), &found), values(rest));
        }
    }
}
