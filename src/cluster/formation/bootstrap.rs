//! [`Bootstrap`]: how a node without a cluster finds one, or starts one.
//!
//! If every node has the same `join` list and is in it itself, no node is the obvious founder. The node with
//! the smallest address then starts the cluster, once all the others have asked it to let them join. Only a
//! node without a cluster sends such a request. So the requests prove that no node in the list already
//! belongs to a cluster.
//!
//! A node that knows no other address has no such proof. It may be a founder that has lost its directory, so
//! it listens for a moment first. The members of its cluster claim its address as soon as they can connect to
//! it.
//!
//! A node that was ever a member of a cluster with others starts none. And no node joins a cluster while
//! another one, which has data, answers too: the first may have begun by mistake a moment ago, on a disk that
//! was lost.

use super::state_change::StateChange;
use super::{Formation, REQUEST_EXPIRY, RETRY_INTERVAL};
use crate::config::NodeConfig;
use crate::id::Address;
use crate::membership::MemberInfo;
use crate::message::{JoinAnswer, Message};
use crate::outbox::Outbox;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

/// How long a node waits for all addresses in `join` to answer, before it joins a cluster that lacks some of
/// them.
const ANSWER_PATIENCE: Duration = Duration::from_secs(1);

/// How long a node waits for a cluster before it first logs the missing nodes, and the interval between later
/// log messages.
const FIRST_LOG_AFTER: Duration = Duration::from_secs(5);
const LOG_INTERVAL: Duration = Duration::from_secs(60);

/// The largest number of nodes to remember.
const MAX_NODES: usize = 1024;

/// Nodes that belong to no cluster yet.
#[derive(Debug, Default)]
pub(super) struct Bootstrap {
    /// The nodes that asked this one to let them join, by address, with the time of their last request.
    asked: BTreeMap<String, Duration>,
    since: Option<Duration>,
    say_at: Duration,
    /// Whether this node was a member of a cluster with others.
    was_member: bool,
    /// Until when a node that knows no other address listens for a claim.
    listens_until: Option<Duration>,
    /// The address of a node that takes this one for a member. It is asked like those in `join`.
    inviter: Option<String>,
    /// The clusters with data that have answered: when, from which address, and what they wait for.
    answers: BTreeMap<u128, (Duration, Address, String)>,
}

impl Formation {
    /// Starts a new cluster if this node should, and otherwise asks to join one.
    pub(super) fn start_or_join(&mut self, mine: &MemberInfo, config: &NodeConfig, out: &mut Outbox<'_>) {
        if self.bootstrap.should_start_cluster(config, out.now.monotonic) {
            if self.bootstrap.addresses(config).next().is_none() {
                self.next_try =
                    *self.bootstrap.listens_until.get_or_insert(out.now.monotonic + config.found_after);
                if out.now.monotonic < self.next_try {
                    return;
                }
            }
            self.queue.push_back(StateChange::Found);
        } else if out.now.monotonic >= self.next_try {
            self.next_try = out.now.monotonic + RETRY_INTERVAL;
            self.bootstrap.since.get_or_insert(out.now.monotonic);
            for address in self.bootstrap.addresses(config) {
                out.send(&Address::from(address.as_str()), Message::Join(Box::new(mine.clone())));
            }
        }
    }

    /// Handles the leader's acceptance of this node. `unreachable` are the addresses that refuse connections.
    pub(crate) fn on_accepted(
        &mut self,
        answer: JoinAnswer,
        config: &NodeConfig,
        unreachable: &BTreeSet<Address>,
        now: Duration,
    ) {
        let bootstrap = &self.bootstrap;
        let is_settled = |address: &String| {
            answer.state.members.iter().any(|member| member.peer_address == *address)
                || bootstrap.also_waits(address, now)
                || unreachable.contains(address.as_str())
        };
        let has_waited = bootstrap.since.is_some_and(|since| now >= since + ANSWER_PATIENCE);
        let is_only = bootstrap.answers(now).all(|(cluster, ..)| cluster == answer.state.cluster);
        let has_one = bootstrap.addresses(config).nth(1).is_none();
        let is_sure = is_only && (has_one || has_waited || bootstrap.addresses(config).all(is_settled));
        if self.state.is_none() && self.assigned.is_none() && is_sure {
            self.assigned = Some((answer.you, answer.generation));
            self.queue.push_back(StateChange::Adopt { state: Box::new(answer.state), joined: true });
        }
    }

    /// Records that the node at `from`, of a cluster with data, has the request to join, and what it waits
    /// for.
    pub(crate) fn on_join_delayed(&mut self, cluster: u128, from: Address, why: String, now: Duration) {
        self.bootstrap.answers.retain(|_, (at, ..)| now.saturating_sub(*at) <= REQUEST_EXPIRY);
        self.bootstrap.answers.insert(cluster, (now, from, why));
    }

    /// Records that the node at `address` takes this one for a member of its cluster. A former member asks it
    /// to join. So does a node that was about to start a cluster alone.
    pub(crate) fn on_invited(&mut self, address: &str, config: &NodeConfig) {
        let knows_nobody = self.bootstrap.addresses(config).next().is_none();
        self.bootstrap.was_member |= knows_nobody;
        if self.bootstrap.was_member {
            self.bootstrap.inviter = Some(address.to_owned());
        }
    }

    /// Why this node belongs to no cluster yet, or does not act on its state.
    pub(crate) fn waiting_reason(
        &self,
        config: &NodeConfig,
        lost: &BTreeSet<Address>,
        now: Duration,
    ) -> Option<String> {
        match &self.listening {
            Some(listening) => Some(listening.reason()),
            None => self.state.is_none().then(|| self.bootstrap.missing_text(config, lost, now)),
        }
    }

    /// Whether to log now that the node waits to join a cluster.
    pub(crate) fn should_log_waiting(&mut self, now: Duration) -> bool {
        (self.state.is_none() || self.is_listening()) && self.bootstrap.should_log(now)
    }
}

impl Bootstrap {
    pub(super) fn new(was_member: bool) -> Bootstrap {
        Bootstrap { was_member, ..Bootstrap::default() }
    }

    /// The addresses to ask.
    fn addresses<'a>(&'a self, config: &'a NodeConfig) -> impl Iterator<Item = &'a String> {
        let inviter = self.inviter.iter().filter(|address| !config.join.contains(address));
        config.join.iter().chain(inviter).filter(|address| **address != config.peer_address)
    }

    fn answers(&self, now: Duration) -> impl Iterator<Item = (u128, &Address, &String)> {
        let recent =
            self.answers.iter().filter(move |(_, (at, ..))| now.saturating_sub(*at) <= REQUEST_EXPIRY);
        recent.map(|(cluster, (_, from, why))| (*cluster, from, why))
    }

    /// Records a request to join. Neither the sender nor this node belongs to a cluster yet.
    pub(super) fn record_request(&mut self, address: &str, now: Duration) {
        if self.asked.len() < MAX_NODES || self.asked.contains_key(address) {
            self.asked.insert(address.to_owned(), now);
        }
    }

    fn also_waits(&self, address: &str, now: Duration) -> bool {
        self.asked.get(address).is_some_and(|at| now.saturating_sub(*at) <= REQUEST_EXPIRY)
    }

    /// Whether this node should start the cluster: it has no `join`, or the smallest address while all others
    /// are waiting.
    fn should_start_cluster(&self, config: &NodeConfig, now: Duration) -> bool {
        let mine = &config.peer_address;
        !self.was_member
            && (config.join.is_empty() || config.join.contains(mine))
            && config.join.iter().all(|other| other == mine || (mine < other && self.also_waits(other, now)))
    }

    /// A message for the operator that says what is missing.
    fn missing_text(&self, config: &NodeConfig, lost: &BTreeSet<Address>, now: Duration) -> String {
        match self.answers(now).collect::<Vec<_>>()[..] {
            [] => {}
            [(_, _, why)] => return format!("this node asks to join, and waits: {why}"),
            [(_, one, _), (_, other, _), ..] => {
                return format!("`join` names two clusters, at {one} and at {other}: name nodes of only one");
            }
        }
        if self.listens_until.is_some() && !self.was_member {
            return "this node is about to start a cluster".to_owned();
        }
        let said = self.addresses(config).map(|other| {
            let what = if self.also_waits(other, now) {
                "is of no cluster either"
            } else if lost.contains(other.as_str()) {
                "cannot be reached, or is not the peer port of a node"
            } else {
                "has not answered"
            };
            format!("{other} {what}")
        });
        let said: Vec<String> = said.collect();
        let advice = if self.was_member {
            "It was a member of a cluster, and starts no new one: set `join` to a member. To begin a new cluster, give it another directory, and keep this one"
        } else {
            "Start one node without `join`, or give all the same list, with the address of each as the others reach it"
        };
        let said = if said.is_empty() { "it knows no address".to_owned() } else { said.join("; ") };
        format!("this node asks to join and is of no cluster yet: {said}. {advice}")
    }

    /// Whether to log the missing nodes now.
    fn should_log(&mut self, now: Duration) -> bool {
        let since = *self.since.get_or_insert(now);
        let due = now >= self.say_at && now.saturating_sub(since) >= FIRST_LOG_AFTER;
        if due {
            self.say_at = now + LOG_INTERVAL;
        }
        due
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn config(mine: &str, join: &[&str]) -> NodeConfig {
        let mut config = NodeConfig::new(mine);
        config.join = join.iter().map(|&address| address.to_owned()).collect();
        config
    }

    #[test]
    fn the_first_address_starts_the_cluster_once_all_others_ask_it() {
        let (second, all) = (Duration::from_secs(1), ["a:1", "b:1", "c:1"]);
        let mut bootstrap = Bootstrap::default();
        bootstrap.record_request("b:1", second);
        assert!(
            !bootstrap.should_start_cluster(&config("a:1", &all), second),
            "the third may be of a cluster"
        );
        bootstrap.record_request("c:1", second);
        bootstrap.record_request("a:1", second);
        assert!(bootstrap.should_start_cluster(&config("a:1", &all), second));
        assert!(!bootstrap.should_start_cluster(&config("b:1", &all), second), "one of them is enough");
        assert!(
            !bootstrap.should_start_cluster(&config("a:1", &all), 9 * second),
            "they may have found one meanwhile"
        );
        assert!(!bootstrap.should_start_cluster(&config("0:1", &all), second), "it was told to join others");
        assert!(bootstrap.should_start_cluster(&config("a:1", &["a:1"]), second));
        bootstrap.was_member = true;
        for join in [&all[..], &["a:1"], &[]] {
            assert!(
                !bootstrap.should_start_cluster(&config("a:1", join), second),
                "a former member starts none"
            );
        }
    }

    #[test]
    fn missing_nodes_are_logged_from_time_to_time() {
        let mut bootstrap = Bootstrap::default();
        let said = (0..70).filter(|second| bootstrap.should_log(Duration::from_secs(*second)));
        assert_eq!(said.collect::<Vec<_>>(), [5, 65]);
        let lost = BTreeSet::from([Address::from("c:1")]);
        bootstrap.record_request("b:1", Duration::ZERO);
        let said = bootstrap.missing_text(&config("a:1", &["b:1", "c:1", "d:1"]), &lost, Duration::ZERO);
        assert!(said.contains("b:1 is of no cluster either; c:1 cannot be reached"), "{said}");
        assert!(said.contains("d:1 has not answered"), "{said}");
    }
}
