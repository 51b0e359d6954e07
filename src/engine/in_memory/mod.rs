//! The size limit of a store in memory.
//!
//! | part | what it is |
//! |---|---|
//! | [`limit`] | the write path of a store with a limit: refuses a write, or evicts after it |
//! | [`sizes`] | what a write does to the size of each key |
//! | [`parts`] | which keys are parts of another |
//! | [`usage`] | the size and the use of every key, and the choice of the next key to evict |

mod limit;
mod parts;
mod sizes;
mod usage;

pub(crate) use limit::Limit;
pub(crate) use usage::charge;

/// Which keys a store in memory deletes when it is full. See
/// [`Builder::in_memory_limited`](crate::Builder::in_memory_limited).
///
/// A *use* of a key is a write or a lookup. Ranges and cursors do not count.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub enum Eviction {
    /// Evicts nothing. Writes that need more room fail.
    #[default]
    None,
    /// Evicts the least recently used of 16 randomly sampled keys.
    LeastRecentlyUsed,
    /// Evicts the least frequently used of 16 randomly sampled keys. Use counts saturate at 255. In a store
    /// with `n` keys, an idle key's count halves after every `10 * n` uses of other keys.
    LeastFrequentlyUsed,
    /// Evicts the key that [expires](crate::Keyspace::put_expiring) first. Keys without an expiry are never
    /// evicted, and writes fail once such keys fill the store.
    ByExpiry,
}

/// How full a store with a size limit is. See [`Db::memory_usage`](crate::Db::memory_usage).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct MemoryUsage {
    /// The bytes that count against the limit.
    pub used_bytes: u64,
    /// The limit in bytes.
    pub max_bytes: u64,
    /// What the store does when it is full.
    pub eviction: Eviction,
    /// The number of keys in all keyspaces.
    pub keys: u64,
    /// How many keys were evicted.
    pub evicted: u64,
    /// How many keys have expired.
    pub expired: u64,
}
