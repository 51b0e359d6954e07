//! [`StoreConfig`]: the settings of a store.

use crate::causality::Periods;
#[cfg(feature = "testing")]
use crate::config::Protection;
use esker::env::{Env, LocalEnv};
use esker::options::TableIo;
use std::sync::Arc;

/// The settings of a store.
#[derive(Clone, Debug)]
pub struct StoreConfig {
    /// The largest number of siblings of a key. The store refuses a write that would exceed it. A key can
    /// still get more siblings when replicas merge their versions. Default 32.
    pub max_siblings: usize,
    /// The same for the bytes of their values together. It does not limit a single value. Default 64 MiB.
    pub max_sibling_bytes: usize,
    /// The number of entries to which a write shortens a record's version vector. Entries that another
    /// replica may need always stay. Default 32.
    pub max_clock_entries: usize,
    /// Values up to this size are stored in the record itself. Default 256 bytes.
    pub inline_bytes: usize,
    /// How far counters from other nodes may be ahead of this store's wall clock, in milliseconds. The
    /// default is 2,230 years. So the store accepts counters from a wrong clock, and refuses only counters so
    /// high that no room is left for later ones.
    pub max_clock_lead_millis: u64,
    /// The largest number of hints for each target. Default 1,000,000.
    pub hint_limit_entries: u64,
    /// The largest total size of the hints for each target. Default 64 MiB.
    pub hint_limit_bytes: u64,
    /// The engine's memory budget, in bytes. Default 256 MiB.
    pub memory_budget: usize,
    /// How the engine reads tables and writes its log. Default: through memory maps.
    pub table_io: TableIo,
    /// The creation time of the data directory, from its file system, in any unit; 0 if unknown. It reveals a
    /// copy or a restored backup that has the inode of the original. Default 0.
    pub born: u64,
    /// Whether the node will join a cluster. If this is set and the node has left an earlier cluster, opening
    /// the store removes the data of that cluster. Default false.
    pub joins: bool,
    /// The length of a period. A delete frees space only after the period in which it was written; see
    /// [`super::Settlement`]. All nodes of a cluster must use the same length. Default 4.4 minutes.
    pub periods: Periods,
    /// The environment of the engine. Default [`LocalEnv`].
    pub env: Arc<dyn Env>,
    /// A safety mechanism to switch off. Tests use it to show that the mechanism is needed.
    #[cfg(feature = "testing")]
    pub unprotected: Option<Protection>,
    /// A hook through which the store runs closures that block on the engine's background work, for example
    /// in [`update`](super::Store::update) and [`put_all`](super::Store::put_all). If the thread has other
    /// tasks, the hook can move them to another thread first. The default hook just calls the closure.
    pub wait: fn(&mut dyn FnMut()),
}

impl Default for StoreConfig {
    fn default() -> StoreConfig {
        StoreConfig {
            max_siblings: 32,
            max_sibling_bytes: esker::MAX_VALUE_LEN,
            max_clock_entries: 32,
            inline_bytes: 256,
            max_clock_lead_millis: 1 << 46,
            hint_limit_entries: 1_000_000,
            hint_limit_bytes: 64 << 20,
            memory_budget: 256 << 20,
            table_io: TableIo::default(),
            born: 0,
            joins: false,
            periods: Periods::default(),
            env: Arc::new(LocalEnv),
            #[cfg(feature = "testing")]
            unprotected: None,
            wait: |work| work(),
        }
    }
}
