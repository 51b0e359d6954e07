//! [`LogIndex`]: where in the log some sequence numbers are, so that a feed need not read a segment from its
//! start.

use crate::wal::LogPlace;
use esker_table::SeqNo;
use std::collections::VecDeque;

/// Writers add an entry after every so many bytes of the log.
pub(crate) const SPACING: u64 = 64 << 10;

/// Enough for a segment of the default size.
const MAX_ENTRIES: usize = 1024;

/// The newest entries. Each is a sequence number and a place between two records: all records with this or a
/// later number come after the place. Writers leave them as the log grows. Feeds leave them where they begin
/// and end, which serves older segments too.
#[derive(Debug)]
pub(crate) struct LogIndex(VecDeque<(SeqNo, LogPlace)>);

impl LogIndex {
    /// Allocates all memory at once, because a put must not allocate.
    pub(super) fn new() -> LogIndex {
        LogIndex(VecDeque::with_capacity(MAX_ENTRIES))
    }

    #[cold]
    pub(crate) fn add(&mut self, since: SeqNo, place: LogPlace) {
        if self.0.len() == MAX_ENTRIES {
            self.0.pop_front();
        }
        self.0.push_back((since, place));
    }

    /// The last known offset in `segment` from which a reader gets all records from `since` on.
    pub(crate) fn offset(&self, since: SeqNo, segment: u64) -> Option<u64> {
        self.0
            .iter()
            .filter(|(from, place)| *from <= since && place.0 == segment)
            .map(|(_, place)| place.1)
            .max()
    }
}
