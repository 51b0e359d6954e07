//! [`LevelCursor`]: the entries of a sorted run. Tables are opened when the cursor reaches them.
//!
//! It reads entries from a table in batches (the format's [`Run`]) and steps within a batch without calling
//! the format. Batches are small after a seek and grow while a scan continues in one direction. A value is
//! decoded only if it is asked for.

use super::bounds::Bounds;
use super::spare;
use super::toll::{self, Toll};
use crate::entry::is_lasting;
use crate::error::Result;
use crate::tables::{LevelView, TableRuns};
use esker_table::key::{MAX_SEQNO, compare_bytes};
use esker_table::stripes::Share;
use esker_table::{LookupKey, ReadOptions, Run, SeqNo, Slice, Trailer};
use std::cmp::Ordering;
use std::ops::Range;
use std::path::Path;

/// The number of entries in the first batch after a seek. A sorted run with [few](FEW) entries uses
/// `WANT_FEW` instead, because the scan's next entry is probably in another run.
const WANT_FIRST: usize = 8;
const WANT_FEW: usize = 2;

/// A sorted run counts as small if the largest run of the scan has more than `FEW` times as many entries.
const FEW: u64 = 8;

/// How many entries a batch has in a long scan.
const MAX_WANTED: usize = 64;

/// A cursor over tables that do not overlap.
///
/// The cursor is either on an entry, or between tables, just before table `index`. In the second case, `next`
/// goes to the first entry of that table, and `prev` to the last entry of the table before it. Tables outside
/// of the bounds are never opened. Entries outside of the bounds can still appear, and the caller must stop
/// at the first one.
pub(crate) struct LevelCursor {
    view: Share<LevelView>,
    /// The indexes of the tables that overlap the scan's bounds.
    tables: Range<usize>,
    options: ReadOptions,
    /// The index of the table that holds the current entry. Without a current entry, the cursor is just
    /// before this table.
    index: usize,
    open: Option<(usize, TableRuns)>,
    run: Run,
    /// The index of the current entry in `run`. If `run` is empty, there is no current entry.
    at: usize,
    /// Entries of `run` that are known to be visible puts, each with another key than the entry before.
    plain: Range<usize>,
    want: usize,
    /// The initial value of `want`, the number of entries in the next batch.
    first: usize,
    /// Set for a sampled seek and the first batches after it.
    toll: Option<Toll>,
}

impl LevelCursor {
    /// A cursor before the first table. `largest` is the number of entries in the largest run of the merge.
    pub(crate) fn new(
        view: Share<LevelView>,
        tables: Range<usize>,
        options: ReadOptions,
        largest: u64,
    ) -> LevelCursor {
        let first = match (options.sequential, view.entries() < largest / FEW) {
            (true, _) => MAX_WANTED,
            (false, false) => WANT_FIRST,
            (false, true) => WANT_FEW,
        };
        let (index, open, run, at) = (0, None, spare::take_run(), 0);
        LevelCursor {
            view,
            tables,
            options,
            index,
            open,
            run,
            at,
            plain: 0..0,
            want: first,
            first,
            toll: None,
        }
    }

    /// Whether the cursor stands on an entry.
    #[inline]
    pub(crate) fn valid(&self) -> bool {
        self.at < self.run.len()
    }

    #[inline]
    pub(crate) fn key(&self) -> &[u8] {
        self.run.key(self.at)
    }

    /// The previous entry's key, if the batch holds it.
    #[inline]
    pub(crate) fn key_before(&self) -> Option<&[u8]> {
        self.at.checked_sub(1).filter(|_| self.valid()).map(|before| self.run.key(before))
    }

    /// Whether the batch holds the next entry.
    #[inline]
    pub(crate) fn has_next(&self) -> bool {
        self.at + 1 < self.run.len()
    }

    #[inline]
    pub(crate) fn trailer(&self) -> Trailer {
        self.run.trailer(self.at)
    }

    #[inline]
    pub(crate) fn is_coded(&self) -> bool {
        self.run.is_coded()
    }

    /// Decodes the current value. This must come before the value is read.
    #[inline(always)]
    pub(crate) fn decode(&mut self) -> Result<()> {
        self.run.prefetch_values();
        match &self.open {
            Some((_, runs)) if self.run.is_coded() => runs.decode(&mut self.run, self.at),
            _ => Ok(()),
        }
    }

    #[inline]
    pub(crate) fn value(&self) -> &[u8] {
        if self.run.is_coded() { self.run.decoded() } else { self.run.value(self.at) }
    }

    /// The value as a slice that shares the block's memory. `None` if the block has it only coded.
    #[inline(always)]
    pub(crate) fn shared_value(&self) -> Option<Slice> {
        (!self.run.is_coded()).then(|| self.run.value_slice(self.at))
    }

    /// The largest sequence number in the current table. It is one more if entries may share it with a range
    /// tombstone.
    pub(crate) fn max_seqno(&self) -> u64 {
        let Some(table) = self.open.as_ref().map(|(_, runs)| runs.table()) else { return u64::MAX };
        let may_be_tied = !table.meta().own || table.collected(crate::tables::TIED).is_some();
        table.meta().max_seqno + u64::from(may_be_tied)
    }

    /// The file of the current table.
    pub(crate) fn path(&self) -> Option<&Path> {
        self.open.as_ref().map(|(_, runs)| runs.table().path())
    }

    /// Starts to load the block for a seek to `(user_key, trailer)`, which must follow.
    pub(crate) fn announce(&mut self, user_key: &[u8], trailer: Trailer) {
        let from = self.view.first_not_before(user_key);
        // In both directions, the seek then asks this table first. It also reports an error.
        let is_inside =
            self.tables.contains(&from) && compare_bytes(&self.view.meta(from).smallest, user_key).is_lt();
        if is_inside
            && self.open(from).is_ok()
            && let Some((_, runs)) = &mut self.open
        {
            runs.announce(user_key, trailer);
        }
    }

    /// Asks the device for the block of `user_key`. The seek reports an error.
    pub(super) fn prefetch(&self, user_key: &[u8]) {
        if let Some(Ok(table)) = self.view.find(user_key).map(|slot| slot.table()) {
            table.prefetch(&LookupKey::new(user_key, MAX_SEQNO), &self.options);
        }
    }

    /// Lets a sampled seek that has found nothing within the bounds pay for a prefix filter.
    #[cold]
    pub(super) fn note_if_in_vain(&self, bounds: &Bounds) {
        let has_found = self.valid() && bounds.contains(self.key());
        if let Some(prefix) = bounds.scan_prefix().filter(|_| !has_found && self.tables.len() == 1) {
            toll::pay_for_prefix_filter(self.view.slot(self.tables.start), prefix.len);
        }
    }

    pub(super) fn set_toll(&mut self, toll: Toll) {
        self.toll = Some(toll);
    }

    /// Lets go of the open table. The cursor must be positioned again.
    pub(crate) fn close(&mut self) {
        self.rewind();
        self.open = None;
    }

    /// Moves to the first entry at or after `(user_key, trailer)`.
    pub(crate) fn seek(&mut self, user_key: &[u8], trailer: Trailer) -> Result<()> {
        self.rewind();
        let from = self.view.first_not_before(user_key);
        if !self.may_open_up(from) {
            self.index = from;
            return Ok(());
        }
        if self.open_forwards(from)? {
            self.fill(|runs, run, want| runs.seek(user_key, trailer, run, want))?;
        }
        if self.run.is_empty() { self.first_from(from + 1) } else { Ok(()) }
    }

    /// Moves to the last entry strictly before `(user_key, trailer)`.
    pub(crate) fn seek_before(&mut self, user_key: &[u8], trailer: Trailer) -> Result<()> {
        self.rewind();
        let from = self.view.first_not_before(user_key);
        // A table whose first key is `user_key` may hold entries before `trailer`, unless `trailer` is the
        // first possible one.
        let inside = from < self.view.len()
            && match compare_bytes(&self.view.meta(from).smallest, user_key) {
                Ordering::Less => true,
                Ordering::Equal => trailer != Trailer::FIRST,
                Ordering::Greater => false,
            };
        if inside && !self.may_open_down(from) {
            self.index = from + 1;
            return Ok(());
        }
        if inside {
            self.open(from)?;
            if self.fill_backwards(|runs, run, want| runs.seek_before(user_key, trailer, run, want))? {
                return Ok(());
            }
        }
        self.last_before(from)
    }

    /// Moves to the first entry.
    pub(crate) fn first(&mut self) -> Result<()> {
        self.rewind();
        self.first_from(0)
    }

    /// Moves to the last entry.
    pub(crate) fn last(&mut self) -> Result<()> {
        self.rewind();
        self.last_before(self.view.len())
    }

    /// Moves to the next entry.
    #[inline]
    pub(crate) fn next(&mut self) -> Result<()> {
        if self.at + 1 < self.run.len() {
            self.at += 1;
            return Ok(());
        }
        self.next_run()
    }

    /// Moves to the previous entry.
    #[inline]
    pub(crate) fn prev(&mut self) -> Result<()> {
        if self.valid() && self.at > 0 {
            self.at -= 1;
            return Ok(());
        }
        self.prev_run()
    }

    /// The fast path of a forward scan. Moves to the next entry if it is in the current batch, is a put that
    /// `snapshot` sees, has a different key, and that key lies before the `limits`. Otherwise returns `false`
    /// without moving. All calls must name the same snapshot.
    #[inline(always)]
    pub(crate) fn next_value<const N: usize>(&mut self, snapshot: SeqNo, limits: [Option<&[u8]>; N]) -> bool {
        let next = self.at + 1;
        if !self.plain.contains(&next) && !self.find_plain(snapshot) {
            return false;
        }
        for limit in limits {
            if limit.is_some_and(|limit| compare_bytes(self.run.key(next), limit).is_ge()) {
                return false;
            }
        }
        self.at = next;
        true
    }

    /// Sets `plain` to the entries that follow. Returns whether there are any.
    #[inline(never)]
    fn find_plain(&mut self, snapshot: SeqNo) -> bool {
        let (mut end, mut before) = (self.at + 1, self.key());
        while end < self.run.len() && is_visible_value(self.run.trailer(end), snapshot) {
            let key = self.run.key(end);
            if is_same_key(before, key) {
                break;
            }
            (end, before) = (end + 1, key);
        }
        self.plain = self.at + 1..end;
        !self.plain.is_empty()
    }

    /// The fast path of a backward scan. Moves to the previous entry if the current batch shows that it is
    /// the newest version of its key, is a put that `snapshot` sees, and its key `is_near`. Otherwise returns
    /// `false` without moving. The current entry must be the newest version of its key.
    #[inline(always)]
    pub(crate) fn prev_value(&mut self, snapshot: SeqNo, is_near: impl Fn(&[u8]) -> bool) -> bool {
        if self.at < 2 || !is_visible_value(self.run.trailer(self.at - 1), snapshot) {
            return false;
        }
        let key = self.run.key(self.at - 1);
        if is_same_key(self.run.key(self.at - 2), key) || !is_near(key) {
            return false;
        }
        self.at -= 1;
        true
    }

    /// Whether the batch holds the previous entry and that entry has another key. If this is `false`, the
    /// current entry may still be the first of its key.
    #[inline]
    pub(crate) fn is_first_of_key(&self) -> bool {
        self.key_before().is_some_and(|before| !is_same_key(before, self.key()))
    }

    fn next_run(&mut self) -> Result<()> {
        if !self.valid() {
            return self.first_from(self.index);
        }
        self.fill(|runs, run, want| runs.next(run, want))?;
        self.grow();
        if self.run.is_empty() { self.first_from(self.index + 1) } else { Ok(()) }
    }

    fn prev_run(&mut self) -> Result<()> {
        if !self.valid() {
            return self.last_before(self.index);
        }
        self.grow();
        if self.fill_backwards(TableRuns::prev)? { Ok(()) } else { self.last_before(self.index) }
    }

    /// Moves to the first entry of table `from`, or of the next table that has entries.
    fn first_from(&mut self, mut from: usize) -> Result<()> {
        while self.may_open_up(from) {
            if self.open_forwards(from)? {
                self.fill(|runs, run, want| runs.first(run, want))?;
            }
            if !self.run.is_empty() {
                return Ok(());
            }
            from += 1;
        }
        self.index = from;
        Ok(())
    }

    /// Moves to the last entry of the tables before `from`.
    fn last_before(&mut self, mut from: usize) -> Result<()> {
        while from > 0 && self.may_open_down(from - 1) {
            from -= 1;
            self.open(from)?;
            if self.fill_backwards(TableRuns::last)? {
                return Ok(());
            }
        }
        self.index = from;
        Ok(())
    }

    fn may_open_up(&self, i: usize) -> bool {
        i < self.tables.end
    }

    fn may_open_down(&self, i: usize) -> bool {
        i >= self.tables.start
    }

    /// Leaves the current entry. The caller then sets `index`.
    fn rewind(&mut self) {
        self.run.clear();
        self.at = 0;
        self.want = self.first;
        self.toll.take_if(|toll| toll.has_begun());
    }

    fn grow(&mut self) {
        self.want = (self.want * 2).min(MAX_WANTED);
    }

    /// Opens table `i` for a move forwards. Returns `false` if it is damaged and skipped.
    fn open_forwards(&mut self, i: usize) -> Result<bool> {
        match self.open(i) {
            Err(error) if self.options.skip_damaged && error.is_corruption() => Ok(false),
            opened => opened.map(|()| true),
        }
    }

    /// Opens a cursor over table `i`, unless it is open already.
    fn open(&mut self, i: usize) -> Result<()> {
        if self.open.as_ref().is_none_or(|(open, _)| *open != i) {
            // The batch holds entries of the old table. They must not be mistaken for entries of the new one.
            self.run.clear();
            let mut runs = self.view.slot(i).runs(&self.options)?;
            runs.allow_coded_values();
            self.open = Some((i, runs));
        }
        self.index = i;
        Ok(())
    }

    /// Reads a batch from the open table and moves to its first entry. After an error the batch is empty.
    fn fill(&mut self, from: impl FnOnce(&mut TableRuns, &mut Run, usize) -> Result<()>) -> Result<()> {
        (self.at, self.plain) = (0, 0..0);
        let Some((_, runs)) = &mut self.open else {
            self.run.clear();
            return Ok(());
        };
        let filled = from(runs, &mut self.run, self.want);
        if filled.is_err() {
            self.run.clear();
        } else if let Some(toll) = self.toll {
            self.toll = toll.pay(self.view.slot(self.index), self.run.len());
        }
        filled
    }

    /// Like [`fill`](LevelCursor::fill), but moves to the batch's last entry. Returns whether there is one.
    fn fill_backwards(
        &mut self,
        from: impl FnOnce(&mut TableRuns, &mut Run, usize) -> Result<()>,
    ) -> Result<bool> {
        self.fill(from)?;
        self.at = self.run.len().saturating_sub(1);
        Ok(self.valid())
    }
}

impl Drop for LevelCursor {
    fn drop(&mut self) {
        spare::give_back(std::mem::take(&mut self.run));
    }
}

#[inline]
fn is_visible_value(trailer: Trailer, snapshot: SeqNo) -> bool {
    is_lasting(trailer) && trailer.seqno() <= snapshot
}

/// Whether two keys are equal. Neighbouring keys usually differ in their last bytes, so these are compared
/// first.
#[inline]
pub(super) fn is_same_key(a: &[u8], b: &[u8]) -> bool {
    match (a.last_chunk::<8>(), b.last_chunk::<8>()) {
        (Some(x), Some(y)) => {
            a.len() == b.len()
                && u64::from_le_bytes(*x) == u64::from_le_bytes(*y)
                && compare_bytes(a, b).is_eq()
        }
        _ => a == b,
    }
}
