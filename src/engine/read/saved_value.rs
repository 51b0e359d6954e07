//! [`SavedValue`]: the value of a cursor that does not use the bytes of the merge's current entry.

use super::get::{Validity, Value};
use super::merge_cursor::MergeCursor;
use super::point::ReadPoint;
use super::read_state::ReadState;
use super::skipped_deletes::put;
use crate::entry::{Entry, ValuePlace};
use crate::error::Result;
use esker_table::{ReadOptions, SeqNo, Slice};

/// Values up to this length are copied. A longer value is saved as a slice, which keeps its block in memory.
const COPIED: usize = 4096;

/// A value that is saved from an entry, or looked up for it.
pub(super) struct SavedValue {
    copy: Vec<u8>,
    /// The value, if it was not copied.
    shared: Option<Slice>,
    longest_copy: Option<usize>,
    state: Saved,
    /// The sequence number of the entry.
    pub(super) seqno: SeqNo,
}

#[derive(Clone, Copy, Debug)]
enum Saved {
    /// The value is there.
    Value(Validity),
    /// A pointer. The value must still be read.
    Pointer(ValuePlace, Validity),
    /// A merge operand. A point lookup must compute the value.
    Operand,
}

impl SavedValue {
    pub(super) fn new() -> SavedValue {
        SavedValue {
            copy: Vec::new(),
            shared: None,
            longest_copy: Some(COPIED),
            state: Saved::Value(Validity::Lasting),
            seqno: 0,
        }
    }

    /// Stops copying values, for a reader that wants slices.
    pub(super) fn share(&mut self) {
        self.longest_copy = None;
    }

    #[inline]
    pub(super) fn bytes(&self) -> &[u8] {
        self.shared.as_deref().unwrap_or(&self.copy)
    }

    /// The value, unless it was copied.
    pub(super) fn shared(&self) -> Option<Slice> {
        self.shared.clone()
    }

    pub(super) fn validity(&self) -> Validity {
        if let Saved::Value(validity) = self.state { validity } else { Validity::Lasting }
    }

    /// Whether the value must still be [looked up](SavedValue::look_up).
    #[inline]
    pub(super) fn is_missing(&self) -> bool {
        !matches!(self.state, Saved::Value(_))
    }

    pub(super) fn is_pointer(&self) -> bool {
        matches!(self.state, Saved::Pointer(..))
    }

    /// Lets go of the memory that the value shares.
    pub(super) fn release(&mut self) {
        self.shared = None;
    }

    /// Saves the current entry of `merge`. Its value must be decoded.
    pub(super) fn save(&mut self, merge: &MergeCursor) {
        let entry = Entry::decode(merge.trailer(), merge.value());
        let validity =
            entry.and_then(|entry| entry.expires_at()).map_or(Validity::Lasting, Validity::Expires);
        self.seqno = merge.trailer().seqno();
        self.state = match entry {
            Some(Entry::Value { .. }) => Saved::Value(validity),
            Some(Entry::Pointer { to, .. }) => Saved::Pointer(to, validity),
            _ => Saved::Operand,
        };
        let value = entry.and_then(Entry::bytes).unwrap_or_default();
        let is_copied = self.longest_copy.is_some_and(|longest| value.len() <= longest);
        self.shared = if is_copied {
            None
        } else {
            merge.shared_value().map(|shared| shared.into_part(0..value.len()))
        };
        if self.shared.is_none() {
            put(&mut self.copy, value);
        }
    }

    /// Gets the missing value of `key`.
    #[inline(never)]
    pub(super) fn look_up(
        &mut self,
        state: &ReadState,
        key: &[u8],
        point: &ReadPoint,
        options: &ReadOptions,
    ) -> Result<()> {
        let value = match self.state {
            Saved::Pointer(place, validity) => Value {
                bytes: state.values().get(key, self.seqno, place, options)?,
                validity,
                seqno: self.seqno,
            },
            _ => state.merged(key, point, options)?.unwrap_or_else(|| Value::lasting(Slice::new())),
        };
        (self.shared, self.state) = (Some(value.bytes), Saved::Value(value.validity));
        Ok(())
    }
}
