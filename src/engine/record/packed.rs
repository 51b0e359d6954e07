//! Payloads with which releases up to 0.1.4 let a segment become a value table: *packed* commits, and the
//! *index*.
//!
//! A packed commit has each long value as a stored block, just as a table would have it. The reader of the
//! log unpacks it, so nothing above this folder meets either kind. `FORMAT.md` draws them.

use super::MAX_PAYLOAD_LEN;
use esker_table::Slice;
use esker_table::TableError;
use esker_table::codec::varint::Reader;
use esker_table::layout::stored;
use std::io;

/// How a packed commit begins. No other commit begins with three zeros: the third would be its sequence
/// number.
const PACKED: [u8; 4] = [0, 0, 0, 1];

/// How the index of an adopted segment begins.
const INDEX: [u8; 4] = [0, 0, 0, 2];

/// What a payload of the write-ahead log stands for. An index stands for nothing. A malformed payload stays
/// as it is, and is no batch.
///
/// # Errors
/// `OutOfMemory`.
pub(super) fn unpack(payload: Slice) -> io::Result<Slice> {
    Ok(match payload.first_chunk() {
        Some(&PACKED) => join(&payload)?.map_or(payload, Slice::from),
        Some(&INDEX) => Slice::new(),
        _ => payload,
    })
}

fn join(payload: &Slice) -> io::Result<Option<Vec<u8>>> {
    let (mut reader, mut whole) = (Reader::new(&payload[PACKED.len()..]), Vec::new());
    while !reader.is_empty() {
        let (Some(plain), Some(block)) = (reader.bytes(), reader.bytes()) else { return Ok(None) };
        let end = payload.len() - reader.rest().len();
        let stored = payload.slice(end - block.len()..end);
        let value = match if stored.is_empty() { Ok(stored) } else { stored::body(stored, 0) } {
            Ok(value) => value,
            Err(TableError::Io(error)) => return Err(error),
            Err(_) => return Ok(None),
        };
        whole.try_reserve(plain.len() + value.len())?;
        whole.extend_from_slice(plain);
        whole.extend_from_slice(&value);
        if whole.len() > MAX_PAYLOAD_LEN {
            return Ok(None);
        }
    }
    Ok(Some(whole))
}

#[cfg(all(test, not(loom)))]
mod tests {
    use super::*;
    use esker_table::codec::{Compression, varint};

    #[test]
    fn a_packed_payload_stands_for_its_pieces() {
        let (mut payload, mut block) = (PACKED.to_vec(), Vec::new());
        stored::seal(&[7; 9000], Compression::Lz4, &mut block);
        for bytes in [&b"key"[..], &block, b"rest", b""] {
            varint::put(&mut payload, bytes.len() as u64);
            payload.extend_from_slice(bytes);
        }
        let payload = Slice::from(payload);
        assert_eq!(unpack(payload.clone()).unwrap(), [&b"key"[..], &[7; 9000], b"rest"].concat()[..]);
        let cut = payload.slice(0..payload.len() - 10);
        assert_eq!(unpack(cut.clone()).unwrap(), cut);
    }
}
