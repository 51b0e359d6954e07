//! Payloads of the write-ahead log that let a segment become a value table: *packed* commits, and the
//! *index*.
//!
//! A packed commit has each long value as a stored block, just as a table would have it. The reader of the
//! log unpacks it, so nothing above this folder meets either kind. `FORMAT.md` draws them.

use super::MAX_PAYLOAD_LEN;
use esker_table::Slice;
use esker_table::TableError;
use esker_table::codec::Compression;
use esker_table::codec::varint::{self, Reader};
use esker_table::layout::stored;
use std::io;

/// How a packed commit begins. No other commit begins with three zeros: the third would be its sequence
/// number.
const PACKED: [u8; 4] = [0, 0, 0, 1];

/// How the index of an adopted segment begins.
pub(crate) const INDEX: [u8; 4] = [0, 0, 0, 2];

/// The operations of a commit with their long values packed. It is made before the commit has a sequence
/// number.
#[derive(Debug, Default)]
pub(crate) struct Packed {
    /// Bytes that stay as they are, each with the block that follows them.
    pieces: Vec<Piece>,
    /// The bytes after the last block.
    pub(crate) plain: Vec<u8>,
}

#[derive(Debug)]
struct Piece {
    /// The plain bytes between their length and that of the block.
    framed: Vec<u8>,
    block: Vec<u8>,
}

impl Packed {
    /// Continues the payload with a long value.
    pub(crate) fn add_block(&mut self, value: &[u8], compression: Compression) -> io::Result<()> {
        let mut block = Vec::new();
        stored::make_room(value.len(), &mut block)?;
        stored::seal(value, compression, &mut block);
        // The compressor has reserved more than the whole value, and a batch may have many.
        if !self.pieces.is_empty() {
            block.shrink_to_fit();
        }
        self.pieces.push(Piece { framed: frame(&self.plain, block.len()), block });
        self.plain.clear();
        Ok(())
    }

    /// An upper bound of the payload's length without its header.
    pub(crate) fn len(&self) -> usize {
        let pieces: usize = self.pieces.iter().map(|piece| piece.framed.len() + piece.block.len()).sum();
        PACKED.len() + pieces + self.plain.len() + 4 * varint::MAX_LEN
    }

    /// Passes the parts of the payload to `append`, which returns the offset after them. Returns the offset
    /// and the length of each block.
    pub(crate) fn append_with(&self, header: &[u8], append: impl FnOnce(&[&[u8]]) -> u64) -> Vec<(u64, u32)> {
        let (header, rest) = (frame(header, 0), frame(&self.plain, 0));
        let pieces = self.pieces.iter().flat_map(|piece| [&piece.framed[..], &piece.block]);
        let parts: Vec<&[u8]> =
            [&PACKED[..], &header].into_iter().chain(pieces.clone()).chain([&rest[..]]).collect();
        let mut at = append(&parts) - (pieces.map(<[u8]>::len).sum::<usize>() + rest.len()) as u64;
        let place = |Piece { framed, block }: &Piece| {
            at += (framed.len() + block.len()) as u64;
            (at - block.len() as u64, block.len() as u32)
        };
        self.pieces.iter().map(place).collect()
    }
}

fn frame(plain: &[u8], block_len: usize) -> Vec<u8> {
    let mut framed = Vec::with_capacity(plain.len() + 2 * varint::MAX_LEN);
    varint::put(&mut framed, plain.len() as u64);
    framed.extend_from_slice(plain);
    varint::put(&mut framed, block_len as u64);
    framed
}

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

    #[test]
    fn a_packed_payload_stands_for_its_parts_and_says_where_its_blocks_are() {
        let values = [(vec![7; 9000], Compression::Lz4), (vec![8; 300], Compression::None)];
        let mut packed = Packed::default();
        for (value, compression) in &values {
            packed.plain.extend_from_slice(b"key");
            packed.add_block(value, *compression).unwrap();
        }
        packed.plain.extend_from_slice(b"rest");
        let mut payload = Vec::new();
        let blocks = packed.append_with(b"header", |parts| {
            payload = parts.concat();
            payload.len() as u64
        });
        assert!(payload.len() < 500 && payload.len() <= packed.len() + b"header".len());
        let payload = Slice::from(payload);
        for ((value, _), (at, len)) in values.iter().zip(blocks) {
            let block = payload.slice(at as usize..at as usize + len as usize);
            stored::check(&block, at).unwrap();
            assert_eq!(stored::body(block, at).unwrap(), value[..]);
        }
        let whole = [&b"headerkey"[..], &values[0].0, b"key", &values[1].0, b"rest"].concat();
        assert_eq!(unpack(payload.clone()).unwrap(), whole[..]);
        let cut = payload.slice(0..payload.len() - 100);
        assert_eq!(unpack(cut.clone()).unwrap(), cut);
    }
}
