//! The parts that the stored encodings are made of: records, rings and the cluster state.
//!
//! Numbers of a fixed size are little-endian. A *varint* is a LEB128 number: seven bits in each byte, low
//! bits first. The high bit says that another byte follows.

mod reader;
mod writer;

pub(crate) use reader::Reader;
pub(crate) use writer::{Writer, append_checksum};
