//! [`flush`]: moves the changes that a header has collected into pages. It reads and rewrites only the pages that they touch.

use super::base::Base;
use super::home::malformed;
use super::page::{Child, Entries, Page};
use crate::error_reply::ErrorReply;
use std::ops::Range;

/// A part of a tree. The parts in order are its entries.
#[derive(Clone, Debug)]
pub(super) enum Piece {
    /// One entry: these bytes of the tree's buffer.
    Entry(Range<usize>),
    /// These positions of the base. Runs are not empty, and ascend.
    Run(Range<usize>),
}

impl Piece {
    pub(super) fn len(&self) -> usize {
        if let Piece::Run(run) = self { run.len() } else { 1 }
    }
}

/// Makes `base` hold the entries of `pieces`. If they are few and fit into one page, `base` becomes empty, and they are returned instead.
pub(super) fn flush(base: &mut Base, pieces: &mut [Piece], buffer: &[u8]) -> Result<Entries, ErrorReply> {
    let (mut entries, mut level, root) = (Entries::default(), 0, base.root.take());
    let size = base.home.page_bytes();
    let has_runs = pieces.iter().any(|piece| matches!(piece, Piece::Run(_)));
    let mut flush = Flush { base, pieces, buffer };
    match root {
        Some(root) if has_runs => {
            let page = flush.take(root.id, None)?;
            level = page.level();
            flush.rewrite(&page, 0..root.len, &mut entries)?;
        }
        _ => {
            root.map_or(Ok(()), |root| flush.release_all(root.id, None))?;
            flush.rewrite_leaf(None, 0..0, &mut entries)?;
        }
    }
    // A root with one child is replaced by that child.
    while level > 0 && entries.len() == 1 {
        let page = flush.take(Child::of(&entries.bytes).id, Some(level))?;
        (entries, level) = (Entries::default(), page.level());
        (0..page.len()).for_each(|at| entries.push(page.entry(at)));
    }
    if level == 0 && entries.bytes.len() <= size && entries.len() <= size / 16 {
        return Ok(entries);
    }
    loop {
        let mut parent = Entries::default();
        entries.pack((level, size), &mut parent, &mut |page| base.add(page));
        if parent.len() <= 1 {
            base.root = Some(Child::of(&parent.bytes));
            return Ok(entries);
        }
        (entries, level) = (parent, level + 1);
    }
}

struct Flush<'a> {
    base: &'a mut Base,
    /// The pieces that are in no page yet.
    pieces: &'a mut [Piece],
    buffer: &'a [u8],
}

impl Flush<'_> {
    /// Reads a page that is to be replaced.
    fn take(&mut self, id: u128, above: Option<u8>) -> Result<Page, ErrorReply> {
        self.base.read(id, above).inspect(|_| self.base.release(id))
    }

    fn release_all(&mut self, id: u128, above: Option<u8>) -> Result<(), ErrorReply> {
        let mut ids = Vec::new();
        self.base.walk(id, above, &mut |id| {
            ids.push(id);
            Ok(())
        })?;
        ids.into_iter().for_each(|id| self.base.release(id));
        Ok(())
    }

    /// Drops the positions before `end` from the first piece, and the piece if nothing is left of it.
    fn advance(&mut self, end: usize) {
        match self.pieces.first_mut() {
            Some(Piece::Run(run)) if run.end > end => run.start = end,
            _ => drop(self.pieces.split_off_first_mut()),
        }
    }

    /// Adds to `out` the entries that replace those of `page`, which has the positions `own`.
    fn rewrite(&mut self, page: &Page, own: Range<usize>, out: &mut Entries) -> Result<(), ErrorReply> {
        let Some(below) = page.level().checked_sub(1) else { return self.rewrite_leaf(Some(page), own, out) };
        // The entries of neighbouring children that have changed. They are cut into pages together.
        let (mut changed, size) = (Entries::default(), self.base.home.page_bytes());
        for (at, (child, own)) in page.children(own.start).enumerate() {
            let (is_kept, is_gone) = match &*self.pieces {
                [Piece::Run(run), Piece::Entry(_), ..] if run.end == own.end => (false, false),
                [Piece::Run(run), ..] => (run.start <= own.start && own.end <= run.end, own.end <= run.start),
                [Piece::Entry(_), ..] => (false, false),
                [] => (false, true),
            };
            // What is too little for a page joins the next one.
            if is_kept && !(1..size / 4).contains(&changed.bytes.len()) {
                changed.pack((below, size), out, &mut |page| self.base.add(page));
                out.push(page.entry(at));
                self.advance(own.end);
            } else if is_gone {
                self.release_all(child.id, Some(page.level()))?;
            } else {
                let child = self.take(child.id, Some(page.level()))?;
                self.rewrite(&child, own, &mut changed)?;
            }
        }
        changed.pack((below, size), out, &mut |page| self.base.add(page));
        Ok(())
    }

    fn rewrite_leaf(
        &mut self,
        page: Option<&Page>,
        own: Range<usize>,
        out: &mut Entries,
    ) -> Result<(), ErrorReply> {
        if page.map_or(0, Page::len) != own.len() {
            return Err(malformed());
        }
        loop {
            match (self.pieces.first(), page) {
                (Some(Piece::Entry(bytes)), _) => out.push(&self.buffer[bytes.clone()]),
                (Some(Piece::Run(run)), Some(page)) if own.contains(&run.start) => {
                    (run.start..run.end.min(own.end)).for_each(|at| out.push(page.entry(at - own.start)));
                }
                _ => return Ok(()),
            }
            self.advance(own.end);
        }
    }
}
