//! [`Record`]: one operation in a `WriteBatch` of LevelDB or RocksDB. `esker-rocksdb` decodes its batches
//! with this too.
//!
//! ```text
//!   u8 tag │ varint column family, after a tag `FAMILY_…` │ up to two strings, each after its length
//! ```

use esker_table::codec::varint::Reader;

/// The first byte of a record. RocksDB calls it `ValueType`.
pub mod tag {
    pub const DELETE: u8 = 0x00;
    pub const PUT: u8 = 0x01;
    pub const MERGE: u8 = 0x02;
    /// Bytes for readers of the log.
    pub const LOG_DATA: u8 = 0x03;
    pub const FAMILY_DELETE: u8 = 0x04;
    pub const FAMILY_PUT: u8 = 0x05;
    pub const FAMILY_MERGE: u8 = 0x06;
    pub const SINGLE_DELETE: u8 = 0x07;
    pub const FAMILY_SINGLE_DELETE: u8 = 0x08;
    pub const BEGIN_PREPARE: u8 = 0x09;
    pub const END_PREPARE: u8 = 0x0a;
    pub const COMMIT: u8 = 0x0b;
    pub const ROLLBACK: u8 = 0x0c;
    /// Keeps the place for a `BEGIN_PREPARE`.
    pub const NOOP: u8 = 0x0d;
    pub const FAMILY_DELETE_RANGE: u8 = 0x0e;
    pub const DELETE_RANGE: u8 = 0x0f;
    pub const FAMILY_BLOB_INDEX: u8 = 0x10;
    pub const BLOB_INDEX: u8 = 0x11;
    pub const BEGIN_PERSISTED_PREPARE: u8 = 0x12;
    pub const BEGIN_UNPREPARE: u8 = 0x13;
    pub const DELETE_WITH_TIMESTAMP: u8 = 0x14;
    pub const COMMIT_WITH_TIMESTAMP: u8 = 0x15;
    pub const WIDE_COLUMNS: u8 = 0x16;
    pub const FAMILY_WIDE_COLUMNS: u8 = 0x17;
    /// A put whose value is followed by 8 bytes with the time of the write.
    pub const TIMED_PUT: u8 = 0x18;
    pub const FAMILY_TIMED_PUT: u8 = 0x19;
}

/// A decoded record. Strings that it does not have are empty.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Record<'a> {
    /// The tag that it would have in the default family.
    pub tag: u8,
    /// The id of its column family.
    pub family: u64,
    /// A key, the name of a transaction, or log data.
    pub key: &'a [u8],
    /// A value, an operand, or the end of a range.
    pub value: &'a [u8],
}

impl<'a> Record<'a> {
    /// Reads the next record. `None` if it is malformed, or if Esker does not read records with its tag.
    #[inline]
    pub fn decode(rest: &mut Reader<'a>) -> Option<Record<'a>> {
        let (tag, family) = match rest.u8()? {
            tag::FAMILY_PUT => (tag::PUT, rest.varint()?),
            tag::FAMILY_TIMED_PUT => (tag::TIMED_PUT, rest.varint()?),
            tag::FAMILY_MERGE => (tag::MERGE, rest.varint()?),
            tag::FAMILY_DELETE => (tag::DELETE, rest.varint()?),
            tag::FAMILY_SINGLE_DELETE => (tag::SINGLE_DELETE, rest.varint()?),
            tag::FAMILY_DELETE_RANGE => (tag::DELETE_RANGE, rest.varint()?),
            tag => (tag, 0),
        };
        let (key, value): (&[u8], &[u8]) = match tag {
            tag::PUT | tag::MERGE | tag::DELETE_RANGE => (rest.bytes()?, rest.bytes()?),
            tag::TIMED_PUT => (rest.bytes()?, rest.bytes()?.split_last_chunk::<8>()?.0),
            tag::DELETE | tag::SINGLE_DELETE | tag::LOG_DATA => (rest.bytes()?, &[]),
            tag::END_PREPARE | tag::COMMIT | tag::ROLLBACK => (rest.bytes()?, &[]),
            tag::BEGIN_PREPARE | tag::NOOP => (&[], &[]),
            _ => return None,
        };
        Some(Record { tag, family, key, value })
    }
}
