//! [`WatchedKeys`]: the keys that a connection watches, and whether they are unchanged.

use super::locked::{Purpose, Unwritten, locked};
use crate::keyspace::{Keyspace, Transaction, Watch};
use std::collections::BTreeMap;
use std::sync::Arc;

/// A watched key.
#[derive(Clone, Debug)]
pub(crate) struct Watched {
    /// Shared with a long run.
    pub(crate) watch: Arc<Watch>,
    /// Whether its keyspace runs transactions on several nodes.
    pub(crate) is_shared: bool,
}

/// The watched keys, by database number and key.
pub(crate) type WatchedKeys = BTreeMap<(usize, Vec<u8>), Watched>;

/// Checks the watches of `database`, whose keys `transaction` must have.
pub(crate) fn check_watches(
    transaction: &mut dyn Transaction,
    watched: &WatchedKeys,
    database: usize,
) -> Result<(), Unwritten> {
    for ((number, key), watched) in watched {
        if *number == database && !transaction.is_intact(key, &watched.watch)? {
            return Err(Unwritten::WatchBroken);
        }
    }
    Ok(())
}

/// Checks the watches of all databases, one key after the other.
pub(crate) fn check_all_watches(
    watched: &WatchedKeys,
    keyspace_of: impl Fn(usize) -> Option<Arc<dyn Keyspace>>,
) -> Result<(), Unwritten> {
    for ((number, key), watched) in watched {
        let keyspace = keyspace_of(*number).ok_or(Unwritten::WatchBroken)?;
        locked(&*keyspace, &[key], Purpose::Watching, &mut |transaction| {
            transaction.is_intact(key, &watched.watch)?.then_some(()).ok_or(Unwritten::WatchBroken)
        })?;
    }
    Ok(())
}
