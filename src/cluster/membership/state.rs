//! [`Membership`]: a node's list of members, and the queries on it.

use super::config::{GossipConfig, SetupError, check_info};
use super::conflict::{Conflict, Conflicts};
use super::forgotten::Forgotten;
use super::gossip::Entry;
use super::info::{MemberInfo, Status};
use super::member::{Liveness, Member};
use super::note::Note;
use crate::tree::CollectTree;
use crate::{NodeId, Random};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

/// A change in the membership list.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Change {
    /// A member was added.
    Joined(NodeId),
    /// A member restarted: it has a higher generation. It is alive unless a [`Change::Down`] follows.
    Restarted(NodeId),
    /// A member's description of itself changed.
    Updated(NodeId),
    /// A member that was suspected or down is alive.
    Alive(NodeId),
    /// This node suspects a member: its heartbeat did not advance for too long.
    Suspect(NodeId),
    /// A member is down.
    Down(NodeId),
    /// A member that is not in the cluster state was silent for so long that it was removed.
    Forgotten(NodeId),
    /// Two nodes use one id, possibly this node's.
    Conflict(Conflict),
}

/// A node's list of members, kept up to date by gossip.
#[derive(Clone, Debug)]
pub struct Membership {
    pub(super) cluster: u128,
    pub(super) config: GossipConfig,
    pub(super) me: Member,
    /// The other members.
    pub(super) members: BTreeMap<NodeId, Member>,
    pub(super) permanent: BTreeSet<NodeId>,
    /// Members of the cluster state that this node has not heard of yet.
    pub(super) unheard: BTreeMap<NodeId, Unheard>,
    pub(super) forgotten: Forgotten,
    pub(super) conflicts: Conflicts,
    pub(super) remembered: Option<Entry>,
    /// The highest known mark of each member's store: a number that grows with its writes.
    pub(super) marks: BTreeMap<NodeId, u64>,
    pub(super) my_note: Note,
    /// The notes of the other members.
    pub(super) notes: BTreeMap<NodeId, Note>,
    pub(super) random: Random,
    pub(super) last_tick: Duration,
    pub(super) next_round: Duration,
}

/// A member of the cluster state that this node has not heard of yet.
#[derive(Clone, Copy, Debug)]
pub(super) struct Unheard {
    pub(super) since: Duration,
    pub(super) is_down: bool,
}

impl Membership {
    /// Creates the membership list of the node `me`, without other members. `now` and all later times count
    /// from one fixed moment of this process.
    ///
    /// # Errors
    /// Fails if the settings do not fit together, or if the info is too long for other nodes.
    pub fn new(
        cluster: u128,
        me: MemberInfo,
        config: GossipConfig,
        seed: u64,
        now: Duration,
    ) -> Result<Membership, SetupError> {
        config.check()?;
        check_info(&me)?;
        let entry = Entry { info: Arc::new(me), heartbeat: 1, silent: Duration::ZERO };
        Ok(Membership {
            cluster,
            config,
            me: Member::new(now, &entry),
            members: BTreeMap::new(),
            permanent: BTreeSet::new(),
            unheard: BTreeMap::new(),
            forgotten: Forgotten::default(),
            conflicts: Conflicts::default(),
            remembered: None,
            marks: BTreeMap::new(),
            my_note: Note::default(),
            notes: BTreeMap::new(),
            random: Random::new(seed),
            last_tick: now,
            next_round: now,
        })
    }

    /// This node's description of itself.
    pub(crate) fn me(&self) -> &MemberInfo {
        &self.me.info
    }

    /// All known members including this node, by id.
    #[cfg(test)]
    pub(crate) fn members(&self) -> impl Iterator<Item = &Member> {
        let me = self.me.info.id;
        let before = self.members.range(..me).map(|(_, member)| member);
        let after = self.members.range(me..).map(|(_, member)| member);
        before.chain(std::iter::once(&self.me)).chain(after)
    }

    /// What this node knows of a member.
    pub(crate) fn member(&self, id: NodeId) -> Option<&Member> {
        if id == self.me.info.id { Some(&self.me) } else { self.members.get(&id) }
    }

    /// A member's description of itself.
    pub(crate) fn info(&self, id: NodeId) -> Option<&MemberInfo> {
        self.member(id).map(Member::info)
    }

    /// The state of a member. `None` if this node has not heard of it yet, or has removed it. A permanent
    /// member without news counts as down after a while.
    pub(crate) fn liveness(&self, id: NodeId) -> Option<Liveness> {
        let is_missing = || self.unheard.get(&id).is_some_and(|unheard| unheard.is_down);
        self.member(id).map(Member::liveness).or_else(|| is_missing().then_some(Liveness::Down))
    }

    /// Whether a member is known and alive. This node always is.
    pub(crate) fn alive(&self, id: NodeId) -> bool {
        self.liveness(id) == Some(Liveness::Alive)
    }

    /// The number of members in this state, including this node.
    #[cfg(test)]
    pub(crate) fn count(&self, liveness: Liveness) -> usize {
        self.members().filter(|member| member.liveness == liveness).count()
    }

    /// A member's wall clock minus this node's, in milliseconds. `None` until the member has sent gossip to
    /// this node.
    pub(crate) fn skew_ms(&self, id: NodeId) -> Option<i64> {
        self.member(id).and_then(Member::skew_ms)
    }

    /// Returns the seeds: the peer addresses that this node contacts first.
    #[cfg(test)]
    pub(crate) fn seeds(&self) -> &[String] {
        &self.config.seeds
    }

    /// Adds a seed address.
    pub(crate) fn add_seed(&mut self, address: String) {
        if !self.config.seeds.contains(&address) {
            self.config.seeds.push(address);
        }
    }

    /// Sets the permanent members: those in the cluster state. They are never removed, however long they are
    /// silent. News of them is expected from `now` on.
    pub(crate) fn set_permanent(&mut self, ring: &[NodeId], now: Duration) {
        self.permanent = ring.iter().copied().collect_tree();
        self.unheard.retain(|id, _| self.permanent.contains(id));
        for id in ring.iter().filter(|id| **id != self.me.info.id && !self.members.contains_key(id)) {
            self.unheard.entry(*id).or_insert(Unheard { since: now, is_down: false });
        }
    }

    /// Changes this node's status. Other nodes learn it in the next rounds.
    pub(crate) fn update_me(&mut self, change: impl FnOnce(&mut Status)) {
        let mut status = self.me.info.status;
        change(&mut status);
        if status != self.me.info.status {
            Arc::make_mut(&mut self.me.info).status = status;
            self.me.heartbeat += 1;
        }
    }

    /// Starts a new generation without a restart, for a node whose data directory turns out to be an old
    /// copy. `generation` must be higher than both the current generation and any that other nodes remember.
    /// Otherwise returns false and changes nothing.
    pub(crate) fn renew(&mut self, generation: u64, incarnation: u64) -> bool {
        let remembered = self.remembered().map_or(0, |info| info.generation);
        if generation <= self.me.info.generation.max(remembered) {
            return false;
        }
        let info = Arc::make_mut(&mut self.me.info);
        info.generation = generation;
        info.incarnation = incarnation;
        self.me.heartbeat += 1;
        self.conflicts.clear(self.me.info.id);
        true
    }

    /// Returns the newest description that other nodes have under this node's id, and that this process did
    /// not send. If its generation is at least this node's, then either this node started from an older copy
    /// of its directory, or another node runs on a copy.
    pub(crate) fn remembered(&self) -> Option<&MemberInfo> {
        self.remembered.as_ref().map(|entry| &*entry.info)
    }

    /// The highest known mark of a member's store, or 0.
    pub(crate) fn mark(&self, id: NodeId) -> u64 {
        self.marks.get(&id).copied().unwrap_or(0)
    }

    /// Records the mark of a member's store. A mark never decreases.
    pub(crate) fn note_mark(&mut self, id: NodeId, number: u64) {
        let mark = self.marks.entry(id).or_default();
        *mark = number.max(*mark);
    }

    /// All marks, by id, for gossip and for the store.
    pub(crate) fn all_marks(&self) -> Vec<(NodeId, u64)> {
        self.marks.iter().map(|(id, number)| (*id, *number)).collect()
    }

    /// Sets this node's [`Note`], which its next gossip messages carry.
    pub(crate) fn tell(&mut self, note: Note) {
        self.my_note = note;
    }

    /// The note of a member, once it has sent gossip to this node.
    pub(crate) fn note(&self, id: NodeId) -> Option<Note> {
        self.notes.get(&id).copied()
    }

    /// Replaces the seed addresses.
    pub(crate) fn set_seeds(&mut self, addresses: Vec<String>) {
        self.config.seeds = addresses;
    }

    /// The conflicts that were found and not cleared, by id.
    #[cfg(test)]
    pub(crate) fn conflicts(&self) -> impl Iterator<Item = &Conflict> {
        self.conflicts.all()
    }

    /// The conflict of an id.
    #[cfg(test)]
    pub(crate) fn conflict(&self, id: NodeId) -> Option<&Conflict> {
        self.conflicts.get(id)
    }

    /// Forgets the conflict for `id` after it has been handled. If the conflict persists, it is detected
    /// again.
    #[cfg(test)]
    pub(crate) fn clear_conflict(&mut self, id: NodeId) {
        self.conflicts.clear(id);
    }

    /// How long the driver may wait before it calls [`Membership::tick`] again.
    pub(crate) fn next_wake(&self, now: Duration) -> Duration {
        let round = self.next_round.saturating_sub(now);
        let suspect_after = self.config.suspect_after;
        let silence = self
            .members
            .values()
            .filter(|member| member.liveness == Liveness::Alive)
            .map(|member| (member.watched_since + suspect_after).saturating_sub(now))
            .min();
        // A node that has not ticked for half of `suspect_after` counts as suspended.
        round.min(silence.unwrap_or(round)).min(suspect_after / 4)
    }
}
