//! The encoding of messages between nodes: [`encode`] and [`decode`]. `WIRE.md` specifies it.
//!
//! A peer may run another program or version, or its bytes may be damaged. So a decoder trusts nothing: it
//! checks the checksum, compares every length with [`limits`] and with the size of the input before it
//! allocates memory, and checks the invariants of every type. Each message except gossip has exactly one
//! encoding.
//!
//! | file | holds |
//! |---|---|
//! | `frame`, `version`, `checksum` | the frame around a message |
//! | `body` | the kinds of messages |
//! | `causal` | version vectors, contexts, sibling sets |
//! | `request` | client requests and responses |
//! | `refusal` | the results of replicas |
//! | `cluster` | the cluster state, joining, a node's info |
//! | `fields` | the fields that many messages have |
//! | `limits` | the largest values |
//! | `malformed` | the error of decoding |
//! | `testing` | random messages, and the bodies of fuzz targets |

mod body;
mod causal;
mod checksum;
mod cluster;
mod consensus;
mod fields;
mod frame;
pub mod limits;
mod malformed;
mod refusal;
mod request;
#[cfg(any(test, feature = "testing"))]
pub mod testing;
#[cfg(test)]
mod tests;
mod version;

pub use causal::{decode_set, encode_set};
pub use cluster::{decode_state, encode_state};
pub use frame::{decode, decode_shared, encode};
pub use malformed::MalformedMessage;
pub use version::VERSION;
