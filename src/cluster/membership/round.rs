//! The periodic work of gossip: suspecting silent members, declaring them down, removing them, and sending
//! each round's messages.

use super::detector;
use super::gossip::{Entry, Gossip, OBSERVERS_MAX, Suspicion, Target};
use super::member::{Liveness, Member};
use super::state::{Change, Membership};
use crate::NodeId;
use std::sync::Arc;
use std::time::Duration;

impl Membership {
    /// Does everything that is due at `now` and adds messages to `out`. May be called at any time, but not
    /// later than [`Membership::next_wake`] says.
    pub(crate) fn tick(
        &mut self,
        now: Duration,
        wall_ms: u64,
        out: &mut Vec<(Target, Gossip)>,
    ) -> Vec<Change> {
        let mut changes = Vec::new();
        let suspect_after = self.config.suspect_after;
        if now.saturating_sub(self.last_tick) > suspect_after / 2 {
            // This node was suspended or had no processor time. It cannot say whether others were silent
            // meanwhile.
            detector::restart_observation(&mut self.members, now);
            self.unheard.values_mut().for_each(|unheard| unheard.since = now);
        }
        self.last_tick = now;
        detector::observe(&mut self.members, self.me.info.id, now, suspect_after, &mut changes);
        detector::declare_down(&mut self.members, self.me.info.id, &mut changes);
        self.declare_missing(now, &mut changes);
        self.forget(now, &mut changes);
        if now >= self.next_round {
            self.round(now, wall_ms, out);
        }
        changes
    }

    /// Declares members of the cluster state down if nothing has been heard of them since this node started.
    /// First waits as long as a suspicion and its confirmation would take. By then, any node with news of the
    /// member would have sent it.
    fn declare_missing(&mut self, now: Duration, changes: &mut Vec<Change>) {
        let missing_after = self.config.suspect_after * 2;
        for (id, unheard) in &mut self.unheard {
            if !unheard.is_down && now.saturating_sub(unheard.since) >= missing_after {
                unheard.is_down = true;
                changes.push(Change::Down(*id));
            }
        }
    }

    /// Removes members that are not in the cluster state and have been silent for too long.
    fn forget(&mut self, now: Duration, changes: &mut Vec<Change>) {
        let limit = self.config.forget_after;
        self.forgotten.expire(now);
        let is_ghost = |id: &NodeId, member: &Member| {
            member.liveness != Liveness::Alive && member.silent(now) >= limit && !self.permanent.contains(id)
        };
        let ghosts: Vec<(NodeId, (u64, u64))> = self
            .members
            .iter()
            .filter(|(id, member)| is_ghost(id, member))
            .map(|(id, member)| (*id, member.version()))
            .collect();
        for (id, version) in ghosts {
            self.members.remove(&id);
            self.conflicts.clear(id);
            self.forgotten.add(id, version, now.saturating_add(limit));
            changes.push(Change::Forgotten(id));
        }
    }

    fn round(&mut self, now: Duration, wall_ms: u64, out: &mut Vec<(Target, Gossip)>) {
        let interval = self.config.interval;
        let tenth = interval / 10;
        let jitter = Duration::from_micros(self.random.below(2 * tenth.as_micros() as u64 + 1));
        self.next_round = now + (interval - tenth) + jitter;
        self.me.heartbeat += 1;
        self.me.advanced_at = now;
        let duplicates = self.conflicts.duplicates(now, self.config.suspect_after);
        let members = self.members.values().map(|member| member.entry(now)).chain(duplicates).collect();
        let (suspicions, marks) = (self.suspicions(), self.all_marks());
        let gossip = Gossip { answer: false, members, suspicions, marks, ..self.own_gossip(wall_ms) };
        for target in self.choose_targets() {
            out.push((target, gossip.clone()));
        }
    }

    /// Sends this node's own entry to every member that is not down, without waiting for the next round.
    pub(crate) fn tell_all(&mut self, now: Duration, wall_ms: u64, out: &mut Vec<(Target, Gossip)>) {
        self.me.heartbeat += 1;
        self.me.advanced_at = now;
        // Marked as an answer, so that nobody answers: a node that stops has nothing to learn.
        let gossip = self.own_gossip(wall_ms);
        let near = self.members.iter().filter(|(_, member)| member.liveness != Liveness::Down);
        out.extend(near.map(|(id, _)| (Target::Node(*id), gossip.clone())));
    }

    /// This node's own entry for a member at `address`, which then gossips with this node.
    pub(crate) fn introduce(&mut self, address: String, wall_ms: u64) -> (Target, Gossip) {
        let marks = self.all_marks();
        (Target::Address(address), Gossip { answer: false, marks, ..self.own_gossip(wall_ms) })
    }

    /// An answer that holds only this node's own entry and note.
    pub(super) fn own_gossip(&mut self, wall_ms: u64) -> Gossip {
        if self.me.info.wall_ms != wall_ms {
            Arc::make_mut(&mut self.me.info).wall_ms = wall_ms;
        }
        let from = Entry { info: self.me.info.clone(), heartbeat: self.me.heartbeat, silent: Duration::ZERO };
        Gossip { note: self.my_note, ..Gossip::new(self.cluster, from) }
    }

    /// Chooses the recipients of a round: random members that are not down. Sometimes adds a member that is
    /// down, or a seed that is not a member yet. If all other members are down, chooses up to `fanout`
    /// recipients among them and the seeds.
    fn choose_targets(&mut self) -> Vec<Target> {
        let mut near: Vec<NodeId> = Vec::new();
        let mut far: Vec<Target> = Vec::new();
        for (id, member) in &self.members {
            if member.liveness == Liveness::Down {
                far.push(Target::Node(*id));
            } else {
                near.push(*id);
            }
        }
        for seed in &self.config.seeds {
            let known = *seed == self.me.info.peer || self.members.values().any(|m| m.info.peer == *seed);
            if !known {
                far.push(Target::Address(seed.clone()));
            }
        }
        self.random.shuffle(&mut near);
        self.random.shuffle(&mut far);
        near.truncate(self.config.fanout);
        let probe = self.random.chance(self.config.probe_per_mille);
        far.truncate(if near.is_empty() { self.config.fanout } else { usize::from(probe) });
        near.truncate(self.config.fanout.saturating_sub(far.len()).max(1));
        near.into_iter().map(Target::Node).chain(far).collect()
    }

    /// Returns the suspicions to gossip. Each lists this node first and live members next, in case its
    /// observers must be truncated.
    pub(super) fn suspicions(&self) -> Vec<Suspicion> {
        let me = self.me.info.id;
        let suspected = self.members.iter().filter(|(_, member)| !member.observers.is_empty());
        let name = |(id, member): (&NodeId, &Member)| {
            let mine = member.observers.contains(&me).then_some(me);
            let others =
                member.observers.iter().copied().filter(|observer| self.members.contains_key(observer));
            let (alive, silent): (Vec<_>, Vec<_>) = others.partition(|observer| self.alive(*observer));
            let observers = mine.into_iter().chain(alive).chain(silent).take(OBSERVERS_MAX).collect();
            Suspicion { suspect: *id, version: member.version(), observers }
        };
        suspected.map(name).collect()
    }
}
