//! [`CachedBlocks`]: the block cache. All tables of a store or of a pool share it, and its size is counted in
//! bytes.
//!
//! It also owns the [cache of pairs](super::pair_cache), because both live in the same memory. Pairs take
//! what they need, up to a limit, and blocks get the rest. So no scan evicts a pair, and a store without
//! cached pairs has all the memory for blocks, apart from what open tables have reserved.

use super::admission::AdmissionFilter;
use super::pair_cache::{Asker, PairCache, PairId};
use super::sharded::{Mix, sharded};
use super::table::Table;
use crate::error::Result;
use crate::fork::Origin;
use crate::fs::no_wait;
use crate::metrics::{Metrics, add};
use crate::sync::std_lock;
use esker_table::random::Random;
use esker_table::slice::prefetch_front;
use esker_table::{BlockCache, CachedBlock, Found, LookupKey, ReadOptions, Reservation, Slice, Verify};
use quick_cache::Weighter;
use quick_cache::sync::Cache;
use std::hash::BuildHasher;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Mutex, OnceLock};

/// The id of a store, a table's number, and the offset of a block in it.
type BlockId = (u64, u64, u64);

/// The memory of a cache entry besides the block's bytes.
const OVERHEAD: u64 = 128;

/// A block in the cache.
struct Held(CachedBlock);

impl Clone for Held {
    /// A hit clones the block, and waits for the memory of its reference count. The front loads meanwhile.
    #[inline]
    fn clone(&self) -> Held {
        prefetch_front(self.0.bytes());
        Held(self.0.clone())
    }
}

#[derive(Clone)]
struct ByBytes;

impl Weighter<BlockId, Held> for ByBytes {
    fn weight(&self, _: &BlockId, Held(block): &Held) -> u64 {
        block.bytes().len() as u64 + OVERHEAD
    }
}

/// A full cache admits only one in `KEPT_OF` of the blocks that readers offer to it. So a frequently read
/// block soon gets in, while a block that is read once rarely evicts another.
const KEPT_OF: u64 = 4;

/// The cache checks whether it is full once every `LOOK` offered blocks.
const LOOK: u64 = 64;

/// The admission filter remembers one block for this many bytes of capacity. If it remembered more, the cache
/// would admit more blocks that never get a hit.
const BYTES_PER_OFFER: u64 = 4096;

/// Memory goes from blocks to pairs in this many steps, because each step locks all shards.
const STEPS: u64 = 64;

/// Pairs take at most this many of the steps. Blocks need little then, because the page cache holds them too.
const STEPS_FOR_PAIRS: u64 = 56;

/// Open tables may reserve one in `RESERVABLE_OF` bytes of the capacity. Nothing evicts these, so they must
/// stay a minor part when sealed memtables shrink the cache to two fifths.
const RESERVABLE_OF: u64 = 8;

/// What the stores of a pool share.
struct Shared {
    blocks: Cache<BlockId, Held, ByBytes, Mix>,
    /// Remembers recently offered blocks that are also in the page cache. Such a block is admitted on its
    /// second offer.
    seen: AdmissionFilter,
    /// Made by the first get in a store that is larger than memory.
    pairs: OnceLock<PairCache>,
    /// The capacity at the start, which is the largest.
    max_bytes: u64,
    division: Mutex<Division>,
}

/// How the memory is divided. All numbers are bytes.
struct Division {
    /// The capacity for blocks and pairs together.
    total: u64,
    /// What open tables have reserved of it.
    reserved: u64,
    /// The capacity for blocks.
    blocks: u64,
    /// The most that pairs may take.
    pairs: u64,
    /// How much may be added to the pairs before the memory is divided again.
    credit: u64,
}

impl Shared {
    /// Gives the blocks what the pairs leave, once these have used their credit.
    fn divide(&self, division: &mut Division) {
        let mut blocks = division.total.saturating_sub(division.reserved);
        if let Some(pairs) = self.pairs.get() {
            let step = (blocks / STEPS).max(1);
            let most = step * STEPS_FOR_PAIRS;
            if most != division.pairs {
                division.pairs = most;
                pairs.resize(most);
            }
            let taken = (pairs.bytes_used() + division.credit).next_multiple_of(step).min(most);
            blocks = blocks.saturating_sub(taken);
        }
        if blocks != division.blocks {
            division.blocks = blocks;
            self.blocks.set_capacity(blocks);
        }
    }

    /// Makes room for a pair of `bytes` bytes.
    fn make_room(&self, bytes: u64) {
        let mut division = std_lock(&self.division);
        if division.credit < bytes {
            division.credit = (division.total / STEPS).max(bytes);
            self.divide(&mut division);
        }
        division.credit -= bytes;
    }
}

/// Capacity that an open table has reserved.
struct Reserved {
    shared: Arc<Shared>,
    bytes: u64,
    origin: Origin,
}

impl Drop for Reserved {
    fn drop(&mut self) {
        // In a forked child, the locks may be held for ever.
        if !self.origin.is_inherited() {
            let mut division = std_lock(&self.shared.division);
            division.reserved -= self.bytes;
            self.shared.divide(&mut division);
        }
    }
}

/// A cache of blocks, decoded or as they are stored, and of hot pairs.
pub(crate) struct CachedBlocks {
    shared: Arc<Shared>,
    store: u64,
    offers: AtomicU64,
    is_full: AtomicBool,
    /// Whether pairs of this store may be cached.
    has_pairs: AtomicBool,
    /// Whether the tables of this store exceed memory. The cache then has better uses than reservations.
    is_scarce: AtomicBool,
    origin: Origin,
    metrics: Arc<Metrics>,
}

impl CachedBlocks {
    /// Makes a cache of about `bytes` bytes for blocks of about `block_bytes` bytes.
    pub(crate) fn new(bytes: u64, block_bytes: usize, metrics: Arc<Metrics>) -> CachedBlocks {
        let items = (bytes / (block_bytes.max(256) as u64 + OVERHEAD)).clamp(16, 1 << 24);
        let shared = Shared {
            blocks: sharded(bytes, items, ByBytes),
            seen: AdmissionFilter::new(bytes / BYTES_PER_OFFER),
            pairs: OnceLock::new(),
            max_bytes: bytes,
            division: Mutex::new(Division { total: bytes, reserved: 0, blocks: bytes, pairs: 0, credit: 0 }),
        };
        CachedBlocks::of_store(Arc::new(shared), 0, metrics)
    }

    /// The same cache for another store, which has its own counters.
    pub(crate) fn shared_with(&self, store: u64, metrics: Arc<Metrics>) -> CachedBlocks {
        CachedBlocks::of_store(self.shared.clone(), store, metrics)
    }

    fn of_store(shared: Arc<Shared>, store: u64, metrics: Arc<Metrics>) -> CachedBlocks {
        let (offers, is_full, has_pairs, is_scarce, origin) = Default::default();
        CachedBlocks { shared, store, offers, is_full, has_pairs, is_scarce, origin, metrics }
    }

    /// Sets the capacity in bytes. Evicts at once if it shrinks.
    pub(crate) fn resize(&self, bytes: u64) {
        let mut division = std_lock(&self.shared.division);
        division.total = bytes;
        self.shared.divide(&mut division);
    }

    /// The memory of the cached blocks and pairs, and what open tables have reserved, in bytes.
    pub(crate) fn bytes_used(&self) -> u64 {
        let reserved = std_lock(&self.shared.division).reserved;
        self.shared.blocks.weight() + self.pair_bytes() + reserved
    }

    /// The memory of the cached pairs in bytes.
    pub(crate) fn pair_bytes(&self) -> u64 {
        self.shared.pairs.get().map_or(0, PairCache::bytes_used)
    }

    /// The heap memory of the cache itself, in bytes.
    pub(crate) fn overhead(&self) -> u64 {
        let of_pairs = self.shared.pairs.get().map_or(0, PairCache::overhead);
        (self.shared.blocks.memory_used().total() + size_of::<Shared>()) as u64 + of_pairs
    }

    /// The capacity for blocks and pairs together, in bytes.
    pub(crate) fn capacity(&self) -> u64 {
        std_lock(&self.shared.division).total
    }

    /// [`Table::get`] through the cache of pairs. The key must be within the table's bounds.
    #[inline(never)]
    pub(crate) fn get_pair(
        &self,
        table: &Table,
        key: &LookupKey<'_>,
        options: &ReadOptions,
        asker: Asker,
    ) -> Result<Option<Found>> {
        if options.verify == Verify::Always {
            return table.get(key, options);
        }
        let pairs = self.shared.pairs.get_or_init(|| PairCache::new(self.shared.max_bytes));
        let id = PairId::new(self.store, table.meta(), key);
        if let Some(answer) = pairs.get(&id, key.user_key) {
            add(self.metrics.pair_hits.mine(), 1);
            return Ok(answer.into_found());
        }
        let found = table.get(key, options)?;
        if options.fill_cache
            && let Some(answer) = pairs.offer(&id, asker, key.user_key, found.as_ref())
        {
            self.shared.make_room(answer.weight());
            pairs.insert(id, answer);
            self.has_pairs.store(true, Ordering::Relaxed);
        }
        Ok(found)
    }

    /// The result of [`Table::get`], if the cache of pairs knows it.
    pub(crate) fn cached_pair(&self, table: &Table, key: &LookupKey<'_>) -> Option<Option<Found>> {
        let answer =
            self.shared.pairs.get()?.get(&PairId::new(self.store, table.meta(), key), key.user_key)?;
        Some(answer.into_found())
    }

    /// Takes note whether the tables of this store exceed memory.
    pub(crate) fn set_scarce(&self, is_scarce: bool) {
        self.is_scarce.store(is_scarce, Ordering::Relaxed);
        if !is_scarce {
            self.forget_pairs();
        }
    }

    /// Gives the memory of this store's pairs back to the blocks, which cannot evict them.
    fn forget_pairs(&self) {
        if self.has_pairs.swap(false, Ordering::Relaxed)
            && let Some(pairs) = self.shared.pairs.get()
        {
            pairs.forget(self.store);
            let mut division = std_lock(&self.shared.division);
            division.credit = 0;
            self.shared.divide(&mut division);
        }
    }
}

impl Drop for CachedBlocks {
    fn drop(&mut self) {
        // The cache of a pool outlives the store. In a forked child, its locks may be held for ever.
        if Arc::strong_count(&self.shared) > 1 && !self.origin.is_inherited() {
            self.forget_pairs();
        }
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
        let found = self.shared.blocks.get(&(self.store, table, offset)).map(|Held(block)| block);
        let read = self.metrics.read.mine();
        add(if found.is_some() { &read.cache_hits } else { &read.cache_misses }, 1);
        found
    }

    fn contains(&self, table: u64, offset: u64) -> bool {
        self.shared.blocks.contains_key(&(self.store, table, offset))
    }

    fn insert_block(&self, table: u64, offset: u64, block: CachedBlock) {
        self.shared.blocks.insert((self.store, table, offset), Held(block));
    }

    fn wants(&self) -> bool {
        let offer = self.offers.fetch_add(1, Ordering::Relaxed);
        if offer.is_multiple_of(LOOK) {
            let is_full = self.shared.blocks.weight() >= self.shared.blocks.capacity() / 16 * 15;
            self.is_full.store(is_full, Ordering::Relaxed);
        }
        // Choose at random. If exactly every fourth offer were admitted, a regular pattern of lookups could
        // make that the same kind of block each time.
        let is_chosen = Random::new(offer).next_u64().is_multiple_of(KEPT_OF);
        is_chosen || !self.is_full.load(Ordering::Relaxed)
    }

    fn has_room(&self) -> bool {
        !self.is_full.load(Ordering::Relaxed)
    }

    fn reserve(&self, bytes: usize) -> Option<Reservation> {
        // Filling the memory would hold up a read that must not wait, or get it refused.
        if no_wait::is_on() || self.is_scarce.load(Ordering::Relaxed) {
            return None;
        }
        let bytes = bytes as u64;
        let mut division = std_lock(&self.shared.division);
        if division.reserved.saturating_add(bytes) > division.total / RESERVABLE_OF {
            return None;
        }
        division.reserved += bytes;
        self.shared.divide(&mut division);
        Some(Box::new(Reserved { shared: self.shared.clone(), bytes, origin: self.origin }))
    }

    fn wants_too(&self, table: u64, offset: u64) -> bool {
        self.shared.seen.again(Mix::default().hash_one((self.store, table, offset)))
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
    fn reservations_take_from_the_blocks_until_they_are_dropped() {
        const CAPACITY: usize = 4 << 20;
        let cache = CachedBlocks::new(CAPACITY as u64, 4096, Arc::default());
        let fill =
            |from: u64| (from..from + 4000).for_each(|at| offer(&cache, at, Slice::from(vec![0; 4096])));
        fill(0);
        let reserved = cache.reserve(CAPACITY / 8).unwrap();
        assert!(cache.reserve(1).is_none());
        fill(4000);
        assert!((CAPACITY * 9 / 10..=CAPACITY).contains(&(cache.bytes_used() as usize)));
        drop(reserved);
        assert!(cache.bytes_used() as usize <= CAPACITY / 8 * 7);
        fill(8000);
        assert!(cache.bytes_used() as usize > CAPACITY * 9 / 10 && cache.reserve(CAPACITY / 8).is_some());
    }

    #[test]
    fn nothing_is_reserved_in_a_hurry_or_beyond_memory() {
        let cache = CachedBlocks::new(1 << 20, 4096, Arc::default());
        assert_eq!(no_wait::attempt(|| cache.reserve(1).is_some()), Some(false));
        assert!(cache.reserve(1).is_some());
        cache.set_scarce(true);
        assert!(cache.reserve(1).is_none());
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
