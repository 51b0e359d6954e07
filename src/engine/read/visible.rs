//! [`VisibleCursor`]: user keys with the values that a snapshot sees, without deleted ones.
//!
//! Going forwards, versions of a key come newest first. The first visible one counts, and the merge cursor
//! stays on it. Going backwards, they come oldest first, and the last visible one counts. To be sure that a
//! version is the last one, the merge cursor usually has to step on to the previous key. So `VisibleCursor`
//! saves the key and value first. That is often not needed, because the source's previous entry is already in
//! memory. If that entry and the newer sources have different keys, the merge cursor stays where it is.
//!
//! ```text
//!     The current key is c, with the value of c7. The merge stands on the entry in brackets.
//!
//!     forwards                     … a9 a4 [c7] c2 d5 …
//!     backwards, a4 in memory      … a9 a4 [c7] c2 d5 …
//!     backwards, c7 saved          … a9 [a4] c7 c2 d5 …
//! ```
//!
//! A scan without range tombstones or entries below the horizon has a fast path: it steps within a run's
//! current batch of entries, as long as each entry is a visible put with a new key, and comes before the
//! entries of all other sources.
//!
//! An entry that has expired at the cursor's [`ReadPoint`] counts as a delete. For a key with merge operands,
//! a point lookup computes the value.
//!
//! Other threads insert into the active memtable during a scan. After a change of direction the merge can
//! therefore meet entries out of order. All of them are newer than the snapshot. They are skipped before
//! anything else is decided, so that they cannot split the versions of a key into two groups.

use super::bounds::Bounds;
use super::get::{Validity, unknown_kind};
use super::key_head::KeyHead;
use super::level_cursor::is_same_key;
use super::merge_cursor::MergeCursor;
use super::point::ReadPoint;
use super::read_state::ReadState;
use super::saved_value::SavedValue;
use super::skipped_deletes::{SkippedDeletes, put};
use super::tombstones::ScanTombstones;
use crate::entry::{Entry, is_delete, is_lasting};
use crate::error::{Error, Result};
use crate::fork::Origin;
use esker_table::key::compare_bytes;
use esker_table::{ReadOptions, SeqNo, Slice, Trailer};
use std::sync::Arc;

/// After this many steps over versions of one key, a seek is cheaper.
const STEPS_BEFORE_SEEK: usize = 8;

/// The position of the cursor.
#[derive(Debug)]
enum Position {
    /// No position yet.
    Unplaced,
    /// On the current entry of `merge`, which is moving forwards.
    Forward,
    /// On the current entry of `merge`, which is moving backwards. The previous entry has a different key.
    Backward,
    /// On the saved key and value. `merge` is moving backwards and is already on the previous key.
    Copied,
    /// On the saved key and value, computed from the operand, pointer or expiring put that `merge` is on.
    /// `merge` is moving forwards.
    Resolved,
    BeforeFirst,
    AfterLast,
    Failed(Error),
}

/// User keys in order, in both directions, within bounds, at a snapshot. See [`super::Cursor`] for its moves.
pub(crate) struct VisibleCursor {
    /// Checked before each move that may take a lock.
    origin: Origin,
    merge: MergeCursor,
    tombstones: ScanTombstones,
    skipped: SkippedDeletes,
    point: ReadPoint,
    /// Whether the fast path is allowed.
    is_plain: bool,
    /// Whether the caller reads values. If not, they are not decoded or looked up, and the cursor shows
    /// arbitrary ones.
    has_values: bool,
    bounds: Bounds,
    position: Position,
    /// The saved key. During a move, the key whose other versions are skipped or read.
    key: Vec<u8>,
    value: SavedValue,
    scratch: Vec<u8>,
    options: ReadOptions,
}

/// What the merge's current entry means for the snapshot.
enum EntryStatus {
    Value,
    /// The key has a value, but the stored bytes are not that value: they are an operand or a pointer, or
    /// include an expiry.
    Unresolved,
    Deleted,
    /// Covered by a range tombstone. The merge has already moved on.
    Covered,
}

/// The direction of a move.
#[derive(Clone, Copy)]
enum Direction {
    Backward,
    Forward,
}

impl Direction {
    #[inline(always)]
    fn is_forward(self) -> bool {
        matches!(self, Direction::Forward)
    }
}

/// The keys at which a move may stop.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Accept {
    AnyKey,
    /// Any but the saved key. The cursor is leaving that key, and may still meet more of its versions.
    OtherKey,
}

/// How a move over covered entries treats gaps. A gap is a key range that is known to hold only deleted
/// entries.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Gaps {
    /// The move neither skips nor records a gap. The key that is being read may be live, and no gap may
    /// include it.
    Ignore,
    /// The move skips a known gap, and counts the entries towards a new one.
    Use,
}

/// When a move searches the known gaps for the current key.
#[derive(Clone, Copy, PartialEq, Eq)]
enum GapSearch {
    /// Only at some entries of a series of deletes, because a step is cheap.
    Sometimes,
    Always,
}

impl VisibleCursor {
    /// Creates a cursor over the entries of `merge` that are within `bounds` and exist at `point`.
    pub(crate) fn new(
        merge: MergeCursor,
        tombstones: ScanTombstones,
        skipped: SkippedDeletes,
        point: ReadPoint,
        bounds: Bounds,
        options: ReadOptions,
    ) -> VisibleCursor {
        // Inverted bounds contain no key. They become an empty range that ends at the first key.
        let bounds = if bounds.is_empty() {
            Bounds { lower: Some(bounds.lower.unwrap_or_default()), upper: Some(Slice::new()) }
        } else {
            bounds
        };
        let is_young =
            point.horizon == 0 || skipped.state().runs().iter().all(|run| run.min_seqno() > point.horizon);
        VisibleCursor {
            origin: skipped.state().origin(),
            is_plain: tombstones.is_empty() && is_young,
            has_values: true,
            merge,
            tombstones,
            skipped,
            point,
            bounds,
            position: Position::Unplaced,
            key: Vec::new(),
            value: SavedValue::new(),
            scratch: Vec::new(),
            options,
        }
    }

    /// The state that the cursor reads.
    pub(crate) fn state(&self) -> &Arc<ReadState> {
        self.skipped.state()
    }

    /// The instant that the cursor sees, and the options that it was made with.
    pub(crate) fn view(&self) -> (ReadPoint, super::ReadOptions) {
        (self.point, super::ReadOptions { snapshot: self.skipped.snapshot(), tables: self.options })
    }

    /// Stops the cursor from copying values. For callers that read them with
    /// [`shared_value`](VisibleCursor::shared_value).
    pub(crate) fn share_values(&mut self) {
        self.value.share();
    }

    /// Stops the cursor from reading values.
    pub(crate) fn skip_values(&mut self) {
        self.has_values = false;
    }

    #[inline]
    pub(crate) fn valid(&self) -> bool {
        matches!(
            self.position,
            Position::Forward | Position::Resolved | Position::Backward | Position::Copied
        )
    }

    /// The current key, empty if there is none.
    #[inline]
    pub(crate) fn key(&self) -> &[u8] {
        match self.position {
            Position::Forward | Position::Backward => self.merge.key(),
            _ => self.saved_pair().0,
        }
    }

    /// The current value, empty if there is none.
    #[inline]
    pub(crate) fn value(&self) -> &[u8] {
        match self.position {
            Position::Forward | Position::Backward => self.merge.value(),
            _ => self.saved_pair().1,
        }
    }

    /// The saved key and value, if the cursor stands on them. Not inlined, so that the loops of scans stay
    /// short.
    #[inline(never)]
    fn saved_pair(&self) -> (&[u8], &[u8]) {
        match self.position {
            Position::Copied | Position::Resolved => (&self.key, self.value.bytes()),
            _ => (&[], &[]),
        }
    }

    /// The current value as a slice, if that needs no copy.
    #[inline(always)]
    pub(crate) fn shared_value(&self) -> Option<Slice> {
        match self.position {
            Position::Forward | Position::Backward => self.merge.shared_value(),
            Position::Copied | Position::Resolved => self.value.shared(),
            _ => None,
        }
    }

    /// What expiry does to the current value.
    pub(crate) fn validity(&self) -> Validity {
        if matches!(self.position, Position::Copied | Position::Resolved) {
            self.value.validity()
        } else {
            Validity::Lasting
        }
    }

    /// The sequence number of the current entry. The cursor must stand on one.
    pub(crate) fn seqno(&self) -> SeqNo {
        match self.position {
            Position::Forward | Position::Backward => self.merge.trailer().seqno(),
            _ => self.value.seqno,
        }
    }

    pub(crate) fn seek_first(&mut self) -> Result<bool> {
        self.origin.check().map_err(|e| self.fail(e))?;
        if self.bounds.is_empty() {
            return self.end(Position::AfterLast);
        }
        if self.bounds.lower().is_some() {
            return self.seek_forward(None);
        }
        self.merge.first().map_err(|e| self.fail(e))?;
        self.find_forward(Accept::AnyKey)
    }

    /// Moves to the first key at or after `key`, which is within the bounds. `None` means the lower bound.
    fn seek_forward(&mut self, key: Option<&[u8]>) -> Result<bool> {
        let key = key.or(self.bounds.lower()).unwrap_or_default();
        let is_in_gap = self.skipped.skips_seek(key);
        let target = if is_in_gap { self.bounds.clamp(self.skipped.series_start(), true) } else { key };
        let target = (target, Trailer::lookup(self.point.seqno));
        if let Err(error) = self.merge.begin_at(target, true, self.skipped.state(), &self.bounds) {
            return Err(self.fail(error));
        }
        if !is_in_gap && self.merge.valid() && is_delete(self.merge.trailer()) {
            self.skipped.begin_at(key);
        }
        self.find_forward(Accept::AnyKey)
    }

    pub(crate) fn seek_last(&mut self) -> Result<bool> {
        self.origin.check().map_err(|e| self.fail(e))?;
        if self.bounds.is_empty() {
            return self.end(Position::BeforeFirst);
        }
        let placed = match self.bounds.upper() {
            Some(upper) => {
                self.merge.begin_at((upper, Trailer::FIRST), false, self.skipped.state(), &self.bounds)
            }
            None => self.merge.last(),
        };
        placed.map_err(|e| self.fail(e))?;
        self.find_backward(Accept::AnyKey)
    }

    /// Moves to the first key at or after `key`.
    pub(crate) fn seek(&mut self, key: &[u8]) -> Result<bool> {
        self.origin.check().map_err(|e| self.fail(e))?;
        if self.bounds.is_below(key) {
            return self.seek_first();
        }
        if self.bounds.is_above(key) {
            return self.end(Position::AfterLast);
        }
        self.seek_forward(Some(key))
    }

    /// Moves to the last key at or before `key`.
    pub(crate) fn seek_for_prev(&mut self, key: &[u8]) -> Result<bool> {
        self.origin.check().map_err(|e| self.fail(e))?;
        if self.bounds.is_below(key) {
            return self.end(Position::BeforeFirst);
        }
        if self.bounds.is_above(key) {
            return self.seek_last();
        }
        let placed = self.merge.begin_at((key, Trailer::LAST), false, self.skipped.state(), &self.bounds);
        placed.map_err(|e| self.fail(e))?;
        self.find_backward(Accept::AnyKey)
    }

    #[inline(always)]
    pub(crate) fn next(&mut self) -> Result<bool> {
        if matches!(self.position, Position::Forward)
            && self.is_plain
            && let Some(is_coded) = self.merge.next_in_run(self.point.seqno, self.bounds.upper())
        {
            return if is_coded { self.stop_at_coded() } else { Ok(true) };
        }
        self.next_in_merge()
    }

    fn next_in_merge(&mut self) -> Result<bool> {
        self.origin.check().map_err(|e| self.fail(e))?;
        match &self.position {
            Position::Forward
                if self.is_plain
                    && self.merge.next_before_runner_up(self.point.seqno, self.bounds.upper()) =>
            {
                return self.stop_here();
            }
            Position::Forward | Position::Resolved => return self.next_forward(),
            Position::Backward => put(&mut self.key, self.merge.key()),
            Position::Copied => {}
            Position::Unplaced | Position::BeforeFirst => return self.seek_first(),
            Position::AfterLast => return Ok(false),
            Position::Failed(error) => return Err(error.clone()),
        }
        self.change_direction(Direction::Forward)?;
        self.find_forward(Accept::OtherKey)
    }

    /// Moves from the merge's current entry to the next key. Usually the source still has the old key in
    /// memory, so it need not be copied to recognize its older versions.
    #[inline]
    fn next_forward(&mut self) -> Result<bool> {
        if let Some(head) = self.merge.whole_head() {
            return self.next_by_head(head);
        }
        let rank = self.merge.rank();
        let is_at_hand = self.merge.will_have_key();
        if !is_at_hand {
            put(&mut self.key, self.merge.key());
        }
        self.step(Direction::Forward)?;
        if !is_at_hand || !self.merge.valid() {
            return self.find_forward(Accept::OtherKey);
        }
        let key = self.merge.key();
        if self.merge.key_before(rank).is_some_and(|before| !is_same_key(before, key)) {
            return self.find_forward(Accept::AnyKey);
        }
        put(&mut self.key, key);
        self.find_forward(Accept::OtherKey)
    }

    /// The same among several sources, if the key fits into its head. Then it is enough to compare heads.
    #[inline]
    fn next_by_head(&mut self, head: KeyHead) -> Result<bool> {
        for _ in 0..STEPS_BEFORE_SEEK {
            self.step(Direction::Forward)?;
            if !self.merge.is_at(head) {
                return self.find_forward(Accept::AnyKey);
            }
        }
        put(&mut self.key, self.merge.key());
        self.find_forward(Accept::OtherKey)
    }

    #[inline]
    pub(crate) fn prev(&mut self) -> Result<bool> {
        if matches!(self.position, Position::Backward)
            && self.is_plain
            && self.merge.prev_in_run(self.point.seqno, self.bounds.lower())
        {
            return self.stop_here();
        }
        self.prev_in_merge()
    }

    fn prev_in_merge(&mut self) -> Result<bool> {
        self.origin.check().map_err(|e| self.fail(e))?;
        match &self.position {
            Position::Forward | Position::Resolved => {
                put(&mut self.key, self.merge.key());
                self.change_direction(Direction::Backward)?;
            }
            Position::Backward
                if self.is_plain
                    && self.merge.prev_after_runner_up(self.point.seqno, self.bounds.lower()) =>
            {
                return self.stop_here();
            }
            Position::Backward => {
                self.step(Direction::Backward)?;
                return self.find_backward(Accept::AnyKey);
            }
            Position::Copied => {}
            Position::Unplaced | Position::AfterLast => return self.seek_last(),
            Position::BeforeFirst => return Ok(false),
            Position::Failed(error) => return Err(error.clone()),
        }
        self.find_backward(Accept::OtherKey)
    }

    /// Ends a move at the merge's entry, and decodes its value if the caller reads values.
    #[inline(always)]
    fn stop_here(&mut self) -> Result<bool> {
        if self.has_values {
            self.decode()?;
        }
        Ok(true)
    }

    /// The same for a value that is known to be coded. Not inlined, so that the loop of a scan stays short.
    #[inline(never)]
    fn stop_at_coded(&mut self) -> Result<bool> {
        self.stop_here()
    }

    #[inline(always)]
    fn decode(&mut self) -> Result<()> {
        self.merge.decode().map_err(|e| self.fail(e))
    }

    /// Saves the value of the merge's entry.
    fn save(&mut self) -> Result<()> {
        self.decode().map(|()| self.value.save(&self.merge))
    }

    #[cold]
    fn fail(&mut self, error: Error) -> Error {
        self.skipped.forget();
        self.position = Position::Failed(error.clone());
        error
    }

    fn end(&mut self, position: Position) -> Result<bool> {
        self.skipped.end(|| None, matches!(position, Position::AfterLast));
        self.value.release();
        self.position = position;
        Ok(false)
    }

    /// Whether the merge's entry lies at or after the upper bound.
    #[inline]
    fn is_above(&self) -> bool {
        self.bounds.upper().is_some_and(|upper| compare_bytes(self.merge.key(), upper).is_ge())
    }

    /// Whether the merge's entry lies before the lower bound.
    #[inline]
    fn is_below(&self) -> bool {
        self.bounds.lower().is_some_and(|lower| compare_bytes(self.merge.key(), lower).is_lt())
    }

    #[inline]
    fn step(&mut self, direction: Direction) -> Result<()> {
        let stepped = if direction.is_forward() { self.merge.next() } else { self.merge.prev() };
        stepped.map_err(|e| self.fail(e))
    }

    /// Changes direction at `self.key`. If there are range tombstones, some sources may stand far beyond that
    /// key, so every source seeks it again.
    fn change_direction(&mut self, direction: Direction) -> Result<()> {
        if self.tombstones.is_empty() {
            return self.step(direction);
        }
        let turned = if direction.is_forward() {
            self.merge.seek(&self.key, Trailer::LAST)
        } else {
            self.merge.seek_before(&self.key, Trailer::FIRST)
        };
        turned.map_err(|e| self.fail(e))
    }

    /// Moves from a deleted entry to the next one that is not known to be deleted.
    fn skip_deleted(&mut self, direction: Direction) -> Result<()> {
        if self.leave_gap(direction, GapSearch::Sometimes).map_err(|e| self.fail(e))? {
            Ok(())
        } else {
            self.step(direction)
        }
    }

    /// Notes the merge's entry as deleted. If it lies in a known gap, moves past the gap and returns `true`.
    fn leave_gap(&mut self, direction: Direction, search: GapSearch) -> Result<bool> {
        let must_look = search == GapSearch::Always;
        let Some(to) = self.skipped.step(self.merge.key(), direction.is_forward(), must_look) else {
            return Ok(false);
        };
        let to = self.bounds.clamp(to, direction.is_forward());
        if direction.is_forward() {
            self.merge.seek(to, Trailer::FIRST)
        } else {
            self.merge.seek_before(to, Trailer::FIRST)
        }?;
        Ok(true)
    }

    /// Moves the source of the merge's entry past the range tombstones that cover it. With [`Gaps::Use`],
    /// they count as a series of deletes, because many adjacent ones take as long to walk.
    fn skip_covered(&mut self, direction: Direction, gaps: Gaps) -> Result<()> {
        if gaps == Gaps::Use && self.leave_gap(direction, GapSearch::Always)? {
            return Ok(());
        }
        let (to, pieces) = self.tombstones.reach(self.merge.key(), direction.is_forward())?;
        (0..pieces).for_each(|_| crate::metrics::step());
        let to = self.bounds.clamp(to, direction.is_forward());
        if gaps == Gaps::Use {
            self.skipped.jumped(to, pieces);
        }
        if direction.is_forward() {
            self.merge.skip_to(to, Trailer::FIRST)
        } else {
            self.merge.skip_before(to, Trailer::FIRST)
        }
    }

    /// Moves from the merge's entry to the first key that the snapshot sees.
    fn find_forward(&mut self, accept: Accept) -> Result<bool> {
        let mut skip = accept == Accept::OtherKey;
        // Steps over entries that are newer than the snapshot.
        let mut hidden = 0;
        // Steps over older versions of `self.key`.
        let mut older = 0;
        while self.merge.valid() && !self.is_above() {
            if self.merge.trailer().seqno() > self.point.seqno {
                hidden += 1;
                if hidden < STEPS_BEFORE_SEEK {
                    self.step(Direction::Forward)?;
                } else {
                    hidden = 0;
                    self.skip_versions(Trailer::lookup(self.point.seqno))?;
                }
                continue;
            }
            if skip && is_same_key(self.merge.key(), &self.key) {
                older += 1;
                if older < STEPS_BEFORE_SEEK {
                    self.step(Direction::Forward)?;
                } else {
                    older = 0;
                    self.skip_versions(Trailer::LAST)?;
                }
                continue;
            }
            match self.classify(Direction::Forward, Gaps::Use)? {
                EntryStatus::Value => {
                    self.skipped.end(|| Some(self.merge.key()), true);
                    self.position = Position::Forward;
                    return self.stop_here();
                }
                EntryStatus::Unresolved if self.stop_unresolved()? => return Ok(true),
                EntryStatus::Unresolved => {
                    skip = true;
                    older = 0;
                    self.step(Direction::Forward)?;
                }
                EntryStatus::Deleted => {
                    put(&mut self.key, self.merge.key());
                    skip = true;
                    older = 0;
                    self.skip_deleted(Direction::Forward)?;
                }
                EntryStatus::Covered => {}
            }
        }
        self.end(Position::AfterLast)
    }

    /// Stops a forward move at an operand, a pointer or an entry with an expiry, and computes the value.
    /// Returns `false` if the value is damaged and is to be skipped.
    #[inline(never)]
    fn stop_unresolved(&mut self) -> Result<bool> {
        self.skipped.end(|| Some(self.merge.key()), true);
        put(&mut self.key, self.merge.key());
        self.save()?;
        self.position = Position::Resolved;
        match self.resolve() {
            Err(error) if self.options.skip_damaged && error.is_corruption() && self.value.is_pointer() => {
                Ok(false)
            }
            resolved => resolved,
        }
    }

    /// Looks up the value of `self.key` if the saved entry is an operand or a pointer.
    #[inline]
    fn resolve(&mut self) -> Result<bool> {
        if self.value.is_missing() && self.has_values {
            self.value
                .look_up(self.skipped.state(), &self.key, &self.point, &self.options)
                .map_err(|e| self.fail(e))?;
        }
        Ok(true)
    }

    /// Moves backwards from the merge's entry to the nearest key that the snapshot sees. Saves the key and
    /// value unless the merge can stay on the entry.
    fn find_backward(&mut self, accept: Accept) -> Result<bool> {
        let mut skip = accept == Accept::OtherKey;
        // How many versions of `self.key` were seen. 0 if no key is being read.
        let mut versions = 0;
        // Whether the newest version seen so far is a value. If so, that value has been saved.
        let mut live = false;
        let mut hidden = 0;
        while self.merge.valid() && !self.is_below() {
            if self.merge.trailer().seqno() > self.point.seqno {
                hidden += 1;
                if hidden < STEPS_BEFORE_SEEK {
                    self.step(Direction::Backward)?;
                } else {
                    // Going backwards, older versions come first. So this source's other entries of the key
                    // are invisible too.
                    hidden = 0;
                    put(&mut self.scratch, self.merge.key());
                    self.merge.skip_before(&self.scratch, Trailer::FIRST).map_err(|e| self.fail(e))?;
                }
                continue;
            }
            // Covered entries can be ignored: older versions of the key are covered too. A series of deleted
            // entries ends at a live key, even if covered entries follow.
            let gaps = if live { Gaps::Ignore } else { Gaps::Use };
            let status = self.classify(Direction::Backward, gaps)?;
            if matches!(status, EntryStatus::Covered) {
                continue;
            }
            let same = (versions > 0 || skip) && is_same_key(self.merge.key(), &self.key);
            if same && skip {
                self.step(Direction::Backward)?;
                continue;
            }
            if !same && live {
                break;
            }
            if matches!(status, EntryStatus::Value) && self.merge.is_first_of_key() {
                self.skipped.end(|| Some(self.merge.key()), false);
                self.position = Position::Backward;
                return self.stop_here();
            }
            if !same {
                put(&mut self.key, self.merge.key());
                skip = false;
                versions = 0;
            }
            versions += 1;
            if versions == STEPS_BEFORE_SEEK {
                live = self.newest_of_key()?;
                continue;
            }
            live = matches!(status, EntryStatus::Value | EntryStatus::Unresolved);
            if live {
                self.save()?;
                self.step(Direction::Backward)?;
            } else {
                self.skip_deleted(Direction::Backward)?;
            }
        }
        if !live {
            return self.end(Position::BeforeFirst);
        }
        self.skipped.end(|| Some(&self.key), false);
        self.position = Position::Copied;
        self.resolve()
    }

    /// Handles a key with many versions during a backward move. Seeks the newest visible version, saves its
    /// value if it has one, and moves the merge before the key. Returns whether the key has a value.
    fn newest_of_key(&mut self) -> Result<bool> {
        let at = Trailer::lookup(self.point.seqno);
        self.merge.seek(&self.key, at).map_err(|e| self.fail(e))?;
        while self.merge.valid() && self.merge.trailer().seqno() > self.point.seqno {
            self.step(Direction::Forward)?;
        }
        let mut live = false;
        if self.merge.valid()
            && self.merge.key() == self.key
            && matches!(
                self.classify(Direction::Forward, Gaps::Ignore)?,
                EntryStatus::Value | EntryStatus::Unresolved
            )
        {
            self.save()?;
            live = true;
        }
        self.merge.seek_before(&self.key, Trailer::FIRST).map_err(|e| self.fail(e))?;
        self.skipped.forget();
        Ok(live)
    }

    /// Classifies the merge's current entry, which the snapshot sees. If the entry is covered, the merge
    /// moves on in the given direction.
    #[inline]
    fn classify(&mut self, direction: Direction, gaps: Gaps) -> Result<EntryStatus> {
        let trailer = self.merge.trailer();
        let cover = if self.tombstones.is_empty() {
            None
        } else {
            match self.tombstones.covering(self.merge.key()) {
                Ok(cover) => cover,
                Err(error) => return Err(self.fail(error)),
            }
        };
        if let Some(cover) = cover.filter(|c| c.seqno > trailer.seqno()) {
            // A tombstone in a newer source covers everything that an older source holds in its range. A
            // tombstone in the same source does so only if that memtable or table holds nothing newer.
            if cover.rank < self.merge.rank() || cover.seqno >= self.merge.max_seqno() {
                self.skip_covered(direction, gaps).map_err(|e| self.fail(e))?;
            } else if gaps == Gaps::Use {
                self.skip_deleted(direction)?;
            } else {
                self.step(direction)?;
            }
            return Ok(EntryStatus::Covered);
        }
        if is_lasting(trailer) && trailer.seqno() > self.point.horizon {
            return Ok(EntryStatus::Value);
        }
        if is_delete(trailer) { Ok(EntryStatus::Deleted) } else { self.classify_slow(trailer) }
    }

    /// Classifies an entry that is neither a lasting put nor a delete.
    #[inline(never)]
    fn classify_slow(&mut self, trailer: Trailer) -> Result<EntryStatus> {
        if trailer.seqno() > self.point.horizon {
            self.decode()?;
            match Entry::decode(trailer, self.merge.value()) {
                Some(put) if put.expires_at().is_some_and(|at| at <= self.state().millis_at(&self.point)) => {
                }
                Some(Entry::Value { .. } | Entry::Pointer { .. } | Entry::Operand { .. }) => {
                    return Ok(EntryStatus::Unresolved);
                }
                _ => return Err(self.fail(unknown_kind(self.merge.path(), trailer))),
            }
        }
        self.skipped.note_expired();
        Ok(EntryStatus::Deleted)
    }

    /// In a forward scan, skips the versions of the current key that are newer than `to`. Only the source of
    /// the current entry moves. If that source has no older version, it moves past the key.
    fn skip_versions(&mut self, to: Trailer) -> Result<()> {
        put(&mut self.scratch, self.merge.key());
        self.merge.skip_to(&self.scratch, to).map_err(|e| self.fail(e))
    }
}
