//! [`Readable`]: the reads of every scope.

use super::pages::Pages;
use super::scoped::{Scoped, Sealed};
use crate::api::{Db, Keyspace, Snapshot};
use crate::error::Result;
use crate::read::{Bounds, Cursor, KeyRange, Keys, Position, Range, ReadOptions, Stored};
use crate::transaction::{InTransaction, Transaction, TransactionRange};
use crate::write::WriteOptions;
use esker_table::Slice;
use std::iter::Map;
use std::time::SystemTime;

/// The reads of a keyspace, a snapshot and a transaction. [Scopes](crate::scope) has an example.
///
/// # Errors
/// All methods have those of [`Keyspace::get`], and `Invalid` if the keyspace and its scope belong to
/// different stores.
#[allow(clippy::missing_errors_doc)]
pub trait Readable: Sealed {
    /// [`Range`], or [`TransactionRange`].
    type Range<'a>: Pages
    where
        Self: 'a;

    /// [`Keys`], or the keys of a [`TransactionRange`].
    // Not `impl Trait`: with this trait in scope, `db.keys()` resolves here, and must still return a `Keys`
    // that borrows nothing.
    type Keys<'a>: DoubleEndedIterator<Item = Result<Slice>>
    where
        Self: 'a;

    /// What its [`Cursor`] moves over.
    type Position<'a>: Position
    where
        Self: 'a;

    /// The value of a key.
    fn get(&self, key: impl AsRef<[u8]>) -> Result<Option<Slice>>;

    /// The value of a key, and the time at which it expires.
    fn get_expiring(&self, key: impl AsRef<[u8]>) -> Result<Option<(Slice, Option<SystemTime>)>>;

    /// The values of several keys, in the order of the keys, all from the same moment.
    fn multi_get<K: AsRef<[u8]>>(&self, keys: impl IntoIterator<Item = K>) -> Vec<Result<Option<Slice>>>;

    /// Whether the key has a value. Outside of a transaction, this reads no long value and applies no
    /// operand.
    fn contains_key(&self, key: impl AsRef<[u8]>) -> Result<bool> {
        Ok(self.get(key)?.is_some())
    }

    /// The pairs of a range of keys, from both ends. `..` gives all pairs.
    fn range(&self, range: impl KeyRange) -> Self::Range<'_>;

    /// The pairs whose keys begin with `prefix`, from both ends.
    fn prefix(&self, prefix: impl AsRef<[u8]>) -> Self::Range<'_> {
        self.range(Bounds::prefix(prefix.as_ref()))
    }

    /// All pairs, from both ends.
    fn iter(&self) -> Self::Range<'_> {
        self.range(..)
    }

    /// All keys, from both ends. Outside of a transaction, this reads no long value.
    fn keys(&self) -> Self::Keys<'_>;

    /// The first key and its value.
    fn first(&self) -> Result<Option<(Slice, Slice)>> {
        self.range(..).next().transpose()
    }

    /// The last key and its value.
    fn last(&self) -> Result<Option<(Slice, Slice)>> {
        self.range(..).next_back().transpose()
    }

    /// A cursor over all pairs. It has no position yet.
    fn cursor(&self) -> Result<Cursor<Self::Position<'_>>>;

    /// The exact number of keys. A table that overlaps nothing, and has no deletes and nothing that expires,
    /// knows its number. All other keys are scanned. So this is quick after a [compaction](Keyspace::compact)
    /// or writes in ascending order, and otherwise takes as long as a scan. In a transaction, it reads the
    /// whole keyspace.
    ///
    /// ```
    /// use esker::{Db, Readable};
    /// let db = Db::in_memory()?;
    /// db.put("a", "1")?;
    /// db.put("a", "2")?;
    /// assert_eq!((db.len()?, db.approximate_len()?), (1, 2));
    /// # Ok::<(), esker::Error>(())
    /// ```
    fn len(&self) -> Result<u64>;

    /// Whether there is no key.
    fn is_empty(&self) -> Result<bool> {
        Ok(self.range(..).keys().next().transpose()?.is_none())
    }

    /// Estimates the number of keys that the keyspace has now, in any scope.
    ///
    /// It takes each write for a new key. So it is too high by the overwritten, expired and range-deleted
    /// entries that no compaction has removed yet. Up to one delete for 16 writes, it takes each delete for
    /// the end of a key, reads no file, and takes microseconds. Beyond that, it looks up at most 512 deletes
    /// to learn which share of them has ended a key. That takes milliseconds.
    fn approximate_len(&self) -> Result<u64> {
        Ok(self.target().newest()?.read_state().approximate_len())
    }
}

/// Implements the reads of what is stored, with these options.
macro_rules! stored_reads {
    ($($scope:ty => |$this:pat_param| $options:expr;)*) => {$(
        impl Readable for $scope {
            type Range<'a> = Range where Self: 'a;
            type Keys<'a> = Keys where Self: 'a;
            type Position<'a> = Stored where Self: 'a;

            #[inline]
            fn get(&self, key: impl AsRef<[u8]>) -> Result<Option<Slice>> {
                let $this = self;
                self.target().get_with(key, $options)
            }

            fn get_expiring(&self, key: impl AsRef<[u8]>) -> Result<Option<(Slice, Option<SystemTime>)>> {
                let $this = self;
                self.target().get_expiring_with(key, $options)
            }

            fn multi_get<K: AsRef<[u8]>>(&self, keys: impl IntoIterator<Item = K>) -> Vec<Result<Option<Slice>>> {
                let $this = self;
                self.target().multi_get_with(keys, $options)
            }

            fn contains_key(&self, key: impl AsRef<[u8]>) -> Result<bool> {
                let $this = self;
                self.target().has(key.as_ref(), $options)
            }

            fn range(&self, range: impl KeyRange) -> Range {
                let $this = self;
                self.target().range_within(range.bounds(), $options)
            }

            fn keys(&self) -> Keys {
                Readable::range(self, ..).keys()
            }

            fn cursor(&self) -> Result<Cursor> {
                let $this = self;
                self.target().cursor_within(.., $options)
            }

            fn len(&self) -> Result<u64> {
                let $this = self;
                self.target().count($options)
            }
        }
    )*};
}

stored_reads! {
    Keyspace => |_| &ReadOptions::default();
    Db => |_| &ReadOptions::default();
    Snapshot => |snapshot| snapshot.options();
    Scoped<'_, WriteOptions> => |_| &ReadOptions::default();
    Scoped<'_, ReadOptions> => |scoped| &scoped.scope;
    Scoped<'_, &ReadOptions> => |scoped| scoped.scope;
}

type KeyOfPair = fn(Result<(Slice, Slice)>) -> Result<Slice>;

/// Implements the reads of a transaction. Its ranges borrow it for `$borrowed`, where `'a` is the borrow of
/// the scope.
macro_rules! transaction_reads {
    ($([$($t:lifetime)?] $scope:ty, $a:lifetime, $borrowed:lifetime => |$this:ident| $tx:expr;)*) => {$(
        impl<$($t)?> Readable for $scope {
            type Range<$a> = TransactionRange<$borrowed> where Self: $a;
            type Keys<$a> = Map<TransactionRange<$borrowed>, KeyOfPair> where Self: $a;
            type Position<$a> = InTransaction<$borrowed> where Self: $a;

            fn get(&self, key: impl AsRef<[u8]>) -> Result<Option<Slice>> {
                let $this = self;
                $tx.get_in(self.target(), key)
            }

            fn get_expiring(&self, key: impl AsRef<[u8]>) -> Result<Option<(Slice, Option<SystemTime>)>> {
                let $this = self;
                $tx.get_expiring_in(self.target(), key)
            }

            fn multi_get<K: AsRef<[u8]>>(&self, keys: impl IntoIterator<Item = K>) -> Vec<Result<Option<Slice>>> {
                keys.into_iter().map(|key| Readable::get(self, key)).collect()
            }

            fn range(&self, range: impl KeyRange) -> Self::Range<'_> {
                let $this = self;
                $tx.range_in(self.target(), range)
            }

            fn keys(&self) -> Self::Keys<'_> {
                let key_of: KeyOfPair = |pair| Ok(pair?.0);
                Readable::range(self, ..).map(key_of)
            }

            fn cursor(&self) -> Result<Cursor<Self::Position<'_>>> {
                let $this = self;
                InTransaction::cursor($tx, self.target())
            }

            fn len(&self) -> Result<u64> {
                let $this = self;
                $tx.count(self.target())
            }
        }
    )*};
}

transaction_reads! {
    [] Transaction, 'a, 'a => |tx| tx;
    ['t] Scoped<'_, &'t Transaction>, 'a, 't => |scoped| scoped.scope;
}
