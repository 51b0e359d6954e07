//! [`Batch`]: writes in RocksDB's encoding, because programs store and send those bytes.
//!
//! A sequence number of 8 bytes and a count of 4 come first. Each operation is a [`Record`].

use crate::status::{Code, Result, Status};
use esker_migrate::batch_record::{Record, tag};
use esker_table::codec::varint::{self, Reader};

const HEADER: usize = 12;

/// Most batches never outgrow this, and glibc still takes it from the thread's own cache.
const FIRST_CAPACITY: usize = 1024;

/// What an operation does.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Write {
    /// Sets a key.
    Put,
    /// Deletes a key.
    Delete,
    /// Deletes a key that was put only once. Esker treats it as a delete.
    SingleDelete,
    /// Merges an operand.
    Merge,
    /// Deletes from the key up to the value, which is exclusive.
    DeleteRange,
    /// Bytes, in place of the key, for readers of the log. They do not count as an operation.
    LogData,
}

impl Write {
    /// Its tag in the default family, and in any other.
    fn tags(self) -> (u8, u8) {
        match self {
            Write::Put => (tag::PUT, tag::FAMILY_PUT),
            Write::Delete => (tag::DELETE, tag::FAMILY_DELETE),
            Write::SingleDelete => (tag::SINGLE_DELETE, tag::FAMILY_SINGLE_DELETE),
            Write::Merge => (tag::MERGE, tag::FAMILY_MERGE),
            Write::DeleteRange => (tag::DELETE_RANGE, tag::FAMILY_DELETE_RANGE),
            Write::LogData => (tag::LOG_DATA, tag::LOG_DATA),
        }
    }

    fn has_value(self) -> bool {
        matches!(self, Write::Put | Write::Merge | Write::DeleteRange)
    }
}

/// One operation.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Op<'a> {
    /// What it does.
    pub write: Write,
    /// The [id](crate::Family::id) of its family.
    pub family: u32,
    /// Its key.
    pub key: &'a [u8],
    /// Its value, operand or end. Empty if it has none.
    pub value: &'a [u8],
}

/// Writes that take effect together.
#[derive(Clone, Debug)]
pub struct Batch {
    bytes: Vec<u8>,
    /// The length and the count at each savepoint, and whether the batch was refused before it.
    savepoints: Vec<(usize, u32, bool)>,
    refusal: Option<Status>,
}

impl Default for Batch {
    fn default() -> Batch {
        Batch::with_capacity(FIRST_CAPACITY)
    }
}

impl Batch {
    /// An empty batch with room for this many bytes.
    pub fn with_capacity(bytes: usize) -> Batch {
        let mut bytes = Vec::with_capacity(bytes.min(1 << 30));
        bytes.resize(HEADER, 0);
        Batch { bytes, savepoints: Vec::new(), refusal: None }
    }

    /// The batch with these [bytes](Batch::data). If they are malformed, its write fails.
    pub fn from_data(data: &[u8]) -> Batch {
        let mut batch = Batch { bytes: data.to_vec(), savepoints: Vec::new(), refusal: None };
        if data.len() < HEADER {
            batch.bytes = vec![0; HEADER];
            batch.refuse(Code::Corruption.with(format!("{} bytes are too few for a batch", data.len())));
        }
        batch
    }

    /// Its bytes.
    pub fn data(&self) -> &[u8] {
        &self.bytes
    }

    /// The number of its operations.
    #[inline]
    pub fn count(&self) -> u32 {
        Reader::new(&self.bytes[8..]).u32().unwrap_or(0)
    }

    /// Removes all operations and savepoints.
    pub fn clear(&mut self) {
        self.bytes.truncate(HEADER);
        self.bytes.fill(0);
        (self.savepoints, self.refusal) = (Vec::new(), None);
    }

    /// Adds an operation. Those without a value ignore `value`.
    #[inline]
    pub fn add(&mut self, write: Write, family: u32, key: &[u8], value: &[u8]) {
        let (plain, with_family) = write.tags();
        self.bytes.push(if family == 0 { plain } else { with_family });
        if family != 0 && write != Write::LogData {
            varint::put(&mut self.bytes, family.into());
        }
        varint::put_bytes(&mut self.bytes, key);
        if write.has_value() {
            varint::put_bytes(&mut self.bytes, value);
        }
        self.set_count(self.count().wrapping_add((write != Write::LogData).into()));
    }

    /// Makes the write of this batch fail. That is the only way to report on a call that has no result.
    pub fn refuse(&mut self, status: Status) {
        self.refusal.get_or_insert(status);
    }

    /// Sets a savepoint.
    pub fn set_savepoint(&mut self) {
        self.savepoints.push((self.bytes.len(), self.count(), self.refusal.is_some()));
    }

    /// Removes the newest savepoint, and with `undo` the operations since then. `NotFound` if there is none.
    pub fn pop_savepoint(&mut self, undo: bool) -> Result<()> {
        let (len, count, was_refused) =
            self.savepoints.pop().ok_or_else(|| Code::NotFound.with("there is no savepoint"))?;
        if undo {
            self.bytes.truncate(len);
            self.set_count(count);
            self.refusal.take_if(|_| !was_refused);
        }
        Ok(())
    }

    /// Passes each operation to `each`, in order. `Corruption` if the bytes are malformed.
    #[inline]
    pub fn each<'a>(&'a self, mut each: impl FnMut(Op<'a>) -> Result<()>) -> Result<()> {
        self.refusal.clone().map_or(Ok(()), Err)?;
        let (mut rest, mut count) = (Reader::new(&self.bytes[HEADER..]), 0u64);
        let malformed = |at: usize| Code::Corruption.with(format!("the batch is malformed at offset {at}"));
        while let Some(&tag) = rest.rest().first() {
            let at = self.bytes.len() - rest.rest().len();
            if tag == tag::NOOP {
                rest.u8();
                continue;
            }
            let op = decode(&mut rest).ok_or_else(|| match tag {
                tag::BEGIN_PREPARE..=tag::ROLLBACK
                | tag::BEGIN_PERSISTED_PREPARE..=tag::FAMILY_WIDE_COLUMNS => {
                    Status::refused("two-phase commit, user timestamps or wide columns")
                }
                _ => malformed(at),
            })?;
            count += u64::from(op.write != Write::LogData);
            each(op)?;
        }
        if count == u64::from(self.count()) { Ok(()) } else { Err(malformed(8)) }
    }

    /// The operation that was added when the batch had `len` bytes.
    pub(crate) fn op_at(&self, len: usize) -> Option<Op<'_>> {
        decode(&mut Reader::new(self.bytes.get(len..)?))
    }

    /// Its length at the newest savepoint.
    pub(crate) fn savepoint(&self) -> Option<usize> {
        self.savepoints.last().map(|(len, ..)| *len)
    }

    pub(crate) fn set_seqno(&mut self, seqno: u64) {
        self.bytes[..8].copy_from_slice(&seqno.to_le_bytes());
    }

    #[inline]
    fn set_count(&mut self, count: u32) {
        self.bytes[8..HEADER].copy_from_slice(&count.to_le_bytes());
    }
}

#[inline]
fn decode<'a>(rest: &mut Reader<'a>) -> Option<Op<'a>> {
    let Record { tag, family, key, value } = Record::decode(rest)?;
    let write = match tag {
        tag::PUT => Write::Put,
        tag::DELETE => Write::Delete,
        tag::SINGLE_DELETE => Write::SingleDelete,
        tag::MERGE => Write::Merge,
        tag::DELETE_RANGE => Write::DeleteRange,
        tag::LOG_DATA => Write::LogData,
        _ => return None,
    };
    Some(Op { write, family: family.try_into().ok()?, key, value })
}
