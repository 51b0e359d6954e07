//! [`ValueSegment`]: a closed segment that is mostly packed long values, so that a flush may adopt it as a
//! value table.

use super::segment::Segment;
use crate::options::Compression;
use esker_table::SeqNo;
use std::ops::Range;
use std::sync::Arc;

/// Where a long value lies in its segment, as a stored block.
#[derive(Clone, Copy, Debug)]
pub(crate) struct LoggedValue {
    pub(crate) seqno: SeqNo,
    pub(crate) offset: u64,
    pub(crate) len: u32,
    /// What the keyspace asked for when the value was written.
    pub(crate) compression: Compression,
}

/// A closed segment and its long values.
#[derive(Debug)]
pub(crate) struct ValueSegment {
    pub(crate) number: u64,
    /// The sequence numbers of all its operations lie in here.
    pub(crate) seqnos: Range<SeqNo>,
    /// Ascending.
    pub(crate) values: Vec<LoggedValue>,
    /// Set once all its records are in the file.
    pub(crate) file: Option<Arc<Segment>>,
}

impl ValueSegment {
    /// Whether values of so many `bytes` are worth keeping a segment of this length. Everything else in it is
    /// dead space.
    pub(crate) fn is_dense(bytes: u64, len: u64) -> bool {
        bytes >= len / 4 * 3
    }

    /// The long value of the put with this sequence number, if it is packed here.
    pub(crate) fn value(&self, seqno: SeqNo) -> Option<LoggedValue> {
        Some(self.values[self.values.binary_search_by_key(&seqno, |value| value.seqno).ok()?])
    }
}
