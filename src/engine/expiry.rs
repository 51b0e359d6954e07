//! [`Expiry`]: when a single entry expires. [`ExpiryTally`]: when the entries of a table do.

use crate::entry::{Entry, place_of};
use esker_table::{Properties, Trailer};
use std::collections::BTreeMap;
use std::time::{Duration, SystemTime};

/// When an entry expires. A [`Duration`] and a [`SystemTime`] convert into it. Both are rounded up to
/// milliseconds.
///
/// See [`Keyspace::put_expiring`](crate::Keyspace::put_expiring).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Expiry {
    /// This long after the call that receives the `Expiry`.
    After(Duration),
    /// At this time of the system clock.
    At(SystemTime),
}

impl From<Duration> for Expiry {
    fn from(ttl: Duration) -> Expiry {
        Expiry::After(ttl)
    }
}

impl From<SystemTime> for Expiry {
    fn from(time: SystemTime) -> Expiry {
        Expiry::At(time)
    }
}

/// The latest expiry time that can be stored, in milliseconds since 1970. Redis clients may set and read back
/// any time up to this limit.
const LATEST: u64 = i64::MAX as u64;

/// The end of the year 9999. Every system can represent it.
const YEAR_9999: Duration = Duration::from_millis(253_402_300_799_999);

impl Expiry {
    /// Returns the expiry time in milliseconds since 1970. `now` returns the current time in the same unit.
    pub(crate) fn millis(self, now: impl FnOnce() -> u64) -> u64 {
        let (start, span) = match self {
            Expiry::After(ttl) => (now(), ttl),
            Expiry::At(time) => (0, time.duration_since(SystemTime::UNIX_EPOCH).unwrap_or_default()),
        };
        let span = u64::try_from(span.as_nanos().div_ceil(1_000_000)).unwrap_or(u64::MAX);
        start.saturating_add(span).min(LATEST)
    }
}

/// Converts a stored expiry time to a `SystemTime`.
pub(crate) fn system_time(millis: u64) -> SystemTime {
    let time = SystemTime::UNIX_EPOCH.checked_add(Duration::from_millis(millis.min(LATEST)));
    time.unwrap_or_else(|| SystemTime::UNIX_EPOCH + YEAR_9999)
}

/// The name of the table property ("collected bytes") that holds the table's
/// [`ExpiryTally::half_expired_at`], as a little-endian `u64`.
const COLLECTED: &str = "esker.expiry";

/// Rewriting a table is worth it only if at least 1/`WORTH` of its bytes or entries have expired, or if the
/// expired entries may hide that many bytes in older tables.
const WORTH: u64 = 10;

/// A number of bytes, and a number of entries.
pub(crate) type Amount = [u64; 2];

fn add_to(amount: &mut Amount, bytes: usize, entries: u64) {
    *amount = [amount[0] + bytes as u64, amount[1] + entries];
}

/// Finds out when so much of a table will have expired that a rewrite is worth it.
#[derive(Debug)]
pub(crate) struct ExpiryTally {
    now: u64,
    all: Amount,
    /// The sizes of the older runs.
    older: Vec<Amount>,
    /// Maps a remaining lifetime in milliseconds to what expires after it. TtlBuckets are rounded up to four
    /// significant bits, so the map has at most about 400 entries.
    expiring: BTreeMap<u64, Amount>,
}

impl ExpiryTally {
    /// Creates an empty tally for a table that is written at the time `now`, above runs of these sizes.
    pub(crate) fn new(now: u64, older: Vec<Amount>) -> ExpiryTally {
        ExpiryTally { now, all: [0; 2], older, expiring: BTreeMap::new() }
    }

    /// Counts entries that never expire.
    #[inline]
    pub(crate) fn add_lasting(&mut self, bytes: usize, entries: u64) {
        add_to(&mut self.all, bytes, entries);
    }

    /// Counts an entry.
    #[inline]
    pub(crate) fn add(&mut self, key: &[u8], trailer: Trailer, stored: &[u8]) {
        let bytes = key.len() + place_of(trailer, stored).map_or(stored.len(), |place| place.bytes as usize);
        self.add_lasting(bytes, 1);
        if let Some(millis) = Entry::decode(trailer, stored).and_then(|entry| entry.expires_at()) {
            let life = millis.min(LATEST).saturating_sub(self.now).max(1);
            let step = 1 << life.ilog2().saturating_sub(3);
            add_to(self.expiring.entry(life.next_multiple_of(step)).or_default(), bytes, 1);
        }
    }

    /// Returns the time at which half of what expires will have done so, and enough to be [`WORTH`] a
    /// rewrite. So each rewrite halves what is left to expire. Rounding makes the result late by at most an
    /// eighth of the remaining lifetime. Returns `u64::MAX` if too little ever expires, and `None` if no
    /// entry does.
    pub(crate) fn half_expired_at(&self) -> Option<u64> {
        let by = |unit: usize| {
            let (expiring, mut expired) = (self.expiring.values().map(|amount| amount[unit]).sum::<u64>(), 0);
            let half = self.expiring.iter().find(|(_, amount)| {
                expired += amount[unit];
                let hides_much = unit == 1 && self.hidden_by(expired).saturating_mul(WORTH) >= self.all[0];
                expired * 2 >= expiring && (expired * WORTH >= self.all[unit] || hides_much)
            });
            half.map_or(u64::MAX, |(life, _)| self.now.saturating_add(*life))
        };
        (!self.expiring.is_empty()).then(|| by(0).min(by(1)))
    }

    /// Estimates how many bytes so many entries may hide in an older run.
    fn hidden_by(&self, count: u64) -> u64 {
        self.older
            .iter()
            .map(|&[bytes, entries]| bytes / entries.max(1) * count.min(entries))
            .max()
            .unwrap_or(0)
    }

    /// Encodes `half_expired_at` as a property for the table's writer, so that repair can recover it without
    /// the MANIFEST.
    pub(crate) fn collected(&self) -> Option<(String, Vec<u8>)> {
        self.half_expired_at().map(|millis| (COLLECTED.to_owned(), millis.to_le_bytes().to_vec()))
    }

    /// Reads the `half_expired_at` time from a table's properties.
    pub(crate) fn stored_in(properties: &Properties) -> Option<u64> {
        properties.collected(COLLECTED)?.try_into().ok().map(u64::from_le_bytes)
    }
}

#[cfg(test)]
#[cfg(not(loom))]
mod tests {
    use super::*;

    #[test]
    fn times_are_rounded_up_and_limited() {
        let millis = |expiry: Expiry| expiry.millis(|| 1000);
        assert_eq!(millis(Duration::ZERO.into()), 1000);
        assert_eq!(millis(Duration::from_nanos(1).into()), 1001);
        assert_eq!(millis(Duration::MAX.into()), LATEST);
        assert_eq!(millis((SystemTime::UNIX_EPOCH + Duration::from_micros(7001)).into()), 8);
        assert_eq!(millis((SystemTime::UNIX_EPOCH - Duration::from_secs(1)).into()), 0);
    }

    #[test]
    fn a_table_is_half_expired_by_bytes_or_entries_and_never_early() {
        let tally = |entries: &[(usize, Option<u64>)]| {
            let mut tally = ExpiryTally::new(1000, Vec::new());
            for &(len, expires_at) in entries {
                let bytes = vec![0; len];
                let (kind, stored) = Entry::Value { bytes: &bytes[..], expires_at }.encode();
                tally.add(b"", Trailer::new(1, kind), &stored);
            }
            tally.half_expired_at()
        };
        assert_eq!(tally(&[(10, None)]), None);
        let beside_ten = |expiring| tally(&[[(100, None); 10].as_slice(), expiring].concat());
        assert_eq!(beside_ten(&[(10, Some(1001))]), Some(u64::MAX));
        assert_eq!(beside_ten(&[(200, Some(1001))]), Some(1001));
        assert_eq!(beside_ten(&[(1, Some(1001)), (1, Some(1002))]), Some(1002));
        assert_eq!(
            tally(&[
                (10, Some(1001)),
                (100, Some(1007)),
                (10, Some(9000)),
                (10, Some(9000)),
                (10, Some(9000))
            ]),
            Some(1007)
        );
        assert_eq!(tally(&[(10, Some(1000 + 1025))]), Some(1000 + 1152));
    }
}
