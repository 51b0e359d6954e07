//! Leader election: decides which member creates the cluster states.
//!
//! One member *leads*: it creates one state after the other. At first this is the founder. The leader may be
//! unable to make a requested change, for example because it is down or has lost its directory. Then another
//! member, the *candidate*, claims the lead:
//!
//! ```text
//!   candidate ── claim of epoch E ────────────► all members: promise to accept no state from before E
//!   candidate ◄── promises, with their states ──┘
//!        └── a majority has promised: the newest of these states, with the candidate as leader, becomes epoch E
//! ```
//! This is Paxos for a single value, with the epoch as ballot number. The state is small, changes rarely and
//! is always sent whole. So a Raft-style log of changes would only add snapshots and a second way to catch
//! up. User data needs no such log either, because each key is an independent value. With Raft, each
//! partition would need a log in addition to the engine's, and every write would go to both logs. Each
//! partition would also need snapshots and a leader. With the Paxos of [`consensus`](crate::consensus), an
//! accepted value is an ordinary record, so repair and the movement of data apply to it as they are. That is
//! why Esker uses no Raft library, such as the crate `raft`.
//!
//! **No committed state is lost.** A state is committed once a majority has stored it, and only then does the
//! leader create the next state. That majority shares a member with any majority that promises a later claim.
//! The shared member stored the state before it promised, because afterwards it would have rejected the
//! state. So its promise carries the state to the candidate. The set of voters changes by one member at a
//! time, so the majorities of successive states overlap too.
//!
//! **No epoch has two states.** A *term* is a range of epochs, and a claim is always for the first epoch E of
//! a term. A member promises E to only one candidate, so a single member creates all epochs of a term. A
//! leader that has restarted needs a new term: a rollback of its disk may have taken its last epochs, before
//! any other member could notice. Only the sole member of a cluster keeps its term, since it has told nobody.
//!
//! **A member with a lost or restored directory** may have forgotten promises. It makes no new ones until all
//! other members have sent it their promises and states, or an operator accepts the loss. The answers reveal
//! every claim, because each candidate first promises its own claim. Until then it stores states, but counts
//! towards no majority that commits one.
//!
//! Before the ring is sealed there is no data yet, and only the founder leads.

use super::kept::{Decisions, Promise};
use super::other_states::OtherStates;
use super::state_change::StateChange;
use super::{Formation, RETRY_INTERVAL};
use crate::event::Notice;
use crate::id::{Address, NodeId};
use crate::membership::{MemberInfo, Vote};
use crate::message::{Message, WantedChange};
use crate::outbox::Outbox;
use crate::random::Random;
use crate::request::majority;
use crate::state::{ClusterState, MemberRecord};
use crate::tree::CollectTree;
use std::collections::BTreeSet;
use std::time::Duration;

/// The number of epochs of a term.
pub(super) const TERM: u64 = 1024;

/// A claim is abandoned if it has not succeeded after this time. The next claim begins after a random pause
/// of up to the same length.
const CLAIM_PATIENCE: Duration = Duration::from_secs(2);

/// What this node has promised, and its own claim.
#[derive(Debug, Default)]
pub(super) struct Leadership {
    pub(super) promise: Promise,
    /// The durable copy of `promise`.
    stored: Promise,
    /// How often this node has found out that its store may have forgotten promises.
    pub(super) losses: u32,
    /// The candidate that received this node's last promise, if the promise was made since this node started.
    promised_to: Option<NodeId>,
    /// The member that handles changes of the cluster: the leader, or the member that should replace it.
    /// `None` before the first tick.
    acting: Option<NodeId>,
    /// Whether this process has created the current state, and so knows all epochs of its term.
    pub(super) has_term: bool,
    claim: Option<Claim>,
    /// The highest epoch that another member is known to have promised or stored.
    highest: u64,
    /// When the next claim may begin, or when to resend the current claim.
    try_at: Duration,
    /// Since when a live member, possibly this node, has been rejecting the leader's states because of a
    /// promise to another candidate.
    rejected_since: Option<Duration>,
    /// Evidence that this node was removed: the newest epoch that does not list it as a member, and the
    /// voters that sent that state.
    removal: (u64, BTreeSet<NodeId>),
    /// Whether an operator has accepted the loss of promises. If so, this node does not wait to hear from
    /// members that are down.
    pub(super) accepts_loss: bool,
    /// The members that have reported their promises to this node, after it may have forgotten its own.
    pub(super) recalled: BTreeSet<NodeId>,
}

/// An attempt of this node to take the lead.
#[derive(Debug)]
struct Claim {
    epoch: u64,
    since: Duration,
    granted: BTreeSet<NodeId>,
    answered: BTreeSet<NodeId>,
    /// The newest state among those of this node and of the members that answered.
    newest: ClusterState,
}

/// Returns the first epoch of the next term (range of epochs with one leader). The result is never
/// `epoch + 1`, because a leader of 0.1.0 knew no terms, and may have stored that epoch without a claim.
fn next_term(epoch: u64) -> u64 {
    (epoch.saturating_add(1) / TERM + 1).saturating_mul(TERM)
}

/// Whether the state of epoch `later` includes all changes up to `epoch`. This holds only within one term
/// (range of epochs with one leader): a state from a later term may lack changes of the earlier term.
pub(crate) fn is_successor(epoch: u64, later: u64) -> bool {
    later >= epoch && later / TERM == epoch / TERM
}

impl Leadership {
    pub(super) fn new(is_forgetful: bool) -> Leadership {
        Leadership { promise: Promise { epoch: 0, is_forgetful }, ..Leadership::default() }
    }

    /// Records that the store may have forgotten promises and states.
    pub(super) fn forget(&mut self) {
        self.losses += 1;
        self.accepts_loss = false;
        self.has_term = false;
        self.promise.is_forgetful = true;
        self.promised_to = None;
        self.recalled.clear();
        self.claim = None;
    }
}

impl Formation {
    /// Restores the promise and the undecided keyspaces that were stored with the cluster state.
    pub(crate) fn set_decisions(&mut self, Decisions { promise, undecided }: Decisions) {
        let keyspaces = self.state.iter().flat_map(|state| state.keyspaces.iter().rev());
        self.undecided = keyspaces.take(usize::from(undecided)).map(|keyspace| keyspace.id).collect_tree();
        self.leadership.stored = promise;
        self.leadership.promise.epoch = promise.epoch;
        self.leadership.promise.is_forgetful |= promise.is_forgetful;
    }

    /// Records that an operator accepts losses. If this node may have forgotten promises, it then does not
    /// wait for the answers of members that are down.
    pub(crate) fn accept_loss(&mut self) {
        self.leadership.accepts_loss = true;
    }

    /// Returns the members whose promises this node still waits to hear. Empty unless this node may have
    /// forgotten its own promises.
    pub(crate) fn forgotten(&self) -> impl Iterator<Item = NodeId> + '_ {
        let Leadership { promise, recalled, accepts_loss, .. } = &self.leadership;
        let waits = promise.is_forgetful && !accepts_loss && self.is_sealed();
        let members = self.state.iter().filter(move |_| waits).flat_map(|state| &state.members);
        members.map(|member| member.id).filter(|node| !recalled.contains(node))
    }

    /// The highest epoch that this node has stored, promised or heard of.
    pub(super) fn highest_epoch(&self) -> u64 {
        self.epoch().max(self.leadership.promise.epoch).max(self.leadership.highest)
    }

    /// Returns this node's status as a voter on cluster states.
    pub(crate) fn vote(&self) -> Vote {
        match self.leadership.promise {
            _ if !self.is_sealed() => Vote::Follows,
            Promise { is_forgetful: true, .. } => Vote::Lost,
            promise if promise.epoch > self.epoch() => Vote::Promised,
            _ => Vote::Follows,
        }
    }

    /// Whether this node handles changes of the cluster: it leads, or should replace the leader before the
    /// next change.
    pub(super) fn acts(&self, me: NodeId) -> bool {
        let founder = self.state.as_ref().map(|state| state.founder);
        self.leadership.acting.or(founder) == Some(me)
    }

    /// Returns the address of the member that handles changes of the cluster. `None` if that member is this
    /// node.
    pub(super) fn acting_address(&self, me: NodeId) -> Option<Address> {
        let state = self.state.as_ref()?;
        let acting = self.leadership.acting.unwrap_or(state.founder);
        let member = state.members.iter().find(|member| member.id == acting && member.id != me)?;
        Some(Address::from(member.peer_address.as_str()))
    }

    /// Whether this node leads and may create the next epoch without a new claim. `vote` is this node's
    /// status as a voter.
    pub(super) fn leads(&self, me: NodeId, vote: Vote) -> bool {
        let Some(state) = self.state.as_ref().filter(|state| state.founder == me) else { return false };
        let begins_term = (state.epoch + 1).is_multiple_of(TERM);
        let has_term = (self.leadership.has_term || state.members.len() == 1) && !begins_term;
        state.ring.is_none() || self.address_changes.all_move() || (vote == Vote::Follows && has_term)
    }

    /// Whether this node may have forgotten promises, and has not stored that fact yet. Until the fact is
    /// stored, the node must not count as rebuilt. Otherwise it would no longer know of the loss after a
    /// restart.
    pub(crate) fn has_unstored_loss(&self) -> bool {
        self.leadership.promise.is_forgetful && !self.leadership.stored.is_forgetful
    }

    /// Handles a request to change the cluster. A node that does not lead sends its own requests to the
    /// leader, and drops requests from other nodes. Otherwise two nodes that each consider the other the
    /// leader would pass a request back and forth forever.
    pub(crate) fn on_wanted(&mut self, mut change: WantedChange, from: NodeId, out: &mut Outbox<'_>) {
        let me = out.sender.me;
        if !self.acts(me) {
            // Skip the leader's recorded address if this node itself runs there, because the request would
            // come straight back.
            let is_other = |leader: &Address| *leader != out.sender.reply_to;
            if let Some(leader) = self.acting_address(me).filter(|leader| from == me && is_other(leader)) {
                out.send(&leader, Message::Wanted(change));
            }
            return;
        }
        match &mut change {
            WantedChange::AllowMove(node) => return self.address_changes.allow(*node),
            WantedChange::Replace { member, address } if address.is_empty() => {
                *address = self.only_asking(out.now.monotonic).unwrap_or_default();
                if address.is_empty() {
                    let what =
                        format!("no single node asks to join, so none can replace the member {member}");
                    return out.notice(Notice::Warning(what));
                }
            }
            _ => {}
        }
        self.queue.push_back(StateChange::Wanted(change));
    }

    /// Handles another member's claim to lead from `epoch` on. With epoch 0, the member only asks what this
    /// node has promised.
    pub(crate) fn on_claim(
        &mut self,
        from: NodeId,
        reply_to: &Address,
        (epoch, theirs): (u64, Option<ClusterState>),
        out: &mut Outbox<'_>,
    ) {
        let Some(state) = &self.state else { return };
        let promise = self.leadership.promise;
        let newest = theirs.as_ref().filter(|theirs| theirs.epoch > state.epoch).unwrap_or(state);
        // A sender at another address than the recorded one may run on a copy of the member's directory. It
        // counts as the member only if the recorded address is silent.
        let is_member = |member: &MemberRecord| member.id == from && *member.peer_address == **reply_to;
        let has_moved = self.moved.iter().any(|(node, at)| *node == from && **at == **reply_to);
        let is_known = has_moved || newest.members.iter().any(is_member);
        let is_free = epoch > promise.epoch.max(state.epoch) && epoch.is_multiple_of(TERM);
        if is_free && is_known && self.is_sealed() && !promise.is_forgetful {
            let is_same = |change: &StateChange| matches!(change, StateChange::Promise { to: Some((node, _)), .. } if *node == from);
            if !self.is_pending(is_same) {
                let promise = Promise { epoch, ..promise };
                self.queue.push_back(StateChange::Promise { promise, to: Some((from, reply_to.clone())) });
            }
            return;
        }
        let granted = is_known && epoch == promise.epoch && self.leadership.promised_to == Some(from);
        self.answer_claim(reply_to, epoch, granted, out);
    }

    fn answer_claim(&self, to: &Address, epoch: u64, granted: bool, out: &mut Outbox<'_>) {
        let Some(state) = self.state.clone() else { return };
        let promised = self.leadership.promise.epoch;
        out.send(to, Message::ClaimAnswer { epoch, granted, promised, state: Box::new(state) });
    }

    /// Records that `node` has stored `state`, if that state does not list this node as a member.
    pub(crate) fn on_state_of(&mut self, node: NodeId, state: &ClusterState, me: NodeId) {
        let (epoch, holders) = &mut self.leadership.removal;
        if state.is_member(me) || state.epoch < *epoch || state.voters().all(|voter| voter != node) {
            return;
        }
        if std::mem::replace(epoch, state.epoch) < state.epoch {
            holders.clear();
        }
        holders.insert(node);
    }

    /// Whether this node's promise allows it to accept `state`. There is one exception for a removed node,
    /// whose claims no member follows: it accepts the state that removed it, once it knows that a majority
    /// has stored that state.
    pub(super) fn may_accept(&self, state: &ClusterState) -> bool {
        let (epoch, holders) = &self.leadership.removal;
        self.leadership.promise.epoch <= state.epoch
            || *epoch == state.epoch && holders.len() >= majority(state.voters().count())
    }

    /// Handles a member's answer to a claim. With epoch 0, the answer only reports what the member has
    /// promised.
    pub(crate) fn on_claim_answer(
        &mut self,
        from: NodeId,
        (epoch, granted, promised): (u64, bool, u64),
        state: ClusterState,
    ) {
        let Some(mine) = self.state.as_ref().filter(|mine| mine.cluster == state.cluster) else { return };
        let leadership = &mut self.leadership;
        leadership.highest = leadership.highest.max(promised).max(state.epoch);
        if epoch == 0 {
            // The answer counts only if the sender has the same epoch. Another epoch may have other members,
            // which must be asked too.
            if leadership.promise.is_forgetful && state.epoch == mine.epoch {
                leadership.recalled.insert(from);
            }
            if state.epoch > mine.epoch {
                self.on_state(state);
            }
        } else if let Some(claim) = leadership.claim.as_mut().filter(|claim| claim.epoch == epoch) {
            claim.answered.insert(from);
            if granted {
                claim.granted.insert(from);
            }
            if state.epoch > claim.newest.epoch {
                claim.newest = state;
            }
        }
    }

    /// Drives leader election: recovers forgotten promises, or claims the lead if this node should have it.
    pub(super) fn tick_leadership(&mut self, me: NodeId, known: &OtherStates, out: &mut Outbox<'_>) {
        self.leadership.acting = known.acting;
        if !self.acts(me) {
            // Drop the changes that only a leader can make. Their requesters will ask again, or ask the new
            // leader.
            self.queue.retain(|change| !change.creates_epoch());
            self.leadership.claim = None;
        }
        if !self.is_sealed() {
            return;
        }
        if self.leadership.promise.is_forgetful {
            self.recall(me, known, out);
        } else if self.acts(me) {
            self.tick_claim(me, known, out);
        }
    }

    /// Asks all other members for their promises and states. Once all have answered, this node can make
    /// promises again.
    fn recall(&mut self, me: NodeId, known: &OtherStates, out: &mut Outbox<'_>) {
        let Some(state) = &self.state else { return };
        let is_storing = self.is_pending(|change| matches!(change, StateChange::Promise { .. }));
        if self.has_unstored_loss() && !is_storing {
            let promise = self.leadership.promise;
            self.queue.push_back(StateChange::Promise { promise, to: None });
        }
        let Leadership { recalled, accepts_loss, .. } = &self.leadership;
        let is_missing = |node: &NodeId| {
            *node != me && !recalled.contains(node) && !(*accepts_loss && known.down.contains(node))
        };
        let missing: BTreeSet<NodeId> = state.members.iter().map(|m| m.id).filter(is_missing).collect_tree();
        if missing.is_empty() {
            if !is_storing {
                let epoch = self.leadership.promise.epoch.max(self.leadership.highest);
                let promise = Promise { epoch, is_forgetful: false };
                self.queue.push_back(StateChange::Promise { promise, to: None });
            }
        } else if out.now.monotonic >= self.leadership.try_at {
            self.leadership.try_at = out.now.monotonic + RETRY_INTERVAL;
            ask(state, &missing, known, 0, out);
            // Ask members that have moved at their new addresses. Waiting until these are recorded could
            // deadlock, because recording them may need this node's promise.
            for (_, address) in self.moved.iter().filter(|(node, _)| missing.contains(node)) {
                out.send(&Address::from(address.as_str()), Message::Claim { epoch: 0, state: None });
            }
            // This node may have promised a claim that failed, and then rejects the current leader's states.
            // To resolve this, ask the other members for the same promise. That makes the leader begin a
            // later term.
            let promised = self.leadership.promise.epoch;
            let since = &mut self.leadership.rejected_since;
            if !known.has_later || promised <= state.epoch {
                *since = None;
            } else if out.now.monotonic >= *since.get_or_insert(out.now.monotonic) + 2 * CLAIM_PATIENCE {
                ask(state, &missing, known, promised, out);
            }
        }
    }

    /// Continues the current claim to lead, or begins a claim if this node cannot make a requested change
    /// without one.
    fn tick_claim(&mut self, me: NodeId, known: &OtherStates, out: &mut Outbox<'_>) {
        let Some(state) = &self.state else { return };
        let now = out.now.monotonic;
        // The claim is over if the state has reached its epoch: either this claim succeeded, or another
        // member's later claim did.
        self.leadership.claim.take_if(|claim| claim.epoch <= state.epoch);
        if let Some(claim) = &self.leadership.claim {
            if claim.newest.epoch >= claim.epoch {
                // Another member leads a later term.
                let newest = claim.newest.clone();
                self.leadership.claim = None;
                self.on_state(newest);
            } else if claim.is_won(known, now) && claim.epoch >= self.leadership.promise.epoch {
                // If this node has promised a later claim meanwhile, its own claim must not win. The next
                // branch abandons that claim once it times out.
                let state = ClusterState { founder: me, epoch: claim.epoch, ..claim.newest.clone() };
                if !self.is_pending(|change| matches!(change, StateChange::Lead(_))) {
                    self.queue.push_front(StateChange::Lead(Box::new(state)));
                }
            } else if now >= claim.since + CLAIM_PATIENCE {
                let pause = Random::new(self.seed ^ claim.epoch).below(CLAIM_PATIENCE.as_millis() as u64);
                self.leadership.try_at = now + Duration::from_millis(pause);
                self.leadership.claim = None;
            } else if now >= self.leadership.try_at && claim.answered.contains(&me) {
                self.leadership.try_at = now + RETRY_INTERVAL;
                let newest = &claim.newest;
                let silent = newest.voters().filter(|node| !claim.answered.contains(node)).collect_tree();
                ask(newest, &silent, known, claim.epoch, out);
            }
            return;
        }
        // A member that promised a failed claim rejects the current leader's states. A new claim resolves
        // that.
        let is_waiting = known.is_rejected || known.vote == Vote::Promised;
        if !is_waiting {
            self.leadership.rejected_since = None;
        }
        let is_rejected =
            is_waiting && now >= *self.leadership.rejected_since.get_or_insert(now) + CLAIM_PATIENCE;
        let is_blocked = !self.leads(me, known.vote) && self.queue.iter().any(StateChange::creates_epoch);
        let is_moving = self.is_moving(me);
        let voters = known.promising.len() + usize::from(is_moving && !known.promising.contains(&me));
        let may_claim = voters >= majority(state.voters().count())
            && (!known.address_mismatch || is_moving)
            && now >= self.leadership.try_at;
        if (is_rejected || is_blocked) && may_claim {
            let epoch = next_term(self.highest_epoch());
            let (granted, answered) = (BTreeSet::new(), BTreeSet::new());
            let claim = Claim { epoch, since: now, granted, answered, newest: state.clone() };
            self.leadership.claim = Some(claim);
            let (promise, to) =
                (Promise { epoch, is_forgetful: false }, Some((me, out.sender.reply_to.clone())));
            self.queue.push_front(StateChange::Promise { promise, to });
        }
    }

    /// Returns the promise to store together with `change`.
    pub(super) fn promise_after(&self, change: &StateChange, mine: &MemberInfo) -> Promise {
        let promise = self.leadership.promise;
        // A new member has promised nothing yet, and any promise in its directory may belong to another
        // cluster. But a member that got its old identity back may have made promises and forgotten them.
        let is_new = self.assigned == Some((mine.id, mine.generation));
        match change {
            StateChange::Promise { promise, .. } => *promise,
            StateChange::Adopt { joined: true, .. } => Promise { epoch: 0, is_forgetful: !is_new },
            StateChange::SkipEpoch => Promise { is_forgetful: false, ..promise },
            _ => promise,
        }
    }

    /// Records that `promise` is durable. `losses` is the number of [losses](Leadership::forget) at the time
    /// the write began.
    pub(super) fn on_promise_stored(&mut self, promise: Promise, losses: u32) {
        let leadership = &mut self.leadership;
        leadership.stored = promise;
        let is_forgetful = promise.is_forgetful || losses < leadership.losses;
        leadership.promise = Promise { is_forgetful, ..promise };
    }

    /// Tells a candidate that this node has promised its claim.
    pub(super) fn grant(&mut self, node: NodeId, address: &Address, me: NodeId, out: &mut Outbox<'_>) {
        let Leadership { promise, claim, promised_to, .. } = &mut self.leadership;
        if promise.is_forgetful {
            return;
        }
        *promised_to = Some(node);
        if node != me {
            self.answer_claim(address, self.leadership.promise.epoch, true, out);
        } else if let Some(claim) = claim.as_mut().filter(|claim| claim.epoch == promise.epoch) {
            claim.granted.insert(me);
            claim.answered.insert(me);
            // This node may have stored a state since the claim began.
            if let Some(mine) = self.state.as_ref().filter(|mine| mine.epoch > claim.newest.epoch) {
                claim.newest = mine.clone();
            }
        }
    }
}

impl Claim {
    /// Whether the claim has succeeded: a majority has promised, and all live members have answered. Answers
    /// beyond the majority matter, because a minority may already use a change that no other member has
    /// stored. But the candidate waits only briefly for those answers.
    fn is_won(&self, known: &OtherStates, now: Duration) -> bool {
        let granted = self.newest.voters().filter(|node| self.granted.contains(node)).count();
        let has_all = known.promising.is_subset(&self.answered);
        granted >= majority(self.newest.voters().count())
            && (has_all || now >= self.since + CLAIM_PATIENCE / 2)
    }
}

/// Sends a claim for `epoch` to `nodes`. Skips nodes whose release does not support claims, because they
/// would close the connection. With epoch 0, the message only asks what each node has promised.
fn ask(
    state: &ClusterState,
    nodes: &BTreeSet<NodeId>,
    known: &OtherStates,
    epoch: u64,
    out: &mut Outbox<'_>,
) {
    for member in state.members.iter().filter(|member| nodes.contains(&member.id)) {
        let claim = Message::Claim { epoch, state: (epoch > 0).then(|| Box::new(state.clone())) };
        let recorded = Address::from(member.peer_address.as_str());
        out.send(known.new_addresses.get(&member.id).unwrap_or(&recorded), claim);
    }
}
