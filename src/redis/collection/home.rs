//! [`Home`]: where a collection is stored, and within which limits. [`PageCache`]: the pages that were used
//! last.

use super::encoding::malformed;
use super::page::Page;
use crate::error_reply::ErrorReply;
use crate::keyspace::{PageKey, PageSource};
use crate::value::now_ms;
use esker::Slice;
use std::collections::HashMap;
use std::hash::{BuildHasher, BuildHasherDefault, Hasher, RandomState};
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

/// A header names a page that is not there. Usually a writer has replaced both since the header was read.
pub(crate) const PAGE_MISSING: ErrorReply = ErrorReply::fixed(
    "ERR a page of the collection is missing, and nothing was done; try again, and if that does not help, restore the key from a backup",
);

/// As a refusal, an error undoes a command that is half done.
fn undoing(error: ErrorReply) -> ErrorReply {
    ErrorReply::refusal(error.text())
}

/// The first byte of the id of a new tree, so that no id is 0.
const TREE_ID_PREFIX: u64 = 0xff << 56;

/// How much of a tree its header may hold.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Room {
    pub(super) pieces: usize,
    pub(super) bytes: usize,
}

/// When the trees of a keyspace move their entries into pages.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Layout {
    /// For a tree without pages.
    pub(super) whole: Room,
    /// For the latest changes of a tree with pages.
    pub(super) changes: Room,
    /// Whether inner pages may get patches.
    pub(crate) may_patch: bool,
}

impl Layout {
    /// Each command rewrites the header, so it is small.
    pub(crate) const LOCAL: Layout = Layout {
        whole: Room { pieces: 128, bytes: 8 << 10 },
        changes: Room { pieces: 48, bytes: 1 << 10 },
        may_patch: true,
    };
    /// Pages cost rounds of consensus, so they are written seldom.
    pub(crate) const SHARED: Layout = Layout::of(Room { pieces: 512, bytes: 16 << 10 });

    /// Keeps the header of two trees within a pair of this many bytes.
    pub(crate) fn within(self, pair: usize) -> Layout {
        let within =
            |room: Room| Room { pieces: room.pieces.min(pair / 32), bytes: room.bytes.min(pair / 4) };
        Layout { whole: within(self.whole), changes: within(self.changes), ..self }
    }

    pub(crate) const fn of(room: Room) -> Layout {
        Layout { whole: room, changes: room, may_patch: true }
    }
}

/// What the trees of one open collection share.
pub(crate) struct Home {
    pub(crate) source: Arc<dyn PageSource>,
    pub(crate) cache: Arc<PageCache>,
    /// The key of the collection.
    pub(crate) owner: Vec<u8>,
    pub(crate) layout: Layout,
    pub(crate) max_pair_bytes: usize,
    /// Whether a page was not found.
    pub(crate) misses_page: AtomicBool,
}

impl std::fmt::Debug for Home {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Home").field("owner", &self.owner).finish_non_exhaustive()
    }
}

impl Home {
    pub(super) fn read(&self, tree: u64, page: u128) -> Result<Page, ErrorReply> {
        if let Some(page) = self.cache.get(page) {
            return Ok(page);
        }
        let read = self.source.read_page(&PageKey { owner: &self.owner, tree, page }.encode());
        self.accept(page, read.map_err(undoing)?)
    }

    /// Reads several pages. The source is asked once for all that are not cached.
    pub(super) fn read_all(&self, tree: u64, pages: &[u128]) -> Result<Vec<Page>, ErrorReply> {
        let cached: Vec<_> = pages.iter().map(|&page| (page, self.cache.get(page))).collect();
        let missing = cached.iter().filter(|(_, cached)| cached.is_none());
        let keys: Vec<_> =
            missing.map(|&(page, _)| PageKey { owner: &self.owner, tree, page }.encode()).collect();
        let mut read = self.source.read_pages(&keys).map_err(undoing)?.into_iter();
        let pages = cached.into_iter();
        pages
            .map(|(page, cached)| cached.map_or_else(|| self.accept(page, read.next().flatten()), Ok))
            .collect()
    }

    /// Checks and caches what the source has for a page.
    fn accept(&self, page: u128, bytes: Option<Slice>) -> Result<Page, ErrorReply> {
        let Some(bytes) = bytes else {
            self.misses_page.store(true, Ordering::Relaxed);
            return Err(PAGE_MISSING);
        };
        // The bytes may be a part of a memtable, which the cache must not keep alive.
        let read = Page::of(bytes.detach()).ok_or_else(malformed)?;
        self.cache.add(page, read.clone());
        Ok(read)
    }
}

const SHARDS: usize = 8;

/// Pages by their ids. A page never changes, so nothing needs to be invalidated. It also gives out new ids.
#[derive(Debug)]
pub(crate) struct PageCache {
    shards: [Mutex<Shard>; SHARDS],
    /// The most bytes of one generation of a shard.
    limit: usize,
    salt: u64,
    counter: AtomicU64,
}

/// When `young` is full, it replaces `old`.
#[derive(Debug, Default)]
struct Shard {
    young: PageMap,
    old: PageMap,
    bytes: usize,
}

pub(super) type PageMap = HashMap<u128, Page, BuildHasherDefault<IdHasher>>;

/// Clients do not choose ids, so a quick hash will do.
#[derive(Default)]
pub(super) struct IdHasher(u64);

impl Hasher for IdHasher {
    fn write(&mut self, bytes: &[u8]) {
        self.0 = xxhash_rust::xxh3::xxh3_64(bytes);
    }

    fn finish(&self) -> u64 {
        self.0
    }
}

impl PageCache {
    pub(crate) fn new(bytes: usize) -> PageCache {
        let salt = RandomState::new().hash_one(std::process::id());
        #[cfg(feature = "testing")]
        let salt = crate::value::SIMULATED.get().map_or(salt, |simulated| simulated.salt);
        PageCache { shards: Default::default(), limit: bytes / SHARDS / 2, salt, counter: AtomicU64::new(0) }
    }

    /// About how much memory it holds.
    pub(crate) fn held_bytes(&self) -> usize {
        let held =
            |shard: MutexGuard<'_, Shard>| shard.bytes + if shard.old.is_empty() { 0 } else { self.limit };
        (0..SHARDS).map(|index| held(self.shard(index as u128))).sum()
    }

    /// A number that is hard to predict.
    pub(crate) fn random(&self) -> u64 {
        xxhash_rust::xxh3::xxh3_64_with_seed(
            &self.counter.fetch_add(1, Ordering::Relaxed).to_le_bytes(),
            self.salt,
        )
    }

    /// An id that no other page has or had: the time in seconds, 64 random bits of this process, and a
    /// counter.
    pub(super) fn new_page_id(&self) -> u128 {
        let count = self.counter.fetch_add(1, Ordering::Relaxed) as u32;
        u128::from((now_ms() / 1000) as u32) << 96 | u128::from(self.salt) << 32 | u128::from(count)
    }

    /// A random id. It is never 0.
    pub(crate) fn new_tree_id(&self) -> u64 {
        TREE_ID_PREFIX | self.random()
    }

    fn shard(&self, id: u128) -> MutexGuard<'_, Shard> {
        self.shards[id as usize % SHARDS].lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn get(&self, id: u128) -> Option<Page> {
        let mut shard = self.shard(id);
        if let Some(page) = shard.young.get(&id) {
            return Some(page.clone());
        }
        let page = shard.old.remove(&id)?;
        shard.add(id, page.clone(), self.limit);
        Some(page)
    }

    pub(super) fn add(&self, id: u128, page: Page) {
        self.shard(id).add(id, page, self.limit);
    }

    /// Makes room: the page is about to be replaced.
    pub(super) fn forget(&self, id: u128) {
        let mut shard = self.shard(id);
        shard.bytes -= shard.young.remove(&id).map_or(0, |page| cost(&page));
    }
}

fn cost(page: &Page) -> usize {
    page.0.len() + 128
}

impl Shard {
    fn add(&mut self, id: u128, page: Page, limit: usize) {
        let bytes = cost(&page);
        if bytes > limit {
            return;
        }
        if self.bytes + bytes > limit {
            (self.old, self.bytes) = (std::mem::take(&mut self.young), 0);
        }
        if self.young.insert(id, page).is_none() {
            self.bytes += bytes;
        }
    }
}
