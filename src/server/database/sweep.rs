//! Removes the expired keys of all databases in the background.

use super::databases::{Database, Databases, ServedKeyspace};
use super::replicated::ReplicatedKeyspace;
use crate::tasks::blocking;
use esker_cluster::store::Swept;
use std::time::Duration;

/// How often the expired keys of replicated keyspaces are removed.
const SWEEP_EVERY: Duration = Duration::from_millis(200);

/// How many records one step examines.
const SWEEP_RECORDS: usize = 2000;

/// After a step that has removed this many records, the next follows at once. Scans read dead records until
/// they are removed.
const SWEEP_ON_FROM: usize = 500;

/// Has the engine remove the expired keys of plain keyspaces. Removes those of replicated keyspaces until the
/// future is dropped, and tells `count` how many.
pub(crate) async fn sweep(databases: &Databases, count: impl Fn(u64)) {
    databases.iter().filter_map(Database::plain).for_each(|plain| plain.data().purge_expired_keys());
    let mut positions: Vec<Vec<u8>> = vec![Vec::new(); databases.count()];
    loop {
        tokio::time::sleep(SWEEP_EVERY).await;
        for (number, position) in positions.iter_mut().enumerate() {
            let Some(database) = databases.get(number) else { continue };
            let ServedKeyspace::Replicated(keyspace) = database.keyspace() else { continue };
            loop {
                let swept = step(keyspace, std::mem::take(position)).await;
                count(swept.expired as u64);
                *position = swept.next.unwrap_or_default();
                if position.is_empty() || swept.removed < SWEEP_ON_FROM {
                    break;
                }
            }
        }
    }
}

/// Removes some expired keys and unneeded tombstones from a replicated keyspace with a single copy.
async fn step(keyspace: &ReplicatedKeyspace, from: Vec<u8>) -> Swept {
    let Some(id) = keyspace.single_copy() else { return Swept::default() };
    let (store, now) = (keyspace.node.store().clone(), keyspace.node.now_ms());
    let swept = blocking(move || store.sweep(id, &from, SWEEP_RECORDS, now)).await;
    // An error is ignored. If the store refuses writes, the next client that writes gets the reason.
    swept.ok().and_then(Result::ok).unwrap_or_default()
}
