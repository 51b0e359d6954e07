//! [`HintRecord`]: the stored form of a hint.
//!
//! ```text
//! ┌─────────┬─────────┬─────────┬──────────┬──────────────────┬───────────────────────────────┐
//! │ version │ flags 1 │ stamp 8 │ millis 8 │ store 8, actor 8 │ a record as in RECORD.md, all │
//! │ 1 byte  │         │         │          │ if flag 4        │ values in it; if flag 2       │
//! └─────────┴─────────┴─────────┴──────────┴──────────────────┴───────────────────────────────┘
//! flag 1: the target missed a write that this store has; numbers are little-endian
//! ```

use crate::bytes::Reader;
use crate::causality::{Actor, SiblingSet};
use crate::store::record::{self, HeadRecord, RecordError};
use esker::Slice;

const VERSION: u8 = 1;
const MARKER: u8 = 1;
const COPY: u8 = 2;
const WRITER: u8 = 4;

/// The actor for the writes that a fallback (a node that stands in for an absent replica) creates in a hint's
/// copy of a key.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct CopyWriter {
    /// The store's own actor at the time when `actor` was created. If the store's actor has changed since,
    /// the store may have lost its last writes to the copy. The copy then needs a new actor too.
    pub(crate) store: Actor,
    /// The actor for the copy.
    pub(crate) actor: Actor,
}

/// A hint: what one absent replica missed of one key.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct HintRecord {
    /// Grows with each change of the hint.
    pub(crate) stamp: u64,
    /// The time of the last change.
    pub(crate) millis: u64,
    /// Whether the target missed a write that is in this store's own record.
    pub(crate) marker: bool,
    /// The actor under which versions were created in `copy`, if there are any.
    pub(crate) writer: Option<CopyWriter>,
    /// The writes for the target that are not in this store's own record.
    pub(crate) copy: SiblingSet,
}

impl HintRecord {
    pub(crate) fn encode(&self) -> Vec<u8> {
        let mut out = vec![VERSION, if self.marker { MARKER } else { 0 }];
        out.extend_from_slice(&self.stamp.to_le_bytes());
        out.extend_from_slice(&self.millis.to_le_bytes());
        if let Some(CopyWriter { store, actor }) = self.writer {
            out[1] |= WRITER;
            out.extend_from_slice(&store.0.to_le_bytes());
            out.extend_from_slice(&actor.0.to_le_bytes());
        }
        if !self.copy.is_empty() {
            out[1] |= COPY;
            record::encode(&mut out, &self.copy, &[], |_| false);
        }
        out
    }

    pub(crate) fn decode(bytes: &Slice) -> Result<HintRecord, RecordError> {
        let mut reader = Reader::new(bytes);
        let cut = |reader: &Reader<'_>| RecordError::Malformed("a hint is cut off", reader.offset());
        match reader.u8() {
            Some(VERSION) => {}
            Some(other) => return Err(RecordError::Version(other)),
            None => return Err(cut(&reader)),
        }
        let flags = reader.u8().ok_or_else(|| cut(&reader))?;
        if flags & !(MARKER | COPY | WRITER) != 0 {
            return Err(RecordError::Malformed("a flag of a hint is not known", 2));
        }
        let mut number = || reader.u64().ok_or_else(|| cut(&reader));
        let (stamp, millis) = (number()?, number()?);
        let writer = match flags & WRITER {
            0 => None,
            _ => Some(CopyWriter { store: Actor(number()?), actor: Actor(number()?) }),
        };
        let copy = match flags & COPY {
            0 if reader.left() > 0 => {
                return Err(RecordError::Malformed("something follows a hint", reader.offset()));
            }
            0 => SiblingSet::new(),
            _ => HeadRecord::decode(&bytes.slice(reader.offset()..))?.set,
        };
        Ok(HintRecord { stamp, millis, marker: flags & MARKER != 0, writer, copy })
    }
}
