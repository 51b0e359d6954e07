//! The time to live as RocksDB has it. Each value and operand ends with a *stamp*: the second of its write,
//! in four bytes. Reads cut the stamp off, and only compactions remove old values. The engine's own time to
//! live would be exact, but with the stamp a directory can be taken over and exported as it is.

use crate::status::{Code, Result};

const LEN: usize = 4;

/// RocksDB has written no stamps before this second of May 2013. So a lower one is the end of a value without
/// a stamp.
const FIRST: u32 = 1_368_146_402;

/// The value with the stamp of this second.
pub(crate) fn stamped(value: &[u8]) -> Vec<u8> {
    [value, &(crate::now_seconds() as u32).to_le_bytes()].concat()
}

/// The value without its stamp, and the stamp.
pub(crate) fn split(stored: &[u8]) -> Result<(&[u8], u32)> {
    let parts = stored.split_last_chunk::<LEN>().map(|(value, stamp)| (value, u32::from_le_bytes(*stamp)));
    parts.filter(|(_, stamp)| *stamp >= FIRST).ok_or_else(|| {
        Code::Corruption
            .with("a value does not end with the time of its write; open the store without a time to live")
    })
}
