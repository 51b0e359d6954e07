//! Times as the commands print them, and as people type them.

use crate::config::parse_retention;
use jiff::SignedDuration;
use jiff::civil::{Date, DateTime, Time, datetime};
use std::time::{Duration, SystemTime};

const EPOCH: DateTime = datetime(1970, 1, 1, 0, 0, 0, 0);

/// The digits of a fraction of a second that count.
const MILLIS_DIGITS: usize = 3;

/// Formats `millis`, a time in milliseconds since 1970, so that [`parse_time`] reads the same moment: as a
/// UTC date and time, or after the year 9999 as the number.
pub(super) fn utc(millis: u64) -> String {
    match EPOCH.checked_add(Duration::from_millis(millis)) {
        Ok(time) => time.strftime("%Y-%m-%d %H:%M:%S%.3f UTC").to_string(),
        Err(_) => millis.to_string(),
    }
}

/// Reads `now`, a time like `15min ago`, milliseconds since 1970, or a date and a time with their zone.
/// A guess at the zone could restore the very mistake.
pub(super) fn parse_time(text: &str) -> Result<SystemTime, String> {
    let wrong = |why: &str| {
        format!("{why}; write `2027-01-31 14:05:00 UTC`, `2027-01-31T15:05:00+01:00`, `15min ago` or `now`")
    };
    let text = text.trim().to_ascii_uppercase();
    if text == "NOW" {
        return Ok(SystemTime::now());
    }
    if let Some(span) = text.strip_suffix("AGO") {
        let time = parse_retention(span).ok().and_then(|span| SystemTime::now().checked_sub(span));
        return time.ok_or_else(|| wrong("this is no span of time with a clear unit"));
    }
    if let Some(time) = from_millis(&text) {
        return Ok(time);
    }
    let (date, time) = text.split_once([' ', 'T']).ok_or_else(|| wrong("the time of day is missing"))?;
    let zone_at = time.find(['Z', 'U', 'G', '+', '-']).ok_or_else(|| wrong("the time zone is missing"))?;
    let (time, zone) = time.split_at(zone_at);
    let ahead = offset(zone).ok_or_else(|| wrong("this is no time zone"))?;
    moment(date, time.trim(), ahead).ok_or_else(|| wrong("there is no such date or time"))
}

/// Reads the times of `--json`. Other lengths may be seconds, or a date and a time without their separators.
fn from_millis(text: &str) -> Option<SystemTime> {
    let millis = text.parse().ok().filter(|_| matches!(text.len(), 13 | 15))?;
    SystemTime::UNIX_EPOCH.checked_add(Duration::from_millis(millis))
}

/// How far a zone is ahead of UTC.
fn offset(zone: &str) -> Option<SignedDuration> {
    if ["Z", "UTC", "GMT"].contains(&zone) {
        return Some(SignedDuration::ZERO);
    }
    let digits = zone.strip_prefix(['+', '-'])?;
    // Three digits could be split in two ways, and fit no format.
    let format = match digits.len() {
        _ if digits.contains(':') => "%H:%M",
        4 => "%H%M",
        _ => "%H",
    };
    let span = Time::strptime(format, digits).ok()?.duration_since(Time::midnight());
    Some(if zone.starts_with('-') { -span } else { span })
}

/// The seconds may be missing, or have a fraction. `None` also before 1970.
fn moment(date: &str, time: &str, ahead: SignedDuration) -> Option<SystemTime> {
    let time = match time.split_once(['.', ',']) {
        Some((_, fraction)) if !fraction.bytes().all(|byte| byte.is_ascii_digit()) => return None,
        Some((whole, fraction)) => {
            Time::strptime("%H:%M:%S%.f", format!("{whole}.{fraction:0<MILLIS_DIGITS$.MILLIS_DIGITS$}"))
        }
        None => Time::strptime("%H:%M:%S", time).or_else(|_| Time::strptime("%H:%M", time)),
    };
    let local = Date::strptime("%Y-%m-%d", date).ok()?.to_datetime(time.ok()?);
    SystemTime::UNIX_EPOCH.checked_add((local.duration_since(EPOCH) - ahead).try_into().ok()?)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn dates_know_leap_years() {
        assert_eq!(utc(0), "1970-01-01 00:00:00.000 UTC");
        assert_eq!(utc(1_709_251_199_999), "2024-02-29 23:59:59.999 UTC");
        assert_eq!(utc(4_107_542_400_000), "2100-03-01 00:00:00.000 UTC");
    }

    #[test]
    fn a_printed_time_is_read_as_the_same_moment() {
        let last_date = 253_402_300_799_999;
        for millis in (0..last_date).step_by(99_999_999_977).chain([last_date, last_date + 1]) {
            assert_eq!(parse_time(&utc(millis)), Ok(SystemTime::UNIX_EPOCH + Duration::from_millis(millis)));
        }
    }

    #[test]
    fn a_time_may_be_typed_in_several_ways() {
        let millis = |text| {
            parse_time(text).map(|time| time.duration_since(SystemTime::UNIX_EPOCH).unwrap().as_millis())
        };
        for text in [
            "2024-02-29 23:59:00 UTC",
            "2024-02-29t23:59z",
            " 2024-03-01T00:59:00+01:00",
            "2024-2-29 18:29 -0530",
            "2024-3-1 0:59:0 +1:00",
            "2024-02-29 22:59 -1:00",
            "2024-03-01 01:59+02",
            "2024-02-29T23:59:00.000412Z",
            "2024-02-29  23:59:00,0000000000 gmt",
            "1709251140000",
        ] {
            assert_eq!(millis(text), Ok(1_709_251_140_000), "{text}");
        }
        assert_eq!(millis("1970-01-01T00:00:01.25Z"), Ok(1250));
        assert!(millis("1h 30min ago").unwrap() + 5_400_000 <= millis("now").unwrap());
        for (text, why) in [
            ("6m ago", "clear unit"),
            ("6 ago", "clear unit"),
            ("2024-02-29", "time of day"),
            ("2024-02-29 12:00", "zone is missing"),
            ("2024-02-29 12:00 UTC+1", "no time zone"),
            ("2023-02-29 12:00Z", "no such date"),
            ("2024-02-29 24:00Z", "no such date"),
            ("1970-01-01 00:00+01", "no such date"),
            ("2024-02-29 12:00 +130", "no time zone"),
            ("2024-02-29 12:00 +-1", "no time zone"),
            ("2024-02-29 12:00.5Z", "no such date"),
            ("2024-02-29 02:00:00.000 PM UTC", "no such date"),
            ("24-02-29 12:00Z", "no such date"),
            ("20240229120000", "time of day"),
            ("long ago", "no span"),
        ] {
            assert!(millis(text).is_err_and(|said| said.contains(why)), "{text}");
        }
    }
}
