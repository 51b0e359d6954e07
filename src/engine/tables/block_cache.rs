//! [`CachedBlocks`]: the block cache. All tables of a store or of a pool share it, and its size is counted in bytes.

use super::admission::AdmissionFilter;
use crate::metrics::{Metrics, add};
use esker_table::{BlockCache, CachedBlock, Slice};
use quick_cache::sync::{Cache, DefaultLifecycle};
use quick_cache::{OptionsBuilder, Weighter};
use std::hash::{BuildHasher, Hasher};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

/// The id of a store, a table's number, and the offset of a block in it.
type BlockId = (u64, u64, u64);

/// The memory of a cache entry besides the block's bytes.
const OVERHEAD: u64 = 128;

/// The cache has about one shard for this many bytes, and at most 16. Smaller shards would hold only a few large blocks.
const SHARD_BYTES: u64 = 4 << 20;

#[derive(Clone)]
struct ByBytes;

impl Weighter<BlockId, CachedBlock> for ByBytes {
    fn weight(&self, _: &BlockId, block: &CachedBlock) -> u64 {
        block.bytes().len() as u64 + OVERHEAD
    }
}

/// Hashes a [`BlockId`]. The store itself makes the keys, so nobody can choose them to collide. The fixed seed
/// makes runs of a program repeatable.
#[derive(Clone, Copy, Default)]
struct Mix(u64);

impl BuildHasher for Mix {
    type Hasher = Mix;
    fn build_hasher(&self) -> Mix {
        Mix(0x9e37_79b9_7f4a_7c15)
    }
}

impl Hasher for Mix {
    fn write(&mut self, bytes: &[u8]) {
        for &b in bytes {
            self.write_u64(u64::from(b));
        }
    }

    #[inline]
    fn write_u64(&mut self, n: u64) {
        let wide = u128::from(self.0 ^ n) * 0xff51_afd7_ed55_8ccd_u128;
        self.0 = (wide as u64) ^ ((wide >> 64) as u64).rotate_left(29) ^ n;
    }

    #[inline]
    fn finish(&self) -> u64 {
        let mut h = self.0;
        h = (h ^ (h >> 32)).wrapping_mul(0xd6e8_feb8_6659_fd93);
        h ^ (h >> 32)
    }
}

/// A full cache admits only one in `KEPT_OF` of the blocks that readers offer to it. So a frequently read block soon gets in,
/// while a block that is read once rarely evicts another.
const KEPT_OF: u64 = 4;

/// The cache checks whether it is full once every `LOOK` offered blocks.
const LOOK: u64 = 64;

/// A cache of blocks, decoded or as they are stored.
pub(crate) struct CachedBlocks {
    cache: Arc<Cache<BlockId, CachedBlock, ByBytes, Mix>>,
    store: u64,
    offers: AtomicU64,
    is_full: AtomicBool,
    /// Remembers recently offered blocks that are also in the page cache. Such a block is admitted on its second offer.
    seen: Arc<AdmissionFilter>,
    metrics: Arc<Metrics>,
}

impl CachedBlocks {
    /// Makes a cache of about `bytes` bytes for blocks of about `block_bytes` bytes.
    pub(crate) fn new(bytes: u64, block_bytes: usize, metrics: Arc<Metrics>) -> CachedBlocks {
        let items = (bytes / (block_bytes.max(256) as u64 + OVERHEAD)).clamp(16, 1 << 24);
        let shards = (bytes / SHARD_BYTES).clamp(1, 16).next_power_of_two() as usize;
        let mut options = OptionsBuilder::new();
        options.estimated_items_capacity(items as usize).weight_capacity(bytes).shards(shards);
        let cache = match options.build() {
            Ok(options) => Cache::with_options(options, ByBytes, Mix::default(), DefaultLifecycle::default()),
            // Not reached: every option without a default is set above.
            Err(_) => {
                Cache::with(items as usize, bytes, ByBytes, Mix::default(), DefaultLifecycle::default())
            }
        };
        CachedBlocks {
            cache: Arc::new(cache),
            store: 0,
            offers: AtomicU64::new(0),
            is_full: AtomicBool::new(false),
            seen: Arc::new(AdmissionFilter::new(bytes)),
            metrics,
        }
    }

    /// The same cache for another store, which has its own counters.
    pub(crate) fn shared_with(&self, store: u64, metrics: Arc<Metrics>) -> CachedBlocks {
        let (offers, is_full) = Default::default();
        CachedBlocks { cache: self.cache.clone(), store, offers, is_full, seen: self.seen.clone(), metrics }
    }

    /// Sets the capacity in bytes. Evicts blocks at once if it shrinks.
    pub(crate) fn resize(&self, bytes: u64) {
        self.cache.set_capacity(bytes);
    }

    /// The memory of the cached blocks in bytes.
    pub(crate) fn bytes_used(&self) -> u64 {
        self.cache.weight()
    }

    /// The heap memory of the cache itself, in bytes.
    pub(crate) fn overhead(&self) -> u64 {
        (self.cache.memory_used().total() + size_of_val(&*self.cache)) as u64
    }

    /// The capacity in bytes.
    pub(crate) fn capacity(&self) -> u64 {
        self.cache.capacity()
    }
}

impl BlockCache for CachedBlocks {
    fn get(&self, table: u64, offset: u64) -> Option<Slice> {
        match self.get_block(table, offset)? {
            CachedBlock::Decoded(block) => Some(block),
            CachedBlock::Compressed(_) => None,
        }
    }

    fn insert(&self, table: u64, offset: u64, block: Slice) {
        self.insert_block(table, offset, CachedBlock::Decoded(block));
    }

    fn get_block(&self, table: u64, offset: u64) -> Option<CachedBlock> {
        let found = self.cache.get(&(self.store, table, offset));
        let read = self.metrics.read.mine();
        add(if found.is_some() { &read.cache_hits } else { &read.cache_misses }, 1);
        found
    }

    fn contains(&self, table: u64, offset: u64) -> bool {
        self.cache.contains_key(&(self.store, table, offset))
    }

    fn insert_block(&self, table: u64, offset: u64, block: CachedBlock) {
        self.cache.insert((self.store, table, offset), block);
    }

    fn wants(&self) -> bool {
        let offer = self.offers.fetch_add(1, Ordering::Relaxed);
        if offer.is_multiple_of(LOOK) {
            let is_full = self.cache.weight() >= self.cache.capacity() / 16 * 15;
            self.is_full.store(is_full, Ordering::Relaxed);
        }
        // Choose by a hash. If exactly every fourth offer were admitted, a regular pattern of lookups could make that the same
        // kind of block each time.
        let is_chosen = Mix::default().hash_one(offer).is_multiple_of(KEPT_OF);
        is_chosen || !self.is_full.load(Ordering::Relaxed)
    }

    fn wants_too(&self, table: u64, offset: u64) -> bool {
        self.seen.again(Mix::default().hash_one((self.store, table, offset)))
    }
}

#[cfg(test)]
#[cfg(not(loom))]
mod tests {
    use super::*;

    fn offer(cache: &CachedBlocks, offset: u64, block: Slice) {
        if cache.wants() {
            cache.insert(1, offset, block);
        }
    }

    #[test]
    fn blocks_are_kept_within_the_budget() {
        let metrics = Arc::new(Metrics::default());
        let cache = CachedBlocks::new(1 << 20, 4096, metrics.clone());
        for offset in 0..1000u64 {
            offer(&cache, offset * 4096, Slice::from(vec![offset as u8; 4096]));
            assert!(cache.bytes_used() <= 1 << 20);
        }
        let kept = (0..1000u64).filter(|o| cache.get(1, o * 4096).is_some()).count();
        assert!(kept > 100, "{kept} of about 248 blocks were kept");
        assert!(cache.get(2, 0).is_none());
        assert_eq!(metrics.read.sum(|read| &read.cache_hits), kept as u64);
        assert_eq!(metrics.read.sum(|read| &read.cache_misses), 1001 - kept as u64);
        for offset in 0..1000u64 {
            if let Some(block) = cache.get(1, offset * 4096) {
                assert!(block.iter().all(|&b| b == offset as u8));
            }
        }
    }

    #[test]
    fn a_full_cache_keeps_what_is_asked_for_again() {
        let cache = CachedBlocks::new(1 << 20, 4096, Arc::new(Metrics::default()));
        let insert = |offset: u64| offer(&cache, offset, Slice::from(vec![0; 4096]));
        (0..1000).for_each(insert);
        let kept = |from: u64| (from..from + 100).filter(|offset| cache.get(1, *offset).is_some()).count();
        (5000..5100).for_each(insert);
        assert!(kept(5000) < 50, "{} of 100 blocks that were offered once are kept", kept(5000));
        for _ in 0..2 * KEPT_OF {
            (6000..6100).filter(|offset| cache.get(1, *offset).is_none()).for_each(insert);
        }
        assert!(kept(6000) > 60, "{} of 100 blocks that were offered again and again are kept", kept(6000));
    }

    #[test]
    fn what_the_system_holds_too_is_kept_when_it_is_offered_again() {
        let cache = CachedBlocks::new(1 << 20, 4096, Arc::new(Metrics::default()));
        let wanted = |table: u64| (0..100u64).filter(|block| cache.wants_too(table, block * 4096)).count();
        assert_eq!((wanted(1), wanted(2)), (0, 0));
        assert!(wanted(1) > 50 && wanted(2) > 50);
    }

    #[test]
    fn ids_that_differ_little_hash_far_apart() {
        let mut seen = std::collections::HashSet::new();
        let mut low = std::collections::HashSet::new();
        for table in 0..64u64 {
            for block in 0..64u64 {
                let h = Mix::default().hash_one((table, block * 4096));
                seen.insert(h);
                low.insert(h % 4096);
            }
        }
        assert_eq!(seen.len(), 4096);
        assert!(low.len() > 2000, "{} of about 2589 low parts", low.len());
    }
}
