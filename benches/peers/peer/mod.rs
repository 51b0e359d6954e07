//! [`Peer`]: the interface of a store for the workloads, and the available stores.
//!
//! All stores have settings that are as similar as possible: the same memory for cache and write buffer,
//! blocks of 4 KiB, 10 filter bits per key, two background threads, and a log that is handed to the operating
//! system with every write, and synced within a second. RocksDB and fjall compress every level with LZ4, as
//! `esker-block` does. `esker-plain`, LMDB and redb do not compress. Bf-Tree and SurrealKV have the same
//! memory, and otherwise the settings that their makers advise.

mod array;
#[cfg(feature = "bf-tree")]
mod bf_tree;
mod esker;
#[cfg(feature = "fjall")]
mod fjall;
#[cfg(feature = "lmdb")]
pub(crate) mod lmdb;
#[cfg(feature = "redb")]
mod redb;
#[cfg(feature = "rocksdb")]
pub(crate) mod rocksdb;
#[cfg(feature = "surrealkv")]
mod surrealkv;
#[cfg(any(feature = "rocksdb", feature = "fjall", feature = "lmdb", feature = "redb"))]
pub(crate) mod timed_sync;
mod version;

use crate::named::Named as _;
use ::esker::KeyspaceOptions;
use ::esker::options::ByLevel;
use clap::ValueEnum;
use serde::{Deserialize, Serialize};
use std::error::Error;
use std::path::Path;
use std::time::Duration;

pub(crate) use esker_tools::bench::{Order, Result, Store, Visit};

/// Background work is done if none was running at this many checks in a row, with this pause between them.
const QUIET_LOOKS: u32 = 20;
const LOOK: Duration = Duration::from_millis(50);

/// From this length of values on, RocksDB keeps them in blob files, and SurrealKV in its value log.
pub(crate) const LARGE_VALUE: usize = 8 << 10;

/// Takes a key, and its value if it has one.
pub(crate) type Found<'a> = &'a mut dyn FnMut(&[u8], Option<&[u8]>);

/// Takes a key.
pub(crate) type Keys<'a> = &'a mut dyn FnMut(&[u8]);

/// No key and no value of the records has more bytes than this.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Longest {
    pub(crate) key: usize,
    pub(crate) value: usize,
}

/// What a store offers only if it is opened for that.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Extra {
    Counters,
    Transactions,
}

/// A store, with what only the workloads of this program need.
pub(crate) trait Peer: Store {
    /// Writes pairs in one batch.
    fn put_all(&self, pairs: &[(Vec<u8>, Vec<u8>)]) -> Result<()>;

    /// Waits until everything is in files and background work is done.
    fn settle(&self) -> Result<()>;

    /// Compacts everything into one sorted run. A store without runs does nothing.
    fn compact(&self) -> Result<()> {
        Ok(())
    }

    /// Passes each key and its value to `found`, in the order of `keys`.
    fn get_all(&self, keys: &[&[u8]], found: Found<'_>) -> Result<()> {
        for key in keys {
            if !self.get(key, &mut |value| found(key, Some(value)))? {
                found(key, None);
            }
        }
        Ok(())
    }

    /// Passes the pairs at or after `from` and before `to` to `visit`.
    fn range(&self, from: &[u8], to: &[u8], visit: Visit<'_>) -> Result<()> {
        self.scan(from, Order::Forwards, &mut |key, value| key < to && visit(key, value))
    }

    /// Passes all keys to `visit`, in order. A store that can leaves the values unread.
    fn keys(&self, visit: Keys<'_>) -> Result<()> {
        self.scan(&[0], Order::Forwards, &mut |key, _| {
            visit(key);
            true
        })
    }

    /// The exact number of pairs.
    fn len(&self) -> Result<u64> {
        let mut len = 0;
        self.keys(&mut |_| len += 1)?;
        Ok(len)
    }

    /// Adds 1 to a counter without reading it. Needs [`Extra::Counters`].
    fn count(&self, _key: &[u8]) -> Result<()> {
        Err("this store has no merge operator".into())
    }

    /// The number in the value of a counter.
    fn counted(&self, value: [u8; 8]) -> u64 {
        u64::from_be_bytes(value)
    }

    /// Passes the keys of `reads` and their stored values to `found`, and puts `writes`, in one transaction.
    /// Tries again after a conflict. Needs [`Extra::Transactions`].
    fn transact(
        &self,
        _reads: &[(Vec<u8>, Vec<u8>)],
        _writes: &[(Vec<u8>, Vec<u8>)],
        _found: Found<'_>,
    ) -> Result<()> {
        Err("this store has no optimistic transactions".into())
    }

    /// How many times it has synced a file since it was opened. `None` if it does not report this.
    fn syncs(&self) -> Option<u64> {
        None
    }
}

/// The settings of a store.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Setup {
    /// Bytes for cached blocks.
    pub(crate) cache: usize,
    /// Bytes for data that is not in a table yet.
    pub(crate) write_buffer: usize,
    /// Threads for flushes and compactions, in Esker and RocksDB.
    pub(crate) background_threads: usize,
    /// Whether anything will be written.
    pub(crate) writes: bool,
    /// Whether writes are synced before they return.
    pub(crate) synced: bool,
    /// Whether memory is limited, so that files may not fit into the system's cache.
    #[cfg_attr(
        not(any(feature = "lmdb", feature = "bf-tree", feature = "surrealkv")),
        expect(dead_code, reason = "only these are set up otherwise then")
    )]
    pub(crate) limited: bool,
    /// Whether values have at least [`LARGE_VALUE`] bytes.
    #[cfg_attr(
        not(any(feature = "rocksdb", feature = "surrealkv")),
        expect(dead_code, reason = "only these must be told")
    )]
    pub(crate) large_values: bool,
    #[cfg_attr(not(feature = "bf-tree"), expect(dead_code, reason = "Bf-Tree alone must be told"))]
    pub(crate) longest: Longest,
    pub(crate) extra: Option<Extra>,
}

/// The stores. Even those that are not built in have a name, so that measurements from other builds can be
/// shown.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, ValueEnum, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub(crate) enum PeerName {
    Esker,
    /// Esker with the format `block` for all tables.
    EskerBlock,
    /// Esker with the format `plain` for all tables.
    EskerPlain,
    /// Esker with encryption. Runs only if it is named.
    EskerEncrypted,
    /// Esker, read-only, on the tables that RocksDB has written in its load. Runs only if it is named, and
    /// only workloads that do not write.
    EskerAttached,
    /// Esker with the format `leveldb` for all tables. Runs only if it is named.
    EskerLeveldb,
    /// Esker with the format `rocksdb` for all tables. Runs only if it is named.
    EskerRocksdb,
    /// An array in memory instead of a store. It shows the cost of the workload and the checks.
    Array,
    Rocksdb,
    Fjall,
    Lmdb,
    Redb,
    BfTree,
    Surrealkv,
}

impl PeerName {
    /// The stores that are built in, and run if none is named.
    pub(crate) fn built() -> Vec<PeerName> {
        PeerName::value_variants()
            .iter()
            .copied()
            .filter(|peer| peer.is_built() && !peer.has_foreign_tables() && *peer != PeerName::EskerEncrypted)
            .collect()
    }

    /// Whether it is Esker with the tables of another engine. These come with the feature `rocksdb`.
    fn has_foreign_tables(self) -> bool {
        matches!(self, PeerName::EskerAttached | PeerName::EskerLeveldb | PeerName::EskerRocksdb)
    }

    /// Whether it is built in.
    pub(crate) fn is_built(self) -> bool {
        match self {
            PeerName::Esker
            | PeerName::EskerBlock
            | PeerName::EskerPlain
            | PeerName::EskerEncrypted
            | PeerName::Array => true,
            PeerName::Rocksdb | PeerName::EskerAttached | PeerName::EskerLeveldb | PeerName::EskerRocksdb => {
                cfg!(feature = "rocksdb")
            }
            PeerName::Fjall => cfg!(feature = "fjall"),
            PeerName::Lmdb => cfg!(feature = "lmdb"),
            PeerName::Redb => cfg!(feature = "redb"),
            PeerName::BfTree => cfg!(feature = "bf-tree"),
            PeerName::Surrealkv => cfg!(feature = "surrealkv"),
        }
    }

    /// Whether it is Esker, with any settings.
    pub(crate) fn is_own(self) -> bool {
        matches!(
            self,
            PeerName::Esker | PeerName::EskerBlock | PeerName::EskerPlain | PeerName::EskerEncrypted
        ) || self.has_foreign_tables()
    }

    /// Whether it is a log-structured merge tree.
    pub(crate) fn is_lsm(self) -> bool {
        !matches!(self, PeerName::Lmdb | PeerName::Redb | PeerName::BfTree | PeerName::Array)
    }

    /// Whether it can hold pairs of these lengths.
    #[cfg_attr(
        not(feature = "bf-tree"),
        expect(unused_variables, reason = "Bf-Tree alone has narrow limits")
    )]
    pub(crate) fn holds(self, longest: Longest) -> bool {
        match self {
            #[cfg(feature = "bf-tree")]
            PeerName::BfTree => bf_tree::config_for(longest).is_some(),
            _ => true,
        }
    }

    /// The error if it was selected and is not built in.
    pub(crate) fn not_built(self) -> Box<dyn Error + Send + Sync> {
        let name = self.name();
        let feature = if self.has_foreign_tables() { "rocksdb" } else { &name };
        format!("{name} was not built in; build with `--features {feature}`").into()
    }

    /// Opens the store in this directory, or creates it.
    pub(crate) fn open(self, dir: &Path, setup: Setup) -> Result<Box<dyn Peer>> {
        let in_format = |name: &str| KeyspaceOptions::new().format(ByLevel::all(name.to_owned()));
        Ok(match self {
            PeerName::Esker => Box::new(esker::Esker::open(dir, setup, KeyspaceOptions::new())?),
            PeerName::EskerPlain => Box::new(esker::Esker::open(dir, setup, in_format("plain"))?),
            PeerName::EskerBlock => Box::new(esker::Esker::open(dir, setup, in_format("block"))?),
            PeerName::EskerLeveldb => Box::new(esker::Esker::open(dir, setup, in_format("leveldb"))?),
            PeerName::EskerRocksdb => Box::new(esker::Esker::open(dir, setup, in_format("rocksdb"))?),
            PeerName::EskerEncrypted => {
                Box::new(esker::Esker::open_by(::esker::Db::builder().encryption_key([7; 32]), dir, setup)?)
            }
            PeerName::EskerAttached => {
                Box::new(esker::Esker::open_by(::esker::Db::builder().read_only(true), dir, setup)?)
            }
            PeerName::Array => Box::new(array::Array::open(dir)?),
            #[cfg(feature = "rocksdb")]
            PeerName::Rocksdb => Box::new(rocksdb::Rocks::open(dir, setup)?),
            #[cfg(feature = "fjall")]
            PeerName::Fjall => Box::new(fjall::Fjall::open(dir, setup)?),
            #[cfg(feature = "lmdb")]
            PeerName::Lmdb => Box::new(lmdb::Lmdb::open(dir, setup.synced, setup.limited)?),
            #[cfg(feature = "redb")]
            PeerName::Redb => Box::new(redb::Redb::open(dir, setup)?),
            #[cfg(feature = "bf-tree")]
            PeerName::BfTree => Box::new(bf_tree::Bf::open(dir, setup)?),
            #[cfg(feature = "surrealkv")]
            PeerName::Surrealkv => Box::new(surrealkv::Surreal::open(dir, setup)?),
            #[allow(unreachable_patterns, reason = "all stores may be built in")]
            _ => return Err(self.not_built()),
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const SETUP: Setup = Setup {
        background_threads: 2,
        cache: 8 << 20,
        write_buffer: 4 << 20,
        writes: true,
        synced: false,
        limited: false,
        large_values: false,
        longest: Longest { key: 16, value: 100 },
        extra: None,
    };

    fn keys(peer: &dyn Peer, from: &str, order: Order) -> Vec<String> {
        let mut keys = Vec::new();
        let mut visit = |key: &[u8], value: &[u8]| {
            assert_eq!(value, [key, b"!"].concat());
            keys.push(String::from_utf8(key.to_vec()).unwrap());
            keys.len() < 3
        };
        peer.scan(from.as_bytes(), order, &mut visit).unwrap();
        keys
    }

    fn value(peer: &dyn Peer, key: &str) -> Option<Vec<u8>> {
        let mut value = None;
        let found = peer.get(key.as_bytes(), &mut |bytes| value = Some(bytes.to_vec())).unwrap();
        assert_eq!(found, value.is_some());
        value
    }

    #[test]
    fn every_peer_keeps_pairs_in_order() {
        // The array accepts only keys of records.
        for name in PeerName::built().into_iter().filter(|name| *name != PeerName::Array) {
            let dir = tempfile::tempdir().unwrap();
            let pair = |key: &str| (key.as_bytes().to_vec(), format!("{key}!").into_bytes());
            let peer = name.open(dir.path(), SETUP).unwrap();
            peer.put(b"b", b"first").unwrap();
            peer.put(b"b", b"b!").unwrap();
            peer.put_all(&["d", "a", "e", "c"].map(pair)).unwrap();
            peer.delete(b"d").unwrap();
            for settled in [false, true] {
                assert_eq!(value(&*peer, "b"), Some(b"b!".to_vec()), "{name:?}");
                assert_eq!(value(&*peer, "d"), None, "{name:?}");
                assert_eq!(keys(&*peer, "b", Order::Forwards), ["b", "c", "e"], "{name:?}");
                assert_eq!(keys(&*peer, "d", Order::Forwards), ["e"], "{name:?}");
                if name != PeerName::BfTree {
                    assert_eq!(keys(&*peer, "d", Order::Backwards), ["c", "b", "a"], "{name:?}");
                }
                let mut all = Vec::new();
                peer.keys(&mut |key| all.extend_from_slice(key)).unwrap();
                assert_eq!(all, b"abce", "{name:?}");
                if !settled {
                    peer.settle().unwrap();
                }
            }
            drop(peer);
            let peer = name.open(dir.path(), Setup { synced: true, ..SETUP }).unwrap();
            peer.put(b"f", b"f!").unwrap();
            assert_eq!(keys(&*peer, "c", Order::Forwards), ["c", "e", "f"], "{name:?}");
        }
    }
}
