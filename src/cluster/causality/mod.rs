//! Causality: which write replaces which, and which writes are concurrent.
//!
//! A replica keeps a [`SiblingSet`] for each key. The set has two parts. Its version vector ([`VectorClock`])
//! covers all writes that the replica knows. Its *siblings* are the values that no known write has replaced.
//! Each value has the [`Dot`] of the write that made it.
//!
//! This is a dotted version vector set (Preguiça, Baquero and others, "Dotted Version Vectors: Logical Clocks
//! for Optimistic Replication", 2010) that stores the dot of each value. The counters may have gaps, so they
//! can come from a hybrid logical clock ([`HybridClock`]).
//!
//! Joining two sets is commutative, associative and idempotent. So replicas that know the same writes have
//! the same siblings, even if they received the writes in a different order or more than once.

mod context;
mod dot;
mod hybrid_clock;
mod overwrite;
mod period;
mod rewrite;
mod shift;
mod sibling;
mod sibling_set;
#[cfg(test)]
mod tests;
mod vector_clock;

pub use context::{Context, ContextKey, MalformedContext, Purpose};
pub use dot::{Actor, Dot};
pub(crate) use hybrid_clock::is_of_wrong_clock;
pub use hybrid_clock::{HybridClock, LEASE_MILLIS, MILLIS_SHIFT, millis_of};
pub use overwrite::Unseen;
pub use period::{Period, PeriodReport, Periods};
pub(crate) use rewrite::{LONGEST_REQUEST, room_for_rewrites};
pub use shift::Shift;
pub(crate) use shift::{Ends, Era};
pub use sibling::{Body, Content, Sibling};
pub use sibling_set::{ConflictMode, SiblingSet};
pub use vector_clock::VectorClock;
