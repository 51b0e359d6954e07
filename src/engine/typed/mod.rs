//! Keyspaces with types: [`Typed`](crate::Typed) has the methods, and this module says which types there are.
//!
//! | | types | stored as |
//! |---|---|---|
//! | [`Key`] | integers, `f32`, `f64`, `bool`, `[u8; N]` | bytes of a fixed width, in the order of the values. Floats sort as by `total_cmp`: -0.0 before 0.0, and NaN at the ends. `usize` and `isize` have 64 bits. |
//! | | [`Numeric`] of a float | the float, with one zero and one NaN |
//! | | [`Reverse`](std::cmp::Reverse) of a key | the key with all bits flipped, so the greatest comes first |
//! | | `Option` of a key | a zero for `None`, which comes first, or a one and the key. Pass `None` with a type, as in `None::<&str>`. |
//! | | `String`, `Vec<u8>` | their bytes. Before another part, each zero byte is followed by 0xff, and two zero bytes end them. |
//! | | tuples of 2 to 6 keys | one part after the other |
//! | [`Value`] | integers, `f32`, `f64`, `bool`, `()` | their bytes, the highest first. So an `i64` is a [`Counter`](crate::operator::Counter). |
//! | | `String`, `Vec<u8>` | their bytes. A read copies them. |
//! | | `str`, `[u8]` | their bytes. A read borrows them from the store, as a [`Text`] or a [`Slice`](crate::Slice). |
//! | | `[u8; N]`, tuples of 2 to 6 keys | the bytes that they have as keys |
//! | | `Json<T>`, with the feature `serde` | JSON |
//!
//! Both traits are open for your own types.

mod changes;
mod fetch;
mod ingest;
#[cfg(feature = "serde")]
mod json;
mod key;
pub(crate) mod keyspace;
mod orders;
mod pairs;
mod prefix;
mod value;

pub use changes::TypedChange;
pub use fetch::TypedFetch;
pub use ingest::TypedIngestWriter;
#[cfg(feature = "serde")]
pub use json::Json;
pub use key::{AsKey, Key, KeyWriter};
pub use orders::Numeric;
pub use pairs::{Pairs, TypedCursor};
pub use prefix::{Prefix, PrefixRange};
pub use value::{Text, Value, ValueError};
