//! [`Source`]: an input of a merge, either a memtable or the tables of a sorted run.

use super::level_cursor::{LevelCursor, is_same_key};
use crate::error::Result;
use crate::memtable::{Memtable, MemtableCursor};
use crate::tables::SharedView;
use esker_table::{ReadOptions, SeqNo, Slice, Trailer};
use std::ops::Range;
use std::path::Path;
use std::sync::Arc;

/// An input of a [`super::merge_cursor::MergeCursor`]. Once it has passed the last entry, `prev` returns to
/// that entry. Once it has passed the first entry, `next` returns to that entry.
// There are few sources and they never move. So their size does not matter, while a box would cost an
// indirection.
#[allow(clippy::large_enum_variant)]
pub(crate) enum Source {
    /// A memtable, active or sealed.
    Memtable(MemtableSource),
    /// The tables of a sorted run. Level 0 may have many runs, and each is a source.
    Level(LevelCursor),
}

/// A memtable cursor that remembers whether it ran off the start or the end.
pub(crate) struct MemtableSource {
    cursor: MemtableCursor,
    after_last: bool,
    /// The memtable's largest sequence number when the cursor was made. The scan does not see later entries.
    max_seqno: SeqNo,
}

macro_rules! either {
    ($self:ident, $memtable:ident => $a:expr, $level:ident => $b:expr) => {
        match $self {
            Source::Memtable($memtable) => $a,
            Source::Level($level) => $b,
        }
    };
}

impl Source {
    /// The entries of a memtable: all, or those that a scan [at `snapshot`](Memtable::cursor_at) needs.
    pub(crate) fn memtable(memtable: &Arc<Memtable>, snapshot: Option<SeqNo>) -> Source {
        let cursor = snapshot.map_or_else(|| memtable.cursor(), |snapshot| memtable.cursor_at(snapshot));
        let max_seqno = memtable.max_seqno();
        Source::Memtable(MemtableSource { cursor, after_last: false, max_seqno })
    }

    /// The entries of a sorted run, from its `tables` with these indexes. `largest` is the number of entries
    /// in the largest run of the merge.
    pub(crate) fn level(
        view: &SharedView,
        tables: Range<usize>,
        options: &ReadOptions,
        largest: u64,
    ) -> Source {
        Source::Level(LevelCursor::new(view.share(), tables, *options, largest))
    }

    #[inline]
    pub(crate) fn valid(&self) -> bool {
        either!(self, m => m.cursor.valid(), l => l.valid())
    }

    #[inline]
    pub(crate) fn key(&self) -> &[u8] {
        either!(self, m => m.cursor.key(), l => l.key())
    }

    /// The previous entry's key after a step forwards, if it is still in memory.
    #[inline]
    pub(crate) fn key_before(&self) -> Option<&[u8]> {
        either!(self, _m => None, l => l.key_before())
    }

    /// Whether the previous entry is at hand, and has another key.
    #[inline]
    pub(crate) fn is_first_of_key(&self) -> bool {
        either!(
            self,
            m => m.cursor.key_before().is_some_and(|before| !is_same_key(before, m.cursor.key())),
            l => l.is_first_of_key()
        )
    }

    /// Whether the current key will still be in memory after a step forwards.
    #[inline]
    pub(crate) fn will_have_key(&self) -> bool {
        either!(self, _m => false, l => l.has_next())
    }

    #[inline]
    pub(crate) fn trailer(&self) -> Trailer {
        either!(self, m => m.cursor.trailer(), l => l.trailer())
    }

    #[inline]
    pub(crate) fn value(&self) -> &[u8] {
        either!(self, m => m.cursor.value(), l => l.value())
    }

    /// See [`LevelCursor::decode`].
    #[inline(always)]
    pub(crate) fn decode(&mut self) -> Result<()> {
        either!(self, _m => Ok(()), l => l.decode())
    }

    /// The value as a slice that shares its memory. `None` if it lies in a buffer of the cursor.
    #[inline(always)]
    pub(crate) fn shared_value(&self) -> Option<Slice> {
        either!(self, m => Some(m.cursor.value_slice()), l => l.shared_value())
    }

    /// An upper bound of the sequence numbers that a reader can see in the current memtable or table.
    pub(crate) fn max_seqno(&self) -> SeqNo {
        either!(self, m => m.max_seqno, l => l.max_seqno())
    }

    /// The file of the current entry.
    pub(crate) fn path(&self) -> Option<&Path> {
        either!(self, _m => None, l => l.path())
    }

    pub(crate) fn first(&mut self) -> Result<()> {
        either!(self, m => m.went(true, MemtableCursor::first), l => l.first())
    }

    pub(crate) fn last(&mut self) -> Result<()> {
        either!(self, m => m.went(false, MemtableCursor::last), l => l.last())
    }

    pub(crate) fn seek(&mut self, user_key: &[u8], trailer: Trailer) -> Result<()> {
        either!(self, m => m.went(true, |c| c.seek(user_key, trailer)), l => l.seek(user_key, trailer))
    }

    pub(crate) fn seek_before(&mut self, user_key: &[u8], trailer: Trailer) -> Result<()> {
        either!(
            self,
            m => m.went(false, |c| c.seek_before(user_key, trailer)),
            l => l.seek_before(user_key, trailer)
        )
    }

    #[inline]
    pub(crate) fn next(&mut self) -> Result<()> {
        crate::metrics::step();
        either!(self, m => m.next(), l => l.next())
    }

    #[inline]
    pub(crate) fn prev(&mut self) -> Result<()> {
        crate::metrics::step();
        either!(self, m => m.prev(), l => l.prev())
    }
}

impl MemtableSource {
    /// Moves the cursor with `how`, forwards if `up` is set. If the cursor runs off the start or the end,
    /// records which. Never fails.
    #[inline]
    fn went(&mut self, up: bool, how: impl FnOnce(&mut MemtableCursor) -> bool) -> Result<()> {
        self.after_last = !how(&mut self.cursor) && up;
        Ok(())
    }

    #[inline]
    fn next(&mut self) -> Result<()> {
        if self.cursor.valid() {
            self.went(true, MemtableCursor::next)
        } else if !self.after_last {
            self.went(true, MemtableCursor::first)
        } else {
            Ok(())
        }
    }

    #[inline]
    fn prev(&mut self) -> Result<()> {
        if self.cursor.valid() {
            self.went(false, MemtableCursor::prev)
        } else if self.after_last {
            self.went(false, MemtableCursor::last)
        } else {
            Ok(())
        }
    }
}
