//! [`TimeUnit`]: the ways in which an argument gives an expiry.

use crate::args::{integer, is};
use crate::error_reply::ErrorReply;
use crate::keyspace::Keyspace;

/// The unit of an expiry.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum TimeUnit {
    /// Relative to the current time.
    Seconds,
    Millis,
    /// Since 1970.
    AtSeconds,
    AtMillis,
}

impl TimeUnit {
    /// The unit that an option such as `EX` stands for.
    pub(super) fn of_option(word: &[u8]) -> Option<TimeUnit> {
        [
            ("EX", TimeUnit::Seconds),
            ("PX", TimeUnit::Millis),
            ("EXAT", TimeUnit::AtSeconds),
            ("PXAT", TimeUnit::AtMillis),
        ]
        .into_iter()
        .find(|(name, _)| is(word, name))
        .map(|(_, unit)| unit)
    }

    /// Converts to milliseconds since 1970, if `now_ms` is the time. `None` on overflow.
    pub(super) fn moment(self, number: i64, now_ms: u64) -> Option<i64> {
        let millis = match self {
            TimeUnit::Seconds | TimeUnit::AtSeconds => number.checked_mul(1000)?,
            TimeUnit::Millis | TimeUnit::AtMillis => number,
        };
        match self {
            TimeUnit::Seconds | TimeUnit::Millis => millis.checked_add(i64::try_from(now_ms).ok()?),
            TimeUnit::AtSeconds | TimeUnit::AtMillis => Some(millis),
        }
    }

    /// Parses the expiry of a new value, and converts it to milliseconds since 1970. The number must be
    /// positive.
    pub(super) fn expiry(
        self,
        number: &[u8],
        command: &str,
        keyspace: &dyn Keyspace,
    ) -> Result<u64, ErrorReply> {
        let number = integer(number)?;
        let moment = if number > 0 { self.moment(number, keyspace.known_ms()?) } else { None };
        moment.and_then(|at| u64::try_from(at).ok()).ok_or_else(|| ErrorReply::expire_time(command))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn times_that_overflow_are_refused() {
        let db = esker::Db::in_memory().unwrap();
        let keyspace =
            &crate::plain::PlainKeyspace::open(&db, "default", esker::Durability::Buffered).unwrap();
        for unit in [TimeUnit::Seconds, TimeUnit::AtSeconds] {
            assert_eq!(unit.moment(i64::MAX, 1), None);
        }
        assert_eq!(TimeUnit::Millis.moment(i64::MAX, 1), None);
        assert!(TimeUnit::Seconds.expiry(b"0", "set", keyspace).is_err());
        assert!(TimeUnit::Seconds.expiry(b"-5", "set", keyspace).is_err());
        assert_eq!(TimeUnit::AtSeconds.expiry(b"5", "set", keyspace), Ok(5000));
    }
}
