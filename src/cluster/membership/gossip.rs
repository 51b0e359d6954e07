//! [`Gossip`]: the message that members exchange.
//!
//! A message holds the newest known description and heartbeat of each member, and *suspicions*: reports that
//! a member is silent. A suspicion names the generation and heartbeat after which the member fell silent.
//! That fact never becomes false. So suspicions of the same heartbeat are simply merged, and the next
//! heartbeat voids them all. Late, repeated and reordered messages therefore do no harm.

use super::info::MemberInfo;
use super::note::{ClockNote, Note};
use crate::NodeId;
use std::fmt;
use std::sync::Arc;
use std::time::Duration;

/// The largest number of observers in a suspicion. Two are enough to declare a member down. More are sent
/// because the receiver ignores observers that it considers down.
pub const OBSERVERS_MAX: usize = 8;

/// Everything that a node knows of the members.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Gossip {
    /// The sender's cluster.
    pub cluster: u128,
    /// Whether this answers another gossip message. Answers are not answered.
    pub answer: bool,
    /// The sender's own entry.
    pub from: Entry,
    /// The entries of the other members. An answer contains only entries that are newer than the receiver's.
    pub members: Vec<Entry>,
    /// Members that are silent, and who reported it.
    pub suspicions: Vec<Suspicion>,
    /// The highest mark that the sender remembers for each member's store. A mark grows with each write, so a
    /// store whose own mark is lower is an older copy.
    pub marks: Vec<(NodeId, u64)>,
    /// The sender's note.
    pub note: Note,
    /// The sender's clocks. The node sets this and the next field for each recipient.
    pub clocks: ClockNote,
    /// A hash of the clears (deletions of whole keyspaces) that the sender knows; 0 if it knows none.
    pub clear_digest: u64,
}

impl Gossip {
    /// An answer that holds nothing but the entry of its sender.
    pub fn new(cluster: u128, from: Entry) -> Gossip {
        Gossip {
            cluster,
            answer: true,
            from,
            members: Vec::new(),
            suspicions: Vec::new(),
            marks: Vec::new(),
            note: Note::default(),
            clocks: ClockNote::default(),
            clear_digest: 0,
        }
    }
}

/// What the sender knows of a member.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Entry {
    /// The member's own description.
    pub info: Arc<MemberInfo>,
    /// Grows while the member runs. Together with the generation it orders all news of a member.
    pub heartbeat: u64,
    /// The age of this heartbeat: the longest time for which any node is known to have had it.
    pub silent: Duration,
}

impl Entry {
    /// The generation and the heartbeat. The greater pair is the newer entry.
    pub(crate) fn version(&self) -> (u64, u64) {
        (self.info.generation, self.heartbeat)
    }
}

/// A member whose heartbeat has not advanced for `suspect_after`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Suspicion {
    /// The silent member.
    pub suspect: NodeId,
    /// The last generation and heartbeat that the observers know.
    pub version: (u64, u64),
    /// The members that report it, at most [`OBSERVERS_MAX`].
    pub observers: Vec<NodeId>,
}

/// The recipient of a gossip message.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Target {
    /// A member, at its known peer address.
    Node(NodeId),
    /// The node at this peer address.
    Address(String),
}

/// Why a gossip message was ignored.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum GossipError {
    /// Its sender belongs to another cluster.
    OtherCluster {
        /// The cluster of this node.
        ours: u128,
        /// The cluster of the sender.
        theirs: u128,
    },
}

impl fmt::Display for GossipError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            GossipError::OtherCluster { ours, theirs } => write!(
                f,
                "this node belongs to the cluster {ours:032x} and the other to {theirs:032x}: a node whose directory \
                 belongs to one cluster cannot talk to another; check the addresses to join"
            ),
        }
    }
}

impl std::error::Error for GossipError {}
