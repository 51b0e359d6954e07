//! The CRC-32C at the end of a frame, and of a stored cluster state.

use super::malformed::MalformedMessage;
use crate::bytes::{ENDS_EARLY, Reader};

const CHECKSUM_LEN: usize = 4;

/// Checks the checksum at the end of `bytes`, and returns their reader without it.
pub(super) fn checked<'a>(r: Reader<'a>, bytes: &[u8]) -> Result<Reader<'a>, MalformedMessage> {
    let wrong = |what| Err(MalformedMessage::Content { what, at: bytes.len().saturating_sub(CHECKSUM_LEN) });
    match bytes.split_last_chunk() {
        Some((covered, crc)) if crc32c::crc32c(covered).to_le_bytes() == *crc => {
            Ok(r.without_last(CHECKSUM_LEN))
        }
        Some(_) => wrong("the checksum does not fit: it was damaged on the way, or cut"),
        None => wrong(ENDS_EARLY),
    }
}
