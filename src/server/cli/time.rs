//! Times as the commands print them, and as people type them.

use crate::config::parse_duration;
use std::time::{Duration, SystemTime};

/// Days are counted from 1 March of the year 0, so that a leap day is the last day of its year. So many lie before 1970.
const DAYS_BEFORE_1970: u64 = 719_468;

/// Formats `millis`, a time in milliseconds since 1970, as a UTC date and time.
pub(super) fn utc(millis: u64) -> String {
    let (days, seconds) = (millis / 86_400_000, millis / 1000 % 86_400);
    // 400 years have 146,097 days.
    let (era, day) = ((days + DAYS_BEFORE_1970) / 146_097, (days + DAYS_BEFORE_1970) % 146_097);
    let year = (day - day / 1460 + day / 36_524 - day / 146_096) / 365;
    let day = day - (365 * year + year / 4 - year / 100);
    let from_march = (5 * day + 2) / 153;
    let (month, day) = ((from_march + 2) % 12 + 1, day - (153 * from_march + 2) / 5 + 1);
    let year = era * 400 + year + u64::from(month <= 2);
    let (hour, minute, second) = (seconds / 3600, seconds / 60 % 60, seconds % 60);
    format!("{year}-{month:02}-{day:02} {hour:02}:{minute:02}:{second:02} UTC")
}

/// Reads `now`, a time like `15m ago`, or a date and a time with their zone. A guess at the zone could restore the very mistake.
pub(super) fn parse_time(text: &str) -> Result<SystemTime, String> {
    let wrong = |why: &str| {
        format!("{why}; write `2027-01-31 14:05:00 UTC`, `2027-01-31T15:05:00+01:00`, `15m ago` or `now`")
    };
    let text = text.trim().to_ascii_uppercase();
    if text == "NOW" {
        return Ok(SystemTime::now());
    }
    if let Some(span) = text.strip_suffix("AGO") {
        let time = parse_duration(span).ok().and_then(|span| SystemTime::now().checked_sub(span));
        return time.ok_or_else(|| wrong("this is no span of time"));
    }
    let (date, time) = text.split_once([' ', 'T']).ok_or_else(|| wrong("the time of day is missing"))?;
    let zone_at = time.find(['Z', 'U', 'G', '+', '-']).ok_or_else(|| wrong("the time zone is missing"))?;
    let (time, zone) = time.split_at(zone_at);
    let ahead = minutes_ahead(zone).ok_or_else(|| wrong("this is no time zone"))?;
    let millis = millis_of(date, time.trim()).and_then(|millis| millis.checked_add_signed(-ahead * 60_000));
    Ok(SystemTime::UNIX_EPOCH
        + Duration::from_millis(millis.ok_or_else(|| wrong("there is no such date or time"))?))
}

fn minutes_ahead(zone: &str) -> Option<i64> {
    if ["Z", "UTC", "GMT"].contains(&zone) {
        return Some(0);
    }
    let (sign, digits) = zone.split_at_checked(1).filter(|(sign, _)| ["+", "-"].contains(sign))?;
    let digits = digits.replacen(':', "", 1);
    let (hours, minutes) = digits.split_at_checked(2)?;
    let minutes =
        if minutes.is_empty() { 0 } else { minutes.parse::<u8>().ok().filter(|minutes| *minutes < 60)? };
    let minutes = i64::from(hours.parse::<u8>().ok().filter(|hours| *hours < 24)?) * 60 + i64::from(minutes);
    Some(if sign == "-" { -minutes } else { minutes })
}

/// Takes them for UTC. The seconds may be missing, or have a fraction.
fn millis_of(date: &str, time: &str) -> Option<u64> {
    let (time, fraction) = time.split_once(['.', ',']).unwrap_or((time, "0"));
    let numbers = |text: &str, between| -> Option<Vec<u64>> {
        text.split::<char>(between).map(|number| number.parse::<u16>().ok().map(u64::from)).collect()
    };
    let [year @ 1970..=9999, month @ 1..=12, day @ 1..=31] = numbers(date, '-')?[..] else { return None };
    let (hour, minute, second) = match numbers(time, ':')?[..] {
        [hour, minute] => (hour, minute, 0),
        [hour, minute, second] => (hour, minute, second),
        _ => return None,
    };
    let (years, from_march) = (year - u64::from(month <= 2), (month + 9) % 12);
    let days = 365 * years + years / 4 - years / 100 + years / 400 + (153 * from_march + 2) / 5 + day
        - 1
        - DAYS_BEFORE_1970;
    let millis = (((days * 24 + hour) * 60 + minute) * 60 + second) * 1000;
    let exists = utc(millis) == format!("{year}-{month:02}-{day:02} {hour:02}:{minute:02}:{second:02} UTC");
    let fraction: u64 = format!("{fraction:0<3}").get(..3)?.parse().ok()?;
    exists.then_some(millis + fraction)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn dates_know_leap_years() {
        assert_eq!(utc(0), "1970-01-01 00:00:00 UTC");
        assert_eq!(utc(1_709_251_199_999), "2024-02-29 23:59:59 UTC");
        assert_eq!(utc(4_107_542_400_000), "2100-03-01 00:00:00 UTC");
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
        ] {
            assert_eq!(millis(text), Ok(1_709_251_140_000), "{text}");
        }
        assert_eq!(millis("1970-01-01T00:00:01.25Z"), Ok(1250));
        assert!(millis("1h 30m ago").unwrap() + 5_400_000 <= millis("now").unwrap());
        for (text, why) in [
            ("2024-02-29", "time of day"),
            ("2024-02-29 12:00", "zone is missing"),
            ("2024-02-29 12:00 UTC+1", "no time zone"),
            ("2023-02-29 12:00Z", "no such date"),
            ("2024-02-29 24:00Z", "no such date"),
            ("1970-01-01 00:00+01", "no such date"),
            ("long ago", "no span"),
        ] {
            assert!(millis(text).is_err_and(|said| said.contains(why)), "{text}");
        }
    }
}
