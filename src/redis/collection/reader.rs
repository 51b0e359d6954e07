//! [`Reader`]: reads the pages of a tree in order, in either direction.

use super::base::{Base, checked};
use super::encoding::malformed;
use super::page::{Child, Page, patch_of};
use super::patch::{Patch, Piece};
use crate::error_reply::ErrorReply;
use std::ops::Range;

/// One read takes at most this many pages that may be as long as a pair.
const LONG_PAGES_AT_ONCE: usize = 4;

/// Gets an entry, and returns whether to go on.
pub(super) type Visit<'v> = &'v mut dyn FnMut(&[u8]) -> Result<bool, ErrorReply>;

/// Gets a page and its id.
pub(super) type VisitPage<'v> = &'v mut dyn FnMut(u128, Page) -> Result<(), ErrorReply>;

/// One pass over a tree. It reads ahead as far as it has come, so that a long pass needs few requests to
/// other nodes.
pub(super) struct Reader<'b> {
    base: &'b Base,
    reverse: bool,
    /// The pages that were read last on each level, with their ids. Each run of a patch begins its descent
    /// anew, and finds them here.
    held: Vec<(u128, Page)>,
    /// How many leaves it has read.
    leaves: usize,
}

impl<'b> Reader<'b> {
    pub(super) fn new(base: &'b Base, reverse: bool) -> Reader<'b> {
        Reader { base, reverse, held: Vec::new(), leaves: 0 }
    }

    /// Visits the entries at `positions` of a patch for the whole base.
    pub(super) fn visit(
        mut self,
        patch: &Patch<'_>,
        positions: Range<usize>,
        visit: Visit<'_>,
    ) -> Result<(), ErrorReply> {
        let base = self.base;
        let mut root = |_: &mut Self| base.read(base.root.ok_or_else(malformed)?.id, None);
        self.visit_patch(patch, &mut root, positions, visit).map(drop)
    }

    /// Returns whether to go on. `read` gives the page that the patch is for. It is called once, or not at
    /// all.
    fn visit_patch(
        &mut self,
        patch: &Patch<'_>,
        read: &mut dyn FnMut(&mut Self) -> Result<Page, ErrorReply>,
        positions: Range<usize>,
        visit: Visit<'_>,
    ) -> Result<bool, ErrorReply> {
        let mut page = None;
        for piece in patch.within(positions, self.reverse) {
            let goes_on = match piece {
                Piece::Entry(entry) => visit(entry)?,
                Piece::Run(run) => {
                    let page = match &mut page {
                        Some(page) => page,
                        none => none.insert(read(self)?),
                    };
                    self.visit_page(page, run, visit)?
                }
            };
            if !goes_on {
                return Ok(false);
            }
        }
        Ok(true)
    }

    fn visit_page(
        &mut self,
        page: &Page,
        mut wanted: Range<usize>,
        visit: Visit<'_>,
    ) -> Result<bool, ErrorReply> {
        if page.level() == 0 {
            if wanted.end > page.len() {
                return Err(malformed());
            }
            while let Some(at) = if self.reverse { wanted.next_back() } else { wanted.next() } {
                if !visit(page.entry(at))? {
                    return Ok(false);
                }
            }
            return Ok(true);
        }
        let children = page.children(0).map(|(_, own)| own).enumerate();
        let children = children.skip_while(|(_, own)| own.end <= wanted.start);
        let mut children: Vec<_> = children.take_while(|(_, own)| own.start < wanted.end).collect();
        if self.reverse {
            children.reverse();
        }
        for (done, (at, own)) in children.iter().enumerate() {
            let within = wanted.start.saturating_sub(own.start)..wanted.end.min(own.end) - own.start;
            let mut read = |reader: &mut Self| reader.child(page, *at, children.len() - done);
            let goes_on = match patch_of(page.entry(*at))? {
                Some(patch) => self.visit_patch(&patch, &mut read, within, visit)?,
                None => read(self).and_then(|child| self.visit_page(&child, within, visit))?,
            };
            if !goes_on {
                return Ok(false);
            }
        }
        Ok(true)
    }

    /// Passes `visit` each page after those below it. Leaves out a page that `is_done`, and all below it.
    pub(super) fn each_page(
        mut self,
        is_done: &dyn Fn(u128) -> bool,
        visit: VisitPage<'_>,
    ) -> Result<(), ErrorReply> {
        match self.base.root {
            Some(root) if !is_done(root.id) => {
                self.each_below(root.id, self.base.read(root.id, None)?, is_done, visit)
            }
            _ => Ok(()),
        }
    }

    fn each_below(
        &mut self,
        id: u128,
        page: Page,
        is_done: &dyn Fn(u128) -> bool,
        visit: VisitPage<'_>,
    ) -> Result<(), ErrorReply> {
        let children = if page.level() > 0 { page.len() } else { 0 };
        for at in 0..children {
            let child_id = Child::of(page.entry(at)).id;
            if is_done(child_id) {
                // The pass has a gap, so what it reads ahead may be of no use.
                self.leaves = 0;
                continue;
            }
            let child = self.child(&page, at, children - at)?;
            self.each_below(child_id, child, is_done, visit)?;
        }
        visit(id, page)
    }

    /// Reads a child of an inner page. It is the first of `needed` children that the pass is known to need.
    fn child(&mut self, parent: &Page, at: usize, needed: usize) -> Result<Page, ErrorReply> {
        let (id, above) = (Child::of(parent.entry(at)).id, parent.level());
        if let Some((_, page)) = self.held.iter().rfind(|(held, _)| *held == id) {
            return checked(page.clone(), Some(above));
        }
        self.held.retain(|(_, page)| page.level() >= above);
        let first = self.held.len();
        if self.leaves <= 1 {
            self.held.push((id, self.base.read(id, Some(above))?));
        } else {
            let ids = self.ahead(parent, at, needed);
            let pages = self.base.read_all(&ids, above)?;
            self.held.extend(ids.into_iter().zip(pages));
        }
        if above == 1 {
            self.leaves += self.held.len() - first;
        }
        Ok(self.held[first].1.clone())
    }

    /// The ids of a child and of some that follow it.
    fn ahead(&self, parent: &Page, at: usize, needed: usize) -> Vec<u128> {
        let left = if self.reverse { at + 1 } else { parent.len() - at };
        let (mut ids, mut long) = (Vec::new(), 0);
        for step in 0..left.min(self.leaves) {
            let child = Child::unpatched(parent.entry(if self.reverse { at - step } else { at + step }));
            // Only a leaf with one entry can be longer than the size of a page.
            if child.len == 1 {
                long += 1;
                if long > LONG_PAGES_AT_ONCE || step >= needed {
                    break;
                }
            }
            ids.push(child.id);
        }
        ids
    }
}
