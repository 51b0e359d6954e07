//! [`sharded`]: the concurrent map with eviction that holds blocks or pairs.

use quick_cache::sync::{Cache, DefaultLifecycle};
use quick_cache::{OptionsBuilder, Weighter};
use std::hash::{BuildHasher, Hash, Hasher};

/// The cache has about one shard for this many bytes, and at most one for each stripe. Smaller shards would
/// hold only a few large blocks.
const SHARD_BYTES: u64 = 4 << 20;

/// Makes a cache of `bytes` bytes. It remembers the ids of about half as many evicted entries as `items`.
pub(super) fn sharded<K: Eq + Hash, V: Clone, W: Weighter<K, V> + Clone>(
    bytes: u64,
    items: u64,
    weighter: W,
) -> Cache<K, V, W, Mix> {
    let shards =
        (bytes / SHARD_BYTES).clamp(1, esker_table::stripes::count() as u64).next_power_of_two() as usize;
    let mut options = OptionsBuilder::new();
    options.estimated_items_capacity(items as usize).weight_capacity(bytes).shards(shards);
    match options.build() {
        Ok(options) => Cache::with_options(options, weighter, Mix::default(), DefaultLifecycle::default()),
        // Not reached: every option without a default is set above.
        Err(_) => Cache::with(items as usize, bytes, weighter, Mix::default(), DefaultLifecycle::default()),
    }
}

/// Hashes the id of a block or a pair. Ids begin with numbers that the store chooses, so outsiders cannot
/// easily make them collide. The fixed seed makes runs of a program repeatable.
#[derive(Clone, Copy, Default)]
pub(super) struct Mix(u64);

impl BuildHasher for Mix {
    type Hasher = Mix;
    fn build_hasher(&self) -> Mix {
        Mix(0xff51_afd7_ed55_8ccd)
    }
}

impl Hasher for Mix {
    fn write(&mut self, bytes: &[u8]) {
        for &b in bytes {
            self.write_u64(u64::from(b));
        }
    }

    /// Folds the halves of a wide product. That spreads each bit over the whole word, so no last round is
    /// needed.
    #[inline]
    fn write_u64(&mut self, n: u64) {
        let wide = u128::from(self.0 ^ n) * 0x9e37_79b9_7f4a_7c15_u128;
        self.0 = (wide as u64) ^ ((wide >> 64) as u64);
    }

    #[inline]
    fn finish(&self) -> u64 {
        self.0
    }
}
