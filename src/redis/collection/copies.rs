//! [`Copies`]: the pages that the earlier attempts of a command have copied to another key.
//!
//! On several nodes, an attempt loses if the source changes while it is copied. A copied page keeps its id,
//! and pages never change. So the next attempt copies only the new pages, and is quick enough to win. The
//! collector removes what is left over.

use super::page::Page;
use crate::keyspace::PageKey;
use std::collections::{HashMap, HashSet};
use std::sync::{Mutex, MutexGuard, PoisonError};

/// At most this many leaves are remembered, in about 10 MB. Inner pages always are, and each stands for all
/// below it.
const LEAVES: usize = 200_000;

#[derive(Debug, Default)]
pub(crate) struct Copies(Mutex<State>);

#[derive(Debug, Default)]
struct State {
    /// The id of the copy, by its key and the id of the source tree.
    trees: HashMap<(Vec<u8>, u64), u64>,
    /// The ids of the tree and the page, for the copies that are written.
    pages: HashSet<(u64, u128)>,
}

impl Copies {
    fn state(&self) -> MutexGuard<'_, State> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// The id of the copy of the tree `source` in the key `owner`. It comes from `new` the first time.
    pub(crate) fn tree<E>(
        &self,
        owner: &[u8],
        source: u64,
        new: impl FnOnce() -> Result<u64, E>,
    ) -> Result<u64, E> {
        let key = (owner.to_vec(), source);
        let known = self.state().trees.get(&key).copied();
        let tree = known.map_or_else(new, Ok)?;
        self.state().trees.insert(key, tree);
        Ok(tree)
    }

    pub(super) fn has(&self, tree: u64, page: u128) -> bool {
        self.state().pages.contains(&(tree, page))
    }

    /// Notes a page that is written. All below it must be written too.
    pub(crate) fn add(&self, key: &[u8], page: &[u8]) {
        let mut state = self.state();
        if let Some(PageKey { tree, page: id, .. }) = PageKey::decode(key)
            && (state.pages.len() < LEAVES || !Page::is_leaf(page))
        {
            state.pages.insert((tree, id));
        }
    }
}
