//! The encoding of messages between nodes: [`encode`] and [`decode`]. They are Protocol Buffers, which
//! `messages.proto` specifies. `WIRE.md` says how a message may change.
//!
//! | file | holds |
//! |---|---|
//! | `frame` | the checksum around a message |
//! | `proto` | the types that are generated from the specification |
//! | `field` | how a type of this crate maps to one of those |
//! | `causal`, `replica`, `request`, `cluster`, `gossip`, `envelope` | the mapping of each type, and the checks of its invariants |
//! | `malformed` | the error of decoding |
//! | `testing` | random messages, and the body of the fuzz target |

mod causal;
mod cluster;
mod envelope;
mod field;
mod frame;
mod gossip;
mod malformed;
#[allow(clippy::all, unreachable_pub, reason = "generated")]
mod proto {
    include!("esker.messages.rs");
}
mod replica;
mod request;
#[cfg(any(test, feature = "testing"))]
pub mod testing;
#[cfg(test)]
mod tests;

pub use frame::{decode, decode_shared, encode};
pub use malformed::MalformedMessage;
