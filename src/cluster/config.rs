//! [`NodeConfig`]: the settings of a node.

use std::time::Duration;

/// The settings of a node. Durations are measured on the node's monotonic clock.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct NodeConfig {
    /// The address for other nodes: `host:port`.
    pub peer_address: String,
    /// The address for RESP clients. All nodes return it in `CLUSTER SLOTS`. Empty if there is none.
    pub resp_address: String,
    /// The address of the HTTP server. Empty if there is none.
    pub http_address: String,
    /// The peer addresses of a cluster to join. Empty for a node that starts a new cluster. You can also give
    /// every node the same list of all nodes. Then the node with the smallest address starts the cluster.
    pub join: Vec<String>,
    /// How long a new node with no other address in `join` listens before it starts a cluster. If a cluster
    /// has a member at its address and says so in this time, the node joins that one instead. The only member
    /// of a cluster listens as long at each start, in case its directory is an old copy. Default 0.
    pub found_after: Duration,
    /// The node's zone: machines that fail together, such as a rack.
    pub zone: String,
    /// The data centre of the zone.
    pub dc: String,
    /// The node's share of the data, relative to other nodes. A node of weight 2 gets twice as much as one of
    /// weight 1. At least 1.
    pub weight: u32,
    /// The replication factor N. Only the node that starts the cluster uses it. Default 3.
    pub replicas: u8,
    /// The number of partitions of the ring, a power of two. Only the node that starts the cluster uses it.
    /// Default 4096.
    pub partitions: u32,
    /// How the keyspace `default` resolves concurrent writes. Only the node that starts the cluster uses it.
    pub mode: crate::causality::ConflictMode,
    /// The limit on the combined length of a key and its value, in bytes. Default 10 KiB.
    pub max_pair_bytes: usize,
    /// The largest number of client requests in progress. Further ones are rejected as overload. Default
    /// 10,000.
    pub max_requests: usize,
    /// The largest number of requests from other nodes in progress. Further ones are refused as overload.
    /// Default 50,000. It is above `max_requests`, so that a busy coordinator still gets answers.
    pub max_questions: usize,
    /// The interval between gossip rounds. Default 500 ms.
    pub gossip_interval: Duration,
    /// How long a member's heartbeat may stay the same before this node suspects the member. At least 3 ×
    /// `gossip_interval`, or the node stops. Default 2 s.
    pub suspect_after: Duration,
    /// The longest time that a restarted node waits for gossip from all other members. The gossip may reveal
    /// that the node's directory is an older copy. Meanwhile the node neither answers reads nor creates
    /// versions as a replica. Default 2 s. The node does not wait if it is the only member, or if the cluster
    /// has no data.
    pub settle_after: Duration,
    /// How long the remaining replicas may take to acknowledge a write after the client has its answer. A
    /// replica that takes longer gets a hint. Default 1 s.
    pub hint_after: Duration,
    /// How far this node may slow down copying data from other nodes, while any member answers its clients
    /// later than before: to 16 MB a second, divided by this number. With 0, the node copies at full speed.
    /// Default 2.
    pub copy_pause: u32,
    /// About how many bytes of copied records this node gathers, to store them as tables. With more than 0,
    /// the driver must call [`Node::take_copied`](crate::Node::take_copied). With 0, each record takes a
    /// store operation. Default 0.
    pub copy_buffer_bytes: usize,
    /// A safety mechanism to switch off. Tests use it to show that the mechanism is needed.
    #[cfg(feature = "testing")]
    pub unprotected: Option<Protection>,
}

/// A safety mechanism that a test can switch off.
#[cfg(feature = "testing")]
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Protection {
    /// A quorum read brings stale replicas up to date before it is answered.
    ReadRepair,
    /// A store that may have lost synced writes takes a new actor (the store's id in the ids of writes), and
    /// answers no reads until it is rebuilt.
    Incarnations,
    /// A store is also rebuilt under a new actor if other members remember a higher mark than the store had
    /// when it was opened. The mark is a number that grows with each write.
    Marks,
    /// A write without a context replaces everything that the coordinating replica has of the key.
    LocalContext,
    /// A write without a context also replaces what the other replicas report.
    Reports,
    /// The context that a write returns does not cover siblings that the client has not seen.
    SeenContexts,
    /// An unreadable record is replaced by the joined records of enough other replicas.
    Healing,
    /// Hints are delivered as sibling sets, which the target joins with its own.
    MergedHints,
    /// A store that was repaired answers no reads until it is rebuilt.
    Repairs,
    /// Replicas accept writes whose counters come from a clock that was days ahead, so that these writes
    /// reach all of them. The time of writes follows such counters.
    WrongClocks,
    /// In tests, a second disk is replaced only after the first node was rebuilt.
    WholeBeforeNext,
    /// Replicas compare their data, and exchange the keys that differ.
    AntiEntropy,
    /// The cluster records the new address of a member that restarts at another address.
    Moves,
    /// Tombstones are dropped only after the replicas have compared their data.
    Verification,
    /// A store rejects a deleted value even after it dropped the tombstone.
    Watermarks,
    /// When the engine folds two records of a key, the result keeps the `prev` of the older one; see
    /// `store/RECORD.md`.
    OldestPrev,
    /// A node that joins a cluster with data counts towards quorums only after it has copied the data.
    CopyBeforeJoin,
    /// If a store lacks a write in a partition that it has just gained, it does not assume that the write was
    /// replaced.
    GainedLeaves,
    /// A replica of a linearizable keyspace syncs a vote before it answers.
    DurableVotes,
    /// A replica of a linearizable keyspace refuses ballots below its promise.
    Promises,
    /// Only proposers and replicas with the same epoch work together.
    VoteEpochs,
    /// A keyspace runs no requests while its mode changes to or from linearizable.
    ModePauses,
    /// While a key moves, a read or write needs enough answers from both its old and its new replicas.
    BothRings,
    /// Replicas reject requests from a node that does not know yet that it was removed or replaced.
    Fencing,
}

impl NodeConfig {
    /// The default settings for a node at this peer address.
    pub fn new(peer_address: impl Into<String>) -> NodeConfig {
        NodeConfig {
            peer_address: peer_address.into(),
            resp_address: String::new(),
            http_address: String::new(),
            join: Vec::new(),
            found_after: Duration::ZERO,
            zone: "z1".to_owned(),
            dc: "dc1".to_owned(),
            weight: 1,
            replicas: 3,
            partitions: crate::ring::Ring::DEFAULT_PARTITIONS,
            mode: crate::causality::ConflictMode::Causal,
            max_pair_bytes: 10 * 1024,
            max_requests: 10_000,
            max_questions: 50_000,
            gossip_interval: Duration::from_millis(500),
            suspect_after: Duration::from_secs(2),
            settle_after: Duration::from_secs(2),
            hint_after: Duration::from_secs(1),
            copy_pause: 2,
            copy_buffer_bytes: 0,
            #[cfg(feature = "testing")]
            unprotected: None,
        }
    }
}

macro_rules! protected {
    ($config:expr, $protection:ident) => {{
        #[cfg(feature = "testing")]
        let on = $config.unprotected != Some(crate::config::Protection::$protection);
        #[cfg(not(feature = "testing"))]
        let on = {
            let _ = &$config;
            true
        };
        on
    }};
}
pub(crate) use protected;
