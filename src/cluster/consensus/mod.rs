//! Consensus on the keys of linearizable keyspaces. This module has the rules. `store/votes` is the acceptor,
//! and `coordinator/linearizable` the proposer. The members agree on the ring in the same way; see
//! `formation/leadership.rs`.
//!
//! The protocol is CASPaxos (Rystsov, "CASPaxos: Replicated State Machines without logs", 2018). Its unit is
//! a [`Group`]: the keys with one hash tag, or one key without a tag.
//!
//! ```text
//!   proposer ── prepare B ───────────► replicas: promise to refuse lower ballots, and return their records
//!   proposer ── accept B, writes ────► replicas: store the writes with a vote, sync, and promise the ballot after B
//! ```
//! A value is *chosen* once a majority has voted for it. Clients see only chosen values.
//!
//! **Accepted values are ordinary records**, with the ballot as the counter of their dot. When two records
//! are joined, the highest ballot wins. So scans, expiry, anti-entropy, rebuilds and moves of partitions need
//! no special rules. Anti-entropy may give a replica a value although the replica has promised a higher
//! ballot. This is safe, because votes are never copied.
//!
//! **A read takes one round trip** if a majority has voted for the newest value. Otherwise the proposer
//! writes that value again. The new record keeps the first dot as its *origin*. Contexts and conditions name
//! that dot, so no read fails a compare-and-set. An expired value is deleted before a client sees that it is
//! gone, because the clocks of the nodes differ.
//!
//! **Promises need no sync**; see `promises.rs`. A store that lost its data fetches the other replicas'
//! promises during its rebuild.
//!
//! **The proposer is a replica, and stores each write before it sends it.** So comparing the replicas finds
//! every value that was proposed. Such comparisons run before a change of the ring ends, and before a period
//! is settled. Replicas vote only for proposers that have the same epoch.
//!
//! **Several keys change together through a journal**, a hidden key of their group. The proposer writes all
//! changes into the journal, then into the keys, and then deletes the journal. The first step is the commit
//! point. Every request reads the journal, and completes any changes that it finds there. A write of a single
//! key also deletes the journal, so that an earlier journal that was never chosen cannot reappear.

mod ballot;
mod group;
mod promises;
mod tally;

pub use ballot::Ballot;
pub(crate) use ballot::{has_voted, is_of_ballot, vote_for, without_vote};
pub(crate) use group::is_journal;
pub use group::{Group, MAX_KEYS, is_bookkeeping};
pub(crate) use promises::Promises;
pub(crate) use tally::Tally;

/// How long other proposals for a group wait, so that a client whose conditions failed can retry first. This
/// time is multiplied by the square of the number of the client's earlier failures.
pub const KEPT_TURN: std::time::Duration = std::time::Duration::from_millis(5);
