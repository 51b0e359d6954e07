//! [`Base`]: the entries of a tree that are in pages. It is a B+-tree whose inner pages count the entries below each child.
//!
//! A page never changes. A change writes new pages up to the root, and the header names the new root. So the write of the header
//! commits everything.

use super::home::{Home, PageMap, malformed};
use super::page::{Child, Page, SEPARATOR_BYTES, split};
use crate::error_reply::ErrorReply;
use crate::keyspace::{PageChanges, PageKey};
use esker::Slice;
use std::ops::Range;
use std::sync::Arc;

/// Gets an entry, and returns whether to go on.
pub(super) type Visit<'v> = &'v mut dyn FnMut(&[u8]) -> Result<bool, ErrorReply>;

/// Gets a page and its id.
type VisitPage<'v> = &'v mut dyn FnMut(u128, Page) -> Result<(), ErrorReply>;

/// Gets the key and the bytes of a page that is to be written.
pub(crate) type Sink<'s> = &'s mut dyn FnMut(Vec<u8>, Slice) -> Result<(), ErrorReply>;

/// One read takes at most this many pages that may be as long as a pair.
const LONG_PAGES_AT_ONCE: usize = 4;

/// Checks that a page lies one level below `above`, unless it is the root.
fn checked(page: Page, above: Option<u8>) -> Result<Page, ErrorReply> {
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

    /// Passes `visit` the index and the page of each of `children`, until it returns `false`. Returns whether to go on. It reads
    /// ahead, twice as far each time, so that a long visit needs few requests to other nodes.
    fn each_page(
        &self,
        children: &[Child],
        above: u8,
        visit: &mut dyn FnMut(usize, Page) -> Result<bool, ErrorReply>,
    ) -> Result<bool, ErrorReply> {
        let mut done = 0;
        while done < children.len() {
            let ahead = &children[done..children.len().min(2 * done + 1)];
            // Only a leaf with one entry can be longer than the size of a page.
            let long = ahead.iter().enumerate().filter(|(_, child)| child.len == 1).nth(LONG_PAGES_AT_ONCE);
            let ahead = &ahead[..long.map_or(ahead.len(), |(at, _)| at)];
            let pages = if ahead.len() == 1 || !self.fresh.is_empty() {
                vec![self.read(ahead[0].id, None)?]
            } else {
                self.home.read_all(self.id, &ahead.iter().map(|child| child.id).collect::<Vec<_>>())?
            };
            for page in pages {
                if !visit(done, checked(page, Some(above))?)? {
                    return Ok(false);
                }
                done += 1;
            }
        }
        Ok(true)
    }

    /// Passes `visit` each page with its id.
    pub(super) fn each(&self, visit: VisitPage<'_>) -> Result<(), ErrorReply> {
        self.root.map_or(Ok(()), |root| self.each_below(root.id, self.read(root.id, None)?, visit))
    }

    fn each_below(&self, id: u128, page: Page, visit: VisitPage<'_>) -> Result<(), ErrorReply> {
        if page.level() > 0 {
            let children: Vec<_> = page.children(0).map(|(child, _)| child).collect();
            self.each_page(&children, page.level(), &mut |at, child| {
                self.each_below(children[at].id, child, visit).map(|()| true)
            })?;
        }
        visit(id, page)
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

    /// Returns the number of smaller keys, and the value of the key.
    pub(super) fn find(&self, key: &[u8]) -> Result<(usize, Option<Vec<u8>>), ErrorReply> {
        let Some(root) = self.root else { return Ok((0, None)) };
        let (mut page, mut before) = (self.read(root.id, None)?, 0);
        loop {
            // The number of entries whose first key is not above the key.
            let (mut low, mut high) = (0, page.len());
            while low < high {
                let middle = (low + high) / 2;
                if self.begins_by(&page, middle, key)? { low = middle + 1 } else { high = middle }
            }
            let Some(at) = low.checked_sub(1) else { return Ok((before, None)) };
            if page.level() == 0 {
                let (found, value) = split(page.entry(at));
                return Ok(if found == key {
                    (before + at, Some(value.to_vec()))
                } else {
                    (before + low, None)
                });
            }
            let (child, positions) = page.children(before).nth(at).ok_or_else(malformed)?;
            (page, before) = (self.read(child.id, Some(page.level()))?, positions.start);
        }
    }

    /// Whether the first key of an entry of `page` is at most `key`. If the page has too little of it, the child decides.
    fn begins_by(&self, page: &Page, at: usize, key: &[u8]) -> Result<bool, ErrorReply> {
        let entry = page.entry(at);
        let first = split(entry).0;
        if page.level() > 0 && first.len() == SEPARATOR_BYTES && key.starts_with(first) {
            return self.begins_by(&self.read(Child::of(entry).id, Some(page.level()))?, 0, key);
        }
        Ok(first <= key)
    }

    /// Visits the entries at `positions`. Returns whether to go on.
    pub(super) fn visit(
        &self,
        positions: Range<usize>,
        reverse: bool,
        visit: Visit<'_>,
    ) -> Result<bool, ErrorReply> {
        let root = self.root.ok_or_else(malformed)?;
        self.visit_page(&self.read(root.id, None)?, positions, reverse, visit)
    }

    fn visit_page(
        &self,
        page: &Page,
        mut wanted: Range<usize>,
        reverse: bool,
        visit: Visit<'_>,
    ) -> Result<bool, ErrorReply> {
        if page.level() == 0 {
            while let Some(at) = if reverse { wanted.next_back() } else { wanted.next() } {
                if at >= page.len() {
                    return Err(malformed());
                } else if !visit(page.entry(at))? {
                    return Ok(false);
                }
            }
            return Ok(true);
        }
        let children = page.children(0).skip_while(|(_, own)| own.end <= wanted.start);
        let (mut children, mut positions): (Vec<_>, Vec<_>) =
            children.take_while(|(_, own)| own.start < wanted.end).unzip();
        if reverse {
            children.reverse();
            positions.reverse();
        }
        self.each_page(&children, page.level(), &mut |at, child| {
            let own = &positions[at];
            let within = wanted.start.saturating_sub(own.start)..wanted.end.min(own.end) - own.start;
            self.visit_page(&child, within, reverse, visit)
        })
    }

    /// Passes the pages that `owner` lacks to `sink`, and notes those that it no longer needs. A copy lacks all pages.
    pub(super) fn save(
        &mut self,
        owner: &[u8],
        is_copy: bool,
        sink: Sink<'_>,
        changes: &mut PageChanges,
    ) -> Result<(), ErrorReply> {
        let cache = &self.home.cache;
        if !is_copy {
            self.replaced.iter().for_each(|page| cache.forget(*page));
            changes
                .replaced
                .extend(self.replaced.iter().map(|&page| PageKey { owner, tree: self.id, page }.encode()));
        }
        if self.root.is_none() {
            return Ok(());
        }
        let tree = if is_copy || self.id == 0 { cache.new_tree_id() } else { self.id };
        let mut write = |page, bytes| sink(PageKey { owner, tree, page }.encode(), bytes);
        if is_copy {
            self.each(&mut |id, page| write(id, page.0))?;
        } else {
            for (id, page) in &self.fresh {
                write(*id, page.0.clone())?;
                cache.add(*id, page.clone());
            }
        }
        self.id = tree;
        Ok(())
    }
}
