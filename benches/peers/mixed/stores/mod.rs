//! [`Subject`]: a store as the patterns use it. Writes are synced within a second, and each read has a cursor
//! of its own.

mod esker;
#[cfg(feature = "lmdb")]
mod lmdb;
#[cfg(feature = "rocksdb")]
mod rocksdb;

use super::Mixed;
use super::record::{Change, Key};
use crate::peer::{Order, PeerName, Result, Visit};
use std::ops::Range;
use std::path::Path;

/// Creates a store in an empty directory.
pub(super) type Open = fn(&Path, &Mixed) -> Result<Box<dyn Subject>>;

pub(super) trait Subject {
    /// Writes one atomic batch.
    fn write(&mut self, changes: &[Change]) -> Result<()>;

    /// The stamp of a key's value.
    fn stamp(&self, key: &Key) -> Result<Option<u64>>;

    /// Passes the pairs of a range to `visit`, until that returns `false`.
    fn list(&self, range: &Range<Key>, order: Order, visit: Visit<'_>) -> Result<()>;
}

pub(super) fn opener(peer: PeerName) -> Result<Open> {
    match peer {
        PeerName::Esker => Ok(esker::open),
        #[cfg(feature = "lmdb")]
        PeerName::Lmdb => Ok(lmdb::open),
        #[cfg(feature = "rocksdb")]
        PeerName::Rocksdb => Ok(rocksdb::open),
        _ => Err("`mixed` takes the peer esker, and rocksdb and lmdb if built with these features".into()),
    }
}

/// Passes the pairs of an iterator to `visit`, until that returns `false`.
fn visit_all<B: AsRef<[u8]>, E>(
    pairs: impl Iterator<Item = std::result::Result<(B, B), E>>,
    visit: Visit<'_>,
) -> std::result::Result<(), E> {
    for pair in pairs {
        let (key, value) = pair?;
        if !visit(key.as_ref(), value.as_ref()) {
            break;
        }
    }
    Ok(())
}
