//! [`WriteBatch`]: puts and deletes that are written atomically.
//!
//! A batch is stored in the encoding of the log, so that a commit copies it once:
//!
//! ```text
//!   payload of a log record
//!   ┌────────────────────┬──────────────┬──────┬──────┬─────┐
//!   │ first seqno varint │ count varint │  op  │  op  │ ... │
//!   └────────────────────┴──────────────┴──────┴──────┴─────┘
//!   op
//!   ┌─────────┬─────────────────┬────────────────┬─────┬──────────────────┬───────┐
//!   │ kind u8 │ keyspace varint │ key len varint │ key │ value len varint │ value │   a delete has no value;
//!   └─────────┴─────────────────┴────────────────┴─────┴──────────────────┴───────┘   the value of a range delete is its end
//! ```
//!
//! `kind` is a [`Kind`]: put, delete, range delete, merge, or put with expiry. The n-th op, counted from 0,
//! has the sequence number `first seqno + n`. A commit to a keyspace with a time to live has its time before
//! the payload: a zero, which no sequence number is, and the milliseconds since 1970 as a varint.
//!
//! Until its commit, a batch gives a range delete without an end an empty value. See
//! [`crate::write::unbounded_deletes`].

use crate::entry::Entry;
use crate::error::{Error, Result};
use crate::manifest::KeyspaceId;
use crate::{MAX_KEY_LEN, MAX_VALUE_LEN};
use esker_table::codec::varint::{self, Reader};
use esker_table::{Kind, SeqNo, Trailer};
use std::cmp::Ordering;

/// The id of the default keyspace, which every store has.
pub(crate) const DEFAULT_KEYSPACE: KeyspaceId = 0;

/// The maximum length of a payload's header, which precedes the first op. A sequence number has 56 bits,
/// which take 8 bytes as a varint.
pub(crate) const MAX_PAYLOAD_HEADER_LEN: usize = 8 + 5;

/// The maximum length of a commit's time.
pub(crate) const MAX_TIME_HEADER_LEN: usize = 1 + varint::MAX_LEN;

/// The maximum length of the fields before an op's key: the kind, the keyspace and the key length.
const MAX_OP_HEADER_LEN: usize = 1 + 5 + 3;

/// A larger capacity is only a hint, so that no number fails the allocation.
const MAX_RESERVED: usize = 64 << 20;

/// Puts and deletes that are written atomically, in the order in which they were added.
///
/// Later operations win over earlier ones. If any operation exceeds a limit, the write of the batch fails,
/// and nothing of the batch is written. `put` and `delete` use the default keyspace.
/// [`keyspace`](WriteBatch::keyspace) has all writes, for any keyspace.
///
/// ```
/// use esker::{Db, Durability, Writable, WriteBatch};
/// let db = Db::in_memory()?;
/// let drafts = db.keyspace_or_create("drafts", Default::default())?;
/// let mut batch = WriteBatch::new();
/// batch.put("user/2", "alan").delete("user/1");
/// batch.keyspace(&drafts).delete_prefix("user/1/")?;
/// db.write(batch, Durability::Buffered)?;
/// # Ok::<(), esker::Error>(())
/// ```
#[derive(Clone, Debug, Default)]
pub struct WriteBatch {
    ops: Vec<u8>,
    count: u32,
    /// How many of the operations are not in `ops`, because a transaction has spilled them.
    forgotten: u32,
    /// The id of the store that the batch's keyspaces belong to. `None` if all operations use the implicit
    /// default keyspace.
    store: Option<u64>,
    /// The error of the first operation that was refused.
    refused: Option<Error>,
    /// Whether a range delete may have no end.
    has_open_end: bool,
}

impl WriteBatch {
    /// An empty batch.
    pub fn new() -> WriteBatch {
        WriteBatch::default()
    }

    /// An empty batch with room for this many bytes. An operation takes about four beside its key and its
    /// value.
    pub fn with_capacity(bytes: usize) -> WriteBatch {
        WriteBatch { ops: Vec::with_capacity(bytes.min(MAX_RESERVED)), ..WriteBatch::default() }
    }

    /// Sets `key` to `value` in the default keyspace.
    #[doc(alias = "insert")]
    pub fn put(&mut self, key: impl AsRef<[u8]>, value: impl AsRef<[u8]>) -> &mut WriteBatch {
        self.add(DEFAULT_KEYSPACE, key.as_ref(), Entry::lasting(value.as_ref()))
    }

    /// Deletes `key` in the default keyspace.
    #[doc(alias = "remove")]
    pub fn delete(&mut self, key: impl AsRef<[u8]>) -> &mut WriteBatch {
        self.add(DEFAULT_KEYSPACE, key.as_ref(), Entry::Delete)
    }

    /// The number of operations.
    pub fn len(&self) -> usize {
        self.count as usize
    }

    /// Whether there are no operations.
    pub fn is_empty(&self) -> bool {
        self.count == 0
    }

    /// An upper bound of the batch's size in the log, in bytes. See
    /// [`Db::max_batch_bytes`](crate::Db::max_batch_bytes).
    pub fn byte_len(&self) -> usize {
        MAX_PAYLOAD_HEADER_LEN + self.ops.len()
    }

    /// Removes all operations and keeps the memory.
    pub fn clear(&mut self) {
        self.ops.clear();
        self.count = 0;
        self.store = None;
        self.refused = None;
        self.has_open_end = false;
    }

    /// Notes that the batch names a keyspace of the store with this id.
    pub(crate) fn in_store(&mut self, store: u64) -> &mut WriteBatch {
        if *self.store.get_or_insert(store) != store {
            self.refused.get_or_insert(Error::invalid("batch", "it names keyspaces of two different stores"));
        }
        self
    }

    /// Marks the batch as invalid, so that writing it fails with `error`. An earlier error takes precedence.
    pub(crate) fn refuse(&mut self, error: Error) -> &mut WriteBatch {
        self.refused.get_or_insert(error);
        self
    }

    /// The position of the first operation that is in memory.
    pub(crate) fn start(&self) -> BatchPosition {
        BatchPosition::spilled(self.forgotten)
    }

    /// Frees the memory of all operations. They keep their positions, but cannot be read any more.
    pub(crate) fn forget(&mut self) {
        (self.ops, self.forgotten) = (Vec::new(), self.count);
    }

    fn offset(&self, position: BatchPosition) -> usize {
        if position.count > self.forgotten { position.offset } else { 0 }
    }

    /// Returns the position after the last operation.
    pub(crate) fn end(&self) -> BatchPosition {
        BatchPosition { count: self.count, offset: self.ops.len() }
    }

    /// Removes the operations from `end` on.
    pub(crate) fn truncate(&mut self, end: BatchPosition) {
        self.ops.truncate(self.offset(end));
        (self.count, self.forgotten) = (end.count, self.forgotten.min(end.count));
    }

    /// Keeps what `add` writes, unless it is refused. Then returns the error, and leaves the batch as it was.
    #[inline]
    pub(crate) fn try_add(&mut self, add: impl FnOnce(&mut WriteBatch) -> &mut WriteBatch) -> Result<()> {
        if self.refused.is_some() {
            return self.refused.clone().map_or(Ok(()), Err);
        }
        let before = self.end();
        add(self).refused.take().map_or(Ok(()), |error| {
            self.truncate(before);
            Err(error)
        })
    }

    /// The operation at a position, and the next position. `None` at the end.
    pub(crate) fn op_at(&self, position: BatchPosition) -> Option<(Op<'_>, BatchPosition)> {
        let mut reader = Reader::new(self.ops.get(self.offset(position)..)?);
        let op = Op::decode(&mut reader)?;
        Some((op, BatchPosition { count: position.count + 1, offset: self.ops.len() - reader.rest().len() }))
    }

    /// The operations from a position on.
    pub(crate) fn ops_from(&self, position: BatchPosition) -> OpIter<'_> {
        OpIter {
            single: None,
            reader: Reader::new(self.ops.get(self.offset(position)..).unwrap_or_default()),
        }
    }

    /// Adds an operation. Unless `keyspace` is the default one, call [`in_store`](WriteBatch::in_store)
    /// first.
    #[inline(always)]
    pub(crate) fn add(&mut self, keyspace: KeyspaceId, key: &[u8], entry: Entry<&[u8]>) -> &mut WriteBatch {
        let (kind, stored) = entry.encode();
        self.add_op(Op { kind, keyspace, key, value: &stored })
    }

    pub(super) fn add_op(&mut self, op: Op<'_>) -> &mut WriteBatch {
        if let Err(error) = op.check() {
            self.refused.get_or_insert(error);
            return self;
        }
        if self.count == u32::MAX {
            return self.refuse(Error::invalid(
                "batch",
                format!("it may have {} operations; commit in parts", u32::MAX),
            ));
        }
        op.encode(&mut self.ops);
        self.has_open_end |= op.has_open_end();
        self.count += 1;
        self
    }

    /// The encoded operations.
    ///
    /// # Errors
    /// The error of the first operation that was refused. `Invalid` if the batch names keyspaces of another
    /// store.
    pub(crate) fn checked(&self, store: u64) -> Result<Ops<'_>> {
        if let Some(error) = &self.refused {
            return Err(error.clone());
        }
        if self.store.is_some_and(|s| s != store) {
            return Err(Error::invalid("batch", "it names keyspaces of another store"));
        }
        Ok(self.ops())
    }

    /// The operations that are in memory, as the log has them.
    pub(crate) fn encoded(&self) -> &[u8] {
        &self.ops
    }

    pub(super) fn ops(&self) -> Ops<'_> {
        let ops = Ops::Encoded { bytes: &self.ops, count: self.count, has_open_end: self.has_open_end };
        // A batch with one operation is written like a single operation.
        match ops.iter().next() {
            Some(op) if self.count == 1 && !self.has_open_end => Ops::Single(op),
            _ => ops,
        }
    }
}

/// A position between two operations of a batch. The default is the start.
#[derive(Clone, Copy, Debug, Default, Eq)]
pub(crate) struct BatchPosition {
    /// The number of operations before this position.
    pub(crate) count: u32,
    /// Its place in memory, unless the operations before it are forgotten. So only `count` is compared.
    offset: usize,
}

impl BatchPosition {
    /// The position after `count` operations, none of which is in memory.
    pub(crate) fn spilled(count: u32) -> BatchPosition {
        BatchPosition { count, offset: 0 }
    }
}

impl Ord for BatchPosition {
    fn cmp(&self, other: &BatchPosition) -> Ordering {
        self.count.cmp(&other.count)
    }
}

impl PartialOrd for BatchPosition {
    fn partial_cmp(&self, other: &BatchPosition) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

impl PartialEq for BatchPosition {
    fn eq(&self, other: &BatchPosition) -> bool {
        self.count == other.count
    }
}

/// One operation.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Op<'a> {
    pub(crate) kind: Kind,
    pub(crate) keyspace: KeyspaceId,
    pub(crate) key: &'a [u8],
    /// The value as it is stored. Empty for a delete. For a range delete, the end of the range.
    pub(crate) value: &'a [u8],
}

impl<'a> Op<'a> {
    /// What the operation says about its key. `None` only for bytes that [`decode_payload`] refuses.
    #[inline]
    pub(crate) fn entry(&self) -> Option<Entry<&'a [u8]>> {
        Entry::decode(self.trailer(0), self.value)
    }

    #[inline]
    pub(crate) fn trailer(&self, seqno: SeqNo) -> Trailer {
        Trailer::new(seqno, self.kind)
    }

    /// The end of the range, if this is a range delete.
    #[inline]
    pub(crate) fn range_end(&self) -> Option<&'a [u8]> {
        (self.kind == Kind::RangeDelete).then_some(self.value)
    }

    #[inline]
    pub(crate) fn is_operand_or_expiring(&self) -> bool {
        !matches!(self.kind, Kind::Put | Kind::Delete | Kind::RangeDelete)
    }

    pub(crate) fn check(&self) -> Result<()> {
        let key_len = self.key.len().max(self.range_end().map_or(0, <[u8]>::len));
        if key_len > MAX_KEY_LEN {
            return Err(Error::KeyTooLong { len: key_len });
        }
        if self.value.len() > MAX_VALUE_LEN {
            return Err(Error::ValueTooLong { len: self.value.len() });
        }
        Ok(())
    }

    /// Whether this operation of a batch that is not committed yet is a range delete without an end.
    pub(super) fn has_open_end(&self) -> bool {
        self.range_end().is_some_and(<[u8]>::is_empty)
    }

    fn encode(&self, out: &mut Vec<u8>) {
        for part in self.parts(&mut ShortBuffer::<MAX_OP_HEADER_LEN>::default(), &mut ShortBuffer::default())
        {
            out.extend_from_slice(part);
        }
    }

    /// The encoding in four parts. The fields before the key are appended to `head`, and the value's length
    /// to `len`.
    #[inline(always)]
    fn parts<'b, const N: usize>(
        &'b self,
        head: &'b mut ShortBuffer<N>,
        len: &'b mut ShortBuffer<5>,
    ) -> [&'b [u8]; 4] {
        head.push(self.kind as u8);
        head.push_varint(u64::from(self.keyspace));
        head.push_varint(self.key.len() as u64);
        if self.kind != Kind::Delete {
            len.push_varint(self.value.len() as u64);
        }
        [head.bytes(), self.key, len.bytes(), self.value]
    }

    fn decode(reader: &mut Reader<'a>) -> Option<Op<'a>> {
        crate::metrics::step();
        let kind = Kind::from_u8(reader.u8()?)?;
        let keyspace = KeyspaceId::try_from(reader.varint()?).ok()?;
        let key = reader.bytes()?;
        let value = match kind {
            Kind::Put | Kind::RangeDelete | Kind::Merge => reader.bytes()?,
            Kind::PutExpiry => {
                reader.bytes().filter(|stored| Entry::decode(Trailer::new(0, kind), stored).is_some())?
            }
            Kind::Delete => &[],
            _ => return None,
        };
        Some(Op { kind, keyspace, key, value }).filter(|op| op.check().is_ok())
    }
}

#[derive(Debug)]
struct ShortBuffer<const N: usize> {
    bytes: [u8; N],
    len: usize,
}

impl<const N: usize> Default for ShortBuffer<N> {
    fn default() -> ShortBuffer<N> {
        ShortBuffer { bytes: [0; N], len: 0 }
    }
}

impl<const N: usize> ShortBuffer<N> {
    fn push(&mut self, byte: u8) {
        self.bytes[self.len] = byte;
        self.len += 1;
    }

    fn push_varint(&mut self, mut number: u64) {
        while number >= 0x80 {
            self.push(number as u8 | 0x80);
            number >>= 7;
        }
        self.push(number as u8);
    }

    fn bytes(&self) -> &[u8] {
        &self.bytes[..self.len]
    }
}

/// The operations of one commit.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Ops<'a> {
    /// A single operation, not encoded yet.
    Single(Op<'a>),
    /// The encoded operations of a batch.
    Encoded { bytes: &'a [u8], count: u32, has_open_end: bool },
}

impl<'a> Ops<'a> {
    pub(crate) fn count(&self) -> u32 {
        match self {
            Ops::Single(_) => 1,
            Ops::Encoded { count, .. } => *count,
        }
    }

    /// An upper bound of the size of the log record's payload, in bytes.
    pub(crate) fn byte_len(&self) -> usize {
        MAX_PAYLOAD_HEADER_LEN
            + match self {
                Ops::Single(op) => MAX_OP_HEADER_LEN + op.key.len() + varint::MAX_LEN + op.value.len(),
                Ops::Encoded { bytes, .. } => bytes.len(),
            }
    }

    /// The exact length of the operations in a payload.
    #[inline]
    pub(crate) fn encoded_len(&self) -> usize {
        let with_len = |bytes: &[u8]| varint::len(bytes.len() as u64) + bytes.len();
        match self {
            Ops::Single(op) => {
                let value = if op.kind == Kind::Delete { 0 } else { with_len(op.value) };
                1 + varint::len(op.keyspace.into()) + with_len(op.key) + value
            }
            Ops::Encoded { bytes, .. } => bytes.len(),
        }
    }

    pub(crate) fn iter(&self) -> OpIter<'a> {
        match *self {
            Ops::Single(op) => OpIter { single: Some(op), reader: Reader::new(&[]) },
            Ops::Encoded { bytes, .. } => OpIter { single: None, reader: Reader::new(bytes) },
        }
    }
}

/// Iterates over encoded operations. Stops at bytes that are not an operation. Bytes from a file must have
/// passed [`decode_payload`], which checks them.
pub(crate) struct OpIter<'a> {
    single: Option<Op<'a>>,
    reader: Reader<'a>,
}

impl<'a> Iterator for OpIter<'a> {
    type Item = Op<'a>;

    fn next(&mut self) -> Option<Op<'a>> {
        match self.single.take() {
            Some(op) => Some(op),
            None if self.reader.is_empty() => None,
            None => Op::decode(&mut self.reader),
        }
    }
}

/// The header of a payload. It has room for the first fields of a single operation, which then need no copy
/// of their own.
#[derive(Debug)]
pub(crate) struct PayloadHeader(
    ShortBuffer<{ MAX_TIME_HEADER_LEN + varint::MAX_LEN + 5 + MAX_OP_HEADER_LEN }>,
);

impl PayloadHeader {
    #[cfg(test)]
    pub(crate) fn new(first_seqno: SeqNo, count: u32) -> PayloadHeader {
        PayloadHeader::dated(None, first_seqno, count)
    }

    /// `millis` is the time of the commit, if it carries one.
    #[inline(always)]
    pub(crate) fn dated(millis: Option<u64>, first_seqno: SeqNo, count: u32) -> PayloadHeader {
        let mut buffer = ShortBuffer::default();
        if let Some(millis) = millis {
            buffer.push(0);
            buffer.push_varint(millis);
        }
        buffer.push_varint(first_seqno);
        buffer.push_varint(u64::from(count));
        PayloadHeader(buffer)
    }

    pub(crate) fn bytes(&self) -> &[u8] {
        self.0.bytes()
    }

    /// Passes the parts of the whole payload to `append`: this header, and then `ops`.
    #[inline(always)]
    pub(crate) fn with_ops<T>(&mut self, ops: &Ops<'_>, append: impl FnOnce(&[&[u8]]) -> T) -> T {
        match ops {
            Ops::Single(op) => append(&op.parts(&mut self.0, &mut ShortBuffer::default())),
            Ops::Encoded { bytes, .. } => append(&[self.bytes(), bytes]),
        }
    }
}

/// Splits the time off a payload, if it has one.
pub(crate) fn split_time(payload: &[u8]) -> (Option<u64>, &[u8]) {
    let mut reader = Reader::new(payload);
    let millis = reader.u8().filter(|&first| first == 0).and_then(|_| reader.varint());
    (millis, if millis.is_some() { reader.rest() } else { payload })
}

/// Decodes a payload into its first sequence number and its operations. `None` if the bytes are not a
/// payload.
pub(crate) fn decode_payload(payload: &[u8]) -> Option<(SeqNo, Ops<'_>)> {
    let mut reader = Reader::new(split_time(payload).1);
    let (first_seqno, count) = (reader.varint()?, u32::try_from(reader.varint()?).ok()?);
    let ops = Ops::Encoded { bytes: reader.rest(), count, has_open_end: false };
    let last = first_seqno.checked_add(u64::from(count))?;
    if last > esker_table::key::MAX_SEQNO {
        return None;
    }
    let mut seen = 0u32;
    while !reader.is_empty() {
        Op::decode(&mut reader)?;
        seen = seen.checked_add(1)?;
    }
    (seen == count).then_some((first_seqno, ops))
}

#[cfg(test)]
#[cfg(not(loom))]
mod tests {
    use super::*;

    fn payload(batch: &WriteBatch, seqno: SeqNo) -> Vec<u8> {
        let mut out = PayloadHeader::new(seqno, batch.count).bytes().to_vec();
        out.extend_from_slice(&batch.ops);
        out
    }

    #[test]
    fn payloads_round_trip_and_cuts_are_refused() {
        let mut batch = WriteBatch::new();
        batch.put("k", "v").delete("").add(DEFAULT_KEYSPACE, b"a", Entry::RangeDelete { end: b"b" });
        batch.put(vec![0xff; 300], vec![7; 70_000]);
        let bytes = payload(&batch, 42);
        let (seqno, ops) = decode_payload(&bytes).unwrap();
        let ops: Vec<_> = ops.iter().collect();
        assert_eq!((seqno, ops.len()), (42, 4));
        assert_eq!(ops[0], Op { kind: Kind::Put, keyspace: 0, key: b"k", value: b"v" });
        assert_eq!(ops[2], Op { kind: Kind::RangeDelete, keyspace: 0, key: b"a", value: b"b" });
        for cut in (0..bytes.len()).step_by(7) {
            assert!(decode_payload(&bytes[..cut]).is_none(), "cut at {cut}");
        }
        assert!(decode_payload(&payload(&batch, u64::MAX)).is_none());
    }

    #[test]
    fn an_operation_beyond_a_limit_refuses_the_batch() {
        let mut batch = WriteBatch::new();
        batch.put("fine", "").put(vec![0; MAX_KEY_LEN + 1], "");
        assert!(matches!(batch.checked(1), Err(Error::KeyTooLong { len }) if len == MAX_KEY_LEN + 1));
        batch.clear();
        assert!(batch.put(vec![0; MAX_KEY_LEN], "").checked(1).is_ok());
    }
}
