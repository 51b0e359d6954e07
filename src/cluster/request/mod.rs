//! Client requests and their results.
//!
//! A [`Request`] has a [`Level`], which says which replicas must answer. A [`Quota`] applies the level to the
//! replicas of one key. A [`Response`] is a result, a rejection without effect, or *unknown*, which means
//! that the write may or may not take effect.

mod level;
#[allow(clippy::module_inception, reason = "the main type has the name of its module")]
mod request;
mod session;
#[cfg(test)]
mod tests;

pub use level::{Impossible, Level, Quota, majority};
pub use request::{AtomicKey, Condition, Operation, Rejection, Request, Response, Version};
pub use session::{PendingToken, SessionToken};
