//! Values of options: parsing them from text, and formatting them.

use crate::tls::Port;
use esker::Durability;
use esker_cluster::causality::ConflictMode;
use esker_cluster::request::Level;
use esker_tools::size::{parse_count, parse_size};
use std::time::Duration;

/// What `GET` does if a key has several siblings, the values of concurrent writes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Siblings {
    /// It returns an error with their number.
    Error,
    /// It returns the newest.
    Newest,
    /// It returns the newest, but an error in clusters that 0.1.0 created.
    ByCluster,
}

/// Why a text is not a valid value, with an example of a valid one.
pub(crate) type InvalidValue = String;

/// Returns the value that `choices` has for the name `text`. Ignores case, and treats `-` and `_` as equal.
pub(super) fn choose<T: Copy>(text: &str, choices: &[(&'static str, T)]) -> Result<T, InvalidValue> {
    let plain = |word: &str| word.trim().to_ascii_lowercase().replace('-', "_");
    let chosen = choices.iter().find(|(name, _)| plain(name) == plain(text));
    chosen.map(|(_, value)| *value).ok_or_else(|| {
        let names: Vec<&str> = choices.iter().map(|(name, _)| *name).collect();
        format!("`{text}` is not one of {}", names.join(", "))
    })
}

pub(super) fn name_of<T: PartialEq>(value: &T, choices: &[(&'static str, T)]) -> String {
    choices.iter().find(|(_, v)| v == value).map(|(name, _)| (*name).to_owned()).unwrap_or_default()
}

pub(super) fn level(text: &str) -> Result<Level, InvalidValue> {
    text.trim().replace('-', "_").parse()
}

/// Parses a boolean, such as `yes`, `off` or `1`.
pub(super) fn boolean(text: &str) -> Result<bool, InvalidValue> {
    match text.trim().to_ascii_lowercase().as_str() {
        "true" | "yes" | "on" | "1" => Ok(true),
        "false" | "no" | "off" | "0" => Ok(false),
        _ => Err(format!("`{text}` is neither true nor false")),
    }
}

/// Parses a path. As in a shell, a leading `~` stands for the home directory.
pub(crate) fn path(text: &str) -> Result<String, InvalidValue> {
    let Some(rest) = text.strip_prefix('~') else { return Ok(text.to_owned()) };
    let home = std::env::home_dir().filter(|home| !home.as_os_str().is_empty());
    match home.as_deref().and_then(std::path::Path::to_str) {
        Some(home) if rest.is_empty() || rest.starts_with('/') => Ok(format!("{home}{rest}")),
        _ => Err(format!("`{text}` begins with `~`, which cannot be resolved here; write the path in full")),
    }
}

const CONFLICTS: [(&str, ConflictMode); 3] = [
    ("causal", ConflictMode::Causal),
    ("last_write_wins", ConflictMode::LastWriteWins),
    ("linearizable", ConflictMode::Linearizable),
];

pub(crate) fn conflicts(text: &str) -> Result<ConflictMode, InvalidValue> {
    choose(text, &CONFLICTS)
}

pub(crate) fn show_conflicts(mode: ConflictMode) -> String {
    name_of(&mode, &CONFLICTS)
}

pub(super) const SIBLINGS: [(&str, Siblings); 3] =
    [("error", Siblings::Error), ("newest", Siblings::Newest), ("auto", Siblings::ByCluster)];

/// `None` stands for a cache.
pub(super) const DURABILITY: [(&str, Option<Durability>); 3] =
    [("synced", Some(Durability::Synced)), ("buffered", Some(Durability::Buffered)), ("none", None)];

/// Refuses an empty text. That is how a shell gives a variable that it lacks.
pub(super) fn filled(text: &str) -> Result<&str, InvalidValue> {
    if text.is_empty() {
        return Err("it is empty; give it a value, or remove it".to_owned());
    }
    Ok(text)
}

/// Parses the name of a port: `resp`, `peer` or `http`.
pub(super) fn port(text: &str) -> Result<Port, InvalidValue> {
    choose(text, &[Port::Resp, Port::Peer, Port::Http].map(|port| (port.name(), port)))
}

pub(super) const LOG: [(&str, tracing::Level); 5] = [
    ("error", tracing::Level::ERROR),
    ("warn", tracing::Level::WARN),
    ("info", tracing::Level::INFO),
    ("debug", tracing::Level::DEBUG),
    ("trace", tracing::Level::TRACE),
];

/// Checks that `text` has the form HOST:PORT. The host is not resolved until the address is used.
pub(super) fn address(text: &str) -> Result<String, InvalidValue> {
    let bad = || format!("`{text}` is not an address; write HOST:PORT, such as 127.0.0.1:6379");
    let text = text.trim();
    let (host, port) = text.rsplit_once(':').ok_or_else(bad)?;
    let bare = host.strip_prefix('[').and_then(|h| h.strip_suffix(']')).unwrap_or(host);
    let wrong_colon = bare.contains(':') && bare.len() == host.len();
    if bare.is_empty() || wrong_colon || bare.contains(char::is_whitespace) || port.parse::<u16>().is_err() {
        return Err(bad());
    }
    Ok(text.to_owned())
}

/// Parses a number in `least..=most`.
pub(super) fn number(text: &str, least: u64, most: u64) -> Result<u64, InvalidValue> {
    let number = parse_count(text).ok().filter(|n| (least..=most).contains(n));
    number.ok_or_else(|| format!("`{text}` is not a number from {least} to {most}"))
}

/// Parses a size in bytes, which must be in `least..=most`.
pub(super) fn size(text: &str, least: u64, most: u64) -> Result<u64, InvalidValue> {
    let bytes = parse_size(text)?;
    let within = (least..=most).contains(&bytes).then_some(bytes);
    within.ok_or_else(|| format!("`{text}` is not between {least} and {most} bytes"))
}

/// Parses bytes a second, such as `10MB/s` or `4MiB`, which must be at least `least`. Returns 0 for `off`
/// or 0.
pub(super) fn rate(text: &str, least: u64) -> Result<u64, InvalidValue> {
    const MAX_RATE: u64 = 1 << 40;
    let lower = text.trim().to_ascii_lowercase();
    if boolean(text) == Ok(false) || ["none", "disabled"].contains(&lower.as_str()) {
        return Ok(0);
    }
    let bytes = match lower.split_once('/') {
        Some((bytes, time)) if ["s", "sec", "second"].contains(&time.trim()) => bytes.trim(),
        _ => &lower,
    };
    parse_size(bytes).ok().filter(|rate| *rate == 0 || (least..=MAX_RATE).contains(rate)).ok_or_else(|| {
        let (least, most) = (show_size(least), show_size(MAX_RATE));
        format!("`{text}` is not a rate between {least}/s and {most}/s; write one like 10MB/s, or `off`")
    })
}

/// Parses a duration from 1 ms to a year, such as `500ms`, `0.5s`, `5min` or `1m30s`. A number without a unit
/// means seconds.
pub(crate) fn duration(text: &str) -> Result<Duration, InvalidValue> {
    let bad = || format!("`{text}` is not a time; write one like 500ms, 5s, 2m or 1m30s");
    let mut plain = text.trim().to_ascii_lowercase().replace('_', "");
    // The library would read `1 30m` as 130 minutes.
    let is_digit = |c: char| c.is_ascii_digit();
    let words: Vec<&str> = plain.split_whitespace().collect();
    if words.windows(2).any(|pair| pair[0].ends_with(is_digit) && pair[1].starts_with(is_digit)) {
        return Err(bad());
    }
    if plain.parse::<f64>().is_ok() {
        plain.push('s');
    }
    let time = humantime::parse_duration(&plain).map_err(|_| bad())?;
    // More than a year is certainly a mistake.
    let sensible = Duration::from_millis(1)..=Duration::from_hours(365 * 24);
    if !sensible.contains(&time) {
        return Err(format!("`{text}` is not a time from 1 ms to a year"));
    }
    Ok(Duration::from_millis(time.as_millis() as u64))
}

/// Parses a duration that decides what is kept. A misreading would delete data, so the unit must be clear:
/// other tools for backups take a bare number for days or generations, and `m` for months.
pub(crate) fn retention(text: &str) -> Result<Duration, InvalidValue> {
    const ADVICE: &str = "write one like 30min, 12h, 7d or 180d";
    let span = duration(text).map_err(|_| format!("`{text}` is not a time of up to a year; {ADVICE}"))?;
    let units = Vec::from_iter(text.split(|c: char| !c.is_alphabetic()).filter(|unit| !unit.is_empty()));
    if units.is_empty() || units.iter().any(|unit| unit.eq_ignore_ascii_case("m")) {
        return Err(format!("the unit of `{text}` is not clear; {ADVICE}"));
    }
    Ok(span)
}

/// Parses a duration of at least 1 ms and at most `seconds` seconds.
pub(super) fn duration_up_to(text: &str, seconds: u64) -> Result<Duration, InvalidValue> {
    let time = duration(text)?;
    if time > Duration::from_secs(seconds) {
        return Err(format!("`{text}` is too long; use at most {seconds} s"));
    }
    Ok(time)
}

pub(super) fn show_duration(duration: Duration) -> String {
    let millis = duration.as_millis();
    if millis.is_multiple_of(1000) { format!("{}s", millis / 1000) } else { format!("{millis}ms") }
}

/// Formats `bytes` in the largest unit that needs no fraction.
pub(super) fn show_size(bytes: u64) -> String {
    for (unit, name) in [(1u64 << 30, "GiB"), (1 << 20, "MiB"), (1 << 10, "KiB")] {
        if bytes >= unit && bytes.is_multiple_of(unit) {
            return format!("{}{name}", bytes / unit);
        }
    }
    bytes.to_string()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn addresses() {
        for good in ["127.0.0.1:0", "localhost:6379", "[::1]:80", " node-1.example:7379 "] {
            assert_eq!(address(good).as_deref(), Ok(good.trim()));
        }
        for bad in ["", "localhost", ":80", "::1:80", "host:70000", "host:", "a b:1", "[]:1"] {
            assert!(address(bad).is_err(), "{bad}");
        }
    }

    #[test]
    fn other_spellings_of_values_are_accepted() {
        for (text, millis) in [
            ("0.5s", 500),
            ("5min", 300_000),
            ("1m30s", 90_000),
            ("1h 30 min", 5_400_000),
            ("10sec", 10_000),
            ("10S", 10_000),
            ("1d", 86_400_000),
            ("60", 60_000),
            ("0.5", 500),
            ("1_500 ms", 1500),
        ] {
            assert_eq!(duration(text), Ok(Duration::from_millis(millis)), "{text}");
        }
        assert_eq!(number("10k", 1, 20_000), Ok(10_000));
        assert_eq!(size("100_000_000", 0, u64::MAX), Ok(100_000_000));
        assert_eq!(conflicts("Last-Write-Wins"), Ok(ConflictMode::LastWriteWins));
        assert_eq!(level("local-quorum"), Ok(Level::LocalQuorum));
        assert_eq!((boolean("Yes"), boolean("on"), boolean(" off ")), (Ok(true), Ok(true), Ok(false)));
        assert!(boolean("maybe").is_err());
    }

    #[test]
    fn a_retention_needs_a_clear_unit() {
        for text in ["7", " 0.5 ", "86400", "3M", "6m", "120 m", "1h30m"] {
            assert!(retention(text).is_err_and(|why| why.contains("not clear")), "{text}");
        }
        for (text, seconds) in [("7s", 7), ("3MIN", 180), ("1H 30min", 5400), ("7 days", 604_800)] {
            assert_eq!(retention(text), Ok(Duration::from_secs(seconds)), "{text}");
        }
    }

    #[test]
    fn a_rate_may_name_the_second_or_be_off() {
        for text in ["10MB/s", "10MB", " 10 mb / sec ", "10000000/S"] {
            assert_eq!(rate(text, 1024), Ok(10_000_000), "{text}");
        }
        for text in ["off", "OFF", "false", "none", "0", "0MiB/s"] {
            assert_eq!(rate(text, 1024), Ok(0), "{text}");
        }
        for text in ["", "on", "10", "/s", "10MB/min", "10Mbps", "2TiB/s"] {
            assert!(rate(text, 1024).is_err_and(|error| error.contains("like 10MB/s")), "{text}");
        }
    }

    #[test]
    fn a_path_may_begin_at_home() {
        let home = std::env::home_dir().unwrap();
        assert_eq!(path("~/data").map(std::path::PathBuf::from), Ok(home.join("data")));
        assert_eq!(path("~").map(std::path::PathBuf::from), Ok(home));
        assert_eq!(path("a~/b").as_deref(), Ok("a~/b"));
        assert!(path("~somebody/data").unwrap_err().contains("in full"));
    }

    #[test]
    fn formatted_values_can_be_parsed() {
        for bytes in [0, 1, 1000, 10 << 10, 64 << 20, 3 << 30, (1 << 20) + 1] {
            assert_eq!(size(&show_size(bytes), 0, u64::MAX), Ok(bytes));
        }
        for millis in [1, 500, 1000, 90_000] {
            let time = Duration::from_millis(millis);
            assert_eq!(duration(&show_duration(time)), Ok(time));
        }
        for bad in
            ["", "0", "5 parsecs", "-1s", "99999999999h", "s", "1m30", "1 30m", "0.1ms", "1..5s", "1,5s"]
        {
            assert!(duration(bad).is_err(), "{bad}");
        }
        for name in ["ANY", "ONE", "QUORUM", "LOCAL_QUORUM", "3"] {
            assert_eq!(level(&name.to_lowercase()).map(|level| level.to_string()), Ok(name.to_owned()));
        }
    }
}
