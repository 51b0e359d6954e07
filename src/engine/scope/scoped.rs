//! [`Scoped`]: a keyspace within a snapshot, a transaction or a batch, or with options.

use crate::api::{Db, Fetch, Keyspace, Snapshot};
use crate::batch::WriteBatch;
use crate::read::ReadOptions;
use crate::transaction::Transaction;
use crate::write::WriteOptions;
use std::cell::RefCell;

/// Keeps other crates from implementing a trait, so that the trait can grow.
pub trait Sealed {
    /// The keyspace that the methods use.
    #[doc(hidden)]
    fn target(&self) -> &Keyspace;
}

/// A keyspace within the [scope](crate::scope) `S`. It costs nothing to make one.
#[derive(Clone, Copy, Debug)]
#[must_use = "it does nothing until you read or write"]
pub struct Scoped<'k, S> {
    pub(super) keyspace: &'k Keyspace,
    pub(super) scope: S,
}

/// The scope of a [`WriteBatch`].
#[derive(Debug)]
pub struct Batched<'b>(pub(super) RefCell<&'b mut WriteBatch>);

/// [`ReadOptions`], a reference to them, or [`WriteOptions`].
pub trait Options {}

impl Options for ReadOptions {}

impl Options for &ReadOptions {}

impl Options for WriteOptions {}

/// What can be put into a scope: a [`Keyspace`], a [`Typed`](crate::Typed) one, or a [`Db`] for its default
/// keyspace.
pub trait AnyKeyspace: Sealed {
    /// `S` itself for bytes, or `S` with the types of the keyspace.
    type In<S>;

    #[doc(hidden)]
    fn retype<S>(scoped: S) -> Self::In<S>;

    #[doc(hidden)]
    fn within<S>(&self, scope: S) -> Self::In<Scoped<'_, S>> {
        Self::retype(Scoped { keyspace: self.target(), scope })
    }
}

impl AnyKeyspace for Keyspace {
    type In<S> = S;

    fn retype<S>(scoped: S) -> S {
        scoped
    }
}

impl AnyKeyspace for Db {
    type In<S> = S;

    fn retype<S>(scoped: S) -> S {
        scoped
    }
}

impl<K: AnyKeyspace> AnyKeyspace for &K {
    type In<S> = K::In<S>;

    fn retype<S>(scoped: S) -> K::In<S> {
        K::retype(scoped)
    }
}

macro_rules! targets {
    ($($handle:ty => |$this:ident| $keyspace:expr;)*) => {$(
        impl Sealed for $handle {
            fn target(&self) -> &Keyspace {
                let $this = self;
                $keyspace
            }
        }
    )*};
}

targets! {
    Keyspace => |keyspace| keyspace;
    Db => |db| &db.default;
    Snapshot => |snapshot| &snapshot.default;
    Transaction => |tx| &tx.default;
}

impl<S> Sealed for Scoped<'_, S> {
    fn target(&self) -> &Keyspace {
        self.keyspace
    }
}

impl<K: Sealed> Sealed for &K {
    fn target(&self) -> &Keyspace {
        K::target(self)
    }
}

/// # Read or write with options
impl Keyspace {
    /// This keyspace with options: [`Readable`](crate::Readable) with [`ReadOptions`], and also
    /// [`Writable`](crate::Writable) and [`Atomic`](crate::Atomic) with [`WriteOptions`].
    ///
    /// ```
    /// # let dir = tempfile::tempdir()?;
    /// # let db = esker::Db::open(dir.path())?;
    /// use esker::{Durability, ReadOptions, Readable, Writable, WriteOptions};
    /// db.with(WriteOptions::new(Durability::Synced)).put("invoice/7", "paid")?;
    /// assert_eq!(db.with(ReadOptions::new().fill_cache(false)).range(..).count(), 1);
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    pub fn with<O: Options>(&self, options: O) -> Scoped<'_, O> {
        self.within(options)
    }
}

impl Scoped<'_, ReadOptions> {
    /// [`Keyspace::fetch`] in a snapshot, or with options.
    pub fn fetch(&self, key: impl AsRef<[u8]>) -> Fetch {
        self.keyspace.fetch_with(key.as_ref(), &self.scope)
    }
}

impl Snapshot {
    /// A keyspace as this snapshot sees it. The result is [`Readable`](crate::Readable).
    pub fn keyspace<'k, K: AnyKeyspace>(&self, keyspace: &'k K) -> K::In<Scoped<'k, ReadOptions>> {
        keyspace.within(self.options().clone())
    }
}

impl Transaction {
    /// A keyspace within this transaction. The result is [`Readable`](crate::Readable),
    /// [`Writable`](crate::Writable) and [`Atomic`](crate::Atomic). Its methods fail with `Invalid` if the
    /// keyspace belongs to another store.
    pub fn keyspace<'k, K: AnyKeyspace>(&self, keyspace: &'k K) -> K::In<Scoped<'k, &Transaction>> {
        keyspace.within(self)
    }
}

impl WriteBatch {
    /// A keyspace within this batch. The result is [`Writable`](crate::Writable). A write that it refuses
    /// leaves the batch as it was.
    pub fn keyspace<'k, K: AnyKeyspace>(&mut self, keyspace: &'k K) -> K::In<Scoped<'k, Batched<'_>>> {
        keyspace.within(Batched(RefCell::new(self)))
    }
}

impl Scoped<'_, &Transaction> {
    /// Like [`Transaction::lock`], in this keyspace.
    ///
    /// # Errors
    /// Those of [`Transaction::lock`].
    pub fn lock(&self, key: impl AsRef<[u8]>) -> crate::Result<()> {
        self.scope.lock_in(self.keyspace, key)
    }

    /// Like [`Transaction::get_for_update`], in this keyspace.
    ///
    /// # Errors
    /// Those of [`Transaction::lock`].
    pub fn get_for_update(&self, key: impl AsRef<[u8]>) -> crate::Result<Option<crate::Slice>> {
        self.scope.get_for_update_in(self.keyspace, key)
    }
}
