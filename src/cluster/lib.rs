//! A replicated key-value store in the style of Dynamo, built on the Esker engine: consistent hashing,
//! quorums, causal contexts, hinted handoff.
//!
//! A [`Node`] performs no I/O. It is a state machine without clock, socket, thread or file: it takes
//! [`Event`]s and returns [`Effect`]s. A driver supplies time and messages and executes the effects. The
//! server drives one node with sockets and timers. The simulator drives whole clusters from one seed.
//!
//! | module | purpose |
//! |---|---|
//! | `bytes` | reads and writes the numbers, texts and lists that stored encodings are made of |
//! | [`ring`] | which nodes own which part of the token space; a pure function of the members |
//! | [`causality`] | which write replaces which: dots, version vectors, siblings, contexts |
//! | [`membership`] | the members and their state: gossip and the failure detector |
//! | [`formation`] | how nodes become a cluster and agree on its state |
//! | [`consensus`] | how replicas agree on the values of linearizable keyspaces |
//! | [`request`] | client requests, consistency levels, results |
//! | [`coordinator`] | runs requests: reads, writes, scans, read repair |
//! | `replica` | reads and writes the node's store, for coordinators and for other replicas |
//! | [`store`] | the records of a node, on top of the engine |
//! | `handoff` | hinted handoff |
//! | `anti_entropy` | compares replicas, and exchanges the keys that differ |
//! | `clocks` | the time of day that most members show, and the time of writes |
//! | `settling` | finds the period up to which all members have all writes, so that old tombstones can be removed |
//! | `rebuild` | copies data from other replicas into a store that lost some, joins, or gains partitions |
//! | [`message`] | the messages between nodes, and their encoding |
//! | `node` | combines all of these into one state machine |

#![forbid(unsafe_code)]

mod anti_entropy;
mod bytes;
pub mod causality;
mod clocks;
mod cluster_view;
mod component;
mod config;
pub mod consensus;
pub mod coordinator;
mod event;
mod expiring;
pub mod formation;
mod handoff;
mod id;
pub mod membership;
pub mod message;
mod node;
mod outbox;
mod random;
mod rebuild;
mod replica;
pub mod request;
pub mod ring;
mod settling;
mod state;
pub mod store;
mod stored_state;
mod tree;
mod window;

pub use anti_entropy::{AntiEntropyCounters, RepairStatus};
pub use clocks::TimeOfDay;
pub use config::NodeConfig;
#[cfg(feature = "testing")]
pub use config::Protection;
pub use event::{Effect, Event, Moment, Notice, RequestId, Ticket};
pub use id::{Address, NodeId};
pub use node::{MemberStatus, Node, NodeStatus, Problem, Remedy, Severity};
pub use random::Random;
pub use replica::CopiedCounters;
pub use state::{ClusterState, FormerMembers, MemberRecord, Reshaping, Resize};
pub use stored_state::{decode_state, encode_state};
