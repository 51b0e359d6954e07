//! [`Bootstrap`]: starts a cluster from nodes that all have the same `join` list.
//!
//! If every node has the same list and is in it itself, no node is the obvious founder. The node with the smallest address then
//! starts the cluster, once all the others have asked it to let them join. Only a node without a cluster sends such a request. So
//! the requests prove that no node in the list already belongs to a cluster.

use crate::config::NodeConfig;
use crate::id::Address;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

/// A request to join expires after this time, because its sender may have found a cluster since.
const REQUEST_EXPIRY: Duration = Duration::from_secs(3);

/// How long a node waits for a cluster before it first logs the missing nodes, and the interval between later log messages.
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
}

impl Bootstrap {
    /// Records a request to join. Neither the sender nor this node belongs to a cluster yet.
    pub(super) fn record_request(&mut self, address: &str, now: Duration) {
        if self.asked.len() < MAX_NODES || self.asked.contains_key(address) {
            self.asked.insert(address.to_owned(), now);
        }
    }

    fn also_waits(&self, address: &str, now: Duration) -> bool {
        self.asked.get(address).is_some_and(|at| now.saturating_sub(*at) <= REQUEST_EXPIRY)
    }

    /// Whether this node should start the cluster: it has the smallest address, and all others are waiting.
    pub(super) fn should_start_cluster(&self, config: &NodeConfig, now: Duration) -> bool {
        let mine = &config.peer_address;
        config.join.contains(mine)
            && config.join.iter().all(|other| other == mine || (mine < other && self.also_waits(other, now)))
    }

    /// A message for the operator that says what is missing.
    pub(super) fn missing_text(
        &self,
        config: &NodeConfig,
        lost: &BTreeSet<Address>,
        now: Duration,
    ) -> String {
        let others = config.join.iter().filter(|other| **other != config.peer_address);
        let said = others.map(|other| {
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
        format!(
            "this node asks to join and is of no cluster yet: {}. Start one node without `join`, or give all the same list, with the \
             address of each as the others reach it. A cluster with data takes one node at a time, while all its members are up",
            said.join("; ")
        )
    }

    /// Whether to log the missing nodes now.
    pub(super) fn should_log(&mut self, now: Duration) -> bool {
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
