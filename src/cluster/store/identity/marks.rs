//! The high-water marks of this store and of the other members' stores. They reveal an older copy of a store;
//! see [`identity`](super).
//!
//! A mark is the engine's sequence number plus an offset. The marks of the other members are stored, so that
//! they survive a stop of the whole cluster. Storing them must not raise this store's own mark. Otherwise two
//! idle nodes would send each other new marks for ever.
//!
//! ```text
//! ┌───────────┬───────────────────────────────┐
//! │ version 1 │ for each member: id 8, mark 8 │   sorted by id; numbers are little-endian
//! └───────────┴───────────────────────────────┘
//! ```

use crate::bytes::Reader;
use crate::id::NodeId;
use crate::store::engine::{Engine, load, no_stall};
use crate::store::failure::{self, OpenError, Result};
use crate::store::lock::locked;
use esker::{Commit, Durability, Writable};
use std::sync::Mutex;

const MARKS_KEY: &str = "marks";
const VERSION: u8 = 1;

/// Stores the marks of the members, and computes the mark of this store.
pub(crate) struct Marks {
    engine: Engine,
    known: Mutex<KnownMarks>,
}

/// The marks that this store knows.
#[derive(Debug, Default)]
struct KnownMarks {
    /// The marks that were stored last.
    stored: Vec<(NodeId, u64)>,
    /// The engine's sequence number right after the marks were stored. While the engine is still at this
    /// number, nothing else has been written, so the store's mark is still `own`.
    seqno_after_storing: u64,
    /// The last mark of this store that [`Marks::keep`] returned.
    own: u64,
}

impl Marks {
    pub(crate) fn open(engine: &Engine) -> Result<Marks, OpenError> {
        let stored = load(&engine.node, MARKS_KEY, decode)?.unwrap_or_default();
        Ok(Marks {
            engine: engine.clone(),
            known: Mutex::new(KnownMarks { stored, ..KnownMarks::default() }),
        })
    }

    pub(crate) fn stored(&self) -> Vec<(NodeId, u64)> {
        locked(&self.known).stored.clone()
    }

    /// Stores `marks`, the marks of the members. Returns this store's own mark and a commit. The node may
    /// announce the mark once the commit is durable. `base` is [`Identity::base`](super::Identity::base).
    pub(crate) fn keep(&self, marks: Vec<(NodeId, u64)>, base: u64) -> Result<(u64, Commit)> {
        let mut known = locked(&self.known);
        let seqno = self.engine.db.snapshot().seqno();
        if seqno != known.seqno_after_storing {
            known.own = base.saturating_add(seqno);
        }
        if marks != known.stored {
            // If the engine refuses the write now, the next round repeats it.
            let options = no_stall(Durability::Buffered);
            self.engine.node.with(options).put(MARKS_KEY, encode(&marks)).map_err(failure::of_write)?;
            known.seqno_after_storing = self.engine.db.snapshot().seqno();
            if known.seqno_after_storing != seqno + 1 {
                // Other writes happened at the same time. Reset the number, so that the next call raises the
                // mark.
                known.seqno_after_storing = 0;
            }
            known.stored = marks;
        }
        Ok((known.own, self.engine.barrier(Durability::Synced)?))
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
    let mut reader = Reader::new(bytes.strip_prefix(&[VERSION])?);
    let mut marks = Vec::new();
    while reader.left() > 0 {
        marks.push((reader.node()?, reader.u64()?));
    }
    marks.is_sorted_by(|a, b| a.0 < b.0).then_some(marks)
}
