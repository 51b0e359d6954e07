//! [`LoneWrites`]: the writes that a cluster has from when it had one member. They count as settled.
//!
//! A single node deletes without tombstones. So if an older copy of its directory returns, only a watermark
//! can tell the deleted values from those that the others lack. No period need settle for that: the single
//! node has all writes, and so has each store that copies its keys from it, or from such a copy.

/// What a store knows of the writes from before its cluster grew. Both fields are counters of writes, or 0.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct LoneWrites {
    /// The highest counter of the single node. The store creates only writes with higher ones.
    pub promised: u64,
    /// The store has every write up to this counter that was neither replaced nor deleted. It forgets that if
    /// it loses data.
    pub verified: u64,
}
