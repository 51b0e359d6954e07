//! [`Subject`]: a store with keyspaces, as the cases use it.

mod esker;
#[cfg(feature = "fjall")]
mod fjall;
#[cfg(feature = "lmdb")]
mod lmdb;
#[cfg(feature = "redb")]
mod redb;
#[cfg(feature = "rocksdb")]
mod rocksdb;

use crate::peer::{PeerName, Result};
use ::esker::memory::Pool;
use std::path::Path;

pub(super) type Pair = ([u8; 8], [u8; 100]);

/// Opens the store in a directory, or creates it. Only Esker uses the pool.
pub(super) type Open = fn(&Path, Option<&Pool>) -> Result<Box<dyn Subject>>;

/// Its keyspaces are numbered in the order of their creation. Each store has the one with the number 0. A
/// drop closes it.
pub(super) trait Subject {
    /// Creates a keyspace durably.
    fn create(&mut self, name: &str) -> Result<()>;

    /// Drops the newest keyspace durably.
    fn drop_last(&mut self, name: &str) -> Result<()>;

    /// Writes without a sync.
    fn put(&self, keyspace: usize, pair: &Pair) -> Result<()>;

    /// Writes one atomic batch to keyspace 0, and syncs it.
    fn write_durably(&self, pairs: &[Pair]) -> Result<()>;

    fn get(&self, keyspace: usize, key: &[u8]) -> Result<Option<Vec<u8>>>;
}

pub(super) fn opener(peer: PeerName) -> Result<Open> {
    match peer {
        PeerName::Esker => Ok(esker::open),
        #[cfg(feature = "fjall")]
        PeerName::Fjall => Ok(fjall::open),
        #[cfg(feature = "lmdb")]
        PeerName::Lmdb => Ok(lmdb::open),
        #[cfg(feature = "redb")]
        PeerName::Redb => Ok(redb::open),
        #[cfg(feature = "rocksdb")]
        PeerName::Rocksdb => Ok(rocksdb::open),
        _ => {
            Err("`embedded` takes esker, and rocksdb, fjall, redb and lmdb if built with these features"
                .into())
        }
    }
}
