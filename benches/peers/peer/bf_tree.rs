//! Bf-Tree: a B-tree whose leaves are in a file, and are cached and changed in a circular buffer. It does not
//! compress.
//!
//! It runs without a log, so a killed process loses all writes, and the rates of writes are not comparable
//! with those of the other stores. Its optional log is never synced, and the code that replays it is
//! unfinished. Only `settle` saves the tree, as a snapshot. A batch is a series of single writes.
//!
//! The settings are its defaults, with pages that are large enough for the pairs. Unless memory is limited,
//! every page that is read is cached whole, as in its makers' benchmark in memory.

use super::{Keys, Longest, Order, Peer, Result, Setup, Store, Visit};
use bf_tree::{BfTree, Config, LeafInsertResult, LeafReadResult, ScanReturnField};
use std::cell::RefCell;
use std::path::{Path, PathBuf};

const PAGE_SIZES: [usize; 4] = [4 << 10, 8 << 10, 16 << 10, 32 << 10];
const MAX_PAIRS_IN_PAGE: usize = 4096;
const SHORTEST_PAIR: usize = 2;
const LONGEST_KEY: usize = 2020;
/// What half a page needs besides a pair and a fence key.
const OVERHEAD: usize = 64;
/// A chance in percent.
const ALWAYS: usize = 100;

thread_local! {
    /// Reads copy into this. A pair takes less than half a page.
    static BUFFER: RefCell<[u8; PAGE_SIZES[3] / 2]> = const { RefCell::new([0; _]) };
}

pub(super) struct Bf {
    tree: BfTree,
    file: PathBuf,
}

/// The settings for pairs of these lengths, with the smallest pages that hold them. `None` if Bf-Tree cannot
/// hold them.
pub(super) fn config_for(longest: Longest) -> Option<Config> {
    // `readmissing` appends a byte to a key.
    let key = longest.key + 1;
    if key > LONGEST_KEY || longest.value == 0 {
        return None;
    }
    let longest_pair = |page: usize| (page / 2).saturating_sub(key + OVERHEAD);
    let page = PAGE_SIZES.into_iter().find(|page| key + longest.value <= longest_pair(*page))?;
    let mut config = Config::default();
    config
        .leaf_page_size(page)
        .cb_max_key_len(key)
        .cb_min_record_size(SHORTEST_PAIR.max(page / MAX_PAIRS_IN_PAGE))
        .cb_max_record_size(longest_pair(page));
    Some(config)
}

/// The other stores' cache and two write buffers. It must be a power of two, so it is rounded up, or down if
/// memory is limited.
fn buffer_size(setup: Setup) -> usize {
    let whole = setup.cache + 2 * setup.write_buffer;
    if setup.limited { (whole + 1).next_power_of_two() / 2 } else { whole.next_power_of_two() }
}

impl Bf {
    pub(super) fn open(dir: &Path, setup: Setup) -> Result<Bf> {
        let (file, size) = (dir.join("tree"), buffer_size(setup));
        let tree = if file.exists() {
            // The snapshot has the other settings. It becomes the file of the leaves, and is then no snapshot
            // any more.
            BfTree::new_from_cpr_snapshot(&file, setup.writes, None, Some(size), None)
        } else {
            let mut config = config_for(setup.longest).ok_or("Bf-Tree cannot hold pairs of these lengths")?;
            config.storage_backend(bf_tree::StorageBackend::Std).file_path(&file);
            config.cb_size_byte(size).use_snapshot(true);
            if !setup.limited {
                config.read_record_cache(false).read_promotion_rate(ALWAYS).scan_promotion_rate(ALWAYS);
            }
            BfTree::with_config(config, None)
        };
        Ok(Bf { tree: tree.map_err(|error| format!("{}: {error:?}", file.display()))?, file })
    }

    fn walk(
        &self,
        from: &[u8],
        fields: ScanReturnField,
        mut visit: impl FnMut(&[u8], &[u8]) -> bool,
    ) -> Result<()> {
        let mut pairs =
            self.tree.scan_with_count(from, usize::MAX, fields).map_err(|error| format!("{error:?}"))?;
        BUFFER.with_borrow_mut(|buffer| {
            while let Some((key_len, value_len)) = pairs.next(buffer) {
                let (key, value) = buffer[..key_len + value_len].split_at(key_len);
                if !visit(key, value) {
                    break;
                }
            }
        });
        Ok(())
    }
}

impl Store for Bf {
    fn put(&self, key: &[u8], value: &[u8]) -> Result<()> {
        match self.tree.insert(key, value) {
            LeafInsertResult::Success => Ok(()),
            LeafInsertResult::InvalidKV(why) => Err(why.into()),
        }
    }

    fn delete(&self, key: &[u8]) -> Result<()> {
        self.tree.delete(key);
        Ok(())
    }

    fn get(&self, key: &[u8], found: &mut dyn FnMut(&[u8])) -> Result<bool> {
        BUFFER.with_borrow_mut(|buffer| match self.tree.read(key, buffer) {
            LeafReadResult::Found(len) => {
                found(&buffer[..len as usize]);
                Ok(true)
            }
            LeafReadResult::NotFound | LeafReadResult::Deleted => Ok(false),
            LeafReadResult::InvalidKey => Err(format!("Bf-Tree refuses a key of {} bytes", key.len()).into()),
        })
    }

    fn scan(&self, from: &[u8], order: Order, visit: Visit<'_>) -> Result<()> {
        match order {
            Order::Forwards => self.walk(from, ScanReturnField::KeyAndValue, visit),
            Order::Backwards => Err("Bf-Tree cannot scan backwards".into()),
        }
    }
}

impl Peer for Bf {
    fn put_all(&self, pairs: &[(Vec<u8>, Vec<u8>)]) -> Result<()> {
        pairs.iter().try_for_each(|(key, value)| self.put(key, value))
    }

    fn keys(&self, visit: Keys<'_>) -> Result<()> {
        self.walk(&[0], ScanReturnField::Key, |key, _| {
            visit(key);
            true
        })
    }

    fn settle(&self) -> Result<()> {
        // The snapshot takes the file's name by a rename. The tree goes on with the old file, which it has
        // open.
        self.tree.cpr_snapshot(&self.file);
        Ok(())
    }
}
