//! How a node handles gossip: it merges newer entries and suspicions, and answers with what the sender did
//! not know.

use super::config::MEMBERS_MAX;
use super::detector;
use super::gossip::{Entry, Gossip, GossipError, Target};
use super::member::{Member, MergeResult};
use super::note::Vote;
use super::state::{Change, Membership};
use crate::NodeId;
use std::time::Duration;

impl Membership {
    /// Merges a gossip message. Adds an answer to `out` if the sender knew less than this node, unless
    /// `gossip` is itself an answer.
    ///
    /// # Errors
    /// Fails if the sender belongs to another cluster. Nothing is merged then.
    pub fn receive(
        &mut self,
        now: Duration,
        wall_ms: u64,
        gossip: &Gossip,
        out: &mut Vec<(Target, Gossip)>,
    ) -> Result<Vec<Change>, GossipError> {
        if gossip.cluster != self.cluster {
            return Err(GossipError::OtherCluster { ours: self.cluster, theirs: gossip.cluster });
        }
        let mut changes = Vec::new();
        self.check_duplicate_id(now, &gossip.from, &mut changes);
        self.merge(now, &gossip.from, &mut changes);
        for entry in &gossip.members {
            self.merge(now, entry, &mut changes);
        }
        if let Some(sender) = self.members.get_mut(&gossip.from.info.id)
            && sender.info.same_life(&gossip.from.info)
        {
            sender.skew.note(gossip.from.info.wall_ms, wall_ms);
        }
        self.merge_suspicions(gossip);
        if self.members.contains_key(&gossip.from.info.id) {
            self.notes.insert(gossip.from.info.id, gossip.note);
        }
        for (id, number) in &gossip.marks {
            if self.permanent.contains(id) {
                self.note_mark(*id, *number);
            }
        }
        detector::declare_down(&mut self.members, self.me.info.id, &mut changes);
        if !gossip.answer {
            self.answer(now, wall_ms, gossip, out);
        }
        Ok(changes)
    }

    fn merge(&mut self, now: Duration, entry: &Entry, changes: &mut Vec<Change>) {
        let id = entry.info.id;
        if id == self.me.info.id {
            return self.merge_own(entry, changes);
        }
        let Some(member) = self.members.get_mut(&id) else { return self.add_member(now, entry, changes) };
        let known = member.info.clone();
        let merged = member.merge(now, entry, self.config.suspect_after);
        if matches!(merged, MergeResult::Duplicate | MergeResult::Replaced { .. }) {
            changes.extend(self.conflicts.add(&known, &entry.info).map(Change::Conflict));
        }
        let (restarted, updated, revived) = match merged {
            MergeResult::Unchanged | MergeResult::Duplicate => return,
            MergeResult::Replaced { revived } => (true, false, revived),
            MergeResult::Newer { restarted, updated, revived } => (restarted, updated, revived),
        };
        if restarted {
            // Reset the parts of the note that described the process before the restart.
            if let Some(note) = self.notes.get_mut(&id) {
                (note.drained, note.compared, note.copying, note.empty) = (false, 0, None, true);
                note.vote = Vote::Lost;
            }
            changes.push(Change::Restarted(id));
        }
        if updated {
            changes.push(Change::Updated(id));
        }
        if revived {
            changes.push(Change::Alive(id));
        }
    }

    /// Adds an unknown member, unless the list is full. A member that is not in the cluster state (not
    /// permanent) is also ignored if it has been silent for `forget_after`, or if it was removed recently and
    /// has sent no heartbeat since.
    fn add_member(&mut self, now: Duration, entry: &Entry, changes: &mut Vec<Change>) {
        let id = entry.info.id;
        let ghost = self.forgotten.covers(id, entry.version()) || entry.silent >= self.config.forget_after;
        if (ghost && !self.permanent.contains(&id)) || self.members.len() + 1 >= MEMBERS_MAX {
            return;
        }
        self.forgotten.remove(id);
        self.unheard.remove(&id);
        self.members.insert(id, Member::new(now, entry));
        changes.push(Change::Joined(id));
    }

    /// Handles an entry with this node's own id. It comes from an old message of this node, from an earlier
    /// generation, or from another node with the same id.
    fn merge_own(&mut self, entry: &Entry, changes: &mut Vec<Change>) {
        let me = &self.me;
        let echo = entry.info.same_life(&me.info) && entry.heartbeat <= me.heartbeat;
        if echo {
            return;
        }
        if self.remembered.as_ref().is_none_or(|known| known.version() < entry.version()) {
            self.remembered = Some(entry.clone());
        }
        if entry.info.generation >= me.info.generation {
            changes.extend(self.conflicts.add(&me.info, &entry.info).map(Change::Conflict));
        }
    }

    /// Checks whether two running nodes use the sender's id. If the message has an older generation than the
    /// known one, it is either late, or the old generation still runs. If it has the same generation but a
    /// different description, it comes from a second node.
    fn check_duplicate_id(&mut self, now: Duration, from: &Entry, changes: &mut Vec<Change>) {
        let id = from.info.id;
        let Some(known) = self.member(id).map(|member| member.info.clone()) else { return };
        if from.info.generation == known.generation && !from.info.same_life(&known) {
            self.conflicts.record_duplicate(now, from);
        }
        if from.info.generation < known.generation
            && self.conflicts.old_generation_runs(now, id, from.version(), self.config.suspect_after)
        {
            changes.extend(self.conflicts.add(&known, &from.info).map(Change::Conflict));
        }
    }

    /// Adds the observers from each suspicion that names its member's current heartbeat. Only nodes in
    /// `members` count as observers. That map excludes this node, so reports from this node's own earlier
    /// generation are ignored when other nodes pass them on.
    fn merge_suspicions(&mut self, gossip: &Gossip) {
        for suspicion in &gossip.suspicions {
            let said = suspicion.observers.iter().copied();
            let voices: Vec<NodeId> = said.filter(|observer| self.members.contains_key(observer)).collect();
            if let Some(member) = self.members.get_mut(&suspicion.suspect)
                && member.version() == suspicion.version
            {
                member.observers.extend(voices);
            }
        }
    }

    /// Answers `gossip` with the entries and suspicions that its sender lacks. Sends nothing if the sender is
    /// up to date.
    fn answer(&mut self, now: Duration, wall_ms: u64, gossip: &Gossip, out: &mut Vec<(Target, Gossip)>) {
        let from = &gossip.from;
        let mut theirs: Vec<(NodeId, (u64, u64))> =
            gossip.members.iter().chain([from]).map(|entry| (entry.info.id, entry.version())).collect();
        theirs.sort_unstable();
        let knew = |id: NodeId, version: (u64, u64)| {
            // If an id occurs twice, the last one is the newest.
            let end = theirs.partition_point(|(other, _)| *other <= id);
            end > 0 && theirs[end - 1].0 == id && theirs[end - 1].1 >= version
        };
        let me_known = knew(self.me.info.id, self.me.version());
        let newer: Vec<Entry> = self
            .members
            .iter()
            .filter(|(id, member)| !knew(**id, member.version()))
            .map(|(_, member)| member.entry(now))
            .collect();
        let suspicions = self.suspicions();
        let untold = suspicions.iter().any(|mine| {
            let told =
                gossip.suspicions.iter().find(|s| s.suspect == mine.suspect && s.version == mine.version);
            told.is_none_or(|told| !mine.observers.iter().all(|observer| told.observers.contains(observer)))
        });
        if me_known && newer.is_empty() && !untold {
            return;
        }
        let target = match self.members.get(&from.info.id) {
            Some(member) if member.info.peer == from.info.peer => Target::Node(from.info.id),
            _ if from.info.same_life(&self.me.info) => return,
            // The sender is not at the address that is known for its id.
            _ => Target::Address(from.info.peer.clone()),
        };
        let marks = self.all_marks();
        out.push((target, Gossip { members: newer, suspicions, marks, ..self.own_gossip(wall_ms) }));
    }
}
