//! The mapping of client requests and responses, which one node forwards to another.

use super::field::{Field, Unpacked, kind, message, oneof, pair, required};
use super::proto::{self, condition, operation, rejection, response};
use crate::causality::Dot;
use crate::request::{AtomicKey, Condition, Level, Operation, Rejection, Request, Response, Version};
use esker::Slice;

message!(Request, proto::Request, { keyspace, operation, level, sloppy, durability, timeout });
required!(Box<Request>, Box<proto::Request>);

oneof!(Level, proto::level::Kind, values: [Count],
    Any: proto::Nothing {},
    One: proto::Nothing {},
    Two: proto::Nothing {},
    Three: proto::Nothing {},
    Quorum: proto::Nothing {},
    All: proto::Nothing {},
    LocalOne: proto::Nothing {},
    LocalQuorum: proto::Nothing {},
    EachQuorum: proto::Nothing {},
);
kind!(Level, proto::Level);

oneof!(Operation, operation::Kind, values: [],
    Get: operation::Get { key, context },
    Write: operation::Write { key, change, context },
    Scan: operation::Scan { from, limit, values },
    Clear: proto::Nothing {},
    Atomic: operation::Atomic { keys, losses },
);
kind!(Operation, proto::Operation);

message!(AtomicKey, proto::AtomicKey, { key, condition, change });
oneof!(Condition, condition::Kind, values: [Holds], Any: proto::Nothing {});
kind!(Condition, proto::Condition);

impl Field<condition::Holds> for Option<Dot> {
    fn pack(&self) -> condition::Holds {
        condition::Holds { dot: self.pack() }
    }

    fn unpack(packed: condition::Holds) -> Unpacked<Self> {
        Field::unpack(packed.dot)
    }
}

oneof!(Response, response::Kind, values: [Rejected],
    Found: response::Found { versions, context, replied },
    Written: response::Written { context, acks, fallbacks },
    Scanned: response::Scanned { pairs, next },
    Unknown: response::Unknown { acks, why },
);
kind!(Response, proto::Response);

message!(Version, proto::Version, { value, dot, expires_at });
pair!((Slice, Vec<Version>), proto::KeyVersions, { key, versions });

oneof!(Rejection, rejection::Kind, values: [Invalid, NotReady],
    Unavailable: rejection::Unavailable { have, need, why },
    Timeout: rejection::Timeout { have, need },
    Overloaded: proto::Nothing {},
    PairTooLarge: rejection::PairTooLarge { bytes, limit },
    TooManySiblings: proto::TooManySiblings { siblings },
    Conflict: proto::Nothing {},
);
kind!(Rejection, proto::Rejection);
