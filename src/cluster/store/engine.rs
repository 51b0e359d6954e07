//! [`Engine`]: the engine of a store, and the ways in which the store reads and writes it.

use super::config::StoreConfig;
use super::failure::{self, OpenError, Result};
use esker::{Commit, Db, Durability, Error, Keyspace, ReadOptions, WriteBatch, WriteOptions};

/// The open engine, with the settings of the store. Clones share the engine.
#[derive(Clone)]
pub(crate) struct Engine {
    pub(crate) db: Db,
    /// The keyspace `esker.node`.
    pub(crate) node: Keyspace,
    pub(crate) config: StoreConfig,
}

/// How a write meets a stall: [`Engine::submit`] or [`Engine::submit_or_wait`].
pub(crate) type Submit = fn(&Engine, &WriteBatch, WriteOptions) -> Result<Commit>;

impl Engine {
    /// Submits a batch, and does not wait until it is durable.
    pub(crate) fn submit(&self, batch: &WriteBatch, options: WriteOptions) -> Result<Commit> {
        self.db.submit(batch, options).map_err(failure::of_write)
    }

    /// Submits a batch. If the engine's background work is far behind, waits for it.
    pub(crate) fn submit_or_wait(&self, batch: &WriteBatch, options: WriteOptions) -> Result<Commit> {
        let mut submitted = self.db.submit(batch, options);
        if matches!(submitted, Err(Error::Busy { .. })) {
            (self.config.wait)(&mut || submitted = self.db.submit(batch, options.no_stall(false)));
        }
        submitted.map_err(failure::of_write)
    }

    /// Returns a commit that reports when all earlier writes are durable.
    pub(crate) fn barrier(&self, durability: Durability) -> Result<Commit> {
        self.db.barrier(durability).map_err(failure::of_write)
    }
}

/// Reads an entry of `esker.node`, if it exists. `decode` returns `None` for damaged bytes.
pub(crate) fn load<T>(
    node: &Keyspace,
    key: &str,
    decode: impl FnOnce(&[u8]) -> Option<T>,
) -> Result<Option<T>, OpenError> {
    let damaged = || OpenError::Damaged { entry: format!("`{key}`") };
    node.get(key)?.map(|bytes| decode(&bytes).ok_or_else(damaged)).transpose()
}

/// Opens a keyspace of the engine, if it exists.
pub(crate) fn existing(db: &Db, name: &str) -> esker::Result<Option<Keyspace>> {
    match db.keyspace(name) {
        Err(Error::NoSuchKeyspace { .. }) => Ok(None),
        found => found.map(Some),
    }
}

/// Returns options for a write that goes on when the disk is full. A node cannot start or delete without its
/// bookkeeping and its tombstones. Writes of values give up that right.
pub(crate) fn unlimited(durability: Durability) -> WriteOptions {
    WriteOptions::new(durability).unlimited(true)
}

/// Returns options for a write that must not wait for the engine's background work. The engine refuses such a
/// write instead of stalling it.
pub(crate) fn no_stall(durability: Durability) -> WriteOptions {
    unlimited(durability).no_stall(true)
}

/// Like [`no_stall`], but the engine defers making the write durable until its commit, or a later one, is
/// begun. This lets the driver make many writes durable together.
pub(crate) fn deferred(durability: Durability) -> WriteOptions {
    no_stall(durability).deferred(true)
}

/// Returns the options for reads that pass over many records once. Such reads leave the block cache to the
/// keys that clients use.
pub(crate) fn uncached() -> ReadOptions {
    ReadOptions::new().fill_cache(false)
}
