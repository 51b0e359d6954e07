//! The high-water marks of this store and of the other members' stores. They reveal an older copy of a store; see
//! `identity.rs`.
//!
//! A mark is the engine's sequence number plus an offset. The marks of the other members are stored, so that they
//! survive a stop of the whole cluster. Storing them must not raise this store's own mark. Otherwise two idle nodes
//! would send each other new marks for ever.
//!
//! ```text
//! ┌───────────┬───────────────────────────────┐
//! │ version 1 │ for each member: id 8, mark 8 │   sorted by id; numbers are little-endian
//! └───────────┴───────────────────────────────┘
//! ```

use super::failure;
use super::open::OpenError;
use super::operation::StoreFailure;
use super::reader::Reader;
use super::records::no_stall;
use super::store::{Store, locked};
use crate::id::NodeId;
use esker::{Commit, Durability, Keyspace};

const MARKS_KEY: &str = "marks";
const VERSION: u8 = 1;

/// The marks that this store knows.
#[derive(Debug, Default)]
pub(super) struct KnownMarks {
    /// The marks that were stored last.
    stored: Vec<(NodeId, u64)>,
    /// The engine's sequence number right after the marks were stored. While the engine is still at this number, nothing else has
    /// been written, so the store's mark is still `own`.
    seqno_after_storing: u64,
    /// The last mark of this store that [`Store::keep_marks`] returned.
    own: u64,
}

impl KnownMarks {
    pub(super) fn open(node: &Keyspace) -> Result<KnownMarks, OpenError> {
        let Some(bytes) = node.get(MARKS_KEY)? else { return Ok(KnownMarks::default()) };
        let stored = decode(&bytes).ok_or_else(|| OpenError::Damaged { entry: format!("`{MARKS_KEY}`") })?;
        Ok(KnownMarks { stored, ..KnownMarks::default() })
    }
}

impl Store {
    /// The stored marks, by member.
    pub fn marks(&self) -> Vec<(NodeId, u64)> {
        locked(&self.marks).stored.clone()
    }

    /// Stores `marks`, the marks of the members. Returns this store's own mark and a commit. The node may announce the mark once
    /// the commit is durable.
    pub(super) fn keep_marks(&self, marks: Vec<(NodeId, u64)>) -> Result<(u64, Commit), StoreFailure> {
        let base = locked(&self.identity_state).identity.base;
        let mut known = locked(&self.marks);
        let seqno = self.db.snapshot().seqno();
        if seqno != known.seqno_after_storing {
            known.own = base.saturating_add(seqno);
        }
        if marks != known.stored {
            // If the engine refuses the write now, the next round repeats it.
            let options = no_stall(Durability::Buffered);
            self.node.put_with(MARKS_KEY, encode(&marks), options).map_err(failure::of_write)?;
            known.seqno_after_storing = self.db.snapshot().seqno();
            if known.seqno_after_storing != seqno + 1 {
                // Other writes happened at the same time. Reset the number, so that the next call raises the mark.
                known.seqno_after_storing = 0;
            }
            known.stored = marks;
        }
        let commit = self.db.barrier(Durability::Synced).map_err(failure::of_write)?;
        Ok((known.own, commit))
    }
}

fn encode(marks: &[(NodeId, u64)]) -> Vec<u8> {
    let mut out = vec![VERSION];
    for (member, number) in marks {
        out.extend_from_slice(&member.0.to_le_bytes());
        out.extend_from_slice(&number.to_le_bytes());
    }
    out
}

fn decode(bytes: &[u8]) -> Option<Vec<(NodeId, u64)>> {
    let mut reader = Reader::new(bytes);
    reader.u8().filter(|&version| version == VERSION)?;
    let mut marks = Vec::new();
    while reader.left() > 0 {
        marks.push((NodeId(reader.u64()?), reader.u64()?));
    }
    marks.is_sorted_by(|a, b| a.0 < b.0).then_some(marks)
}
