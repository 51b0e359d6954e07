//! The input and output of a [`crate::Node`]: it takes [`Event`]s and returns [`Effect`]s.
//!
//! ```text
//!            requests, messages, outcomes, time
//!                          │ Event
//!                   ┌──────▼──────┐
//!                   │    Node     │   no clock, no socket, no thread, no file
//!                   └──────┬──────┘
//!                          │ Effect
//!            answers, messages, store operations
//! ```
//! The server drives one node with sockets and timers. The simulator drives a whole cluster from one seed.
//! Both run the same code.

use crate::causality::ConflictMode;
use crate::id::Address;
use crate::message::Envelope;
use crate::request::{Request, Response};
use crate::store::{KeyspaceId, StoreFailure, StoreOperation, StoreOutcome};
use std::time::Duration;

/// The time of an event.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Moment {
    /// The monotonic clock: the time since a fixed moment. Deadlines and timeouts use it.
    pub monotonic: Duration,
    /// The wall clock, in milliseconds since 1970. It may jump, and it may differ from the clocks of other
    /// nodes.
    pub wall_millis: u64,
}

/// The driver's number for a client's request.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct RequestId(pub u64);

/// The node's number for a store operation.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Ticket(pub u64);

/// An input of the node.
#[derive(Clone, Debug)]
pub enum Event {
    /// Time has passed. Due at [`crate::Node::next_wake`], but allowed at any time.
    Tick,
    /// A client sent a request. The node answers it with one [`Effect::Respond`].
    Request {
        /// The driver's number for the request.
        id: RequestId,
        /// The request.
        request: Request,
    },
    /// The driver is about to write to the store directly, without a [`Request`](Self::Request). Writing
    /// needs a sealed ring (keys assigned to nodes), so the node asks the leader to seal the ring.
    Seal,
    /// An operator removes a member. This works if the cluster has no data yet, if the member is still
    /// joining, or if it is down for good. If the member is leaving, the event cancels the departure instead.
    /// [`Node::forget`](crate::Node::forget) takes several members, and says why it refuses.
    Forget(crate::id::NodeId),
    /// An operator lets a node at another address take over this member's identity, even though the node runs
    /// on a copy of the member's directory.
    AllowMove(crate::id::NodeId),
    /// An operator lets a new node replace a member that is down. The new node has an empty directory and
    /// asks to join.
    Replace {
        /// The member.
        member: crate::id::NodeId,
        /// The peer address of the new node. May be empty if exactly one node is asking to join.
        address: String,
    },
    /// An operator changes a keyspace. Fields that are `None` stay unchanged. Has no effect if the cluster
    /// cannot make the change now, for example because a member is down.
    ChangeKeyspace {
        /// Its name.
        name: String,
        /// How it resolves concurrent writes.
        mode: Option<ConflictMode>,
        /// The number of copies of each key.
        replicas: Option<u8>,
    },
    /// An operator tells this node to compare its data with all other replicas now, and to exchange the keys
    /// that differ. `None` selects all keyspaces.
    Repair(Option<KeyspaceId>),
    /// An operator asks this node to leave the cluster. It first gives its data to the others.
    Drain,
    /// Like [`Drain`](Self::Drain), but the node stays if leaving [would cost
    /// copies](crate::ClusterState::loses_copies_with). The node repeats this check while it waits to leave,
    /// because other members may leave first.
    DrainKeepingCopies,
    /// An operator tells the node to stop waiting for what may be lost. This covers data that a rebuild
    /// cannot find on other nodes. It also covers this node's forgotten
    /// [promises](crate::formation::Promise), if the members that remember them are down, and records that
    /// are damaged on a quorum of their replicas.
    AcceptLoss,
    /// A message arrived.
    Received(Envelope),
    /// A store operation succeeded or failed. If it succeeded, its writes are visible, but they may not be
    /// durable yet.
    Stored {
        /// The operation.
        ticket: Ticket,
        /// Its outcome.
        outcome: StoreOutcome,
    },
    /// The writes of a store operation have reached the requested durability, or failed to. This event
    /// follows the `Stored` event of every successful [`StoreOperation::Mint`],
    /// [`Join`](StoreOperation::Join), [`Heal`](StoreOperation::Heal), [`Clear`](StoreOperation::Clear) and
    /// [`KeepMarks`](StoreOperation::KeepMarks).
    Durable {
        /// The operation.
        ticket: Ticket,
        /// Whether its writes are durable.
        result: Result<(), StoreFailure>,
    },
    /// The store was read-only and accepts writes again. All visible writes are durable.
    Recovered,
    /// The node is about to stop. It tells the other members to send no new requests, and finishes the
    /// requests in progress.
    Leave,
    /// A connection to this address was lost or refused. Messages that were sent may not have arrived.
    PeerLost(Address),
    /// The address can be reached again.
    PeerFound(Address),
}

/// An output of the node: something for the driver to do.
#[derive(Clone, Debug)]
pub enum Effect {
    /// Send a message. It may be lost. Messages to one address arrive in order while the connection lasts.
    Send {
        /// The recipient.
        to: Address,
        /// The message.
        envelope: Envelope,
    },
    /// Execute a store operation.
    Store {
        /// The number to report its outcome under.
        ticket: Ticket,
        /// The operation.
        operation: StoreOperation,
    },
    /// Answer a client.
    Respond {
        /// The client's request.
        id: RequestId,
        /// The answer.
        response: Response,
    },
    /// Inform the operator.
    Notice(Notice),
}

/// Information for the operator.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Notice {
    /// The node cannot continue. The text says why, and what to do. The driver ends the process.
    Fatal(String),
    /// This node and `other` have different cluster states for the same epoch. If `other` is the leader, this
    /// node stops.
    Divided {
        /// The epoch.
        epoch: u64,
        /// The other node.
        other: crate::id::NodeId,
    },
    /// A change in the cluster: a node went down or returned, the ring was sealed, a rebuild ended.
    Info(String),
    /// A problem that needs attention.
    Warning(String),
}
