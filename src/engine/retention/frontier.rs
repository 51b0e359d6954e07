//! [`Frontier`]: how far a feed may read.

use crate::wal::{LogPlace, Replay};
use esker_table::SeqNo;

/// A position in the log. All records before it have been written to segment files, and their writes are
/// visible.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Frontier {
    pub(crate) end: LogPlace,
    /// No record after `end` has this sequence number or a lower one. 0 if no such number is known.
    pub(crate) seqno: SeqNo,
    /// The last sequence number that has a record before `end`. 0 if it is not known.
    pub(crate) logged: SeqNo,
}

impl Frontier {
    pub(crate) fn at(end: LogPlace) -> Frontier {
        Frontier { end, ..Frontier::default() }
    }

    /// Returns two frontiers of a recovered log: its end, and the end of the part that is known to be synced.
    pub(crate) fn recovered(replay: &Replay, seqno: SeqNo) -> (Frontier, Frontier) {
        let all = Frontier { end: replay.growing_end().unwrap_or_default(), seqno, logged: 0 };
        let durable = replay.unsettled.iter().find(|unsettled| unsettled.synced < unsettled.end);
        (all, durable.map_or(all, |unsettled| Frontier::at((unsettled.number, unsettled.synced))))
    }
}
