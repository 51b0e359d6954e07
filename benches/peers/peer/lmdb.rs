//! LMDB, by `heed`: a memory-mapped copy-on-write tree. It has no compression and no checksums. Unless each
//! write is synced, a crash of the system can damage it, although it is synced each second like the others.
//! It shows the upper limit for reads from memory.
//!
//! The only `unsafe` block opens the environment. Opening the same directory twice in a process, or changing
//! its files from outside, would be undefined behaviour. After a crash of the system with `NO_SYNC` the store
//! may be damaged. The directory belongs to this child process only.

#![expect(unsafe_code, reason = "heed's open is unsafe")]

use super::timed_sync::TimedSync;
use super::{Keys, Order, Peer, Result, Store, Visit};
use heed::types::{Bytes, DecodeIgnore};
use heed::{CommitOrAbort, Database, Env, EnvFlags, EnvOpenOptions};
use std::ops::Bound;
use std::path::Path;

/// More than any workload needs. The file is sparse.
const MAP_BYTES: usize = 64 << 30;

pub(crate) struct Lmdb {
    pub(crate) env: TimedSync<Env>,
    pub(crate) pairs: Database<'static, Bytes, Bytes>,
}

pub(crate) fn open_env(dir: &Path, options: &mut EnvOpenOptions, flags: EnvFlags) -> Result<Env> {
    // SAFETY: the process opens one environment at a time in a directory, and nobody else uses that. The
    // writes of a killed process are in the system's cache, so its files can be opened again. After a crash
    // of the system, the next campaign deletes the files before it opens a store.
    Ok(unsafe { options.flags(flags).open(dir)? })
}

impl Lmdb {
    pub(crate) fn open(dir: &Path, is_synced: bool, is_limited: bool) -> Result<Lmdb> {
        let mut options = EnvOpenOptions::new();
        options.map_size(MAP_BYTES).max_readers(64);
        let mut flags = EnvFlags::WRITE_MAP;
        flags.set(EnvFlags::NO_SYNC, !is_synced);
        // With limited memory, pages that are read ahead would displace others that are needed sooner.
        flags.set(EnvFlags::NO_READ_AHEAD, is_limited);
        let env = open_env(dir, &mut options, flags)?;
        let created = env.create_databases_and_commit(env.write_txn()?, |opener, transaction| {
            opener.create_database(transaction, None).map(CommitOrAbort::<_, ()>::Commit)
        })?;
        let pairs = created.commit().ok_or("the database could not be created")?;
        Ok(Lmdb { env: TimedSync::new(env, |env| Ok(env.force_sync()?)), pairs })
    }
}

impl Store for Lmdb {
    fn put(&self, key: &[u8], value: &[u8]) -> Result<()> {
        let mut transaction = self.env.write_txn()?;
        self.pairs.put(&mut transaction, key, value)?;
        Ok(transaction.commit()?)
    }

    fn delete(&self, key: &[u8]) -> Result<()> {
        let mut transaction = self.env.write_txn()?;
        self.pairs.delete(&mut transaction, key)?;
        Ok(transaction.commit()?)
    }

    fn get(&self, key: &[u8], found: &mut dyn FnMut(&[u8])) -> Result<bool> {
        let transaction = self.env.read_txn()?;
        let value = self.pairs.get(&transaction, key)?;
        Ok(value.map(found).is_some())
    }

    fn scan(&self, from: &[u8], order: Order, visit: Visit<'_>) -> Result<()> {
        let transaction = self.env.read_txn()?;
        match order {
            Order::Forwards => {
                for pair in self.pairs.range(&transaction, &(Bound::Included(from), Bound::Unbounded))? {
                    let (key, value) = pair?;
                    if !visit(key, value) {
                        break;
                    }
                }
            }
            Order::Backwards => {
                for pair in self.pairs.rev_range(&transaction, &(Bound::Unbounded, Bound::Included(from)))? {
                    let (key, value) = pair?;
                    if !visit(key, value) {
                        break;
                    }
                }
            }
        }
        Ok(())
    }
}

impl Peer for Lmdb {
    fn put_all(&self, pairs: &[(Vec<u8>, Vec<u8>)]) -> Result<()> {
        let mut transaction = self.env.write_txn()?;
        for (key, value) in pairs {
            self.pairs.put(&mut transaction, key, value)?;
        }
        Ok(transaction.commit()?)
    }

    fn keys(&self, visit: Keys<'_>) -> Result<()> {
        let transaction = self.env.read_txn()?;
        for pair in self.pairs.remap_data_type::<DecodeIgnore>().iter(&transaction)? {
            visit(pair?.0);
        }
        Ok(())
    }

    fn len(&self) -> Result<u64> {
        Ok(self.pairs.len(&*self.env.read_txn()?)?)
    }

    fn settle(&self) -> Result<()> {
        Ok(self.env.force_sync()?)
    }
}
