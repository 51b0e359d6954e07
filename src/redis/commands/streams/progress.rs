//! How many entries a group has read, and how many are left: `entries-read` and `lag` of `XINFO`.
//!
//! Both count all entries that were ever added, so they are unknown while a deleted one may lie ahead. Ranks
//! would often tell more, but clients get the numbers that Redis 7.0 gives.

use crate::collection::Collection;
use crate::collection::stream::{Counters, Group, Id};
use crate::error_reply::ErrorReply;

/// What the counts depend on.
pub(super) struct Extent {
    pub(super) counters: Counters,
    /// The id of the first entry, if there is one.
    pub(super) first: Option<Id>,
    len: i64,
}

impl Extent {
    pub(super) fn of(stream: &Collection) -> Result<Extent, ErrorReply> {
        Ok(Extent {
            counters: Counters::of(stream),
            first: Id::at(&stream.main, 0)?,
            len: stream.len() as i64,
        })
    }

    /// Whether an entry from `id` on was deleted from the middle or the end.
    fn has_gap_from(&self, id: Id) -> bool {
        self.first.is_some_and(|first| first.max(id) <= self.counters.max_deleted)
    }

    /// How many entries were added up to `id`, if the counters tell.
    fn added_until(&self, id: Id) -> Option<i64> {
        let Counters { last, added, .. } = self.counters;
        match self.first {
            _ if added == 0 || id == last => Some(added),
            None => (id < last).then_some(added),
            Some(first) if id <= first && !self.has_gap_from(first) => {
                Some(added - self.len + i64::from(id == first))
            }
            Some(_) => None,
        }
    }

    /// Moves a group past the next entry, which has this id.
    pub(super) fn advance(&self, group: &mut Group, id: Id) {
        group.last_delivered = id;
        group.entries_read = match group.entries_read {
            Some(read) if !self.has_gap_from(id) => Some(read.saturating_add(1)),
            _ => self.added_until(id),
        };
    }

    pub(super) fn lag(&self, group: &Group) -> Option<i64> {
        let (added, id) = (self.counters.added, group.last_delivered);
        let read = group.entries_read.filter(|_| added > 0 && !self.has_gap_from(id));
        read.or_else(|| self.added_until(id)).map(|read| added.saturating_sub(read))
    }
}
