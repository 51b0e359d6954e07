//! [`Store`]: what the workloads need of a store. [`Engine`] is Esker as one.

use esker::{Keyspace, Writable, WriteOptions};

/// A result with an error of a store, or with [`Wrong`](super::Wrong).
pub type Result<T> = std::result::Result<T, Box<dyn std::error::Error + Send + Sync>>;

/// The direction of a scan.
#[derive(Clone, Copy, PartialEq)]
pub enum Order {
    /// To greater keys.
    Forwards,
    /// To smaller keys.
    Backwards,
}

/// Takes a pair of a scan, and returns whether it wants more.
pub type Visit<'a> = &'a mut dyn FnMut(&[u8], &[u8]) -> bool;

/// An ordered key-value store.
pub trait Store: Sync {
    /// Sets a key to a value.
    fn put(&self, key: &[u8], value: &[u8]) -> Result<()>;

    /// Deletes a key.
    fn delete(&self, key: &[u8]) -> Result<()>;

    /// Passes the value of a key to `found`. Returns whether the key exists.
    fn get(&self, key: &[u8], found: &mut dyn FnMut(&[u8])) -> Result<bool>;

    /// Passes the pairs from this key on to `visit`: forwards those at or after it, backwards those at or
    /// before it.
    fn scan(&self, from: &[u8], order: Order, visit: Visit<'_>) -> Result<()>;
}

/// A keyspace of Esker.
pub struct Engine {
    /// The keyspace.
    pub keyspace: Keyspace,
    /// The options of every write.
    pub write: WriteOptions,
}

impl Store for Engine {
    fn put(&self, key: &[u8], value: &[u8]) -> Result<()> {
        Ok(self.keyspace.with(self.write).put(key, value)?)
    }

    fn delete(&self, key: &[u8]) -> Result<()> {
        Ok(self.keyspace.with(self.write).delete(key)?)
    }

    fn get(&self, key: &[u8], found: &mut dyn FnMut(&[u8])) -> Result<bool> {
        Ok(self.keyspace.get(key)?.map(|value| found(&value)).is_some())
    }

    fn scan(&self, from: &[u8], order: Order, visit: Visit<'_>) -> Result<()> {
        let (mut cursor, forwards) = (self.keyspace.cursor()?, order == Order::Forwards);
        let mut valid = if forwards { cursor.seek(from)? } else { cursor.seek_for_prev(from)? };
        while valid && visit(cursor.key(), cursor.value()) {
            valid = if forwards { cursor.next()? } else { cursor.prev()? };
        }
        Ok(())
    }
}
