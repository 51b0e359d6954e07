//! SurrealKV, with its defaults: no compression, no versions, and blocks of 64 KiB. Blocks have 4 KiB if
//! memory is limited, and long values go to its value log.
//!
//! Every operation is a transaction. A task of Tokio writes the log, and a commit waits for it by `block_on`,
//! as in its makers' examples. So each commit passes to another thread and back, which a program with many
//! concurrent commits would feel less.

use super::{Found, Keys, LOOK, Order, Peer, QUIET_LOOKS, Result, Setup, Store, Visit};
use crate::files::disk_bytes;
use std::path::{Path, PathBuf};
use surrealkv::{
    CompactRangeOptions, Durability, Error, LSMIterator, Mode, Options, Transaction, Tree, TreeBuilder,
};
use tokio::runtime::{Builder, Runtime};

/// A flush and a compaction each block a thread. The third writes the log.
const THREADS: usize = 3;

pub(super) struct Surreal {
    tree: Tree,
    runtime: Runtime,
    dir: PathBuf,
    durability: Durability,
}

impl Surreal {
    pub(super) fn open(dir: &Path, setup: Setup) -> Result<Surreal> {
        let mut options = Options::new()
            .with_path(dir.to_owned())
            .with_block_cache_capacity(setup.cache as u64)
            .with_max_memtable_size(setup.write_buffer)
            .with_enable_vlog(setup.large_values)
            .with_wal_preallocation(setup.synced);
        if setup.limited {
            options = options.with_block_size(4 << 10);
        }
        let runtime = Builder::new_multi_thread().worker_threads(THREADS).enable_time().build()?;
        let tree = runtime.block_on(TreeBuilder::with_options(options).build_async())?;
        let durability = if setup.synced { Durability::Immediate } else { Durability::Eventual };
        Ok(Surreal { tree, runtime, dir: dir.to_owned(), durability })
    }

    /// Commits a transaction, and tries again after a conflict. Even transactions that only write can
    /// conflict.
    fn write(
        &self,
        mode: Mode,
        mut change: impl FnMut(&mut Transaction) -> surrealkv::Result<()>,
    ) -> Result<()> {
        loop {
            let mut tx = self.tree.begin_with_mode(mode)?;
            tx.set_durability(self.durability);
            change(&mut tx)?;
            match self.runtime.block_on(tx.commit()) {
                Err(Error::TransactionWriteConflict | Error::TransactionRetry) => {}
                committed => return Ok(committed?),
            }
        }
    }

    fn read(&self) -> Result<Transaction> {
        Ok(self.tree.begin_with_mode(Mode::ReadOnly)?)
    }
}

impl Drop for Surreal {
    fn drop(&mut self) {
        if let Err(error) = self.runtime.block_on(self.tree.close()) {
            eprintln!("{}: {error}", self.dir.display());
        }
    }
}

fn walk(mut pairs: impl LSMIterator, order: Order, visit: Visit<'_>) -> Result<()> {
    let forwards = order == Order::Forwards;
    let mut valid = if forwards { pairs.seek_first()? } else { pairs.seek_last()? };
    while valid && visit(pairs.key().user_key(), &pairs.value_ref()?) {
        valid = if forwards { pairs.next()? } else { pairs.prev()? };
    }
    Ok(())
}

impl Store for Surreal {
    fn put(&self, key: &[u8], value: &[u8]) -> Result<()> {
        self.write(Mode::WriteOnly, |tx| tx.set(key, value))
    }

    fn delete(&self, key: &[u8]) -> Result<()> {
        self.write(Mode::WriteOnly, |tx| tx.delete(key))
    }

    fn get(&self, key: &[u8], found: &mut dyn FnMut(&[u8])) -> Result<bool> {
        let value = self.read()?.get(key)?;
        Ok(value.map(|value| found(&value)).is_some())
    }

    fn scan(&self, from: &[u8], order: Order, visit: Visit<'_>) -> Result<()> {
        let tx = self.read()?;
        match order {
            Order::Forwards => walk(tx.scan(from..)?, order, visit),
            Order::Backwards => walk(tx.scan(..=from)?, order, visit),
        }
    }
}

impl Peer for Surreal {
    fn put_all(&self, pairs: &[(Vec<u8>, Vec<u8>)]) -> Result<()> {
        self.write(Mode::WriteOnly, |tx| pairs.iter().try_for_each(|(key, value)| tx.set(key, value)))
    }

    fn range(&self, from: &[u8], to: &[u8], visit: Visit<'_>) -> Result<()> {
        walk(self.read()?.range(from, to)?, Order::Forwards, visit)
    }

    fn keys(&self, visit: Keys<'_>) -> Result<()> {
        let tx = self.read()?;
        let mut pairs = tx.iter()?;
        let mut valid = pairs.seek_first()?;
        while valid {
            visit(pairs.key().user_key());
            valid = pairs.next()?;
        }
        Ok(())
    }

    fn transact(
        &self,
        reads: &[(Vec<u8>, Vec<u8>)],
        writes: &[(Vec<u8>, Vec<u8>)],
        found: Found<'_>,
    ) -> Result<()> {
        // A transaction writes all keys that it reads, or none, so snapshot isolation is serializable here.
        self.write(Mode::ReadWrite, |tx| {
            for (key, _) in reads {
                found(key, tx.get(key)?.as_deref());
            }
            writes.iter().try_for_each(|(key, value)| tx.set(key, value))
        })
    }

    fn compact(&self) -> Result<()> {
        Ok(self.tree.compact_range(None, None, &CompactRangeOptions::default())?)
    }

    fn settle(&self) -> Result<()> {
        // A compaction down to level 0 only flushes.
        let flush = CompactRangeOptions { target_level: Some(0), ..Default::default() };
        self.tree.compact_range(None, None, &flush)?;
        // It does not report its compactions, but they change its files. Adding up fails if one is deleted
        // meanwhile.
        let (mut quiet, mut before) = (0, None);
        while quiet < QUIET_LOOKS {
            std::thread::sleep(LOOK);
            let bytes = disk_bytes(&self.dir).ok();
            quiet = if bytes == before { quiet + 1 } else { 0 };
            before = bytes;
        }
        Ok(())
    }
}
