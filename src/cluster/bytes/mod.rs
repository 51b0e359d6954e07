//! The parts that all encodings of the cluster are made of: records, messages, gossip and rings.
//!
//! Numbers of a fixed size are little-endian. A *varint* is a LEB128 number: seven bits in each byte, low
//! bits first. The high bit says that another byte follows.

mod reader;
mod writer;

pub(crate) use reader::{ENDS_EARLY, Flaw, OVER_64_BITS, Reader};
pub(crate) use writer::{Writer, append_checksum, put_varint};
