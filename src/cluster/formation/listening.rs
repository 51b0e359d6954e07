//! [`Listening`]: a node that is the only voter of its state makes sure that it still is.
//!
//! Its directory may be a copy from before the cluster grew, and a snapshot of the whole disk shows no sign
//! of that. So after each start it listens for the members, which try its address all the time, and asks the
//! nodes in `join`. Meanwhile it serves no request and creates no epoch.
//!
//! | the node | listens |
//! |---|---|
//! | always | for `found_after` |
//! | with a `join` | until those nodes answer or refuse connections, at most for `settle_after` |
//! | with a `join`, on a directory that is known to be a copy | until those nodes answer |
//! | once it has heard of a later state | until it has stored or refused that state |

use super::Formation;
use super::other_states::OtherStates;
use super::state_change::StateChange;
use crate::config::NodeConfig;
use crate::id::Address;
use crate::membership::MemberInfo;
use crate::message::Message;
use crate::outbox::Outbox;
use crate::store::Identity;
use crate::tree::CollectTree;
use std::collections::BTreeSet;
use std::time::Duration;

/// How often the node asks, and checks whether it may go on.
const ASK_EVERY: Duration = Duration::from_millis(50);

/// What a sole voter waits for.
#[derive(Debug, Default)]
pub(super) struct Listening {
    since: Duration,
    /// The addresses in `join` that have not answered.
    unanswered: BTreeSet<Address>,
    /// Whether the directory is known to be a copy, or repaired.
    is_copy: bool,
    /// The last node that had a later state.
    ahead: Option<Address>,
    ask_at: Duration,
}

impl Listening {
    fn is_over(&self, config: &NodeConfig, unreachable: &BTreeSet<Address>, now: Duration) -> bool {
        let is_hopeless = now >= self.since + config.settle_after || self.unanswered.is_subset(unreachable);
        let has_asked = self.unanswered.is_empty() || is_hopeless && !self.is_copy;
        self.ahead.is_none() && has_asked && now >= self.since + config.found_after
    }

    /// A message for the operator.
    pub(super) fn reason(&self) -> String {
        if let Some(address) = &self.ahead {
            return format!(
                "this node fetches the state of its cluster from {address}, which has a later one"
            );
        }
        if !self.is_copy || self.unanswered.is_empty() {
            return "this node was alone, and listens whether its cluster has grown since".to_owned();
        }
        let addresses: Vec<&str> = self.unanswered.iter().map(|address| &**address).collect();
        format!(
            "this node's directory is a copy from when it was alone, and the nodes in `join` may have newer data: \
             start {}. If this node is still alone, start it without `join`",
            addresses.join(" and ")
        )
    }
}

impl Formation {
    /// Begins to listen, if the node starts as the only voter.
    pub(crate) fn listen_if_alone(&mut self, identity: &Identity, config: &NodeConfig, now: Duration) {
        if !self.state.as_ref().is_some_and(|state| state.has_sole_voter(identity.node)) {
            return;
        }
        let others = config.join.iter().filter(|address| **address != config.peer_address);
        let unanswered = others.map(|address| Address::from(address.as_str())).collect_tree();
        let listening =
            Listening { since: now, unanswered, is_copy: !identity.ready, ..Listening::default() };
        self.listening = (!listening.is_over(config, &BTreeSet::new(), now)).then_some(listening);
    }

    /// Whether the node must not act on its state.
    pub(crate) fn is_listening(&self) -> bool {
        self.listening.is_some()
    }

    /// When a node that listens needs its next tick.
    pub(crate) fn listening_timer(&self) -> Option<Duration> {
        self.listening.as_ref().map(|listening| listening.ask_at)
    }

    /// Records that the node at `address` has no later state of this cluster.
    pub(crate) fn on_not_ahead(&mut self, address: &Address) {
        if let Some(listening) = &mut self.listening {
            listening.unanswered.remove(address);
        }
    }

    /// Records that the node at `address` has a later state than this sole voter.
    pub(crate) fn on_ahead(&mut self, address: &Address) {
        self.listening.get_or_insert_default().ahead = Some(address.clone());
    }

    /// Records that the state of `epoch` at `address` does not descend from this node's. The node waits for
    /// it no longer.
    pub(crate) fn on_rival(&mut self, address: &Address, epoch: u64) {
        self.rivals.insert(address.clone(), epoch);
        if let Some(listening) = &mut self.listening {
            listening.unanswered.remove(address);
            listening.ahead.take_if(|ahead| ahead == address);
        }
    }

    /// Whether this node has refused the state of `epoch` at `address`.
    pub(crate) fn has_refused(&self, address: &Address, epoch: u64) -> bool {
        self.rivals.get(address) == Some(&epoch)
    }

    /// Whether a state is being stored.
    pub(crate) fn is_storing(&self) -> bool {
        self.pending.is_some()
    }

    /// Takes the place of [`tick`](Formation::tick) while the node listens. `unreachable` are the addresses
    /// that refuse connections.
    pub(crate) fn tick_listening(
        &mut self,
        mine: &MemberInfo,
        config: &NodeConfig,
        unreachable: &BTreeSet<Address>,
        out: &mut Outbox<'_>,
    ) {
        let now = out.now.monotonic;
        self.listening.take_if(|listening| listening.is_over(config, unreachable, now));
        let Some(listening) = &mut self.listening else { return };
        if now >= listening.ask_at {
            listening.ask_at = now + ASK_EVERY;
            for address in listening.unanswered.iter().chain(&listening.ahead) {
                out.send(address, Message::StateWanted);
            }
        }
        let adoption = self.queue.iter().position(|change| matches!(change, StateChange::Adopt { .. }));
        if self.pending.is_none()
            && let Some(change) = adoption.and_then(|at| self.queue.remove(at))
        {
            self.store_change(change, mine, config, &OtherStates::default(), out);
        }
    }
}
