//! Sizes such as `4096`, `64MiB` or `1G`, and counts such as `100_000` or `10k`. An error is a sentence that
//! shows how to write one.

use parse_size::{ByteSuffix, Config, UnitSystem};
use std::path::Path;

/// Parses `text` by `config`. A fraction needs a prefix such as `k`, because `1.500` may mean 1500.
fn parse(text: &str, config: Config) -> Option<u64> {
    let has_prefix = text.contains(|c: char| c.is_ascii_alphabetic() && !c.eq_ignore_ascii_case(&'b'));
    if text.contains('.') && !has_prefix {
        return None;
    }
    config.parse_size(text.trim()).ok()
}

/// Parses a count: digits, which may be grouped by underscores or spaces, and `k`, `M` or `G` for thousands,
/// millions and billions.
pub fn parse_count(text: &str) -> Result<u64, String> {
    parse(text, Config::new().with_byte_suffix(ByteSuffix::Deny))
        .ok_or_else(|| format!("`{text}` is not a number; write one like 1000, 100_000 or 10k"))
}

/// Parses a number of bytes. `K`, `M`, `G` and `T`, also with `iB`, are powers of 1024. With `B` (`kB`, `MB`)
/// they are powers of 1000. Case does not matter.
pub fn parse_size(text: &str) -> Result<u64, String> {
    let units = if ends_in_b(text) { UnitSystem::Decimal } else { UnitSystem::Binary };
    parse(text, Config::new().with_unit_system(units))
        .ok_or_else(|| format!("`{text}` is not a size; write a number of bytes, or one like 64MiB or 1G"))
}

/// Parses a number of bytes as Redis does, which has the units of [`parse_size()`] the other way round.
pub fn parse_redis_size(text: &str) -> Option<u64> {
    let units = if ends_in_b(text) { UnitSystem::Binary } else { UnitSystem::Decimal };
    parse(text, Config::new().with_unit_system(units))
}

fn ends_in_b(text: &str) -> bool {
    text.trim_end().ends_with(['b', 'B'])
}

/// Returns a parser for a command-line flag that accepts a count from `least` to `most`, inclusive.
pub(crate) fn count_within<T: TryFrom<u64>>(
    least: u64,
    most: u64,
) -> impl Fn(&str) -> Result<T, String> + Clone {
    move |text| {
        let count = parse_count(text)?;
        let within = (least..=most).contains(&count).then(|| T::try_from(count).ok()).flatten();
        within.ok_or_else(|| format!("`{text}` is not between {least} and {most}"))
    }
}

/// Formats a number of bytes with one decimal place and a unit.
pub fn human_size(bytes: u64) -> String {
    let mut value = bytes as f64;
    for unit in ["B", "KiB", "MiB", "GiB"] {
        if value < 1023.5 {
            return if unit == "B" { format!("{bytes} B") } else { format!("{value:.1} {unit}") };
        }
        value /= 1024.0;
    }
    format!("{value:.1} TiB")
}

/// How many bytes the files of a directory occupy on disk. Files that are deleted in the meantime are not
/// counted.
pub fn disk_bytes(dir: &Path) -> u64 {
    let Ok(entries) = std::fs::read_dir(dir) else { return 0 };
    entries.flatten().filter_map(|e| e.metadata().ok()).filter(|m| m.is_file()).map(|m| allocated(&m)).sum()
}

#[cfg(unix)]
fn allocated(metadata: &std::fs::Metadata) -> u64 {
    use std::os::unix::fs::MetadataExt as _;
    metadata.blocks() * 512
}

#[cfg(not(unix))]
fn allocated(metadata: &std::fs::Metadata) -> u64 {
    metadata.len()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn sizes() {
        for (text, bytes) in [
            ("0", 0),
            ("4096", 4096),
            ("4096B", 4096),
            ("1k", 1024),
            ("64MiB", 64 << 20),
            ("64 mib", 64 << 20),
            ("1G", 1 << 30),
            ("1Gi", 1 << 30),
            ("2T", 2 << 40),
            ("10MB", 10_000_000),
            ("1.5K", 1536),
            ("1.5GiB", 3 << 29),
            ("64 MB", 64_000_000),
            ("64m", 64 << 20),
            ("100_000_000", 100_000_000),
            ("100 000 000", 100_000_000),
        ] {
            assert_eq!(parse_size(text), Ok(bytes), "{text}");
        }
        for text in
            ["", "x", "MiB", "-1", "1.5", "1X", "1KK", "99999999999T", "1..5K", "NaN", "1.500 B", "\u{fc}"]
        {
            assert!(parse_size(text).is_err(), "{text}");
        }
    }

    #[test]
    fn counts() {
        for (text, count) in [
            ("0", 0),
            (" 17 ", 17),
            ("100_000", 100_000),
            ("10k", 10_000),
            ("1.5M", 1_500_000),
            ("2 G", 2_000_000_000),
        ] {
            assert_eq!(parse_count(text), Ok(count), "{text}");
        }
        for text in ["", "k", "few", "-1", "1.5", "10kB", "1,000", "99999999999999G"] {
            assert!(parse_count(text).is_err(), "{text}");
        }
    }

    #[test]
    fn for_people() {
        assert_eq!(human_size(0), "0 B");
        assert_eq!(human_size(1023), "1023 B");
        assert_eq!(human_size(1024), "1.0 KiB");
        assert_eq!(human_size(64 << 20), "64.0 MiB");
        assert_eq!(human_size(1 << 50), "1024.0 TiB");
    }
}
