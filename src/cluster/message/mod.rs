//! The messages between nodes. [`encoding`] turns them into Protocol Buffers.

pub mod encoding;

use crate::causality::{ConflictMode, Period, SiblingSet, Unseen, VectorClock};
use crate::component::{Component, component_of};
use crate::consensus::Ballot;
use crate::id::{Address, NodeId};
use crate::membership::{Gossip, MemberInfo};
use crate::request::{Request, Response};
use crate::ring::Token;
use crate::state::ClusterState;
use crate::store::{
    CopiedLeaves, DigestRange, GapList, KeyList, KeyspaceId, Page, Parts, Record, StoreFailure, Vote,
};
use esker::{Durability, Slice};

/// The largest number of ranges that a message compares or copies, and of leaves whose keys it asks for.
pub(crate) const RANGES_MAX: usize = 1024;

/// Identifies a *question*: a request from one node to another. The sender chooses the number, and the answer
/// repeats it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct QuestionId(pub u64);

/// A message with its sender.
#[derive(Clone, Debug, PartialEq)]
pub struct Envelope {
    /// The sender's cluster, or 0 if it belongs to none yet.
    pub cluster: u128,
    /// The sender.
    pub from: NodeId,
    /// The address for answers.
    pub reply_to: Address,
    /// The cluster's time as well as the sender could tell, in milliseconds since 1970.
    pub sent_millis: u64,
    /// The message.
    pub message: Message,
}

/// A message from one node to another.
#[derive(Clone, Debug, PartialEq)]
pub enum Message {
    /// Members and their heartbeats.
    Gossip(Box<Gossip>),
    /// A node asks to join the cluster, or a member asks to be recorded at another address.
    Join(Box<MemberInfo>),
    /// The answer to [`Join`](Message::Join): an identity, or why the node cannot join.
    Joined(Result<Box<JoinAnswer>, JoinRefusal>),
    /// Tells a node why it gets no other answer: what its join waits for, or that it is of another cluster.
    /// Only a node of a cluster with data sends it.
    Notice {
        /// A sentence for the operator.
        why: String,
    },
    /// Asks the leader to seal the ring: to assign the keys to nodes, so that writes can begin.
    SealWanted,
    /// The sender's cluster state, for nodes with an older one.
    State(Box<ClusterState>),
    /// The sender has stored the cluster state of this epoch.
    StateKept {
        /// The epoch.
        epoch: u64,
    },
    /// Asks for the receiver's cluster state.
    StateWanted,
    /// The sender's cluster state, from which the receiver's does not descend.
    StateRefused(Box<ClusterState>),
    /// Asks the receiver to confirm that it knows of no sealed ring, which means that it knows of no writes.
    SealProbe {
        /// The sender's number for the question.
        probe: u64,
    },
    /// The answer to `SealProbe` from a node that knows of no sealed ring. A node that knows of one does not
    /// answer.
    NotSealed {
        /// The number of the question.
        probe: u64,
    },
    /// Asks for the receiver's time.
    TimeProbe {
        /// The sender's number for the question.
        probe: u64,
    },
    /// The answer to `TimeProbe`. The time is in its envelope.
    TimeAnswer {
        /// The number of the question.
        probe: u64,
    },
    /// The sender wants to lead from `epoch` on, and asks the receiver to promise to reject cluster states of
    /// earlier epochs. With epoch 0, the sender only asks for the receiver's state and promise.
    Claim {
        /// The epoch.
        epoch: u64,
        /// The sender's cluster state. It may contain a new address of the sender that the receiver does not
        /// know yet. `None` if `epoch` is 0.
        state: Option<Box<ClusterState>>,
    },
    /// The answer to [`Claim`](Message::Claim).
    ClaimAnswer {
        /// The epoch of the claim.
        epoch: u64,
        /// Whether the sender made this promise.
        granted: bool,
        /// The highest epoch that the sender has promised.
        promised: u64,
        /// The sender's cluster state.
        state: Box<ClusterState>,
    },
    /// Asks the leader to change the cluster, on behalf of an operator or a client.
    Wanted(WantedChange),
    /// Reads a key from a replica.
    Read {
        /// The sender's number for the question.
        question: QuestionId,
        /// The keyspace.
        keyspace: KeyspaceId,
        /// The user key.
        key: Slice,
        /// Whether to send all values. Otherwise the answer has only short ones, which are part of the
        /// record.
        bodies: bool,
    },
    /// The answer to [`Read`](Message::Read) and [`Known`](Message::Known).
    ReadAnswer {
        /// The number of the question.
        question: QuestionId,
        /// Everything that the replica knows of the key.
        result: Result<SiblingSet, Refusal>,
    },
    /// Sends a key's sibling set to a replica, which joins the set into its record.
    Write {
        /// The sender's number for the question.
        question: QuestionId,
        /// The keyspace.
        keyspace: KeyspaceId,
        /// The user key.
        key: Slice,
        /// The sibling set, with the bytes of every value.
        set: SiblingSet,
        /// How durable the write must be before the answer.
        durability: Durability,
        /// If given, the receiver is a fallback for this absent replica.
        stands_in_for: Option<NodeId>,
        /// Whether the set may replace a record that the receiver cannot read. Set only if enough other
        /// replicas contributed to the set.
        heals: bool,
        /// Whether the set is that of an overwrite, which may be answered by a
        /// [`WriteReport`](Message::WriteReport).
        wants_report: bool,
    },
    /// Acknowledges an overwrite in place of a [`WriteAnswer`](Message::WriteAnswer), if the sender cannot
    /// confirm that it has replaced all that the sender had acknowledged.
    WriteReport {
        /// The number of the question.
        question: QuestionId,
        /// Whether the sender has all its data, and has verified its identity.
        ready: bool,
        /// What the sender knew, if the overwrite has not replaced all of it.
        unseen: Option<Unseen>,
    },
    /// The answer to [`Write`](Message::Write) and [`Clear`](Message::Clear). The replica sends it once the
    /// write is as durable as requested, or was refused.
    WriteAnswer {
        /// The number of the question.
        question: QuestionId,
        /// `Ok` if the write is as durable as requested.
        result: Result<(), Refusal>,
    },
    /// Asks a replica of a linearizable keyspace to take part in consensus. The answer is a `PageAnswer` for
    /// [`Vote::Prepare`], and a `WriteAnswer` for [`Vote::Accept`].
    Vote {
        /// The sender's number for the question.
        question: QuestionId,
        /// The keyspace.
        keyspace: KeyspaceId,
        /// The epoch of the sender's cluster state. A receiver with a different epoch refuses.
        epoch: u64,
        /// What the sender asks for.
        vote: Vote,
    },
    /// An unsolicited Paxos promise for the write that the sender forwards next. This message has no answer.
    EarlyPromise(EarlyPromise),
    /// Asks for the highest ballot that the receiver has promised. Sent by a node whose store may have lost
    /// its own promises.
    PromiseWanted {
        /// The sender's number for the question.
        question: QuestionId,
    },
    /// The answer to [`PromiseWanted`](Message::PromiseWanted).
    Promised {
        /// The number of the question.
        question: QuestionId,
        /// A ballot that is at least as high as every ballot that the sender has promised.
        ballot: Ballot,
    },
    /// Forwards a client's write to a replica of the key.
    Forward {
        /// The sender's number for the question.
        question: QuestionId,
        /// The receiver's generation, as the sender knows it. A receiver that has restarted since cannot know
        /// whether it already executed the request. It answers that the outcome is unknown.
        life: u64,
        /// The request, with its remaining timeout.
        request: Box<Request>,
    },
    /// The answer to a forwarded request.
    ForwardAnswer {
        /// The number of the question.
        question: QuestionId,
        /// The response to the client.
        response: Response,
    },
    /// Asks for the records of some leaves (ranges of keys) in the order of their storage keys, to copy them.
    /// The answer is a [`PageAnswer`](Message::PageAnswer).
    CopyLeaves {
        /// The sender's number for the question.
        question: QuestionId,
        /// The keyspace.
        keyspace: KeyspaceId,
        /// The leaves, in ascending order.
        leaves: Vec<CopiedLeaves>,
        /// The first storage key; empty for the beginning.
        from: Vec<u8>,
        /// The largest number of records.
        records: u32,
    },
    /// Asks for records in the order of their storage keys.
    Page {
        /// The sender's number for the question.
        question: QuestionId,
        /// The keyspace.
        keyspace: KeyspaceId,
        /// The first storage key; empty for the beginning.
        from: Vec<u8>,
        /// The approximate number of records.
        records: u32,
        /// Whether to send all values; see [`Read`](Message::Read).
        bodies: bool,
        /// If set, the answer contains only records that the named node stores as a replica.
        replica: Option<NodeId>,
    },
    /// The answer to [`Page`](Message::Page) and [`CopyLeaves`](Message::CopyLeaves).
    PageAnswer {
        /// The number of the question.
        question: QuestionId,
        /// Whether the sender has all its data, and has verified its identity.
        ready: bool,
        /// The records.
        result: Result<Page, Refusal>,
    },
    /// Asks for a clock that covers every write that the receiver has in a keyspace. The answer is a
    /// `ReadAnswer` with this clock and no siblings.
    Known {
        /// The sender's number for the question.
        question: QuestionId,
        /// The keyspace.
        keyspace: KeyspaceId,
    },
    /// Asks for digests of the leaves (ranges of keys) that sender and receiver both store.
    Compare {
        /// The sender's number for the question.
        question: QuestionId,
        /// The keyspace.
        keyspace: KeyspaceId,
        /// The ranges of leaves.
        ranges: Vec<DigestRange>,
        /// The last settled period that the sender knows. The digests leave out what was deleted or expired
        /// before it.
        settled: Period,
    },
    /// The answer to [`Compare`](Message::Compare): 16 digests for each range, one for each part of it.
    CompareAnswer {
        /// The number of the question.
        question: QuestionId,
        /// The digests, in the order of the ranges.
        result: Result<Vec<Parts>, Refusal>,
    },
    /// Asks for the keys of leaves (ranges of keys), because their digests differ.
    ListKeys {
        /// The sender's number for the question.
        question: QuestionId,
        /// The keyspace.
        keyspace: KeyspaceId,
        /// The leaves, in ascending order.
        leaves: Vec<u16>,
        /// The first token.
        from: Token,
    },
    /// The answer to [`ListKeys`](Message::ListKeys): a digest of each key.
    KeyList {
        /// The number of the question.
        question: QuestionId,
        /// The keys.
        result: Result<KeyList, Refusal>,
    },
    /// Asks in which of these leaves the receiver may have lost records, because the sender has.
    ListGaps {
        /// The sender's number for the question.
        question: QuestionId,
        /// The keyspace.
        keyspace: KeyspaceId,
        /// The leaves, in ascending order.
        leaves: Vec<u16>,
    },
    /// The answer to [`ListGaps`](Message::ListGaps).
    GapList {
        /// The number of the question.
        question: QuestionId,
        /// The gaps.
        result: Result<GapList, Refusal>,
    },
    /// Deletes, in one keyspace, every write that a clock covers. The answer is a `WriteAnswer`.
    Clear {
        /// The sender's number for the question.
        question: QuestionId,
        /// The keyspace.
        keyspace: KeyspaceId,
        /// Covers the deleted writes.
        clock: VectorClock,
    },
}

impl Message {
    /// Builds a synced `Write` that sends the sibling set of `key` to one of its replicas. If `heals` is
    /// true, the set may replace an unreadable record.
    pub(crate) fn known(
        question: QuestionId,
        keyspace: KeyspaceId,
        key: Slice,
        set: SiblingSet,
        heals: bool,
    ) -> Message {
        let (durability, stands_in_for) = (Durability::Synced, None);
        Message::Write { question, keyspace, key, set, durability, stands_in_for, heals, wants_report: false }
    }

    /// Whether the message belongs to a client request: it is a kind of request that coordinators send, or an
    /// answer for this node's coordinator. This is true for most messages.
    pub(crate) fn is_of_a_request(&self) -> bool {
        match self {
            Message::Read { .. }
            | Message::Write { .. }
            | Message::Forward { .. }
            | Message::Vote { .. }
            | Message::EarlyPromise(_)
            | Message::TimeProbe { .. }
            | Message::TimeAnswer { .. }
            | Message::Page { .. }
            | Message::CopyLeaves { .. }
            | Message::Known { .. }
            | Message::Clear { .. } => true,
            Message::CompareAnswer { .. } | Message::KeyList { .. } => false,
            _ => self.asker() == Some(Component::Coordinator),
        }
    }

    /// The component that waits for this message, if it answers a question about records.
    pub(crate) fn asker(&self) -> Option<Component> {
        match self {
            Message::ReadAnswer { question, .. }
            | Message::WriteAnswer { question, .. }
            | Message::WriteReport { question, .. }
            | Message::ForwardAnswer { question, .. }
            | Message::PageAnswer { question, .. }
            | Message::CompareAnswer { question, .. }
            | Message::GapList { question, .. }
            | Message::KeyList { question, .. } => Some(component_of(question.0)),
            _ => None,
        }
    }
}

/// A Paxos promise that a replica sends unasked. It is the answer to a [`Vote::Prepare`] whose ballot the
/// replica chose itself.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct EarlyPromise {
    /// The id of the newest vote request that the sender got from the receiver. It gives the receiver a bound
    /// on the promise's age.
    pub quoted: QuestionId,
    /// The keyspace.
    pub keyspace: KeyspaceId,
    /// The epoch of the sender's cluster state.
    pub epoch: u64,
    /// The ballot that the sender has promised.
    pub ballot: Ballot,
    /// The sender's records of the keys of the write, and of their journal.
    pub records: Vec<Record>,
}

/// A change of the cluster that any member can ask for.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum WantedChange {
    /// Defines a keyspace, unless one of this name exists.
    DefineKeyspace {
        /// Its name.
        name: String,
        /// How it resolves concurrent writes.
        mode: ConflictMode,
        /// The number of replicas of each key. Values above the highest supported replication factor are
        /// clamped.
        replicas: u8,
    },
    /// Removes a member that has no data yet, or that is down and gone for good. For a member that is
    /// leaving, cancels the departure instead: the member stays.
    Forget(NodeId),
    /// Lets a node at another address take over this member's identity, even though the node's directory is a
    /// copy.
    AllowMove(NodeId),
    /// Replaces a member that is down by a new node, which has an empty directory and asks to join.
    Replace {
        /// The member.
        member: NodeId,
        /// The peer address of the new node. May be empty if exactly one node is asking to join.
        address: String,
    },
    /// Changes a keyspace. Fields that are `None` stay unchanged.
    ChangeKeyspace {
        /// Its name.
        name: String,
        /// How it resolves concurrent writes.
        mode: Option<ConflictMode>,
        /// The number of copies of each key.
        replicas: Option<u8>,
    },
}

/// The leader's answer to a node that joins.
#[derive(Clone, Debug, PartialEq)]
pub struct JoinAnswer {
    /// The id of the new node. A member whose data directory is lost gets its old id back.
    pub you: NodeId,
    /// A generation above all earlier ones of this id.
    pub generation: u64,
    /// The cluster state that includes the new member.
    pub state: ClusterState,
}

/// Why a node cannot join.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct JoinRefusal {
    /// A sentence for the operator.
    pub why: String,
    /// Whether the node should ask again: the previous process at its address may not count as down yet.
    pub may_pass: bool,
}

/// Why a replica refused a question.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Refusal {
    /// The replica cannot answer yet. It knows no sealed ring, has not verified its identity, is being
    /// rebuilt, or does not run at the address that the cluster has recorded for it.
    NotReady,
    /// It is not a replica of the key.
    NotReplica,
    /// It has too many requests in progress.
    Overloaded,
    /// Its store refused or failed.
    Store(StoreFailure),
}
