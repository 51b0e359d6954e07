//! [`Base`]: the entries of a tree that are in pages. It is a B+-tree whose inner pages count the entries
//! below each child.
//!
//! A page never changes. A change writes new pages up to the root, and the header names the new root. So the
//! write of the header commits everything. An inner page may have a [patch](super::patch) for each child,
//! with the changes that have not reached it yet.

use super::copies::Copies;
use super::encoding::{compare, malformed, split};
use super::home::{Home, PageMap};
use super::page::{Child, Page, SEPARATOR_BYTES, find_in_patch};
use super::patch::Found;
use crate::error_reply::ErrorReply;
use crate::keyspace::{PageChanges, PageKey};
use esker::Slice;
use std::sync::Arc;

/// Where a collection is saved.
pub(crate) struct Target<'t> {
    /// Its key.
    pub(crate) owner: &'t [u8],
    /// Gets the key and the bytes of each page that is to be written.
    pub(crate) sink: &'t mut dyn FnMut(Vec<u8>, Slice) -> Result<(), ErrorReply>,
    /// Returns the id of a tree that the key does not have yet. For a copy, it gets the id of the source.
    pub(crate) new_tree: &'t mut dyn FnMut(Option<u64>) -> Result<u64, ErrorReply>,
    /// What is written already, if the collection is a copy that may need several attempts.
    pub(crate) copies: Option<&'t Copies>,
    /// Gets the pages that the key no longer needs.
    pub(crate) changes: &'t mut PageChanges,
}

/// Checks that a page lies one level below `above`, unless it is the root.
pub(super) fn checked(page: Page, above: Option<u8>) -> Result<Page, ErrorReply> {
    if above.is_none_or(|above| Some(page.level()) == above.checked_sub(1)) {
        Ok(page)
    } else {
        Err(malformed())
    }
}

/// The pages of a tree.
#[derive(Clone, Debug)]
pub(super) struct Base {
    pub(super) home: Arc<Home>,
    /// A part of the keys of the pages. 0 until a page is stored.
    pub(super) id: u64,
    pub(super) root: Option<Child>,
    /// The pages that are not stored yet, and their bytes.
    fresh: PageMap,
    pub(super) fresh_bytes: usize,
    /// Stored pages that are no longer in the tree.
    replaced: Vec<u128>,
}

impl Base {
    pub(super) fn new(home: Arc<Home>) -> Base {
        Base { home, id: 0, root: None, fresh: PageMap::default(), fresh_bytes: 0, replaced: Vec::new() }
    }

    /// Reads a page. `above` is the level of its parent, or `None` for the root.
    pub(super) fn read(&self, id: u128, above: Option<u8>) -> Result<Page, ErrorReply> {
        checked(self.fresh.get(&id).cloned().map_or_else(|| self.home.read(self.id, id), Ok)?, above)
    }

    /// Reads children of one page, whose level is `above`.
    pub(super) fn read_all(&self, ids: &[u128], above: u8) -> Result<Vec<Page>, ErrorReply> {
        if !self.fresh.is_empty() {
            return ids.iter().map(|id| self.read(*id, Some(above))).collect();
        }
        self.home.read_all(self.id, ids)?.into_iter().map(|page| checked(page, Some(above))).collect()
    }

    pub(super) fn add(&mut self, page: Page) -> u128 {
        let id = self.home.cache.new_page_id();
        self.fresh_bytes += page.0.len();
        self.fresh.insert(id, page);
        id
    }

    pub(super) fn release(&mut self, id: u128) {
        match self.fresh.remove(&id) {
            Some(page) => self.fresh_bytes -= page.0.len(),
            None => self.replaced.push(id),
        }
    }

    /// Releases a page and all below it.
    pub(super) fn release_all(&mut self, id: u128, above: Option<u8>) -> Result<(), ErrorReply> {
        let mut ids = Vec::new();
        self.walk(id, above, &mut |id| {
            ids.push(id);
            Ok(())
        })?;
        ids.into_iter().for_each(|id| self.release(id));
        Ok(())
    }

    /// Passes `visit` the id of a page and of all below it. Reads no leaf whose parent is known.
    pub(super) fn walk(
        &self,
        id: u128,
        above: Option<u8>,
        visit: &mut dyn FnMut(u128) -> Result<(), ErrorReply>,
    ) -> Result<(), ErrorReply> {
        if above != Some(1) {
            let page = self.read(id, above)?;
            if page.level() > 0 {
                page.children(0).try_for_each(|(child, _)| self.walk(child.id, Some(page.level()), visit))?;
            }
        }
        visit(id)
    }

    pub(super) fn find(&self, key: &[u8]) -> Result<Found, ErrorReply> {
        match self.root {
            Some(root) => self.find_below(&self.read(root.id, None)?, key),
            None => Ok((0, None)),
        }
    }

    fn find_below(&self, page: &Page, key: &[u8]) -> Result<Found, ErrorReply> {
        page.prefetch();
        // The number of entries whose first key is not above the key.
        let (mut low, mut high) = (0, page.len());
        while low < high {
            let middle = (low + high) / 2;
            if self.begins_by(page, middle, key)? { low = middle + 1 } else { high = middle }
        }
        let Some(at) = low.checked_sub(1) else { return Ok((0, None)) };
        if page.level() == 0 {
            let (found, value) = split(page.entry(at));
            return Ok(if found == key { (at, Some(value.to_vec())) } else { (low, None) });
        }
        let (child, own) = page.children(0).nth(at).ok_or_else(malformed)?;
        let in_child = self.find_below(&self.read(child.id, Some(page.level()))?, key)?;
        let found = find_in_patch(page.entry(at), key, in_child)?;
        Ok((own.start.saturating_add(found.0), found.1))
    }

    /// Whether the first key of an entry of `page` is at most `key`. If the page has too little of it, the
    /// child decides.
    #[inline(always)]
    fn begins_by(&self, page: &Page, at: usize, key: &[u8]) -> Result<bool, ErrorReply> {
        let entry = page.entry(at);
        let first = split(entry).0;
        if first.len() == SEPARATOR_BYTES && page.level() > 0 && key.starts_with(first) {
            return self.child_begins_by(Child::of(entry), page.level(), key);
        }
        Ok(compare(first, key).is_le())
    }

    #[cold]
    fn child_begins_by(&self, child: Child, above: u8, key: &[u8]) -> Result<bool, ErrorReply> {
        self.begins_by(&self.read(child.id, Some(above))?, 0, key)
    }

    /// Passes the new pages to `target`, and notes those that they replace.
    pub(super) fn save(&mut self, target: &mut Target<'_>) -> Result<(), ErrorReply> {
        let (cache, owner) = (&self.home.cache, target.owner);
        for &page in &self.replaced {
            cache.forget(page);
            target.changes.replaced.push(PageKey { owner, tree: self.id, page }.encode());
        }
        if self.root.is_some() && self.id == 0 {
            self.id = (target.new_tree)(None)?;
        }
        for (&page, bytes) in &self.fresh {
            (target.sink)(PageKey { owner, tree: self.id, page }.encode(), bytes.0.clone())?;
            cache.add(page, bytes.clone());
        }
        Ok(())
    }
}
