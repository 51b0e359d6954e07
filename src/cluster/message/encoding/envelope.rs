//! The mapping of each kind of message.

use super::field::{Field, Unpacked, message, oneof};
use super::proto;
use crate::message::{Envelope, Message};

message!(Envelope, proto::Envelope, { cluster, from, reply_to, sent_millis, message });

oneof!(Message, proto::envelope::Message, values: [Gossip, Join, Joined, State, StateRefused, Wanted, EarlyPromise],
    Notice: proto::Notice { why },
    SealWanted: proto::Nothing {},
    StateKept: proto::StateKept { epoch },
    StateWanted: proto::Nothing {},
    SealProbe: proto::Probe { probe },
    NotSealed: proto::Probe { probe },
    TimeProbe: proto::Probe { probe },
    TimeAnswer: proto::Probe { probe },
    Claim: proto::Claim { epoch, state },
    ClaimAnswer: proto::ClaimAnswer { epoch, granted, promised, state },
    Read: proto::Read { question, keyspace, key, bodies },
    ReadAnswer: proto::ReadAnswer { question, result },
    Write: proto::Write { question, keyspace, key, set, durability, stands_in_for, heals, wants_report },
    WriteReport: proto::WriteReport { question, ready, unseen },
    WriteAnswer: proto::WriteAnswer { question, result },
    Vote: proto::VoteWanted { question, keyspace, epoch, vote },
    PromiseWanted: proto::PromiseWanted { question },
    Promised: proto::Promised { question, ballot },
    Forward: proto::Forward { question, life, request },
    ForwardAnswer: proto::ForwardAnswer { question, response },
    CopyLeaves: proto::CopyLeaves { question, keyspace, leaves, from, records },
    Page: proto::PageWanted { question, keyspace, from, records, bodies, replica },
    PageAnswer: proto::PageAnswer { question, ready, result },
    Known: proto::Known { question, keyspace },
    Compare: proto::Compare { question, keyspace, ranges, settled },
    CompareAnswer: proto::CompareAnswer { question, result },
    ListKeys: proto::ListKeys { question, keyspace, leaves, from },
    KeyList: proto::KeyListAnswer { question, result },
    ListGaps: proto::ListGaps { question, keyspace, leaves },
    GapList: proto::GapListAnswer { question, result },
    Clear: proto::Clear { question, keyspace, clock },
);
