//! [`Batch`]: a record of a write-ahead log.
//!
//! ```text
//!   u64 first sequence number │ u32 number of writes │ operation ...
//! ```
//!
//! Each operation is a [`Record`].

use super::batch_record::{Record, tag};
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
        while let Some(&stored) = rest.rest().first() {
            if let Some(what) = refusal(stored) {
                return Err(TableError::unsupported(format!("it has {what}")));
            }
            let Record { tag, family, key, value } = Record::decode(&mut rest).ok_or_else(malformed)?;
            let write = |write| Op::Write { family, write, key, value };
            batch.ops.push(match tag {
                tag::PUT | tag::TIMED_PUT => write(Write::Put),
                tag::DELETE | tag::SINGLE_DELETE => write(Write::Delete),
                tag::MERGE => write(Write::Merge),
                tag::DELETE_RANGE => write(Write::DeleteRange),
                tag::BEGIN_PREPARE => Op::Begin,
                tag::END_PREPARE => Op::Prepare(key),
                tag::COMMIT => Op::Commit(key),
                tag::ROLLBACK => Op::RollBack(key),
                tag::LOG_DATA | tag::NOOP => continue,
                _ => return Err(malformed()),
            });
        }
        if batch.writes() == u64::from(count) { Ok(batch) } else { Err(malformed()) }
    }

    pub(crate) fn writes(&self) -> u64 {
        self.ops.iter().filter(|op| matches!(op, Op::Write { .. })).count() as u64
    }
}

fn refusal(tag: u8) -> Option<&'static str> {
    Some(match tag {
        tag::FAMILY_BLOB_INDEX | tag::BLOB_INDEX => {
            "pointers into blob files, which Esker reads only in tables; flush the store with RocksDB first"
        }
        tag::BEGIN_PERSISTED_PREPARE | tag::BEGIN_UNPREPARE => {
            "prepared transactions that write before their commit; end them, and flush the store with RocksDB first"
        }
        tag::DELETE_WITH_TIMESTAMP | tag::COMMIT_WITH_TIMESTAMP => {
            "user timestamps, which Esker does not have"
        }
        tag::WIDE_COLUMNS | tag::FAMILY_WIDE_COLUMNS => {
            "wide columns, which Esker does not have; store them as plain values first"
        }
        _ => return None,
    })
}
