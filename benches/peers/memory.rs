//! How much memory the stores get.
//!
//! Esker and LMDB read through memory maps, so the system's whole cache is theirs. The other stores need a
//! cache of their own that holds the data. With a smaller one they would read, verify and decompress blocks
//! while memory lies unused.

use esker_tools::bench::Dataset;

/// The smallest default cache. With two default write buffers, it gives Esker memtables as large as those of
/// the others.
const MIN_CACHE_MIB: usize = 320;
/// A cache is this many times as large as the records. That leaves room for half-empty pages and for
/// overwritten values.
const ROOM: u64 = 3;
/// The size of the data is estimated from this many records.
const SAMPLES: u64 = 1000;

/// The MiB of a cache that holds all records without compression.
pub(crate) fn cache_mib(records: &Dataset, keys: u64) -> usize {
    let (mut key, mut value) = (Vec::new(), Vec::new());
    let mut sampled = 0;
    for sample in 0..SAMPLES {
        let number = sample * keys / SAMPLES;
        records.shape.key(number, &mut key);
        records.shape.value(number, &key, 0, &mut value);
        sampled += (key.len() + value.len()) as u64;
    }
    let bytes = sampled.div_ceil(SAMPLES).saturating_mul(keys * ROOM);
    ((bytes >> 20) as usize).max(MIN_CACHE_MIB)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::work::Scale;
    use std::time::Duration;

    #[test]
    fn the_cache_grows_with_the_records() {
        let cache = |keys, value_bytes| {
            let scale = Scale { value_bytes, ..Scale::small(keys, Duration::ZERO) };
            cache_mib(&scale.dataset().unwrap(), keys)
        };
        assert_eq!(cache(100, 100), MIN_CACHE_MIB);
        assert_eq!(cache(2 << 20, 100), 3 * 2 * 116);
        assert_eq!(cache(1 << 20, 1000), 3 * 1016);
    }
}
