//! [`Writable`]: the writes of every scope.

use super::scoped::{Batched, Scoped, Sealed};
use crate::api::{Db, Keyspace};
use crate::batch::WriteBatch;
use crate::error::Result;
use crate::expiry::Expiry;
use crate::read::{Bounds, KeyRange};
use crate::transaction::Transaction;
use crate::write::WriteOptions;

/// The writes of a keyspace, a transaction and a batch. [Scopes](crate::scope) has an example.
///
/// # Errors
/// Each method has those of the method of [`Keyspace`] with the same name. A transaction or a batch goes on
/// without a write that it has refused.
#[allow(clippy::missing_errors_doc)]
pub trait Writable: Sealed {
    /// Sets a key to a value. See [`Keyspace::put`].
    fn put(&self, key: impl AsRef<[u8]>, value: impl AsRef<[u8]>) -> Result<()>;

    /// Sets a key to a value that expires. A duration counts from this call. See [`Keyspace::put_expiring`].
    fn put_expiring(
        &self,
        key: impl AsRef<[u8]>,
        value: impl AsRef<[u8]>,
        expiry: impl Into<Expiry>,
    ) -> Result<()>;

    /// Changes the value of a key without reading it. See [`Keyspace::merge`].
    fn merge(&self, key: impl AsRef<[u8]>, operand: impl AsRef<[u8]>) -> Result<()>;

    /// Deletes a key. See [`Keyspace::delete`].
    fn delete(&self, key: impl AsRef<[u8]>) -> Result<()>;

    /// Deletes every key in a range. See [`Keyspace::delete_range`].
    fn delete_range(&self, range: impl KeyRange) -> Result<()>;

    /// Deletes every key that begins with `prefix`, by one range delete.
    fn delete_prefix(&self, prefix: impl AsRef<[u8]>) -> Result<()> {
        self.delete_range(Bounds::prefix(prefix.as_ref()))
    }
}

/// Implements writes that take effect at once, with these options.
macro_rules! direct_writes {
    ($($scope:ty => $options:expr;)*) => {$(
        impl Writable for $scope {
            #[inline]
            fn put(&self, key: impl AsRef<[u8]>, value: impl AsRef<[u8]>) -> Result<()> {
                self.target().put_with(key, value, $options(self))
            }

            fn put_expiring(&self, key: impl AsRef<[u8]>, value: impl AsRef<[u8]>, expiry: impl Into<Expiry>) -> Result<()> {
                self.target().put_expiring_with(key, value, expiry, $options(self))
            }

            fn merge(&self, key: impl AsRef<[u8]>, operand: impl AsRef<[u8]>) -> Result<()> {
                self.target().merge_with(key, operand, $options(self))
            }

            fn delete(&self, key: impl AsRef<[u8]>) -> Result<()> {
                self.target().delete_with(key, $options(self))
            }

            fn delete_range(&self, range: impl KeyRange) -> Result<()> {
                self.target().delete_range_with(range, $options(self))
            }
        }
    )*};
}

direct_writes! {
    Keyspace => Keyspace::default_write;
    Db => Keyspace::default_write;
    Scoped<'_, WriteOptions> => |scoped: &Self| scoped.scope;
}

/// Implements writes that go into a batch. `$collector` has a method `add`, which lends the batch for one
/// write.
macro_rules! collected_writes {
    ($($scope:ty => |$this:ident| $collector:expr;)*) => {$(
        impl Writable for $scope {
            fn put(&self, key: impl AsRef<[u8]>, value: impl AsRef<[u8]>) -> Result<()> {
                let ($this, keyspace) = (self, self.target());
                $collector.add(keyspace, |batch| keyspace.put_to(batch, key, value))
            }

            fn put_expiring(&self, key: impl AsRef<[u8]>, value: impl AsRef<[u8]>, expiry: impl Into<Expiry>) -> Result<()> {
                let ($this, keyspace) = (self, self.target());
                $collector.add(keyspace, |batch| keyspace.put_expiring_to(batch, key, value, expiry))
            }

            fn merge(&self, key: impl AsRef<[u8]>, operand: impl AsRef<[u8]>) -> Result<()> {
                let ($this, keyspace) = (self, self.target());
                $collector.add(keyspace, |batch| keyspace.merge_to(batch, key, operand))
            }

            fn delete(&self, key: impl AsRef<[u8]>) -> Result<()> {
                let ($this, keyspace) = (self, self.target());
                $collector.add(keyspace, |batch| keyspace.delete_to(batch, key))
            }

            fn delete_range(&self, range: impl KeyRange) -> Result<()> {
                let ($this, keyspace) = (self, self.target());
                keyspace.check_range_deletes()?;
                $collector.add(keyspace, |batch| keyspace.delete_range_to(batch, range))
            }
        }
    )*};
}

collected_writes! {
    Transaction => |tx| tx;
    Scoped<'_, &Transaction> => |scoped| scoped.scope;
    Scoped<'_, Batched<'_>> => |scoped| scoped.scope;
}

impl Batched<'_> {
    fn add(&self, keyspace: &Keyspace, add: impl FnOnce(&mut WriteBatch) -> &mut WriteBatch) -> Result<()> {
        keyspace.check_open()?;
        self.0.borrow_mut().try_add(add)
    }
}
