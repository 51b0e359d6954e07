//! A store whose node has left its cluster. The other members have all its replicated data, so the node can
//! join again as a new node.

use crate::store::engine::unlimited;
use crate::store::failure::{self, Result};
use crate::store::layout;
use esker::{Db, Durability, Keyspace, Writable, WriteBatch};

/// The key in `esker.node` that exists once the node has left its cluster.
pub(crate) const LEFT_KEY: &str = "left";

/// The key in `esker.node` that remains when a node that has left drops its identity.
pub(super) const FORMER_KEY: &str = "former member";

/// Records that the node has left its cluster. This is durable when it returns.
pub(crate) fn keep(node: &Keyspace) -> Result<()> {
    node.with(unlimited(Durability::Synced)).put(LEFT_KEY, "").map_err(failure::of_write)
}

/// Removes the identity and all replicated data. Plain keyspaces stay: no other node has them.
pub(crate) fn remove_replicated(db: &Db, node: &Keyspace) -> esker::Result<()> {
    // `LEFT_KEY` goes last. So if this is interrupted, the next opening continues it.
    let is_other = |name: &String| layout::is_internal(name) && name != layout::NODE;
    db.keyspaces().iter().filter(|name| is_other(name)).try_for_each(|name| db.drop_keyspace(name))?;
    let mut batch = WriteBatch::new();
    for entry in node.range(..) {
        batch.keyspace(node).delete(entry?.0)?;
    }
    batch.keyspace(node).put(FORMER_KEY, "")?;
    db.write_with(&batch, unlimited(Durability::Synced))
}
