//! [`FifoTables`]: the rules for FIFO that RocksDB has.

use std::time::Duration;

/// Further rules for the tables of a keyspace with FIFO compaction, as RocksDB has them. The
/// default has none.
///
/// ```
/// use esker::{KeyspaceOptions, layers::FifoTables, options::CompactionStrategy};
/// let a_day = FifoTables { max_age: Some(std::time::Duration::from_secs(86_400)), ..FifoTables::default() };
/// let events = KeyspaceOptions::new().compaction(CompactionStrategy::Fifo { max_bytes: 1 << 30 }).fifo_tables(a_day);
/// ```
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct FifoTables {
    /// A table that was written longer ago is dropped, at the latest after the next flush or manual
    /// compaction. Unlike with a [time to live](crate::KeyspaceOptions::ttl), its entries can be read
    /// until then. The age is by the system clock, and begins again with each compaction.
    pub max_age: Option<Duration>,
    /// This many small runs in a row are compacted, so that overwritten values take no part of the limit.
    /// Less than 3 counts as 3. The limit waits for that, unless the keyspace is above twice the limit, and
    /// above it by more than so many small runs.
    pub small_runs: usize,
    /// A run is small if it has fewer bytes than this.
    pub small_bytes: u64,
    /// Whether small runs stay as they are unless a compaction may make room: until the keyspace has half of
    /// its limit, and while its keys only ascend.
    pub only_for_room: bool,
}
