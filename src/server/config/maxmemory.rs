//! The values of `maxmemory` and `maxmemory-policy`, spelled as in Redis.

use super::value::{self, InvalidValue};
use esker::memory::Eviction;
use esker_tools::size::parse_redis_size;

const POLICIES: [(&str, Eviction); 4] = [
    ("noeviction", Eviction::None),
    ("allkeys-lru", Eviction::LeastRecentlyUsed),
    ("allkeys-lfu", Eviction::LeastFrequentlyUsed),
    ("volatile-ttl", Eviction::ByExpiry),
];

/// Parses `maxmemory` into a limit in bytes, or 0 for no limit. The units follow Redis: `1m` is a million
/// bytes and `1mb` is 1 MiB. Esker's other options use the two units the other way round.
pub(super) fn size(text: &str) -> Result<u64, InvalidValue> {
    let bytes = parse_redis_size(text).filter(|&bytes| bytes == 0 || (1_000_000..=1 << 46).contains(&bytes));
    bytes.ok_or_else(|| {
        format!("`{text}` is not a size from 1m to 64tb; write one like 100mb, or 0 for no cache")
    })
}

pub(super) fn policy(text: &str) -> Result<Eviction, InvalidValue> {
    value::choose(text, &POLICIES)
}

pub(crate) fn show_policy(policy: Eviction) -> String {
    value::name_of(&policy, &POLICIES)
}

#[cfg(test)]
mod tests {
    use super::size;

    #[test]
    fn sizes_mean_what_they_mean_in_redis() {
        for (text, bytes) in
            [("0", 0), ("1m", 1_000_000), ("100mb", 100 << 20), ("2GB", 2 << 30), ("3MiB", 3 << 20)]
        {
            assert_eq!(size(text), Ok(bytes), "{text}");
        }
        for bad in ["", "100", "-1", "mb", "1 parsec", "99999tb"] {
            assert!(size(bad).is_err(), "{bad}");
        }
    }
}
