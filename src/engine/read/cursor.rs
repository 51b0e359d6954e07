//! [`Cursor`]: the public cursor.

use super::bounds::Bounds;
use super::get::Value;
use super::options::ReadOptions;
use super::point::ReadPoint;
use super::position::Position;
use super::read_state::ReadState;
use super::visible::VisibleCursor;
use crate::error::Result;
use esker_table::Slice;
use std::sync::Arc;

/// A position among the keys of a keyspace, as they were when the cursor was made.
///
/// Every move returns whether the cursor then stands on an entry. [`key`](Cursor::key) and
/// [`value`](Cursor::value) borrow from the cursor until the next move. A new cursor has no position: `next`
/// goes to the first key and `prev` to the last. Once the cursor has passed the last key, `prev` returns to
/// that key. Once it has passed the first key, `next` returns to that key. If a move fails, all further steps
/// return the same error until one of the `seek` methods positions the cursor again. So an error never looks
/// like the end.
///
/// This includes expiry: the cursor shows the entries that had not [expired](crate::Keyspace::put_expiring)
/// when it was made.
///
/// The cursor keeps alive what it reads: memtables, and tables that have since become obsolete.
///
/// ```
/// # let dir = tempfile::tempdir()?;
/// # let db = esker::Db::open(dir.path())?;
/// for key in ["a", "b", "c"] {
///     db.put(key, key.to_uppercase())?;
/// }
/// let mut cursor = db.cursor()?;
/// assert!(cursor.seek("b")?);
/// assert_eq!((cursor.key(), cursor.value()), (&b"b"[..], &b"B"[..]));
/// assert!(cursor.prev()? && cursor.key() == b"a");
/// assert!(cursor.next()? && cursor.next()? && !cursor.next()?);
/// # Ok::<(), Box<dyn std::error::Error>>(())
/// ```
///
/// `P` says what the cursor moves over. In a [transaction](crate::scope::TransactionCursor), that includes
/// the transaction's own writes.
pub struct Cursor<P = Stored>(pub(crate) P);

/// The position of a [`Cursor`] among what is stored.
pub struct Stored {
    visible: VisibleCursor,
}

impl Cursor {
    /// Creates a cursor over the keys of `state` that lie within `bounds` and exist at `point`. It has no
    /// position yet.
    ///
    /// The caller must pin the state *before* it takes the point, unless the point is a snapshot's. No data
    /// is read yet, so this cannot fail.
    pub(crate) fn at(
        state: Arc<ReadState>,
        point: ReadPoint,
        bounds: Bounds,
        options: &ReadOptions,
    ) -> Cursor {
        Cursor(Stored { visible: state.visible(point, options.snapshot.clone(), bounds, &options.tables) })
    }

    /// What [`at`](Cursor::at) has got, besides the bounds.
    pub(crate) fn parts(&self) -> (Arc<ReadState>, ReadPoint, ReadOptions) {
        let (point, options) = self.0.visible.view();
        (self.0.visible.state().clone(), point, options)
    }

    /// The current value with its expiry.
    pub(crate) fn expiring_value(&self) -> Value {
        Value {
            bytes: self.value_slice(),
            validity: self.0.visible.validity(),
            seqno: self.0.visible.seqno(),
        }
    }

    /// Tells the cursor that the caller will read values with `shared_value`, so that the cursor need not
    /// copy them.
    pub(super) fn share_values(&mut self) {
        self.0.visible.share_values();
    }

    /// The current value as a slice, if that needs no copy.
    #[inline]
    pub(super) fn shared_value(&self) -> Option<Slice> {
        self.0.visible.shared_value()
    }

    /// Tells the cursor that the caller will read no more values.
    pub(crate) fn skip_values(&mut self) {
        self.0.visible.skip_values();
    }

    /// The time that is stored with the current entry, in milliseconds since 1970.
    pub(crate) fn own_expiry(&self) -> Option<u64> {
        self.0.visible.validity().expires_at()
    }
}

impl<P: Position> Cursor<P> {
    /// Goes to the first key.
    ///
    /// # Errors
    /// `Corruption`, `MissingFile` or `Io` if a table cannot be read. `Unsupported` if a table or an entry
    /// needs a newer version of Esker or a feature that is not built in. `Closed` if a table was removed
    /// after the store was closed.
    pub fn seek_first(&mut self) -> Result<bool> {
        self.0.seek_first()
    }

    /// Goes to the last key.
    ///
    /// # Errors
    /// As [`seek_first`](Cursor::seek_first).
    pub fn seek_last(&mut self) -> Result<bool> {
        self.0.seek_last()
    }

    /// Goes to the first key at or after `key`.
    ///
    /// # Errors
    /// As [`seek_first`](Cursor::seek_first).
    pub fn seek(&mut self, key: impl AsRef<[u8]>) -> Result<bool> {
        self.0.seek(key.as_ref())
    }

    /// Goes to the last key at or before `key`.
    ///
    /// # Errors
    /// As [`seek_first`](Cursor::seek_first).
    pub fn seek_for_prev(&mut self, key: impl AsRef<[u8]>) -> Result<bool> {
        self.0.seek_for_prev(key.as_ref())
    }

    /// Goes to the next key.
    ///
    /// # Errors
    /// As [`seek_first`](Cursor::seek_first).
    // This cannot be `Iterator::next`: the entry borrows from the cursor, and the step can fail.
    #[allow(clippy::should_implement_trait)]
    #[inline]
    pub fn next(&mut self) -> Result<bool> {
        self.0.next()
    }

    /// Goes to the previous key.
    ///
    /// # Errors
    /// As [`seek_first`](Cursor::seek_first).
    #[inline]
    pub fn prev(&mut self) -> Result<bool> {
        self.0.prev()
    }

    /// Whether the cursor stands on an entry.
    #[inline]
    pub fn valid(&self) -> bool {
        self.0.valid()
    }

    /// The current key. Empty if the cursor stands on no entry.
    #[inline]
    pub fn key(&self) -> &[u8] {
        self.0.key()
    }

    /// The current value. Empty if the cursor stands on no entry.
    #[inline]
    pub fn value(&self) -> &[u8] {
        self.0.value()
    }

    /// The value as a [`Slice`] that outlives the next move.
    pub fn value_slice(&self) -> Slice {
        self.0.value_slice()
    }

    /// When the current entry [expires](crate::Keyspace::get_expiring). `None` if it does not, or if the
    /// cursor stands on no entry.
    pub fn expires_at(&self) -> Option<std::time::SystemTime> {
        self.0.expires_at()
    }
}

impl Position for Stored {
    #[inline]
    fn seek_first(&mut self) -> Result<bool> {
        self.visible.seek_first()
    }

    #[inline]
    fn seek_last(&mut self) -> Result<bool> {
        self.visible.seek_last()
    }

    #[inline]
    fn seek(&mut self, key: &[u8]) -> Result<bool> {
        self.visible.seek(key)
    }

    #[inline]
    fn seek_for_prev(&mut self, key: &[u8]) -> Result<bool> {
        self.visible.seek_for_prev(key)
    }

    #[inline]
    fn next(&mut self) -> Result<bool> {
        self.visible.next()
    }

    #[inline]
    fn prev(&mut self) -> Result<bool> {
        self.visible.prev()
    }

    #[inline]
    fn valid(&self) -> bool {
        self.visible.valid()
    }

    #[inline]
    fn key(&self) -> &[u8] {
        self.visible.key()
    }

    #[inline]
    fn value(&self) -> &[u8] {
        self.visible.value()
    }

    fn value_slice(&self) -> Slice {
        self.visible.shared_value().unwrap_or_else(|| Slice::copy_from(self.value()))
    }

    fn expires_at(&self) -> Option<std::time::SystemTime> {
        if !self.valid() {
            return None;
        }
        let state = self.visible.state();
        let own = self.visible.validity().expires_at();
        // A forked child must not wait for the lock of the TTL buckets.
        let millis =
            if state.origin().is_inherited() { own } else { state.expiry_of(self.visible.seqno(), own) };
        millis.map(crate::expiry::system_time)
    }
}

impl<P: Position> std::fmt::Debug for Cursor<P> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Cursor")
            .field("valid", &self.valid())
            .field("key", &Slice::copy_from(self.key()))
            .finish_non_exhaustive()
    }
}
