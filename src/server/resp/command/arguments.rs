//! Parsing of arguments: numbers, options, times.

use crate::database::now_ms;
use crate::resp::error_reply::ErrorReply;

/// Parses a decimal integer as Redis does: no plus sign, no leading zeros, no spaces.
pub(super) fn integer(text: &[u8]) -> Result<i64, ErrorReply> {
    parse_integer(text).ok_or(ErrorReply::NOT_AN_INTEGER)
}

/// Like [`integer`], but returns `None` for a text that is not an integer.
pub(super) fn parse_integer(text: &[u8]) -> Option<i64> {
    let digits = text.strip_prefix(b"-").unwrap_or(text);
    let canonical = match digits {
        [b'0'] => text.len() == 1,
        [b'1'..=b'9', ..] => true,
        _ => false,
    };
    if !canonical || digits.len() > 19 {
        return None;
    }
    let mut number = 0i64;
    for digit in digits {
        let digit = i64::from(digit.checked_sub(b'0').filter(|d| *d <= 9)?);
        // The number is built as a negative one, since the least `i64` has no positive counterpart.
        number = number.checked_mul(10)?.checked_sub(digit)?;
    }
    if text.len() > digits.len() { Some(number) } else { number.checked_neg() }
}

/// Whether `argument` equals `word`, ignoring case. Callers pass `word` in upper case.
pub(super) fn is(argument: &[u8], word: &str) -> bool {
    argument.eq_ignore_ascii_case(word.as_bytes())
}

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

    /// Converts to milliseconds since 1970. `None` on overflow.
    pub(super) fn moment(self, number: i64) -> Option<i64> {
        let millis = match self {
            TimeUnit::Seconds | TimeUnit::AtSeconds => number.checked_mul(1000)?,
            TimeUnit::Millis | TimeUnit::AtMillis => number,
        };
        match self {
            TimeUnit::Seconds | TimeUnit::Millis => millis.checked_add(i64::try_from(now_ms()).ok()?),
            TimeUnit::AtSeconds | TimeUnit::AtMillis => Some(millis),
        }
    }

    /// Parses the expiry of a new value, and converts it to milliseconds since 1970. The number must be positive.
    pub(super) fn expiry(self, number: &[u8], command: &str) -> Result<u64, ErrorReply> {
        let number = integer(number)?;
        let moment = if number > 0 { self.moment(number) } else { None };
        moment.and_then(|at| u64::try_from(at).ok()).ok_or_else(|| ErrorReply::expire_time(command))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn integers() {
        for number in [0, 1, -1, 10, -10, i64::MAX, i64::MIN] {
            assert_eq!(parse_integer(number.to_string().as_bytes()), Some(number));
        }
        for text in
            ["", "-", "+1", "01", "-0", " 1", "1 ", "1.0", "9223372036854775808", "-9223372036854775809", "x"]
        {
            assert_eq!(parse_integer(text.as_bytes()), None, "{text}");
        }
    }

    #[test]
    fn times_that_overflow_are_refused() {
        for unit in [TimeUnit::Seconds, TimeUnit::AtSeconds] {
            assert_eq!(unit.moment(i64::MAX), None);
        }
        assert_eq!(TimeUnit::Millis.moment(i64::MAX), None);
        assert!(TimeUnit::Seconds.expiry(b"0", "set").is_err());
        assert!(TimeUnit::Seconds.expiry(b"-5", "set").is_err());
        assert_eq!(TimeUnit::AtSeconds.expiry(b"5", "set"), Ok(5000));
    }
}
