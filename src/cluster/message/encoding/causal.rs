//! The mapping of version vectors, contexts and sibling sets.

use super::field::{Field, Unpacked, enumeration, message, pack_all, required};
use super::malformed::MalformedMessage::{Invalid, UnknownKind};
use super::proto::{self, sibling};
use crate::causality::{Body, Content, Context, Dot, Purpose, Sibling, SiblingSet, Unseen, VectorClock};
use esker::{MAX_VALUE_LEN, Slice};
use xxhash_rust::xxh3::xxh3_64;

message!(Dot, proto::Dot, { actor, counter }, check: check_dot);
message!(Unseen, proto::Unseen, { clock, is_overtaken });
enumeration!(Purpose, proto::Purpose, [Update, Rewrite, Overwrite]);

/// Counters begin at 1. A clock uses 0 to mean that it covers no write of an actor.
fn check_dot(dot: &Dot) -> Unpacked<()> {
    if dot.counter == 0 {
        return Err(Invalid("a counter is 0"));
    }
    Ok(())
}

fn is_listed(dot: Dot, clock: &VectorClock) -> bool {
    clock.entry(dot.actor) >= dot.counter
}

impl Field<Vec<proto::Dot>> for VectorClock {
    fn pack(&self) -> Vec<proto::Dot> {
        pack_all(self.entries())
    }

    fn unpack(packed: Vec<proto::Dot>) -> Unpacked<Self> {
        let dots: Vec<Dot> = Field::unpack(packed)?;
        if !dots.is_sorted_by(|a, b| a.actor < b.actor) {
            return Err(Invalid("the actors of a clock are not in order"));
        }
        Ok(dots.into_iter().collect())
    }
}

impl Field<proto::Context> for Context {
    fn pack(&self) -> proto::Context {
        proto::Context {
            clock: self.clock().pack(),
            exceptions: pack_all(self.exceptions()),
            purpose: self.purpose().pack(),
        }
    }

    fn unpack(packed: proto::Context) -> Unpacked<Self> {
        let clock = VectorClock::unpack(packed.clock)?;
        let exceptions: Vec<Dot> = Field::unpack(packed.exceptions)?;
        if !exceptions.is_sorted_by(|a, b| a < b) || !exceptions.iter().all(|dot| is_listed(*dot, &clock)) {
            return Err(Invalid("the exceptions of a context are not in order, or not covered by its clock"));
        }
        Ok(Context::new(clock, exceptions).with_purpose(Field::unpack(packed.purpose)?))
    }
}
required!(Context, proto::Context);

impl Field<proto::SiblingSet> for SiblingSet {
    fn pack(&self) -> proto::SiblingSet {
        proto::SiblingSet { clock: self.clock().pack(), siblings: pack_all(self.siblings()) }
    }

    fn unpack(packed: proto::SiblingSet) -> Unpacked<Self> {
        let clock = VectorClock::unpack(packed.clock)?;
        let siblings: Vec<Sibling> = Field::unpack(packed.siblings)?;
        if !siblings.is_sorted_by(|a, b| a.dot < b.dot) {
            return Err(Invalid("the siblings of a set are not in order"));
        }
        if !siblings.iter().all(|sibling| is_listed(sibling.dot, &clock)) {
            return Err(Invalid("a sibling is not covered by its clock"));
        }
        Ok(SiblingSet::from_parts(clock, siblings))
    }
}
required!(SiblingSet, proto::SiblingSet);

impl Field<proto::Sibling> for Sibling {
    fn pack(&self) -> proto::Sibling {
        let (hash, content) = match &self.content {
            Content::Tombstone => (0, sibling::Content::Tombstone(proto::Nothing {})),
            Content::Value { hash, len, body: Body::Elsewhere } => (*hash, sibling::Content::ValueLen(*len)),
            Content::Value { hash, body: Body::Here(bytes), .. } => {
                (*hash, sibling::Content::Value(bytes.pack()))
            }
        };
        proto::Sibling {
            dot: self.dot.pack(),
            expires_at: self.expires_at,
            hash,
            content: Some(content),
            origin: self.origin.pack(),
        }
    }

    fn unpack(packed: proto::Sibling) -> Unpacked<Self> {
        let hash = packed.hash;
        let content = match packed.content.ok_or(UnknownKind("Content"))? {
            sibling::Content::Tombstone(_) => Content::Tombstone,
            sibling::Content::ValueLen(len) => {
                Content::Value { hash, len: value_len(len as usize)?, body: Body::Elsewhere }
            }
            sibling::Content::Value(bytes) => {
                if xxh3_64(&bytes) != hash {
                    return Err(Invalid("a value does not have its hash"));
                }
                Content::Value { hash, len: value_len(bytes.len())?, body: Body::Here(Slice::unpack(bytes)?) }
            }
        };
        Ok(Sibling {
            dot: Field::unpack(packed.dot)?,
            content,
            expires_at: packed.expires_at,
            origin: Field::unpack(packed.origin)?,
        })
    }
}

fn value_len(len: usize) -> Unpacked<u32> {
    if len > MAX_VALUE_LEN {
        return Err(Invalid("a value is longer than any store can have it"));
    }
    Ok(len as u32)
}
