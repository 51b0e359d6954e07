//! How a node dispatches messages: each goes to the part that handles it. Gossip concerns many parts, and is
//! handled here.

use super::Node;
use super::address::{is_fenced, is_unknown_sender, on_moved_member};
use super::cluster::Cluster;
use super::old_copies::Screened;
use super::report::join_delay_text;
use super::stalls::own_steps;
use super::strangers::send_notice;
use crate::clocks::Standstill;
use crate::config::protected;
use crate::coordinator::Requester;
use crate::event::{Effect, Moment, Notice, RequestId};
use crate::formation::Heard;
use crate::id::{Address, NodeId};
use crate::membership::{Change, Entry, Gossip, MemberInfo, Note, Status, Target};
use crate::message::{Envelope, JoinRefusal, Message, Refusal};
use crate::request::Response;
use crate::store::{KeyspaceId, Vote};
use std::time::Duration;

/// How long a node that asks to join waits for the previous process at its address to count as down.
const JOIN_PATIENCE: Duration = Duration::from_secs(120);

impl Node {
    pub(super) fn receive(&mut self, now: Moment, envelope: Envelope, effects: &mut Vec<Effect>) {
        if self.screen_for_old_copies(now, &envelope, effects) == Screened::Ends {
            return;
        }
        let (cluster, out) = (&mut self.cluster, &mut self.sender.outbox(now, effects));
        let screened = if envelope.cluster == out.sender.cluster && envelope.cluster != 0 {
            Some(envelope)
        } else {
            self.strangers.screen(envelope, cluster, &mut self.identity, out)
        };
        let Some(Envelope { cluster: theirs, from, reply_to, sent_millis, message }) = screened else {
            return;
        };
        if self.identity.is_blocked_by_isolation(&message) {
            return;
        }
        if matches!(
            message,
            Message::WriteAnswer { .. }
                | Message::WriteReport { .. }
                | Message::ForwardAnswer { .. }
                | Message::TimeAnswer { .. }
        ) && let Some(Standstill) = cluster.clocks.walls.on_answer(sent_millis, now.monotonic)
        {
            out.sender.expiring.distrust();
        }
        // A message that arrives shows that its sender can be reached.
        cluster.view.unreachable.remove(&reply_to);
        cluster.formation.on_message(from, &reply_to, now.monotonic);
        if let Message::Join(info) = &message
            // A joining node may have moved before it learned that it is a member.
            && (theirs != 0 || cluster.formation.is_joining(info.id))
            && on_moved_member(cluster, info, now.monotonic)
        {
            if theirs == 0 {
                if cluster.peers.info(info.id).is_none() {
                    cluster.formation.end_displaced_join(info, out);
                }
                // Such a node knows only its `join` addresses, which may lack the leader's.
                cluster.formation.pass_to_leader(MemberInfo::clone(info), reply_to, out);
            } else if let Some(list) = &mut cluster.peers.list
                && list.info(info.id).is_none_or(|known| known.peer != info.peer)
            {
                // If all members have moved, the sender may have nobody to gossip with. Seeds are tried
                // seldom.
                let gossip = list.introduce(info.peer.clone(), cluster.clocks.walls.own_millis);
                cluster.send_gossip(vec![gossip], &mut self.data.replica, out);
            }
            return;
        }
        match &message {
            Message::Join(info) if theirs == 0 && *info.peer == *reply_to => {
                let why = cluster.formation.refusal.clone().unwrap_or_else(|| join_delay_text(&self.seen()));
                send_notice(&reply_to, why, &self.cluster, &mut self.sender.outbox(now, effects));
            }
            // The sender repeats the state.
            Message::State(state) | Message::ClaimAnswer { state, .. }
                if self.must_rebuild_for(now, state, effects) =>
            {
                return;
            }
            _ => {}
        }
        self.dispatch(now, from, reply_to, message, effects);
    }

    pub(super) fn dispatch(
        &mut self,
        now: Moment,
        from: NodeId,
        reply_to: Address,
        message: Message,
        effects: &mut Vec<Effect>,
    ) {
        let (cluster, data, out) = (&mut self.cluster, &mut self.data, &mut self.sender.outbox(now, effects));
        match message {
            Message::Gossip(gossip) => self.on_gossip(now, &gossip, effects),
            Message::Forward { question, life, .. } if !self.identity.is_this_life(life) => {
                let why = "the write was handed to another life of this node".to_owned();
                let response = Response::Unknown { acks: 0, why };
                out.send(&reply_to, Message::ForwardAnswer { question, response });
            }
            Message::Forward { question, request, .. } => {
                let is_new = self.forwarded.insert(&reply_to, question, now.monotonic);
                let requester = Requester::Peer { address: reply_to, question };
                if is_new && self.departure.stops {
                    // Nothing was done, so another replica can take the write.
                    requester.answer(Response::not_ready("the node is being stopped: ask another one"), out);
                } else if is_new && is_unknown_sender(cluster, from) {
                    requester.answer(Response::not_ready("a replica does not know this node yet"), out);
                } else if is_new {
                    self.queue.request(requester, *request, cluster, data, out);
                }
            }
            Message::Read { .. }
            | Message::Write { .. }
            | Message::Page { .. }
            | Message::CopyLeaves { .. }
            | Message::Known { .. }
            | Message::Clear { .. } => {
                let is_own_copy =
                    matches!(message, Message::Write { stands_in_for: None, .. } | Message::Clear { .. });
                let is_fenced = is_fenced(cluster, from, &reply_to)
                    || is_own_copy && self.ring_change.may_have_twin(&cluster.view, data.replica.ready);
                let refusal =
                    data.replica.refusal(&message, is_fenced, cluster.config.max_questions, &cluster.view);
                data.replica.answer(message, reply_to, refusal, out);
            }
            Message::Vote { question, keyspace, epoch, vote } => {
                let refusal =
                    vote_refusal(cluster, is_fenced(cluster, from, &reply_to), keyspace, epoch, &vote);
                let refusal = refusal
                    .or((data.replica.len() >= cluster.config.max_questions).then_some(Refusal::Overloaded));
                if cluster.view.address(from) == Some(&reply_to) {
                    data.coordinator.early_promises().on_vote_wanted(from, question);
                }
                data.replica.vote(reply_to, question, keyspace, vote, refusal, out);
            }
            Message::TimeProbe { probe } => out.send(&reply_to, Message::TimeAnswer { probe }),
            Message::TimeAnswer { probe } => self.queue.on_time_answer(RequestId(probe), cluster, data, out),
            Message::EarlyPromise(_) if is_fenced(cluster, from, &reply_to) => {}
            Message::EarlyPromise(promise) => {
                data.coordinator.early_promises().receive(from, promise, now.monotonic)
            }
            Message::PromiseWanted { .. } => {
                data.coordinator.early_promises().on_rebuild();
                data.replica.answer(message, reply_to, None, out);
            }
            Message::Compare { keyspace, .. } | Message::ListKeys { keyspace, .. } => {
                if let Message::ListKeys { leaves, .. } = &message {
                    data.anti_entropy.examined_by(from, keyspace, leaves);
                }
                // The other replica would send key by key what is being copied.
                let refusal =
                    (data.anti_entropy.being_copied == Some(keyspace)).then_some(Refusal::Overloaded);
                data.replica.compare(reply_to, from, message, refusal, &cluster.view, out);
            }
            Message::ListGaps { .. } => {
                data.replica.compare(reply_to, from, message, None, &cluster.view, out)
            }
            Message::ReadAnswer { .. }
            | Message::WriteAnswer { .. }
            | Message::WriteReport { .. }
            | Message::ForwardAnswer { .. }
            | Message::PageAnswer { .. }
            | Message::CompareAnswer { .. }
            | Message::GapList { .. }
            | Message::KeyList { .. }
            | Message::Promised { .. } => data.on_answer(message, cluster, out),
            _ => self.on_formation_message(now, from, &reply_to, message, effects),
        }
    }

    fn on_formation_message(
        &mut self,
        now: Moment,
        from: NodeId,
        reply_to: &Address,
        message: Message,
        effects: &mut Vec<Effect>,
    ) {
        let (Cluster { formation, peers, view, config, .. }, identity) = (&mut self.cluster, &self.identity);
        let out = &mut self.sender.outbox(now, effects);
        match message {
            Message::Join(info) => {
                let known = |node| Heard {
                    is_alive: peers.is_alive(node),
                    generation: peers.info(node).map_or(0, |info| info.generation),
                    epoch: peers.info(node).map_or(0, |info| info.status.ring_epoch),
                };
                formation.join(*info, reply_to.clone(), from, &known, out);
            }
            Message::Joined(Ok(answer)) => {
                formation.on_accepted(*answer, config, &view.unreachable, now.monotonic);
            }
            Message::Joined(Err(JoinRefusal { why, may_pass })) if formation.state().is_none() => {
                let is_early = may_pass && now.monotonic < identity.verify_until + JOIN_PATIENCE;
                if !is_early {
                    out.stop(format!("this node cannot join: {why}"));
                }
            }
            Message::SealWanted => formation.want_seal(out),
            Message::StateWanted => {
                if let Some(state) = formation.state() {
                    out.send(reply_to, Message::State(Box::new(state.clone())));
                }
            }
            Message::State(state) => {
                formation.on_state_of(from, &state, view.me);
                formation.on_state(*state);
            }
            Message::SealProbe { probe } if !formation.is_sealed() => {
                out.send(reply_to, Message::NotSealed { probe });
            }
            Message::NotSealed { probe } => self.queue.on_not_sealed(from, probe),
            Message::StateKept { epoch } => formation.on_stored_by(from, epoch, peers.knows_promises(from)),
            // A node that may run on a copy of a member's directory makes no promises until its new address
            // is ready to be recorded.
            Message::Claim { epoch, state }
                if identity.stored.vouched && (!view.address_mismatch || formation.is_moving(view.me)) =>
            {
                formation.on_claim(from, reply_to, (epoch, state.map(|state| *state)), out);
            }
            Message::ClaimAnswer { epoch, granted, promised, state } => {
                formation.on_claim_answer(from, (epoch, granted, promised), *state);
            }
            Message::Wanted(change) => formation.on_wanted(change, from, out),
            _ => {}
        }
    }

    fn on_gossip(&mut self, now: Moment, gossip: &Gossip, effects: &mut Vec<Effect>) {
        let (Some(list), info) = (&mut self.cluster.peers.list, &gossip.from.info) else { return };
        let mut answers = Vec::new();
        let received =
            list.receive(now.monotonic, self.cluster.clocks.walls.own_millis, gossip, &mut answers);
        if let Some(member) = self.cluster.view.members.get_mut(&info.id) {
            let note = list.note(info.id);
            member.periods = note.map(|note| note.periods);
            member.empty = !member.ready && note.is_none_or(|note| note.empty);
        }
        let is_of_member = self.cluster.view.others().any(|node| node == info.id);
        if received.is_ok()
            && is_of_member
            && let Some(Standstill) = self.cluster.clocks.on_gossip(gossip, now.monotonic)
        {
            self.sender.expiring.distrust();
        }
        match received {
            Ok(changes) => self.on_round(now, answers, changes, effects),
            Err(e) => effects.push(Effect::Notice(Notice::Warning(e.to_string()))),
        }
        let (cluster, out) = (&mut self.cluster, &mut self.sender.outbox(now, effects));
        cluster.view.maybe_restarted.remove(&info.id);
        if cluster.view.members.contains_key(&info.id) {
            cluster.peers.heard_from.insert(info.id);
            self.data.compare_clear_digest(gossip, &cluster.view, out);
            let (me, actor) = (cluster.view.me, self.identity.stored.actor);
            let knows = |entry: &Entry| entry.info.id == me && entry.info.incarnation == actor.0;
            if gossip.members.iter().any(knows) {
                cluster.peers.reported_epochs.insert(info.id, (info.status.ring_epoch, actor));
            }
        }
        // The sender may be a member that joined after this directory was copied.
        self.identity.check_remembered_mark(cluster, &mut self.data.replica, out);
        if info.status.sealed {
            cluster.formation.on_stored_by(
                info.id,
                info.status.ring_epoch,
                cluster.peers.knows_promises(info.id),
            );
            if gossip.note.keyspaces_decided {
                cluster.formation.on_keyspaces_decided(info.status.ring_epoch);
            }
        }
        if info.status.ring_epoch > cluster.formation.epoch() {
            out.send(&Address::from(info.peer.as_str()), Message::StateWanted);
        }
        cluster.compare_states(info, out);
    }

    /// Gives gossip this node's current status, and runs its timers.
    pub(super) fn tick_gossip(&mut self, now: Moment, effects: &mut Vec<Effect>) {
        let Node { cluster, data, departure, ring_change, identity, .. } = self;
        let (ready, writable) = (data.replica.ready, data.replica.read_only.is_none());
        let status = Status {
            // A stopping node reports itself as unavailable, but finishes the requests that it has begun.
            ready: ready && !departure.stops,
            writable: writable && !departure.stops,
            sealed: cluster.formation.is_sealed(),
            ring_epoch: cluster.formation.epoch(),
            ring_digest: cluster.formation.digest(),
            hints_waiting: data.handoff.waiting().map(|(_, waiting)| waiting).sum(),
        };
        let has_done_its_part = ring_change.has_done_its_part(cluster, data, departure);
        let note = Note {
            empty: identity.stored.empty,
            periods: data.settling.report(),
            leaves: departure.wants_to_give_up(cluster),
            drained: ring_change.is_drained(cluster, data),
            compared: if has_done_its_part { status.ring_epoch } else { 0 },
            vote: cluster.vote(&identity.stored),
            copying: data.copying.progress,
            copy_rate: data.copying.rebuild.as_ref().map_or(0, |rebuild| rebuild.rate()),
            awaits_loss: data.copying.obstacle().is_some()
                || data.anti_entropy.inquiries.obstacle().is_some()
                || cluster.forgotten_text().is_some(),
            keyspaces_decided: cluster.formation.undecided().is_empty(),
            delays_clients: data.coordinator.client_latency.is_raised,
            vote_millis: data.replica.vote_time.millis,
            announced: cluster.peers.announced,
            steps: own_steps(cluster, data),
            room_bytes: cluster.peers.room_bytes,
        };
        cluster.compare_disks(note.vote_millis);
        let Some(list) = &mut cluster.peers.list else { return };
        list.update_me(|mine| *mine = status);
        list.tell(note);
        let mut gossip = Vec::new();
        let changes = list.tick(now.monotonic, cluster.clocks.walls.own_millis, &mut gossip);
        gossip.extend(cluster.ask_for_time(now.monotonic));
        self.on_round(now, gossip, changes, effects);
        if let Some(entry) = self.cluster.view.members.get_mut(&self.sender.me) {
            (entry.ready, entry.writable) = (ready, writable);
        }
    }

    /// Tells the other members that this node is about to stop.
    pub(super) fn leave(&mut self, now: Moment, effects: &mut Vec<Effect>) {
        self.departure.stops = true;
        self.tick_gossip(now, effects);
        let Some(list) = &mut self.cluster.peers.list else { return };
        let mut gossip = Vec::new();
        list.tell_all(now.monotonic, self.cluster.clocks.walls.own_millis, &mut gossip);
        self.on_round(now, gossip, Vec::new(), effects);
    }

    /// Sends the gossip that the membership list has produced, and handles the changes in the list.
    fn on_round(
        &mut self,
        now: Moment,
        gossip: Vec<(Target, Gossip)>,
        changes: Vec<Change>,
        effects: &mut Vec<Effect>,
    ) {
        let (cluster, out) = (&mut self.cluster, &mut self.sender.outbox(now, effects));
        cluster.send_gossip(gossip, &mut self.data.replica, out);
        if changes.is_empty() {
            return;
        }
        let stirs = |change: &Change| !matches!(change, Change::Updated(_) | Change::Forgotten(_));
        if changes.iter().any(stirs) {
            cluster.peers.changed_at = now.monotonic;
        }
        for change in changes {
            let what = match change {
                Change::Down(node) => format!("node {node} is down"),
                Change::Alive(node) => format!("node {node} is alive"),
                Change::Restarted(node) => {
                    // The lost connection belonged to the process before the restart.
                    if let Some(address) = cluster.view.address(node).cloned() {
                        cluster.view.unreachable.remove(&address);
                    }
                    format!("node {node} was started again")
                }
                Change::Conflict(conflict) => {
                    self.identity.on_conflict(&conflict, cluster, &mut self.data.replica, out);
                    continue;
                }
                _ => continue,
            };
            out.notice(Notice::Info(what));
        }
        self.update_view();
    }
}

/// The reason why this node is the wrong one to vote. `None` if it is not.
fn vote_refusal(
    cluster: &Cluster,
    is_fenced: bool,
    keyspace: KeyspaceId,
    epoch: u64,
    vote: &Vote,
) -> Option<Refusal> {
    let view = &cluster.view;
    let is_replica = || vote.group().is_some_and(|group| view.answers_for(keyspace, group.key()));
    let shares_ring = || epoch == view.epoch && !is_fenced && is_replica();
    if view.address_mismatch {
        Some(Refusal::NotReady)
    } else {
        (protected!(cluster.config, VoteEpochs) && !shares_ring()).then_some(Refusal::NotReplica)
    }
}
