//! [`Range`]: an iterator over keys and values from both ends. [`Keys`] leaves the values out.
//!
//! Each end has its own cursor, which is made when that end is first read. It stands on the key that this end
//! returned last. The iteration stops when one end reaches or passes the key of the other.

use super::bounds::Bounds;
use super::cursor::Cursor;
use super::options::ReadOptions;
use super::point::ReadPoint;
use super::read_state::ReadState;
use crate::error::{Error, Result};
use esker_table::Slice;
use esker_table::slice::Copier;
use std::iter::FusedIterator;
use std::sync::Arc;

/// Keys and values in order, as they were when the range was made.
///
/// If a table cannot be read, the range returns the error once, and nothing after it from either end. So an
/// error never looks like the end of the range. `Iterator::count` counts that error like a pair; `try_fold`
/// returns it.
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
    front: Option<Box<Cursor>>,
    back: Option<Box<Cursor>>,
    /// Makes the keys, and the values that lie in a buffer of their cursor.
    copier: Copier,
    has_values: bool,
    done: bool,
    /// An error that occurred before the range was made. It is the first item.
    failed: Option<Error>,
}

impl Range {
    /// Creates a range over the keys of `state` that lie within `bounds` and exist at `point`. See
    /// [`Cursor::at`] for the arguments.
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
            front: None,
            back: None,
            copier: Copier::default(),
            has_values: true,
            done: false,
            failed: None,
        }
    }

    /// Leaves out `key` and all keys before it. For pagination, pass the last key of a page to get the next
    /// page. The range seeks to that key, so later pages are no slower than earlier ones.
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

    /// Only the keys, from both ends. No value is read from a value table or computed from operands.
    ///
    /// ```
    /// # let db = esker::Db::in_memory()?;
    /// db.put("photo/1", vec![0; 1 << 20])?;
    /// let keys = db.prefix("photo/").keys().collect::<Result<Vec<_>, _>>()?;
    /// assert_eq!(keys, ["photo/1"]);
    /// # Ok::<(), esker::Error>(())
    /// ```
    pub fn keys(mut self) -> Keys {
        self.has_values = false;
        self.front.iter_mut().chain(&mut self.back).for_each(|cursor| cursor.skip_values());
        Keys(self)
    }

    /// Applies `narrow` to the bounds, and also excludes the keys that the range has already returned.
    fn narrowed(mut self, narrow: impl FnOnce(Bounds) -> Bounds) -> Range {
        self.bounds = narrow(self.bounds);
        if let Some(front) = self.front.take() {
            self.bounds = self.bounds.after(front.key());
        }
        if let Some(back) = self.back.take() {
            self.bounds = self.bounds.before(back.key());
        }
        self
    }

    /// Makes the range return `error` as its only item.
    pub(crate) fn failing(mut self, error: Error) -> Range {
        self.failed = Some(error);
        self
    }

    /// Moves one end on. Returns `false` at the end of the range.
    #[inline(always)]
    fn step(&mut self, front: bool) -> Result<bool> {
        if (if front { &self.front } else { &self.back }).is_none() {
            self.begin(front)?;
        }
        let (end, other) = if front { (&mut self.front, &self.back) } else { (&mut self.back, &self.front) };
        let Some(cursor) = end else { return Ok(false) };
        let is_valid = if front { cursor.next() } else { cursor.prev() }?;
        let has_met =
            |other: &Cursor| if front { cursor.key() >= other.key() } else { cursor.key() <= other.key() };
        Ok(is_valid && !other.as_deref().is_some_and(has_met))
    }

    /// Moves one end on, and returns its cursor. Items are made by inlined code, because copying them from
    /// frame to frame would take longer than making them.
    #[inline(always)]
    fn advance(&mut self, front: bool) -> Option<Result<(&Cursor, &mut Copier)>> {
        match self.step(front) {
            Ok(true) => {
                Some(Ok((if front { &self.front } else { &self.back }.as_deref()?, &mut self.copier)))
            }
            stepped => {
                self.finish();
                stepped.err().map(Err)
            }
        }
    }

    #[inline(always)]
    fn next_pair(&mut self, front: bool) -> Option<Result<(Slice, Slice)>> {
        Some(self.advance(front)?.map(|(cursor, copier)| {
            let key = copier.copy(cursor.key());
            (key, cursor.shared_value().unwrap_or_else(|| copier.copy(cursor.value())))
        }))
    }

    #[inline(always)]
    fn next_key(&mut self, front: bool) -> Option<Result<Slice>> {
        Some(self.advance(front)?.map(|(cursor, copier)| copier.copy(cursor.key())))
    }

    /// Makes the cursor of one end, unless the range is done.
    fn begin(&mut self, front: bool) -> Result<()> {
        if self.done {
            return Ok(());
        }
        self.failed.take().map_or(self.state.origin().check(), Err)?;
        let mut cursor =
            Box::new(Cursor::at(self.state.clone(), self.point, self.bounds.clone(), &self.options));
        if !self.has_values {
            cursor.skip_values();
        }
        if front {
            self.front = Some(cursor);
        } else {
            cursor.share_values();
            self.back = Some(cursor);
        }
        Ok(())
    }

    /// Ends the range for both ends.
    #[inline(never)]
    fn finish(&mut self) {
        (self.done, self.front, self.back) = (true, None, None);
    }
}

impl Iterator for Range {
    type Item = Result<(Slice, Slice)>;

    #[inline]
    fn next(&mut self) -> Option<Self::Item> {
        self.next_pair(true)
    }
}

impl DoubleEndedIterator for Range {
    #[inline]
    fn next_back(&mut self) -> Option<Self::Item> {
        self.next_pair(false)
    }
}

impl FusedIterator for Range {}

/// The keys of a [`Range`], from both ends. See [`Range::keys`].
#[derive(Debug)]
pub struct Keys(Range);

impl Iterator for Keys {
    type Item = Result<Slice>;

    #[inline]
    fn next(&mut self) -> Option<Self::Item> {
        self.0.next_key(true)
    }
}

impl DoubleEndedIterator for Keys {
    #[inline]
    fn next_back(&mut self) -> Option<Self::Item> {
        self.0.next_key(false)
    }
}

impl FusedIterator for Keys {}

impl std::fmt::Debug for Range {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Range")
            .field("bounds", &self.bounds)
            .field("done", &self.done)
            .finish_non_exhaustive()
    }
}
