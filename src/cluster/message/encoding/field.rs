//! [`Field`]: maps a type of this crate to the type that protobuf has for it, and back.
//!
//! Most types have the same fields or cases on both sides. The macros here write both directions from one
//! list of their names, and the compiler rejects a list that lacks a name of either side.

use super::malformed::MalformedMessage::{self, Invalid};
use super::proto;
use crate::causality::{Actor, Period};
use crate::consensus::Ballot;
use crate::id::{Address, NodeId};
use crate::message::QuestionId;
use crate::ring::Token;
use crate::store::KeyspaceId;
use esker::Slice;
use prost::bytes::Bytes;
use std::sync::Arc;
use std::time::Duration;

pub(super) type Unpacked<T> = Result<T, MalformedMessage>;

/// A type that travels as the protobuf type `P`.
pub(super) trait Field<P>: Sized {
    fn pack(&self) -> P;

    /// Fails if `packed` violates an invariant of this type, or is of an unknown kind.
    fn unpack(packed: P) -> Unpacked<Self>;
}

/// Lets a type be a field that is always set. Protobuf makes every field with a message optional, and gives
/// an absent one the meaning of an empty one.
macro_rules! required {
    ($ours:ty, $theirs:ty) => {
        impl Field<Option<$theirs>> for $ours {
            fn pack(&self) -> Option<$theirs> {
                Some(Field::<$theirs>::pack(self))
            }

            fn unpack(packed: Option<$theirs>) -> Unpacked<Self> {
                Field::<$theirs>::unpack(packed.unwrap_or_default())
            }
        }
    };
}

/// Maps a struct to a message with fields of the same names. `check` names a function that tests the
/// invariants of a received value.
macro_rules! message {
    ($ours:ty, $theirs:ty, { $($field:ident),* $(,)? } $(, check: $check:path)?) => {
        impl Field<$theirs> for $ours {
            fn pack(&self) -> $theirs {
                type Packed = $theirs;
                Packed { $($field: self.$field.pack()),* }
            }

            fn unpack(packed: $theirs) -> Unpacked<Self> {
                let value = Self { $($field: Field::unpack(packed.$field)?),* };
                $($check(&value)?;)?
                Ok(value)
            }
        }
        $crate::message::encoding::field::required!($ours, $theirs);
    };
}

/// Maps a pair to a message with two fields.
macro_rules! pair {
    ($ours:ty, $theirs:ty, { $first:ident, $second:ident }) => {
        impl Field<$theirs> for $ours {
            fn pack(&self) -> $theirs {
                type Packed = $theirs;
                Packed { $first: self.0.pack(), $second: self.1.pack() }
            }

            fn unpack(packed: $theirs) -> Unpacked<Self> {
                Ok((Field::unpack(packed.$first)?, Field::unpack(packed.$second)?))
            }
        }
    };
}

/// Maps an enum to a `oneof` with cases of the same names. The variants under `values` hold one value. Each
/// other variant names the message that has its fields.
macro_rules! oneof {
    ($ours:ident, $theirs:ty, values: [$($valued:ident),* $(,)?],
     $($variant:ident: $($message:ident)::+ { $($field:ident),* $(,)? }),* $(,)?) => {
        impl Field<Option<$theirs>> for $ours {
            fn pack(&self) -> Option<$theirs> {
                type Kind = $theirs;
                Some(match self {
                    $($ours::$valued(value) => Kind::$valued(value.pack()),)*
                    $($ours::$variant { $($field),* } => Kind::$variant($($message)::+ { $($field: $field.pack()),* }),)*
                })
            }

            fn unpack(packed: Option<$theirs>) -> Unpacked<Self> {
                type Kind = $theirs;
                let unknown = $crate::message::encoding::MalformedMessage::UnknownKind(stringify!($ours));
                Ok(match packed.ok_or(unknown)? {
                    $(Kind::$valued(value) => $ours::$valued(Field::unpack(value)?),)*
                    $(Kind::$variant($($message)::+ { $($field),* }) => {
                        $ours::$variant { $($field: Field::unpack($field)?),* }
                    })*
                })
            }
        }
    };
}

/// Maps an enum to a message that consists of its `oneof`, which is named `kind`.
macro_rules! kind {
    ($ours:ty, $theirs:ty) => {
        impl Field<$theirs> for $ours {
            fn pack(&self) -> $theirs {
                type Packed = $theirs;
                Packed { kind: self.pack() }
            }

            fn unpack(packed: $theirs) -> Unpacked<Self> {
                Field::unpack(packed.kind)
            }
        }
        $crate::message::encoding::field::required!($ours, $theirs);
    };
}

/// Maps a `Result` to a `oneof` with the cases `done` and `refused`.
macro_rules! outcome {
    ($ours:ty, $theirs:ty) => {
        impl Field<Option<$theirs>> for $ours {
            fn pack(&self) -> Option<$theirs> {
                Some(match self {
                    Ok(answer) => <$theirs>::Done(answer.pack()),
                    Err(refusal) => <$theirs>::Refused(refusal.pack()),
                })
            }

            fn unpack(packed: Option<$theirs>) -> Unpacked<Self> {
                type Outcome = $theirs;
                match packed {
                    Some(Outcome::Done(answer)) => Field::unpack(answer).map(Ok),
                    Some(Outcome::Refused(refusal)) => Field::unpack(refusal).map(Err),
                    None => Err($crate::message::encoding::MalformedMessage::UnknownKind("result")),
                }
            }
        }
    };
}

/// Maps an enum without fields to an enum of protobuf with cases of the same names.
macro_rules! enumeration {
    ($ours:ident, $theirs:ty, [$($variant:ident),*]) => {
        impl Field<i32> for $ours {
            fn pack(&self) -> i32 {
                match self {
                    $($ours::$variant => <$theirs>::$variant.into(),)*
                }
            }

            fn unpack(packed: i32) -> Unpacked<Self> {
                type Case = $theirs;
                match Case::try_from(packed) {
                    $(Ok(Case::$variant) => Ok($ours::$variant),)*
                    Err(_) => Err($crate::message::encoding::MalformedMessage::UnknownKind(stringify!($ours))),
                }
            }
        }
    };
}

pub(super) use {enumeration, kind, message, oneof, outcome, pair, required};

/// Maps types that protobuf has too.
macro_rules! same {
    ($($type:ty),*) => {$(
        impl Field<$type> for $type {
            fn pack(&self) -> $type {
                self.clone()
            }

            fn unpack(packed: $type) -> Unpacked<Self> {
                Ok(packed)
            }
        }
    )*};
}
same!(bool, u32, u64, String);

/// Maps numbers to those of another width. A number that the wire cannot hold is sent as the largest.
macro_rules! number {
    ($($ours:ty: $theirs:ty),*) => {$(
        impl Field<$theirs> for $ours {
            fn pack(&self) -> $theirs {
                <$theirs>::try_from(*self).unwrap_or(<$theirs>::MAX)
            }

            fn unpack(packed: $theirs) -> Unpacked<Self> {
                Self::try_from(packed).map_err(|_| Invalid("a number is too large for what it counts"))
            }
        }
    )*};
}
number!(u8: u32, u16: u32, usize: u32, usize: u64);

/// Maps types that wrap a number.
macro_rules! wrapper {
    ($($ours:ident: $theirs:ty),*) => {$(
        impl Field<$theirs> for $ours {
            fn pack(&self) -> $theirs {
                self.0
            }

            fn unpack(packed: $theirs) -> Unpacked<Self> {
                Ok($ours(packed))
            }
        }
    )*};
}
wrapper!(Actor: u64, Ballot: u64, KeyspaceId: u32, NodeId: u64, Period: u32, QuestionId: u64, Token: u64);

impl<T: Field<P>, P> Field<Option<P>> for Option<T> {
    fn pack(&self) -> Option<P> {
        self.as_ref().map(T::pack)
    }

    fn unpack(packed: Option<P>) -> Unpacked<Self> {
        packed.map(T::unpack).transpose()
    }
}

impl<T: Field<P>, P> Field<Vec<P>> for Vec<T> {
    fn pack(&self) -> Vec<P> {
        pack_all(self)
    }

    fn unpack(packed: Vec<P>) -> Unpacked<Self> {
        // `collect` would not know the length, and allocate several times.
        let mut items = Vec::with_capacity(packed.len());
        for item in packed {
            items.push(T::unpack(item)?);
        }
        Ok(items)
    }
}

pub(super) fn pack_all<T: Field<P>, P>(items: &[T]) -> Vec<P> {
    items.iter().map(T::pack).collect()
}

impl<T: Field<P>, P> Field<P> for Arc<T> {
    fn pack(&self) -> P {
        T::pack(self)
    }

    fn unpack(packed: P) -> Unpacked<Self> {
        T::unpack(packed).map(Arc::new)
    }
}

impl<T: Field<P>, P> Field<Box<P>> for Box<T> {
    fn pack(&self) -> Box<P> {
        Box::new(T::pack(self))
    }

    fn unpack(packed: Box<P>) -> Unpacked<Self> {
        T::unpack(*packed).map(Box::new)
    }
}

impl Field<proto::Nothing> for () {
    fn pack(&self) -> proto::Nothing {
        proto::Nothing {}
    }

    fn unpack(_: proto::Nothing) -> Unpacked<Self> {
        Ok(())
    }
}

/// Up to this length, a copy takes no more memory than a reference to the frame.
const COPIED_LEN: usize = 32;

impl Field<Bytes> for Slice {
    fn pack(&self) -> Bytes {
        Bytes::from_owner(self.clone())
    }

    fn unpack(packed: Bytes) -> Unpacked<Self> {
        if packed.len() <= COPIED_LEN {
            return Ok(Slice::copy_from(&packed));
        }
        Ok(Slice::from_owner(Arc::new(packed)))
    }
}

impl Field<Bytes> for Vec<u8> {
    fn pack(&self) -> Bytes {
        Bytes::copy_from_slice(self)
    }

    fn unpack(packed: Bytes) -> Unpacked<Self> {
        Ok(packed.to_vec())
    }
}

impl Field<String> for Address {
    fn pack(&self) -> String {
        String::from(&**self)
    }

    fn unpack(packed: String) -> Unpacked<Self> {
        Ok(packed.into())
    }
}

/// Durations travel as nanoseconds, which suffices for 584 years.
impl Field<u64> for Duration {
    fn pack(&self) -> u64 {
        u64::try_from(self.as_nanos()).unwrap_or(u64::MAX)
    }

    fn unpack(packed: u64) -> Unpacked<Self> {
        Ok(Duration::from_nanos(packed))
    }
}

/// The id of a cluster is the only number of this width.
impl Field<proto::ClusterId> for u128 {
    fn pack(&self) -> proto::ClusterId {
        proto::ClusterId { high: (self >> 64) as u64, low: *self as u64 }
    }

    fn unpack(packed: proto::ClusterId) -> Unpacked<Self> {
        Ok(u128::from(packed.high) << 64 | u128::from(packed.low))
    }
}
required!(u128, proto::ClusterId);
