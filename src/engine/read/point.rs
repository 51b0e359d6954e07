//! [`ReadPoint`]: the one instant at which a read sees a keyspace.
//!
//! What a reader sees depends on the writes before it and on the clock. Both must come from the same instant.
//! With an old sequence number and a new time, a lease that was renewed in time would look expired: a state
//! that never existed.

use esker_table::SeqNo;

/// How often [`simultaneous`] reads again. Only a clock that moves on at every call needs a limit.
const READINGS: usize = 8;

/// The instant at which a read sees a keyspace.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct ReadPoint {
    /// The newest write that the read sees.
    pub(crate) seqno: SeqNo,
    /// The wall clock, in milliseconds since 1970. Entries whose own expiry is at or before it have expired.
    pub(crate) millis: u64,
    /// Entries up to this sequence number have outlived the keyspace's time to live. 0 if none have.
    pub(crate) horizon: SeqNo,
}

impl ReadPoint {
    /// The point of a read that meets nothing that expires, and so need not read the clock.
    #[inline]
    pub(crate) fn timeless(seqno: SeqNo) -> ReadPoint {
        ReadPoint { seqno, millis: u64::MAX, horizon: 0 }
    }

    #[inline]
    pub(crate) fn is_timeless(&self) -> bool {
        self.millis == u64::MAX
    }
}

/// Returns a sequence number that was the newest visible one, and a time at which it was. A thread may be
/// suspended between any two readings. So this reads both in turns, until one of them has not changed across
/// a reading of the other.
pub(super) fn simultaneous(visible: impl Fn() -> SeqNo, clock: impl Fn() -> u64) -> (SeqNo, u64) {
    use std::mem::replace;
    let (mut seqno, mut millis) = (visible(), clock());
    for _ in 0..READINGS {
        if replace(&mut seqno, visible()) == seqno || replace(&mut millis, clock()) == millis {
            break;
        }
    }
    (seqno, millis)
}

#[cfg(test)]
#[cfg(not(loom))]
mod tests {
    use super::*;
    use std::cell::Cell;

    #[test]
    fn a_pause_between_any_two_readings_mixes_no_two_instants() {
        for pause in 0..5 {
            let readings = Cell::new(0);
            let state = || if readings.replace(readings.get() + 1) < pause { (1, 100) } else { (2, 200) };
            let found = simultaneous(|| state().0, || state().1);
            assert!([(1, 100), (2, 200)].contains(&found), "pause before reading {pause}: {found:?}");
        }
    }
}
