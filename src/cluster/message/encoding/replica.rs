//! The mapping of what replicas are asked and what they answer: records, digests, votes and refusals.

use super::field::{Field, Unpacked, kind, message, oneof, outcome, required};
use super::frame::decode_part;
use super::malformed::MalformedMessage::{Invalid, UnknownKind};
use super::proto::{self, store_failure, vote};
use crate::causality::SiblingSet;
use crate::message::{EarlyPromise, Refusal};
use crate::store::{
    Change, CopiedLeaves, DigestRange, GapList, KeyDigest, KeyList, Page, Parts, Proposed, Record,
    StoreFailure, Vote,
};
use esker::Durability;
use prost::Message;
use prost::bytes::Bytes;
use std::ops::Range;

message!(Record, proto::Record, { key, set });
message!(Page, proto::Page, { records, unreadable, gap, gap_leaves, next, lone });
message!(CopiedLeaves, proto::CopiedLeaves, { leaves, digest });
message!(Range<u32>, proto::LeafRange, { start, end });
message!(KeyList, proto::KeyList, { keys, next });
message!(GapList, proto::GapList, { gaps, next });
message!(KeyDigest, proto::KeyDigest, { token, digest, newest, oldest });
message!(EarlyPromise, proto::EarlyPromise, { quoted, keyspace, epoch, ballot, records });
message!(DigestRange, proto::DigestRange, { depth, index }, check: check_range);

impl Field<Bytes> for Record {
    fn pack(&self) -> Bytes {
        Field::<proto::Record>::pack(self).encode_to_vec().into()
    }

    fn unpack(packed: Bytes) -> Unpacked<Self> {
        let record: proto::Record = decode_part(packed)?;
        if record.set.is_none() {
            return Err(Invalid("a record has no set"));
        }
        Field::unpack(record)
    }
}

fn check_range(range: &DigestRange) -> Unpacked<()> {
    if !range.is_valid() {
        return Err(Invalid("there is no such range of leaves"));
    }
    Ok(())
}

impl Field<proto::Digests> for Vec<Parts> {
    fn pack(&self) -> proto::Digests {
        proto::Digests { digests: self.concat() }
    }

    fn unpack(packed: proto::Digests) -> Unpacked<Self> {
        match packed.digests.as_chunks() {
            (ranges, []) => Ok(ranges.to_vec()),
            _ => Err(Invalid("a range lacks some of its digests")),
        }
    }
}

impl Field<i32> for Durability {
    fn pack(&self) -> i32 {
        // A durability that the engine adds later is sent as the strictest one.
        match self {
            Durability::Buffered => proto::Durability::Buffered.into(),
            _ => proto::Durability::Synced.into(),
        }
    }

    fn unpack(packed: i32) -> Unpacked<Self> {
        match proto::Durability::try_from(packed) {
            Ok(proto::Durability::Buffered) => Ok(Durability::Buffered),
            _ => Ok(Durability::Synced),
        }
    }
}

oneof!(Change, proto::change::Kind, values: [],
    Put: proto::change::Put { value, expires_at },
    Delete: proto::Nothing {},
);
kind!(Change, proto::Change);
message!(Proposed, proto::Proposed, { key, change, origin });

impl Field<proto::Vote> for Vote {
    fn pack(&self) -> proto::Vote {
        let kind = match self {
            Vote::Prepare { ballot, keys } => {
                vote::Kind::Prepare(vote::Prepare { ballot: ballot.pack(), keys: keys.pack() })
            }
            // `expected` never leaves the proposer's node.
            Vote::Accept { ballot, writes, expected: _ } => {
                vote::Kind::Accept(vote::Accept { ballot: ballot.pack(), writes: writes.pack() })
            }
        };
        proto::Vote { kind: Some(kind) }
    }

    fn unpack(packed: proto::Vote) -> Unpacked<Self> {
        Ok(match packed.kind.ok_or(UnknownKind("Vote"))? {
            vote::Kind::Prepare(vote::Prepare { ballot, keys }) => {
                Vote::Prepare { ballot: Field::unpack(ballot)?, keys: Field::unpack(keys)? }
            }
            vote::Kind::Accept(vote::Accept { ballot, writes }) => Vote::Accept {
                ballot: Field::unpack(ballot)?,
                writes: Field::unpack(writes)?,
                expected: None,
            },
        })
    }
}
required!(Vote, proto::Vote);

oneof!(Refusal, proto::refusal::Kind, values: [Store],
    NotReady: proto::Nothing {},
    NotReplica: proto::Nothing {},
    Overloaded: proto::Nothing {},
);
kind!(Refusal, proto::Refusal);

oneof!(StoreFailure, store_failure::Kind,
    values: [Unreadable, ReadOnly, NoSuchKeyspace, TooLong, Engine, Busy, Outvoted],
    TooManySiblings: proto::TooManySiblings { siblings },
    ClockTooFarAhead: store_failure::ClockTooFarAhead { lead_millis },
    BehindContext: store_failure::BehindContext { missing },
);
kind!(StoreFailure, proto::StoreFailure);

outcome!(Result<SiblingSet, Refusal>, proto::read_answer::Result);
outcome!(Result<(), Refusal>, proto::write_answer::Result);
outcome!(Result<Page, Refusal>, proto::page_answer::Result);
outcome!(Result<Vec<Parts>, Refusal>, proto::compare_answer::Result);
outcome!(Result<KeyList, Refusal>, proto::key_list_answer::Result);
outcome!(Result<GapList, Refusal>, proto::gap_list_answer::Result);
