//! [`Batch`]: a record of a write-ahead log.
//!
//! ```text
//!   u64 first sequence number │ u32 number of writes │ operation ...
//!   operation:  u8 kind │ varint column family, in some kinds │ up to two strings, each after its length
//! ```

use esker_table::codec::varint::Reader;
use esker_table::{Result, TableError};

/// What an operation does to a key.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Write {
    Put,
    Delete,
    Merge,
    /// The value is the end of the range.
    DeleteRange,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Op<'a> {
    Write {
        family: u64,
        write: Write,
        key: &'a [u8],
        value: &'a [u8],
    },
    Begin,
    /// The writes since `Begin` belong to the named transaction, and count only once it is committed.
    Prepare(&'a [u8]),
    Commit(&'a [u8]),
    RollBack(&'a [u8]),
}

#[derive(Debug)]
pub(crate) struct Batch<'a> {
    pub(crate) seqno: u64,
    pub(crate) ops: Vec<Op<'a>>,
}

impl<'a> Batch<'a> {
    /// Decodes the record at offset `at`.
    pub(crate) fn decode(record: &'a [u8], at: u64) -> Result<Batch<'a>> {
        let malformed = || TableError::corruption(at, "a record is intact, but it is no batch");
        let mut rest = Reader::new(record);
        let (seqno, count) = rest.u64().zip(rest.u32()).ok_or_else(malformed)?;
        let mut batch = Batch { seqno, ops: Vec::new() };
        while let Some(kind) = rest.u8() {
            if let Some(what) = refusal(kind) {
                return Err(TableError::unsupported(format!("it has {what}")));
            }
            batch.ops.extend(decode_op(kind, &mut rest).ok_or_else(malformed)?);
        }
        if batch.writes() == u64::from(count) { Ok(batch) } else { Err(malformed()) }
    }

    pub(crate) fn writes(&self) -> u64 {
        self.ops.iter().filter(|op| matches!(op, Op::Write { .. })).count() as u64
    }
}

fn refusal(kind: u8) -> Option<&'static str> {
    Some(match kind {
        0x10 | 0x11 => {
            "pointers into blob files, which Esker reads only in tables; flush the store with RocksDB first"
        }
        0x12 | 0x13 => {
            "prepared transactions that write before their commit; end them, and flush the store with RocksDB first"
        }
        0x14 | 0x15 => "user timestamps, which Esker does not have",
        0x16 | 0x17 => "wide columns, which Esker does not have; store them as plain values first",
        _ => return None,
    })
}

/// The inner `None` is for a mark that means nothing to a reader.
fn decode_op<'a>(kind: u8, rest: &mut Reader<'a>) -> Option<Option<Op<'a>>> {
    let (write, has_family) = match kind {
        // Single deletes are 7 and 8.
        0 | 4 | 7 | 8 => (Write::Delete, matches!(kind, 4 | 8)),
        1 | 5 | 0x18 | 0x19 => (Write::Put, matches!(kind, 5 | 0x19)),
        2 | 6 => (Write::Merge, kind == 6),
        0xf | 0xe => (Write::DeleteRange, kind == 0xe),
        // Text for readers of the log.
        3 => return rest.bytes().map(|_| None),
        9 => return Some(Some(Op::Begin)),
        // Keeps the place for a `Begin`.
        0xd => return Some(None),
        0xa => return rest.bytes().map(Op::Prepare).map(Some),
        0xb => return rest.bytes().map(Op::Commit).map(Some),
        0xc => return rest.bytes().map(Op::RollBack).map(Some),
        _ => return None,
    };
    let (family, key) = (if has_family { rest.varint()? } else { 0 }, rest.bytes()?);
    let value = match kind {
        _ if write == Write::Delete => &[],
        // The value ends with the time of the write.
        0x18 | 0x19 => rest.bytes()?.split_last_chunk::<8>()?.0,
        _ => rest.bytes()?,
    };
    Some(Some(Op::Write { family, write, key, value }))
}
