//! [`Note`] and [`ClockNote`]: what a node's gossip says of the node itself. Unlike its
//! [description](super::MemberInfo), others do not pass them on.

use super::CopyProgress;
use crate::causality::{PeriodReport, Shift};

/// A member's status as a voter on cluster states.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Vote {
    /// It may have forgotten what it promised, because its directory was lost or is an older copy.
    #[default]
    Lost,
    /// It promised to accept no state of the current leader.
    Promised,
    /// It accepts the states of the current leader.
    Follows,
}

/// How far a node is with its work for the cluster.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Note {
    /// Whether the node started with an empty directory, joined a cluster with data, and is not rebuilt yet.
    pub empty: bool,
    /// The progress of the node towards settled periods.
    pub periods: PeriodReport,
    /// Whether the node wants to leave the cluster, and its partitions must first move to other members.
    pub leaves: bool,
    /// Whether the node wants to leave the cluster, and all others have its data.
    pub drained: bool,
    /// The current epoch if the node is ready for the next step of a ring change, and 0 otherwise. Depending
    /// on the step, ready means that the node has copied the partitions that it gains, has compared its data
    /// with the other replicas, or wants to leave.
    pub compared: u64,
    /// The node's status as a voter on cluster states.
    pub vote: Vote,
    /// Set while the node copies data from others.
    pub copying: Option<CopyProgress>,
    /// How many bytes of keys and values the node has lately copied in a second.
    pub copy_rate: u64,
    /// Whether the node waits for `accept-loss`, or for a member that is down.
    pub awaits_loss: bool,
    /// Whether the node knows all keyspaces of its state to be decided.
    pub keyspaces_decided: bool,
    /// Whether the node answers its clients later than before a copy began.
    pub delays_clients: bool,
    /// How many milliseconds the node's store has lately taken to make a vote durable.
    pub vote_millis: u64,
    /// What the node's driver has [announced](crate::Node::announce).
    pub announced: u64,
    /// A number that changes whenever the node gets on with a copy, or with its part of a change.
    pub steps: u64,
    /// How many more bytes of data its disk can take, if it knows.
    pub room_bytes: Option<u64>,
}

/// What a node's gossip says of its clocks. `clocks` explains them.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct ClockNote {
    pub(crate) shift: Shift,
    /// The least time of writes.
    pub(crate) floor_millis: u64,
    pub(crate) monotonic_millis: u64,
    /// The time that the sender has last known by the clocks of a majority. Its own wall clock may be wrong.
    pub(crate) agreed_millis: Option<u64>,
    pub(crate) echo: Option<Echo>,
}

/// What the receiver's clocks showed in its last gossip, plus the time since that arrived.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Echo {
    pub(crate) monotonic_millis: u64,
    pub(crate) wall_millis: u64,
}
