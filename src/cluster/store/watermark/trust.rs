//! [`DigestTrust`]: what the store and its compactions tell each other about the digests in tables.

use crate::store::lock::locked;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Mutex;

/// Tracks for each engine keyspace whether the digests in its tables can be trusted.
#[derive(Debug, Default)]
pub(crate) struct DigestTrust {
    /// The keyspaces whose tables have correct digests.
    trusted: Mutex<BTreeSet<String>>,
    /// Leaves for which a table had wrong digests.
    wrong: Mutex<BTreeMap<String, BTreeSet<u16>>>,
}

impl DigestTrust {
    /// Records whether the tables of the engine keyspace `heads` have correct digests.
    pub(crate) fn set(&self, heads: &str, are_right: bool) {
        let mut trusted = locked(&self.trusted);
        if are_right {
            trusted.insert(heads.to_owned());
        } else {
            trusted.remove(heads);
        }
    }

    pub(crate) fn trusts(&self, heads: &str) -> bool {
        locked(&self.trusted).contains(heads)
    }

    pub(crate) fn note_wrong(&self, heads: &str, leaves: &[u16]) {
        locked(&self.wrong).entry(heads.to_owned()).or_default().extend(leaves);
    }

    /// Takes the leaves for which a table of the keyspace had wrong digests.
    pub(crate) fn take_wrong(&self, heads: &str) -> BTreeSet<u16> {
        locked(&self.wrong).remove(heads).unwrap_or_default()
    }
}
