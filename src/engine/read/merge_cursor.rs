//! [`MergeCursor`]: merges the entries of several sources in internal key order, in both directions.
//!
//! It uses a loser tree over the [heads](KeyHead) of keys. Each inner node stores the source that
//! lost there, so a step compares along one path only. Most comparisons need only the heads, which are
//! machine words. One source needs no comparison, and two sources need one. Usually one run has most of the
//! entries. While it leads, it is compared only with the nearest other source, the *runner-up*, and the tree
//! stays as it is.
//!
//! ```text
//!              top: 2                      Going forwards, each source stands on its first entry at or after the top entry.
//!             ┌──┴──┐                      Going backwards, each source stands on its last entry at or before it.
//!             1     …                      To change direction, every source takes one step. Sources that stood beyond
//!          ┌──┴──┐                         the current entry then stand on its other side.
//!          0     2
//! ```

use super::bounds::Bounds;
use super::key_head::KeyHead;
use super::level_cursor::{LevelCursor, is_same_key};
use super::read_state::ReadState;
use super::source::Source;
use crate::error::{Error, Result};
use esker_table::key::compare_bytes;
use esker_table::{SeqNo, Slice, Trailer};
use std::hint::select_unpredictable;
use std::path::Path;

/// What a comparison needs of a source's current entry, unless its key is long.
#[derive(Clone, Copy, Debug)]
struct SourceHead {
    key: KeyHead,
    trailer: Trailer,
    /// Whether the source has a current entry.
    live: bool,
    is_whole: bool,
}

impl SourceHead {
    const NONE: SourceHead =
        SourceHead { key: KeyHead::END, trailer: Trailer::LAST, live: false, is_whole: true };
}

/// The entries of several sources, with all versions that these show. If two sources hold the same internal
/// key, the earlier source comes first.
///
/// A new cursor has no position: `next` goes to the first entry and `prev` to the last. After an error every
/// step returns that error, until the cursor is positioned again.
pub(crate) struct MergeCursor {
    sources: Vec<Source>,
    heads: Vec<SourceHead>,
    /// `losers[n]` belongs to the inner node `n`, from 1 on. The leaf of source `i` is node `len + i`.
    losers: Vec<usize>,
    top: usize,
    /// With more than two sources: the runner-up, if `top` has led for two entries in a row.
    runner_up: Option<usize>,
    forward: bool,
    placed: bool,
    error: Option<Error>,
}

impl MergeCursor {
    /// Merges `sources`, newest first.
    pub(crate) fn new(sources: Vec<Source>) -> MergeCursor {
        let n = sources.len();
        MergeCursor {
            sources,
            heads: vec![SourceHead::NONE; n],
            losers: vec![0; n],
            top: 0,
            runner_up: None,
            forward: true,
            placed: false,
            error: None,
        }
    }

    /// Whether the cursor stands on an entry.
    #[inline]
    pub(crate) fn valid(&self) -> bool {
        self.heads.get(self.top).is_some_and(|head| head.live)
    }

    /// The user key. This and the other accessors of an entry require that the cursor is
    /// [valid](MergeCursor::valid).
    #[inline]
    pub(crate) fn key(&self) -> &[u8] {
        self.sources[self.top].key()
    }

    /// Returns the key that source `rank` was on before its last step forwards, if that key is still in
    /// memory.
    #[inline]
    pub(crate) fn key_before(&self, rank: usize) -> Option<&[u8]> {
        self.sources[rank].key_before()
    }

    /// Whether [`key_before`](MergeCursor::key_before) will return the current key after a step forwards.
    #[inline]
    pub(crate) fn will_have_key(&self) -> bool {
        self.forward && self.sources[self.top].will_have_key()
    }

    /// The head of the key in a forward merge of several sources, if no other key has it.
    #[inline]
    pub(super) fn whole_head(&self) -> Option<KeyHead> {
        // The fast paths leave the stored head behind.
        (self.sources.len() > 1 && KeyHead::is_whole(self.key())).then(|| KeyHead::of(self.key(), true))
    }

    /// Whether [`next`](Self::next) has just reached an entry with this head.
    #[inline]
    pub(super) fn is_at(&self, head: KeyHead) -> bool {
        self.heads[self.top].key.is_before(&head).is_none()
    }

    /// The sources that are runs, newest first.
    fn runs(&mut self) -> impl DoubleEndedIterator<Item = &mut LevelCursor> {
        self.sources.iter_mut().filter_map(|source| match source {
            Source::Level(run) => Some(run),
            Source::Memtable(_) => None,
        })
    }

    /// Does a seek that the program has asked for: [forwards](Self::seek) or [backwards](Self::seek_before).
    #[inline(always)]
    pub(super) fn begin_at(
        &mut self,
        (key, trailer): (&[u8], Trailer),
        forward: bool,
        state: &ReadState,
        bounds: &Bounds,
    ) -> Result<()> {
        let is_sampled = state.runs().len() > 1 && self.prepare_seek(key, state);
        if forward { self.seek(key, trailer) } else { self.seek_before(key, trailer) }?;
        if is_sampled {
            self.runs().for_each(|run| run.note_if_in_vain(bounds));
        }
        Ok(())
    }

    /// Asks the device for the blocks of all runs together, and sets their tolls. Returns whether there are
    /// tolls.
    fn prepare_seek(&mut self, key: &[u8], state: &ReadState) -> bool {
        if state.is_cold(1) {
            // The seek reads the newest run at once.
            self.runs().skip(1).for_each(|run| run.prefetch(key));
        }
        let Some(toll) = state.count_seek() else { return false };
        // No compaction would spare the seek its oldest run.
        self.runs().rev().skip(1).for_each(|run| run.set_toll(toll));
        true
    }

    /// The sequence number and kind.
    #[inline]
    pub(crate) fn trailer(&self) -> Trailer {
        self.sources[self.top].trailer()
    }

    /// The value.
    #[inline(always)]
    pub(crate) fn value(&self) -> &[u8] {
        self.sources[self.top].value()
    }

    /// See [`LevelCursor::decode`].
    #[inline(always)]
    pub(crate) fn decode(&mut self) -> Result<()> {
        self.sources[self.top].decode()
    }

    /// See [`Source::shared_value`].
    #[inline(always)]
    pub(crate) fn shared_value(&self) -> Option<Slice> {
        self.sources[self.top].shared_value()
    }

    /// The index of the source that holds the current entry.
    #[inline]
    pub(crate) fn rank(&self) -> usize {
        self.top
    }

    /// An upper bound of the sequence numbers in the memtable or table that holds the current entry.
    pub(crate) fn max_seqno(&self) -> SeqNo {
        self.sources[self.top].max_seqno()
    }

    /// The file that holds the current entry. `None` for a memtable.
    pub(crate) fn path(&self) -> Option<&Path> {
        self.sources.get(self.top)?.path()
    }

    /// Moves to the first entry.
    pub(crate) fn first(&mut self) -> Result<()> {
        self.place(true, Source::first)
    }

    /// Moves to the last entry.
    pub(crate) fn last(&mut self) -> Result<()> {
        self.place(false, Source::last)
    }

    /// Moves to the first entry at or after `(user_key, trailer)`.
    pub(crate) fn seek(&mut self, user_key: &[u8], trailer: Trailer) -> Result<()> {
        self.announce(user_key, trailer);
        self.place(true, |s| s.seek(user_key, trailer))
    }

    /// Moves to the last entry strictly before `(user_key, trailer)`.
    pub(crate) fn seek_before(&mut self, user_key: &[u8], trailer: Trailer) -> Result<()> {
        self.announce(user_key, trailer);
        self.place(false, |s| s.seek_before(user_key, trailer))
    }

    /// Lets the runs wait for their blocks together, and while the memtables are searched.
    #[inline]
    fn announce(&mut self, user_key: &[u8], trailer: Trailer) {
        if self.sources.len() > 1 {
            self.runs().for_each(|run| run.announce(user_key, trailer));
        }
    }

    /// The merge's only source, if it has just one and that is a sorted run.
    #[inline]
    fn only_run(&mut self) -> Option<&mut LevelCursor> {
        match &mut self.sources[..] {
            [Source::Level(run)] => Some(run),
            _ => None,
        }
    }

    /// The source of the current entry if it is a sorted run among others, and the key of its runner-up.
    /// Before that key, the run can step as if it were alone. `None` if it is unlikely to.
    #[inline]
    fn leading_run(&mut self) -> Option<(&mut LevelCursor, Option<&[u8]>)> {
        let runner_up = if self.sources.len() == 2 { 1 - self.top } else { self.runner_up? };
        match self.sources.get_disjoint_mut([self.top, runner_up]) {
            Ok([Source::Level(run), other]) => Some((run, self.heads[runner_up].live.then(|| other.key()))),
            _ => None,
        }
    }

    /// Tries the fast path [`LevelCursor::next_value`] if the only source is a sorted run. Returns whether
    /// the value is coded, or `None` without moving. The cursor must be valid and go forwards.
    #[inline(always)]
    pub(crate) fn next_in_run(&mut self, snapshot: SeqNo, upper: Option<&[u8]>) -> Option<bool> {
        debug_assert!(self.forward && self.valid());
        let run = self.only_run()?;
        run.next_value(snapshot, [upper]).then(|| run.is_coded())
    }

    /// The same for a run among other sources. Returns whether it has moved. It is a method of its own, so
    /// that the loop of a scan of one run stays short.
    pub(crate) fn next_before_runner_up(&mut self, snapshot: SeqNo, upper: Option<&[u8]>) -> bool {
        self.leading_run().is_some_and(|(run, runner_up)| run.next_value(snapshot, [runner_up, upper]))
    }

    /// Tries the fast path [`LevelCursor::prev_value`] if the only source is a sorted run. Otherwise returns
    /// `false` without moving. The cursor must be valid and go backwards.
    #[inline]
    pub(crate) fn prev_in_run(&mut self, snapshot: SeqNo, lower: Option<&[u8]>) -> bool {
        debug_assert!(!self.forward && self.valid());
        self.only_run().is_some_and(|run| {
            run.prev_value(snapshot, |key| lower.is_none_or(|lower| compare_bytes(key, lower).is_ge()))
        })
    }

    /// The same for a run among other sources.
    pub(crate) fn prev_after_runner_up(&mut self, snapshot: SeqNo, lower: Option<&[u8]>) -> bool {
        self.leading_run().is_some_and(|(run, runner_up)| {
            run.prev_value(snapshot, |key| {
                runner_up.is_none_or(|runner_up| compare_bytes(key, runner_up).is_gt())
                    && lower.is_none_or(|lower| compare_bytes(key, lower).is_ge())
            })
        })
    }

    /// Whether the current entry is known to be the newest of its key. The cursor must be valid and go
    /// backwards.
    #[inline]
    pub(crate) fn is_first_of_key(&self) -> bool {
        let (newer, key) = (&self.sources[..self.top], self.key());
        self.sources[self.top].is_first_of_key()
            && !newer.iter().any(|other| other.valid() && is_same_key(other.key(), key))
    }

    /// Moves to the next entry. From before the first entry it moves to the first entry. After the last entry
    /// it does nothing.
    #[inline]
    pub(crate) fn next(&mut self) -> Result<()> {
        if self.forward && self.valid() {
            let moved = self.sources[self.top].next();
            return self.moved(moved);
        }
        self.enter(true)
    }

    /// Moves to the previous entry. From after the last entry it moves to the last entry. Before the first
    /// entry it does nothing.
    #[inline]
    pub(crate) fn prev(&mut self) -> Result<()> {
        if !self.forward && self.valid() {
            let moved = self.sources[self.top].prev();
            return self.moved(moved);
        }
        self.enter(false)
    }

    /// Moves the current entry's source to its first entry at or after `(user_key, trailer)`. The other
    /// sources stay. The cursor must be going forwards, and `(user_key, trailer)` must lie after the current
    /// entry.
    pub(crate) fn skip_to(&mut self, user_key: &[u8], trailer: Trailer) -> Result<()> {
        debug_assert!(self.forward && self.valid());
        let moved = self.sources[self.top].seek(user_key, trailer);
        self.moved(moved)
    }

    /// Moves the current entry's source to its last entry strictly before `(user_key, trailer)`. The other
    /// sources stay. The cursor must be going backwards, and `(user_key, trailer)` must not lie after the
    /// current entry.
    pub(crate) fn skip_before(&mut self, user_key: &[u8], trailer: Trailer) -> Result<()> {
        debug_assert!(!self.forward && self.valid());
        let moved = self.sources[self.top].seek_before(user_key, trailer);
        self.moved(moved)
    }

    /// Handles a step that changes direction, or that starts without a current entry.
    #[cold]
    fn enter(&mut self, forward: bool) -> Result<()> {
        if let Some(error) = &self.error {
            return Err(error.clone());
        }
        match (self.placed, forward) {
            (false, true) => self.first(),
            (false, false) => self.last(),
            (true, _) if self.forward == forward => Ok(()),
            (true, true) => self.place(true, Source::next),
            (true, false) => self.place(false, Source::prev),
        }
    }

    /// Moves every source with `how` and rebuilds the tree.
    fn place(&mut self, forward: bool, mut how: impl FnMut(&mut Source) -> Result<()>) -> Result<()> {
        self.error = None;
        (self.placed, self.runner_up) = (true, None);
        self.forward = forward;
        for i in 0..self.sources.len() {
            if let Err(error) = how(&mut self.sources[i]) {
                return self.fail(error);
            }
            self.look(i);
        }
        self.build();
        Ok(())
    }

    /// Updates the tree after the source of the top entry has moved.
    #[inline]
    fn moved(&mut self, moved: Result<()>) -> Result<()> {
        if let Err(error) = moved {
            return self.fail(error);
        }
        if self.sources.len() == 1 {
            // The head is not used with a single source.
            self.heads[0].live = self.sources[0].valid();
            return Ok(());
        }
        self.look(self.top);
        match self.sources.len() {
            2 => self.top = usize::from(self.before(1, 0)),
            _ => self.replay(),
        }
        Ok(())
    }

    /// Invalidates the cursor. Every step returns `error` until the cursor is positioned again.
    #[cold]
    fn fail(&mut self, error: Error) -> Result<()> {
        self.heads.fill(SourceHead::NONE);
        // Their seeks may have been announced, and will not come.
        self.runs().for_each(LevelCursor::close);
        self.error = Some(error.clone());
        Err(error)
    }

    #[inline(always)]
    fn look(&mut self, i: usize) {
        let source = &self.sources[i];
        self.heads[i] = if source.valid() {
            let (key, trailer) = (source.key(), source.trailer());
            SourceHead {
                key: KeyHead::of(key, self.forward),
                trailer,
                live: true,
                is_whole: KeyHead::is_whole(key),
            }
        } else {
            SourceHead::NONE
        };
    }

    /// Whether the entry of source `a` comes before that of `b` in the cursor's direction.
    #[inline(always)]
    fn before(&self, a: usize, b: usize) -> bool {
        let (x, y) = (&self.heads[a], &self.heads[b]);
        match x.key.is_before(&y.key) {
            Some(is_before) => is_before,
            None if x.is_whole && x.trailer != y.trailer => (x.trailer > y.trailer) == self.forward,
            None => x.live && self.before_in_full(a, b),
        }
    }

    #[inline(never)]
    fn before_in_full(&self, a: usize, b: usize) -> bool {
        let (x, y) = (&self.sources[a], &self.sources[b]);
        let order = x.key().cmp(y.key()).then(y.trailer().cmp(&x.trailer()));
        order.then(a.cmp(&b)).is_lt() == self.forward
    }

    fn build(&mut self) {
        let n = self.sources.len();
        if n <= 2 {
            self.top = usize::from(n == 2 && self.before(1, 0));
            return;
        }
        // At first `losers` holds winners: from the leaves upwards, each node stores the winner of its
        // children. The second pass replaces each winner by the loser.
        let winner = |me: &MergeCursor, node: usize| if node >= n { node - n } else { me.losers[node] };
        for node in (1..n).rev() {
            let (a, b) = (winner(self, 2 * node), winner(self, 2 * node + 1));
            self.losers[node] = if self.before(b, a) { b } else { a };
        }
        self.top = self.losers[1];
        for node in 1..n {
            let (a, b) = (winner(self, 2 * node), winner(self, 2 * node + 1));
            self.losers[node] = if self.losers[node] == a { b } else { a };
        }
    }

    fn replay(&mut self) {
        let mut winner = self.top;
        let mut node = (self.sources.len() + winner) / 2;
        while node > 0 {
            let other = self.losers[node];
            (winner, self.losers[node]) =
                select_unpredictable(self.before(other, winner), (other, winner), (winner, other));
            node /= 2;
        }
        self.runner_up =
            (self.top == winner).then(|| self.runner_up.unwrap_or_else(|| self.find_runner_up()));
        self.top = winner;
    }

    /// The best of the sources that have lost to `top`.
    fn find_runner_up(&self) -> usize {
        let path = std::iter::successors(Some((self.sources.len() + self.top) / 2), |&node| {
            (node > 1).then_some(node / 2)
        });
        path.map(|node| self.losers[node]).reduce(|a, b| if self.before(b, a) { b } else { a }).unwrap_or(0)
    }
}
