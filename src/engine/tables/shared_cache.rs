//! [`Cache`]: a block cache that the program owns.

use super::block_cache::CachedBlocks;
use crate::fork::Origin;
use crate::options::KeyspaceOptions;
use std::fmt;
use std::sync::Arc;

/// One block cache of a fixed size for several stores. Clones are the same cache.
///
/// ```
/// # let dir = tempfile::tempdir()?;
/// use esker::{Db, memory::Cache};
/// let cache = Cache::new(64 << 20);
/// let orders = Db::builder().cache(&cache).open(dir.path().join("orders"))?;
/// let users = Db::builder().cache(&cache).open(dir.path().join("users"))?;
/// # Ok::<(), Box<dyn std::error::Error>>(())
/// ```
#[derive(Clone)]
pub struct Cache {
    pub(crate) blocks: Arc<CachedBlocks>,
    /// A forked child may have inherited its locks as held.
    pub(crate) origin: Origin,
}

/// The bookkeeping of a cache is allocated at once.
const MAX_BYTES: u64 = 1 << 40;

impl Cache {
    /// A cache of this many bytes, up to 1 TiB.
    pub fn new(bytes: usize) -> Cache {
        let block_bytes = KeyspaceOptions::default().block_bytes;
        let blocks = CachedBlocks::new((bytes as u64).min(MAX_BYTES), block_bytes, Arc::default());
        Cache { blocks: Arc::new(blocks), origin: Origin::default() }
    }
}

impl fmt::Debug for Cache {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Cache").finish_non_exhaustive()
    }
}
