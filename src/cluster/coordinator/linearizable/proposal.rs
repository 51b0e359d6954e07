//! [`ProposalTask`]: a request that this node runs as the proposer of its group.
//!
//! ```text
//!   wait for the turn ──► prepare ──► accept here ──► accept at the others ──► answer
//!                            ▲            ▲                  │
//!                            │            └── more to write ─┤
//!                            └── pause ◄────── no majority ──┘
//! ```
//! Once this node's store has the changes, they may take effect, so the task never proposes them again. If a
//! later prepare finds that they are the newest write, the task confirms them. If the prepare finds a newer
//! write, the outcome is unknown.

use super::cannot_propose;
use super::round::{GRACE, Round};
use crate::causality::{Dot, Sibling, SiblingSet, VectorClock};
use crate::component::Component;
use crate::config::protected;
use crate::consensus::{Ballot, KEPT_TURN};
use crate::coordinator::Reply;
use crate::coordinator::proposer::{Intent, Lead, NextRound, Origin, Writes};
use crate::coordinator::task::{Progress, Requester, Task, TaskEnv};
use crate::id::NodeId;
use crate::message::Message;
use crate::request::{Operation, Rejection, Response};
use crate::store::{Change, Vote};
use esker::Slice;
use std::time::Duration;

/// How long the first round waits for answers. The timeout grows with each failed round.
const ROUND_TIMEOUT: Duration = Duration::from_millis(300);

/// A request that this node runs as the proposer.
#[derive(Debug)]
pub(super) struct ProposalTask {
    intent: Intent,
    phase: Phase,
    wake_at: Duration,
    changes: Changes,
    /// The dot of the value that this request wrote, if the value expired before it was confirmed. The task
    /// then confirms the write by proposing a delete.
    expired: Option<Dot>,
    /// The next prepare needs a ballot above this one.
    highest: Ballot,
    failures: u32,
    /// Why the last round failed.
    rejection: Rejection,
    /// The number of replicas that granted the last round. 0 until a round has shown that the lead is
    /// current.
    acks: u32,
}

#[derive(Debug)]
enum Phase {
    /// The task waits for earlier proposals of its group to end, or backs off after a failure.
    Idle,
    Preparing(Box<Round>, Ballot),
    Accepting(Box<Acceptance>),
    /// The request is answered. The task holds back other proposals of its group, so that the client can
    /// retry first.
    KeepingTurn,
}

/// The state of an accept round.
#[derive(Debug)]
struct Acceptance {
    round: Round,
    lead: Lead,
    writes: Writes,
    /// Whether the first entry of `writes` carries the request's changes.
    has_changes: bool,
    /// Whether this node's store has the writes. The other replicas get them only after that.
    is_stored: bool,
}

/// The progress of the request's changes. The dot is the first one of the write to the key or, for several
/// keys, the write to the journal.
#[derive(Debug)]
enum Changes {
    Unproposed,
    Proposed(Slice, Dot),
    Chosen(Dot),
}

impl ProposalTask {
    pub(super) fn begin(intent: Intent, env: &mut TaskEnv<'_, '_>) -> ProposalTask {
        env.shared.proposer.enter(env.id, &intent, origin_of(env));
        ProposalTask {
            wake_at: intent.deadline,
            intent,
            phase: Phase::Idle,
            changes: Changes::Unproposed,
            expired: None,
            highest: Ballot::default(),
            failures: 0,
            rejection: Rejection::Overloaded,
            acks: 0,
        }
    }

    /// A new round, if there is time left and this node can still propose.
    fn new_round(&self, env: &TaskEnv<'_, '_>) -> Result<Round, Rejection> {
        if env.now() >= self.intent.deadline {
            return Err(self.rejection.clone());
        }
        let round = Round::new(&self.intent, env)?;
        if env.may_create_versions && round.voters.contains(&env.me()) {
            Ok(round)
        } else {
            Err(cannot_propose())
        }
    }

    fn wait_for_round(&mut self, env: &TaskEnv<'_, '_>) -> Progress {
        // The only voter has nobody else to ask. A new round would wait for the same disk, and might find a
        // delete swept away.
        let is_alone =
            matches!(&self.phase, Phase::Accepting(acceptance) if acceptance.round.voters == [env.me()]);
        self.wake_at =
            if is_alone { self.intent.deadline } else { env.now() + ROUND_TIMEOUT * (1 + self.failures) };
        Progress::Waiting
    }

    fn prepare(&mut self, keys: Vec<Slice>, env: &mut TaskEnv<'_, '_>) -> Progress {
        let mut round = match self.new_round(env) {
            Ok(round) => round,
            Err(rejection) => return self.give_up(rejection, env),
        };
        self.highest = Ballot::at(env.out.write_millis()).max(self.highest.next());
        round.prepare(self.highest, keys, env);
        self.phase = Phase::Preparing(Box::new(round), self.highest);
        self.wait_for_round(env)
    }

    /// Continues if a majority granted the round. Otherwise prepares again, or gives up.
    fn end_round(&mut self, env: &mut TaskEnv<'_, '_>) -> Progress {
        let (mut round, lead) = match std::mem::replace(&mut self.phase, Phase::Idle) {
            Phase::Preparing(round, ballot) => {
                let lead = round.lead(ballot, env.me(), env.now());
                (*round, lead)
            }
            Phase::Accepting(acceptance) => {
                let Acceptance { round, mut lead, writes, .. } = *acceptance;
                lead.on_chosen(&self.intent.group, writes);
                (round, lead)
            }
            Phase::Idle | Phase::KeepingTurn => return Progress::Waiting,
        };
        round.close(env);
        self.highest = self.highest.max(lead.ballot).max(round.outvoted);
        if round.is_granted(env.me()) {
            if !round.is_early {
                self.acks = round.quota.have(&round.granted) as u32;
            }
            return self.advance(lead, env);
        }
        if round.is_early {
            return self.prepare(self.intent.keys_to_read(), env);
        }
        (self.rejection, self.failures) = (round.rejection(), self.failures + 1);
        if matches!(self.rejection, Rejection::Invalid(_)) {
            return self.give_up(self.rejection.clone(), env);
        }
        if self.failures == 1 {
            return self.prepare(self.intent.keys_to_read(), env);
        }
        // Back off for a random time, so that two proposers do not interrupt each other for ever.
        let random = (env.me().0 ^ self.highest.0).wrapping_mul(0x9e37_79b9_7f4a_7c15) >> 32;
        self.wake_at = env.now() + Duration::from_micros(1 + random % (1000 << self.failures.min(7)));
        Progress::Waiting
    }

    /// Starts the next round under `lead`, or answers the request if no round is left.
    fn advance(&mut self, lead: Lead, env: &mut TaskEnv<'_, '_>) -> Progress {
        self.highest = self.highest.max(lead.ballot);
        if lead.epoch != env.view.epoch && protected!(env.config, VoteEpochs) {
            return self.prepare(self.intent.keys_to_read(), env);
        }
        if let Changes::Proposed(key, dot) = &self.changes {
            if lead.held(key).is_none_or(|held| held.first_dot() != *dot) {
                let why = "another replica took over the key meanwhile".to_owned();
                return self.answer(Response::Unknown { acks: 1, why }, env);
            }
            if lead.get(key).is_some_and(|register| register.is_chosen) {
                self.changes = Changes::Chosen(*dot);
            }
        }
        let may_propose = matches!(self.changes, Changes::Unproposed);
        match lead.next_round(&self.intent, may_propose, env.out.now.wall_millis) {
            Err(rejection) => self.give_up(rejection, env),
            Ok(NextRound::Prepare(keys)) => self.prepare(keys, env),
            Ok(NextRound::Propose(writes)) => self.accept(lead, writes, true, env),
            Ok(NextRound::Confirm(writes)) => {
                let first = &writes[0];
                let has_changes = matches!(&self.changes, Changes::Proposed(key, _) if *key == first.key);
                if has_changes && first.change == Change::Delete {
                    let value = lead.held(&first.key).filter(|held| !held.is_tombstone());
                    self.expired = self.expired.or(value.map(Sibling::first_dot));
                }
                self.accept(lead, writes, has_changes, env)
            }
            Ok(NextRound::Complete(writes)) => self.accept(lead, writes, false, env),
            // The lead may predate this request, and another replica may have written since. So prepare again
            // before answering.
            Ok(NextRound::None) if self.acks == 0 => self.prepare(self.intent.keys_to_read(), env),
            Ok(NextRound::None) => self.finish(lead, env),
        }
    }

    /// Asks this node's store to accept writes.
    fn accept(
        &mut self,
        lead: Lead,
        writes: Writes,
        has_changes: bool,
        env: &mut TaskEnv<'_, '_>,
    ) -> Progress {
        let mut round = match self.new_round(env) {
            Ok(round) => round,
            Err(rejection) => return self.give_up(rejection, env),
        };
        let expected = Some(writes.iter().map(|write| lead.get(&write.key)?.own).collect());
        round.ask(env.me(), Vote::Accept { ballot: lead.ballot, writes: writes.clone(), expected }, env);
        self.phase =
            Phase::Accepting(Box::new(Acceptance { round, lead, writes, has_changes, is_stored: false }));
        self.wake_at = self.intent.deadline;
        Progress::Waiting
    }

    /// Sends the writes that this node's store has accepted to the other replicas.
    fn ask_others(&mut self, env: &mut TaskEnv<'_, '_>) -> Progress {
        let Phase::Accepting(acceptance) = &mut self.phase else { return Progress::Waiting };
        let Acceptance { round, lead, writes, has_changes, is_stored } = &mut **acceptance;
        let (keyspace, group, ballot, me) =
            (self.intent.keyspace(), &self.intent.group, lead.ballot, env.me());
        *is_stored = true;
        if *has_changes {
            let first = &writes[0];
            let dot = first.origin.unwrap_or_else(|| ballot.dot(group.hash(), 0, &first.key));
            self.changes = Changes::Proposed(first.key.clone(), dot);
        }
        let replicas = env.view.replicas(keyspace, group.key()).into_all();
        for node in replicas
            .into_iter()
            .chain(env.view.next_replicas(keyspace, group.key()))
            .filter(|node| *node != me)
        {
            if round.voters.contains(&node) {
                round.ask(node, Vote::Accept { ballot, writes: writes.clone(), expected: None }, env)
            } else {
                copy_to(node, &self.intent, ballot, writes, env)
            }
        }
        self.wait_for_round(env)
    }

    /// Answers once nothing is left to write.
    fn finish(&mut self, lead: Lead, env: &mut TaskEnv<'_, '_>) -> Progress {
        let response = match self.changes {
            Changes::Chosen(dot) => self.written(dot),
            _ => {
                let held = self.intent.keys.iter().map(|key| lead.held(&key.key));
                self.intent.unchanged(held, self.acks)
            }
        };
        env.shared.proposer.keep_lead(&self.intent, lead);
        match (&self.intent.request.operation, &response) {
            (&Operation::Atomic { losses, .. }, Response::Scanned { .. }) if losses > 0 => {
                env.shared.proposer.keep_turn(&self.intent, origin_of(env));
                env.respond(response);
                (self.phase, self.wake_at) =
                    (Phase::KeepingTurn, env.now() + KEPT_TURN * u32::from(losses).pow(2));
                Progress::Waiting
            }
            _ => self.answer(response, env),
        }
    }

    /// Builds the response for changes that were chosen under `dot`. If the value expired and was deleted,
    /// the context names the value, not the delete. Otherwise a compare-and-set with that context would
    /// succeed, as if the key still held the value.
    fn written(&self, dot: Dot) -> Response {
        self.intent.written(self.expired.unwrap_or(dot), self.acks)
    }

    /// Answers without further rounds. The next request for the group completes any unfinished writes.
    fn give_up(&mut self, rejection: Rejection, env: &mut TaskEnv<'_, '_>) -> Progress {
        let response = match self.changes {
            Changes::Unproposed => Response::Rejected(rejection),
            // Changes of several keys may still be only in the journal. Scans and backups do not read
            // journals, so only a single-key change is acknowledged here.
            Changes::Chosen(dot) if self.intent.keys.len() == 1 => self.written(dot),
            Changes::Proposed(..) | Changes::Chosen(_) => {
                Response::Unknown { acks: 1, why: "no majority voted for it in time".to_owned() }
            }
        };
        self.answer(response, env)
    }

    fn answer(&self, response: Response, env: &mut TaskEnv<'_, '_>) -> Progress {
        env.respond(response);
        self.leave(env)
    }

    fn leave(&self, env: &mut TaskEnv<'_, '_>) -> Progress {
        env.shared.proposer.leave(env.id, &self.intent);
        Progress::Done
    }
}

impl Task for ProposalTask {
    fn next_timer(&self) -> Duration {
        self.wake_at.min(self.intent.deadline)
    }

    fn on_reply(&mut self, node: NodeId, reply: Reply, env: &mut TaskEnv<'_, '_>) -> Progress {
        let round = match &mut self.phase {
            Phase::Accepting(_) if matches!(reply, Reply::Accepted) => return self.ask_others(env),
            Phase::Accepting(acceptance) => &mut acceptance.round,
            Phase::Preparing(round, _) => round,
            Phase::Idle | Phase::KeepingTurn => return Progress::Waiting,
        };
        round.on_reply(node, reply, env);
        let is_granted = round.is_granted(env.me());
        // Only a prepare needs to learn whether earlier values are chosen, and not even a prepare does for a
        // single-key write.
        let needs_votes = !(round.keys.is_empty() || self.intent.is_write() && self.intent.keys.len() == 1);
        if !round.may_succeed(env.me())
            || !round.is_waiting()
            || is_granted && (!needs_votes || round.is_unanimous())
        {
            return self.end_round(env);
        }
        // If a replica refused the ballot, wait only briefly for the others. A retry with a higher ballot is
        // probably faster.
        if is_granted || round.outvoted > Ballot::default() {
            self.wake_at = self.wake_at.min(env.now() + GRACE * (1 + self.failures));
        }
        Progress::Waiting
    }

    fn on_timer(&mut self, env: &mut TaskEnv<'_, '_>) -> Progress {
        match &self.phase {
            Phase::KeepingTurn => self.leave(env),
            Phase::Idle => self.prepare(self.intent.keys_to_read(), env),
            Phase::Accepting(acceptance) if acceptance.has_changes && !acceptance.is_stored => {
                let why = "the store of the replica that had the write did not answer in time".to_owned();
                self.answer(Response::Unknown { acks: 0, why }, env)
            }
            Phase::Preparing(..) | Phase::Accepting(_) => self.end_round(env),
        }
    }

    fn on_turn(&mut self, env: &mut TaskEnv<'_, '_>) -> Progress {
        let lead = env.shared.proposer.take_lead(&self.intent, env.now());
        if let Some((from, promise)) = env.shared.proposer.early.take(&self.intent)
            && let ballot = promise.ballot
            && lead.as_ref().is_none_or(|lead| lead.ballot < ballot)
            && let Some(round) =
                self.new_round(env).ok().and_then(|round| round.prepare_early(from, promise, env))
        {
            self.phase = Phase::Preparing(Box::new(round), ballot);
            return self.wait_for_round(env);
        }
        match lead {
            Some(lead) => self.advance(lead, env),
            None => self.prepare(self.intent.keys_to_read(), env),
        }
    }
}

/// Sends a ballot's writes to `node`, which stores the keys but cannot vote. Stores hints instead if `node`
/// is unreachable.
fn copy_to(node: NodeId, intent: &Intent, ballot: Ballot, writes: &Writes, env: &mut TaskEnv<'_, '_>) {
    let (view, keyspace) = (env.view, intent.keyspace());
    let Some(address) = view.address(node) else { return };
    for (index, write) in writes.iter().enumerate() {
        let (key, sibling) = (&write.key, write.sibling(ballot, intent.group.hash(), index));
        let set = SiblingSet::from_parts(VectorClock::new(), vec![sibling]);
        if view.is_reachable(node) {
            // Nothing waits for the answer. If the message is lost, anti-entropy delivers the write.
            let question = env.out.question(Component::Coordinator);
            env.out.send(address, Message::known(question, keyspace, key.clone(), set, false));
        } else {
            env.handoff.store_hint(node, keyspace, key, &set, env.config, env.out);
        }
    }
}

fn origin_of(env: &TaskEnv<'_, '_>) -> Origin {
    match &*env.requester {
        Some(Requester::Peer { address, .. }) => Some(address.clone()),
        _ => None,
    }
}
