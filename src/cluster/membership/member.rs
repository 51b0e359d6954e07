//! [`Member`]: what this node knows of a member.
//!
//! Invariants:
//! - `observers` lists the nodes that suspect the member at its current version, which is its generation and
//!   heartbeat. Each new version clears the list.
//! - A member that is down stays down until fresh news of it arrives.

use super::gossip::Entry;
use super::info::MemberInfo;
use super::skew::Skew;
use crate::NodeId;
use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

/// The state of a member, as this node sees it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Liveness {
    /// Its heartbeat advances.
    Alive,
    /// This node has not seen the member's heartbeat advance for too long, but too few other members confirm
    /// that.
    Suspect,
    /// Enough members report that its heartbeat does not advance.
    Down,
}

/// What this node knows of a member.
#[derive(Clone, Debug)]
pub struct Member {
    pub(super) info: Arc<MemberInfo>,
    pub(super) heartbeat: u64,
    /// When this heartbeat arrived.
    pub(super) advanced_at: Duration,
    /// How long other nodes had known this heartbeat when it arrived.
    pub(super) age_then: Duration,
    /// Since when this node has been waiting for the next heartbeat.
    pub(super) watched_since: Duration,
    /// The members that have reported silence since this heartbeat. Includes this node if it did.
    pub(super) observers: BTreeSet<NodeId>,
    pub(super) liveness: Liveness,
    pub(super) skew: Skew,
}

/// The result of merging an entry.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum MergeResult {
    /// The entry was not newer.
    Unchanged,
    /// The entry comes from another node that uses the same id in the same generation.
    Duplicate,
    /// The same, but the known node was silent, so the other one has taken its place.
    Replaced { revived: bool },
    /// The entry was newer.
    Newer { restarted: bool, updated: bool, revived: bool },
}

impl Member {
    pub(super) fn new(now: Duration, entry: &Entry) -> Member {
        Member {
            info: entry.info.clone(),
            heartbeat: entry.heartbeat,
            advanced_at: now,
            age_then: entry.silent,
            watched_since: now,
            observers: BTreeSet::new(),
            liveness: Liveness::Alive,
            skew: Skew::default(),
        }
    }

    /// The member's description of itself.
    pub(crate) fn info(&self) -> &MemberInfo {
        &self.info
    }

    /// Its newest known heartbeat.
    #[cfg(test)]
    pub(crate) fn heartbeat(&self) -> u64 {
        self.heartbeat
    }

    /// When that heartbeat arrived, on this node's monotonic clock.
    #[cfg(test)]
    pub(crate) fn advanced_at(&self) -> Duration {
        self.advanced_at
    }

    /// Whether it is alive.
    pub(crate) fn liveness(&self) -> Liveness {
        self.liveness
    }

    /// Its wall clock minus this node's, in milliseconds. `None` until it has sent gossip to this node.
    pub(crate) fn skew_ms(&self) -> Option<i64> {
        self.skew.ms()
    }

    pub(super) fn version(&self) -> (u64, u64) {
        (self.info.generation, self.heartbeat)
    }

    /// The time since its heartbeat last advanced. If nodes report different times, the longest one counts.
    pub(super) fn silent(&self, now: Duration) -> Duration {
        now.saturating_sub(self.advanced_at).saturating_add(self.age_then)
    }

    pub(super) fn entry(&self, now: Duration) -> Entry {
        Entry { info: self.info.clone(), heartbeat: self.heartbeat, silent: self.silent(now) }
    }

    /// Merges an entry of this member if it is newer. An entry that other nodes have known for
    /// `suspect_after` or longer does not show that the member is alive, so it does not revive a member that
    /// is down.
    pub(super) fn merge(&mut self, now: Duration, entry: &Entry, suspect_after: Duration) -> MergeResult {
        let same_generation = entry.info.generation == self.info.generation;
        if same_generation && !entry.info.same_life(&self.info) {
            // The node that was known first is kept while it is alive, so that the two do not alternate.
            if self.liveness != Liveness::Alive && entry.heartbeat > self.heartbeat {
                return MergeResult::Replaced { revived: self.advance(now, entry, suspect_after) };
            }
            return MergeResult::Duplicate;
        }
        if entry.version() < self.version() {
            return MergeResult::Unchanged;
        }
        if entry.version() == self.version() {
            // Keep the longest reported age of the heartbeat, because a suspended machine's clock stands
            // still and reports too little. This makes all nodes remove a dead member at the same time.
            self.age_then = self.age_then.saturating_add(entry.silent.saturating_sub(self.silent(now)));
            return MergeResult::Unchanged;
        }
        let restarted = !same_generation;
        let updated = !restarted && !entry.info.has_same_content(&self.info);
        let revived = self.advance(now, entry, suspect_after);
        MergeResult::Newer { restarted, updated, revived }
    }

    /// Replaces the entry by a newer one. Returns whether a suspected member, or one that was down, is alive
    /// again.
    fn advance(&mut self, now: Duration, entry: &Entry, suspect_after: Duration) -> bool {
        if !entry.info.same_life(&self.info) {
            self.skew = Skew::default();
        }
        self.info = entry.info.clone();
        self.heartbeat = entry.heartbeat;
        self.advanced_at = now;
        self.age_then = entry.silent;
        self.watched_since = now;
        self.observers.clear();
        let old_news = self.liveness == Liveness::Down && entry.silent >= suspect_after;
        if self.liveness == Liveness::Alive || old_news {
            return false;
        }
        self.liveness = Liveness::Alive;
        true
    }
}
