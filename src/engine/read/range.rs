//! [`Range`]: an iterator over keys and values from both ends.
//!
//! Each end has its own cursor, which is made when that end is first read. An end reads its pairs in batches, so that the keys of
//! a batch share one allocation. The first batches are small. The iteration stops when one end reaches or passes the key that the
//! other end returned last.

use super::bounds::Bounds;
use super::cursor::Cursor;
use super::options::ReadOptions;
use super::point::ReadPoint;
use super::read_state::ReadState;
use crate::error::{Error, Result};
use esker_table::Slice;
use std::collections::VecDeque;
use std::iter::FusedIterator;
use std::sync::Arc;

/// The largest number of pairs in a batch.
const BATCH_MOST: usize = 32;

/// A batch ends when its keys and values have this many bytes together.
const BATCH_BYTES: usize = 16 << 10;

/// Keys and values in order, as they were when the range was made.
///
/// If a table cannot be read, the range returns the error once, and nothing after it from either end. So an
/// error never looks like the end of the range. `Iterator::count` counts that error like a pair; `try_fold` returns it.
///
/// ```
/// # let dir = tempfile::tempdir()?;
/// # let db = esker::Db::open(dir.path())?;
/// for i in 0..10u8 {
///     db.put([i], "")?;
/// }
/// let mut range = db.range([2]..=[7]);
/// assert_eq!(range.next().unwrap()?.0[0], 2);
/// assert_eq!(range.next_back().unwrap()?.0[0], 7);
/// assert_eq!(range.count(), 4);
/// # Ok::<(), Box<dyn std::error::Error>>(())
/// ```
pub struct Range {
    state: Arc<ReadState>,
    point: ReadPoint,
    bounds: Bounds,
    options: ReadOptions,
    front: RangeEnd,
    back: RangeEnd,
    done: bool,
    /// An error that occurred before the range was made. It is the first item.
    failed: Option<Error>,
}

/// One end of a range.
#[derive(Default)]
struct RangeEnd {
    cursor: Option<Box<Cursor>>,
    /// Pairs that were read and not returned yet, in this end's direction.
    ready: VecDeque<(Slice, Slice)>,
    /// What follows the pairs in `ready`: the end of the range, or an error. `None` if that is not known yet.
    then: Option<Result<()>>,
    batch: usize,
    /// The key that this end returned last.
    given: Option<Slice>,
    /// The concatenated keys of the batch that is being read. `ends` holds the end offset of each key.
    keys: Vec<u8>,
    ends: Vec<usize>,
}

impl RangeEnd {
    /// Reads the next batch. `step` moves the cursor.
    fn draw(&mut self, mut step: impl FnMut(&mut Cursor) -> Result<bool>) {
        let Some(cursor) = &mut self.cursor else { return };
        self.batch = (self.batch * 2).clamp(1, BATCH_MOST);
        self.keys.clear();
        self.ends.clear();
        let mut bytes = 0;
        while self.ends.len() < self.batch && bytes < BATCH_BYTES {
            let stepped = step(cursor);
            if !matches!(stepped, Ok(true)) {
                self.then = Some(stepped.map(drop));
                break;
            }
            self.keys.extend_from_slice(cursor.key());
            self.ends.push(self.keys.len());
            let value = cursor.value_slice();
            bytes += cursor.key().len() + value.len();
            self.ready.push_back((Slice::new(), value));
        }
        let keys = Slice::copy_from(&self.keys);
        let mut start = 0;
        for (pair, &end) in self.ready.iter_mut().zip(&self.ends) {
            pair.0 = keys.slice(start..end);
            start = end;
        }
    }
}

impl Range {
    /// Creates a range over the keys of `state` that lie within `bounds` and exist at `point`. See [`Cursor::at`]
    /// for the arguments.
    pub(crate) fn new(
        state: Arc<ReadState>,
        point: ReadPoint,
        bounds: Bounds,
        options: &ReadOptions,
    ) -> Range {
        Range {
            state,
            point,
            bounds,
            options: options.clone(),
            front: RangeEnd::default(),
            back: RangeEnd::default(),
            done: false,
            failed: None,
        }
    }

    /// Leaves out `key` and all keys before it. For pagination, pass the last key of a page to get the next page. The range seeks
    /// to that key, so later pages are no slower than earlier ones.
    ///
    /// ```
    /// # let dir = tempfile::tempdir()?;
    /// # let db = esker::Db::open(dir.path())?;
    /// for key in ["user/ada", "user/alan", "user/grace", "venue/1"] {
    ///     db.put(key, "")?;
    /// }
    /// let page = db.prefix("user/").take(2).collect::<Result<Vec<_>, _>>()?;
    /// let next = db.prefix("user/").after(&page[1].0).take(2).collect::<Result<Vec<_>, _>>()?;
    /// assert!(next.len() == 1 && next[0].0 == "user/grace");
    /// let previous = db.prefix("user/").before("user/grace").rev().take(2);
    /// assert_eq!(previous.count(), 2);
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    #[must_use]
    pub fn after(self, key: impl AsRef<[u8]>) -> Range {
        self.narrowed(|bounds| bounds.after(key.as_ref()))
    }

    /// Leaves out `key` and all keys after it. For paging backwards; see [`after`](Range::after).
    #[must_use]
    pub fn before(self, key: impl AsRef<[u8]>) -> Range {
        self.narrowed(|bounds| bounds.before(key.as_ref()))
    }

    /// Applies `narrow` to the bounds, and also excludes the keys that the range has already returned.
    fn narrowed(mut self, narrow: impl FnOnce(Bounds) -> Bounds) -> Range {
        self.bounds = narrow(self.bounds);
        if let Some(given) = std::mem::take(&mut self.front).given {
            self.bounds = self.bounds.after(&given);
        }
        if let Some(given) = std::mem::take(&mut self.back).given {
            self.bounds = self.bounds.before(&given);
        }
        self
    }

    /// Makes the range return `error` as its only item.
    pub(crate) fn failing(mut self, error: Error) -> Range {
        self.failed = Some(error);
        self
    }

    /// Reads the next batch for the front or the back of the range, if the buffer of that end is empty.
    fn fill(&mut self, front: bool) {
        let end = if front { &mut self.front } else { &mut self.back };
        if !end.ready.is_empty() || end.then.is_some() {
            return;
        }
        if end.cursor.is_none() {
            if let Err(error) = self.state.origin().check() {
                end.then = Some(Err(error));
                return;
            }
            let mut cursor = Cursor::at(self.state.clone(), self.point, self.bounds.clone(), &self.options);
            if !front {
                cursor.share_values();
            }
            end.cursor = Some(Box::new(cursor));
            // Room for a short range, which would otherwise grow each buffer several times.
            (end.ready, end.ends, end.keys) =
                (VecDeque::with_capacity(8), Vec::with_capacity(8), Vec::with_capacity(512));
        }
        if front { end.draw(Cursor::next) } else { end.draw(Cursor::prev) }
    }

    fn give(&mut self, front: bool) -> Option<Result<(Slice, Slice)>> {
        if self.done {
            return None;
        }
        if let Some(error) = self.failed.take() {
            return self.finish(Some(error));
        }
        self.fill(front);
        let (end, other) = if front { (&mut self.front, &self.back) } else { (&mut self.back, &self.front) };
        let Some(pair) = end.ready.pop_front() else {
            let error = end.then.take().and_then(Result::err);
            return self.finish(error);
        };
        let met =
            other.given.as_ref().is_some_and(|given| if front { pair.0 >= *given } else { pair.0 <= *given });
        if met {
            return self.finish(None);
        }
        end.given = Some(pair.0.clone());
        Some(Ok(pair))
    }

    /// Ends the range for both ends. Returns `error` as the last item, if there is one.
    fn finish(&mut self, error: Option<Error>) -> Option<Result<(Slice, Slice)>> {
        self.done = true;
        self.front = RangeEnd::default();
        self.back = RangeEnd::default();
        error.map(Err)
    }
}

impl Iterator for Range {
    type Item = Result<(Slice, Slice)>;

    fn next(&mut self) -> Option<Self::Item> {
        self.give(true)
    }
}

impl DoubleEndedIterator for Range {
    fn next_back(&mut self) -> Option<Self::Item> {
        self.give(false)
    }
}

impl FusedIterator for Range {}

impl std::fmt::Debug for Range {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Range")
            .field("bounds", &self.bounds)
            .field("done", &self.done)
            .finish_non_exhaustive()
    }
}
