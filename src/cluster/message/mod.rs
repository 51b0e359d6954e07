//! The messages between nodes. [`WIRE.md`](../WIRE.md) specifies their encoding, which is in `encoding`.

pub mod encoding;

use crate::causality::{ConflictMode, Period, SiblingSet, VectorClock};
use crate::component::{Component, component_of};
use crate::consensus::Ballot;
use crate::id::{Address, NodeId};
use crate::membership::{Gossip, MemberInfo};
use crate::request::{Request, Response};
use crate::ring::Token;
use crate::state::ClusterState;
use crate::store::{CopiedLeaves, DigestRange, KeyList, KeyspaceId, Page, Parts, Record, StoreFailure, Vote};
use esker::{Durability, Slice};

/// Identifies a question to another node. The sender chooses the number, and the answer repeats it.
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
    /// The message.
    pub message: Message,
}

/// A message from one node to another.
#[derive(Clone, Debug, PartialEq)]
pub enum Message {
    /// Members and their heartbeats.
    Gossip(Gossip),
    /// A node asks to join the cluster, or a member asks to be recorded at another address.
    Join(MemberInfo),
    /// The answer to [`Join`](Message::Join): an identity, or why the node cannot join.
    Joined(Result<JoinAnswer, String>),
    /// Asks the leader to seal the ring: to assign the keys to nodes, so that writes can begin.
    SealWanted,
    /// The sender's cluster state, for nodes with an older one.
    State(ClusterState),
    /// The sender has stored the cluster state of this epoch.
    StateKept {
        /// The epoch.
        epoch: u64,
    },
    /// Asks for the receiver's cluster state.
    StateWanted,
    /// Asks whether the ring is not sealed yet, as far as the receiver knows.
    SealProbe {
        /// The sender's number for the question.
        probe: u64,
    },
    /// The answer of a node that does not know of a sealed ring. Other nodes do not answer.
    NotSealed {
        /// The number of the question.
        probe: u64,
    },
    /// Asks a member to promise that it accepts no cluster state from before this epoch. The sender wants to lead from this epoch
    /// on. With epoch 0 it asks only what the member knows and has promised.
    Claim {
        /// The epoch.
        epoch: u64,
        /// The sender's cluster state. It may have a new address of the sender, which the receiver does not know yet. `None` with
        /// epoch 0.
        state: Option<ClusterState>,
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
        state: ClusterState,
    },
    /// A change of the cluster that an operator or a client wants, for the member that leads.
    Wanted(WantedChange),
    /// Reads a key from a replica.
    Read {
        /// The sender's number for the question.
        question: QuestionId,
        /// The keyspace.
        keyspace: KeyspaceId,
        /// The user key.
        key: Slice,
        /// Whether to send all values. Otherwise the answer has only short ones, which are part of the record.
        bodies: bool,
    },
    /// The answer to [`Read`](Message::Read) and [`Known`](Message::Known).
    ReadAnswer {
        /// The number of the question.
        question: QuestionId,
        /// Everything that the replica knows of the key.
        result: Result<SiblingSet, Refusal>,
    },
    /// Sends a replica what is known of a key. The replica joins it into its record.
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
        /// Whether the set comes from enough other replicas to replace a record that the receiver cannot read.
        heals: bool,
    },
    /// The answer to [`Write`](Message::Write) and [`Clear`](Message::Clear). The replica sends it once the write is as durable
    /// as requested, or was refused.
    WriteAnswer {
        /// The number of the question.
        question: QuestionId,
        /// `Ok` if the write is as durable as requested.
        result: Result<(), Refusal>,
    },
    /// Asks a replica of a linearizable keyspace to take part in consensus. The answer is a `PageAnswer` for [`Vote::Prepare`],
    /// and a `WriteAnswer` for [`Vote::Accept`].
    Vote {
        /// The sender's number for the question.
        question: QuestionId,
        /// The keyspace.
        keyspace: KeyspaceId,
        /// The epoch of the sender's cluster state. A receiver with another one refuses.
        epoch: u64,
        /// What the sender asks for.
        vote: Vote,
    },
    /// A promise that the sender made without being asked, for the write that it forwards next. It has no answer.
    EarlyPromise(EarlyPromise),
    /// Asks for the receiver's highest promise, for a store that may have lost its own.
    PromiseWanted {
        /// The sender's number for the question.
        question: QuestionId,
    },
    /// The answer to [`PromiseWanted`](Message::PromiseWanted).
    Promised {
        /// The number of the question.
        question: QuestionId,
        /// At least as high as every promise of the sender.
        ballot: Ballot,
    },
    /// Forwards a client's write to a replica of the key.
    Forward {
        /// The sender's number for the question.
        question: QuestionId,
        /// The receiver's generation, as the sender knows it. A receiver that has restarted since cannot know whether it already
        /// executed the request. It answers that the outcome is unknown.
        life: u64,
        /// The request, with its remaining timeout.
        request: Request,
    },
    /// The answer to a forwarded request.
    ForwardAnswer {
        /// The number of the question.
        question: QuestionId,
        /// The response to the client.
        response: Response,
    },
    /// Asks for the records of some leaves (ranges of keys) in the order of their storage keys, to copy them. The answer is a
    /// [`PageAnswer`](Message::PageAnswer).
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
        /// If given, the answer has only records of which the given node is a replica.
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
    /// Asks for a clock that covers every write that the receiver has in a keyspace. The answer is a `ReadAnswer` with
    /// this clock and no siblings. Sent only to nodes that support it.
    Known {
        /// The sender's number for the question.
        question: QuestionId,
        /// The keyspace.
        keyspace: KeyspaceId,
    },
    /// Asks for digests of the leaves (ranges of keys) that sender and receiver both store. Sent only to nodes that support it.
    Compare {
        /// The sender's number for the question.
        question: QuestionId,
        /// The keyspace.
        keyspace: KeyspaceId,
        /// The ranges of leaves.
        ranges: Vec<DigestRange>,
        /// The last settled period that the sender knows. The digests leave out what was deleted or expired before it.
        settled: Period,
    },
    /// The answer to [`Compare`](Message::Compare): 16 digests for each range, one for each part of it.
    CompareAnswer {
        /// The number of the question.
        question: QuestionId,
        /// The digests, in the order of the ranges.
        result: Result<Vec<Parts>, Refusal>,
    },
    /// Asks for the keys of leaves (ranges of keys), because their digests differ. Sent only to nodes that support it.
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
    /// Deletes, in one keyspace, every write that a clock covers. The answer is a `WriteAnswer`. Sent only to nodes that
    /// support it.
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
    /// A synced write of what is known of a key, for a replica of the key. With `heals` it replaces an unreadable
    /// record.
    pub(crate) fn known(
        question: QuestionId,
        keyspace: KeyspaceId,
        key: Slice,
        set: SiblingSet,
        heals: bool,
    ) -> Message {
        let (durability, stands_in_for) = (Durability::Synced, None);
        Message::Write { question, keyspace, key, set, durability, stands_in_for, heals }
    }

    /// Whether the message is a question of a kind that coordinators ask, or an answer for this node's coordinator. This is true
    /// for most messages.
    pub(crate) fn is_of_a_request(&self) -> bool {
        let question = match self {
            Message::Read { .. }
            | Message::Write { .. }
            | Message::Forward { .. }
            | Message::Vote { .. }
            | Message::EarlyPromise(_)
            | Message::Page { .. }
            | Message::CopyLeaves { .. }
            | Message::Known { .. }
            | Message::Clear { .. } => return true,
            Message::ReadAnswer { question, .. }
            | Message::WriteAnswer { question, .. }
            | Message::ForwardAnswer { question, .. }
            | Message::PageAnswer { question, .. } => *question,
            _ => return false,
        };
        component_of(question.0) == Component::Coordinator
    }
}

/// What a replica would answer to a [`Vote::Prepare`] with a ballot that it has chosen itself.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct EarlyPromise {
    /// The newest question for a vote that the sender got from the receiver. It shows how old the promise can be.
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
        /// The number of replicas of each key. At most the cluster's replication factor counts.
        replicas: u8,
    },
    /// Removes a member that has no data yet, or that is down and gone for good. For a member that is leaving, cancels the
    /// departure instead: the member stays.
    Forget(NodeId),
    /// Accepts the node that asks at another address as this member, although its directory is a copy.
    AllowMove(NodeId),
    /// Gives the place of a member that is down to a new node, which asks to join with an empty directory.
    Replace {
        /// The member.
        member: NodeId,
        /// The peer address of the new node. If it is empty, the only node that asks to join is meant.
        address: String,
    },
    /// Changes a keyspace. What is `None` stays as it is.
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

/// Why a replica refused a question.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Refusal {
    /// It cannot answer yet: it knows no sealed ring, has not verified its identity, or is being rebuilt. Or the cluster has
    /// another address for it.
    NotReady,
    /// It is not a replica of the key.
    NotReplica,
    /// It has too many requests in progress.
    Overloaded,
    /// Its store refused or failed.
    Store(StoreFailure),
}
