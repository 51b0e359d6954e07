//! [`flush`]: moves the changes that a header has collected into pages.
//!
//! A few changes do not pay for a new page. So they wait in the page's parent, as a patch, until more have
//! come. Then they move down one level together, as in a Bε-tree. A page that has many patches splits, so
//! only trees with scattered changes get deeper.

use super::base::Base;
use super::encoding::malformed;
use super::page::{Child, Entries, Page, Sizes, patch_of};
use super::patch::{Patch, Piece};
use crate::error_reply::ErrorReply;
use std::ops::Range;

/// A patch may remove this many entries, which still take space.
pub(super) const REMOVED: usize = 256;

/// The patch for a page may also remove only one in this many of its entries.
const REMOVED_SHARE: usize = 4;

/// An entry waits only if a patch has room for this many like it. With fewer, the larger parents cost more
/// than they save.
const ENTRIES_IN_PATCH: usize = 3;

/// Makes `base` hold the entries of `patch`, and returns the patch that is left. If the entries are few and
/// fit into one page, they stay in the patch, and `base` becomes empty. Unless it `may_patch`, all changes go
/// down to the leaves.
pub(super) fn flush(
    base: &mut Base,
    patch: &Patch<'_>,
    may_patch: bool,
) -> Result<Patch<'static>, ErrorReply> {
    let (root, sizes) = (base.root.take(), Sizes::within(base.home.max_pair_bytes, may_patch));
    let mut flush = Flush { base, sizes };
    let (mut entries, mut level) = (Entries::default(), 0);
    match root {
        Some(root) if patch.totals().kept > 0 => level = flush.replace(root, None, patch, &mut entries)?,
        Some(root) => {
            flush.base.release_all(root.id, None)?;
            rewrite_leaf(None, patch, &mut entries)?;
        }
        None => rewrite_leaf(None, patch, &mut entries)?,
    }
    // A root with one child is replaced by that child.
    while level > 0 && entries.len() == 1 {
        let only = std::mem::take(&mut entries);
        let (child, patch) = opened(only.entry(0))?;
        level = flush.replace(child, Some(level), &patch, &mut entries)?;
    }
    if level == 0 && entries.bytes() <= sizes.page && entries.len() <= sizes.page / 16 {
        let mut left = Patch::default();
        (0..entries.len()).for_each(|at| left.push(Piece::Entry(entries.entry(at))));
        return Ok(left);
    }
    loop {
        let mut parent = Entries::default();
        flush.pack(&mut entries, level, &mut parent);
        if parent.len() == 1 {
            let root = Child::of(parent.entry(0));
            flush.base.root = Some(root);
            return Ok(Patch::keeping(root.len));
        }
        (entries, level) = (parent, level + 1);
    }
}

struct Flush<'b> {
    base: &'b mut Base,
    sizes: Sizes,
}

impl Flush<'_> {
    /// Releases a page, and adds to `out` the entries that it has with `patch`. Returns its level.
    fn replace(
        &mut self,
        child: Child,
        above: Option<u8>,
        patch: &Patch<'_>,
        out: &mut Entries,
    ) -> Result<u8, ErrorReply> {
        let page = self.base.read(child.id, above)?;
        self.base.release(child.id);
        if page.entries_below() != child.len {
            return Err(malformed());
        }
        if page.level() == 0 {
            rewrite_leaf(Some(&page), patch, out)?;
        } else {
            self.rewrite_inner(&page, patch, out)?;
        }
        Ok(page.level())
    }

    fn rewrite_inner(&mut self, page: &Page, patch: &Patch<'_>, out: &mut Entries) -> Result<(), ErrorReply> {
        let level = page.level();
        let mut pieces: Vec<_> = patch.pieces().collect();
        let mut rest = Rest(&mut pieces);
        // The entries of neighbouring children that are replaced. They are cut into pages together.
        let mut changed = Entries::default();
        let mut merged = Patch::default();
        for (at, (_, own)) in page.children(0).enumerate() {
            let entry = page.entry(at);
            // What is too little for a page joins the next one.
            let must_join = (1..self.sizes.page / 4).contains(&changed.bytes());
            if !must_join && rest.keeps(&own) {
                rest.advance(own.end);
                self.pack(&mut changed, level - 1, out);
                out.push(entry);
                continue;
            }
            let (child, earlier) = opened(entry)?;
            rest.merge(&own, &earlier, &mut merged);
            if merged.len() == 0 {
                self.base.release_all(child.id, Some(level))?;
            } else if !must_join && may_wait(&merged, child.len, self.sizes.patch) {
                self.pack(&mut changed, level - 1, out);
                out.push_patched(entry, child, &merged);
            } else {
                self.replace(child, Some(level), &merged, &mut changed)?;
            }
        }
        self.pack(&mut changed, level - 1, out);
        Ok(())
    }

    fn pack(&mut self, entries: &mut Entries, level: u8, parent: &mut Entries) {
        entries.pack(level, self.sizes, parent, &mut |page| self.base.add(page));
    }
}

/// The page that an entry of an inner page names, and the patch for it.
fn opened(entry: &[u8]) -> Result<(Child, Patch<'_>), ErrorReply> {
    let child = Child::unpatched(entry);
    Ok((child, patch_of(entry)?.unwrap_or_else(|| Patch::keeping(child.len))))
}

fn rewrite_leaf(page: Option<&Page>, patch: &Patch<'_>, out: &mut Entries) -> Result<(), ErrorReply> {
    for piece in patch.pieces() {
        match piece {
            Piece::Entry(entry) => out.push(entry),
            Piece::Run(run) => out.push_from(page.ok_or_else(malformed)?, run),
        }
    }
    Ok(())
}

/// Whether the parent may keep `patch` for a child with `stored` entries. It has `room` bytes for it.
fn may_wait(patch: &Patch<'_>, stored: usize, room: usize) -> bool {
    let totals = patch.totals();
    // Searches choose a child by its first key.
    patch.keeps_first()
        && totals.bytes + 2 * totals.pieces <= room
        && totals.longest * ENTRIES_IN_PATCH <= room
        && stored - totals.kept <= REMOVED.min(stored / REMOVED_SHARE)
}

/// The pieces of a page's patch that no child has got yet. A single entry between two children goes to the
/// left one.
struct Rest<'r, 'p>(&'r mut [Piece<&'p [u8]>]);

impl Rest<'_, '_> {
    /// Whether they change nothing in the child at the positions `own`.
    fn keeps(&self, own: &Range<usize>) -> bool {
        match &*self.0 {
            [Piece::Run(run), Piece::Entry(_), ..] if run.end == own.end => false,
            [Piece::Run(run), ..] => run.start == own.start && own.end <= run.end,
            _ => false,
        }
    }

    /// Drops the positions before `end` from the first piece, and the piece if nothing is left of it.
    fn advance(&mut self, end: usize) {
        match self.0.first_mut() {
            Some(Piece::Run(run)) if run.end > end => run.start = end,
            _ => drop(self.0.split_off_first_mut()),
        }
    }

    /// Takes the pieces for the child at the positions `own`. Makes `merged` one patch of them and of the
    /// child's `earlier` one.
    fn merge(&mut self, own: &Range<usize>, earlier: &Patch<'_>, merged: &mut Patch<'_>) {
        merged.clear();
        loop {
            match self.0.first() {
                Some(Piece::Entry(entry)) => merged.push(Piece::Entry(entry)),
                Some(Piece::Run(run)) if run.start < own.end => {
                    let kept = run.start - own.start..run.end.min(own.end) - own.start;
                    earlier.within(kept, false).for_each(|piece| merged.push(piece));
                }
                _ => return,
            }
            self.advance(own.end);
        }
    }
}
