//! Esker.

use super::{Extra, Found, Keys, LOOK, Order, Peer, QUIET_LOOKS, Result, Setup, Store, Visit};
use esker::operator::Counter;
use esker::stats::Event;
use esker::{Builder, Db, Durability, KeyspaceOptions, Writable, WriteBatch, WriteOptions};
use esker_tools::bench::Engine;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicI64, Ordering};

/// Esker seals a memtable at this fraction of its budget.
const MEMTABLES_IN_BUDGET: usize = 7;

/// The other stores' cache and two write buffers, or less if Esker would otherwise fill larger memtables than
/// they do.
fn budget(setup: Setup) -> usize {
    let whole = setup.cache + 2 * setup.write_buffer;
    if setup.writes { whole.min(MEMTABLES_IN_BUDGET * setup.write_buffer) } else { whole }
}

pub(super) struct Esker {
    db: Db,
    engine: Engine,
    /// Running compactions.
    compactions: Arc<AtomicI64>,
}

impl Esker {
    /// Opens the store with these options for its keyspace.
    pub(super) fn open(dir: &Path, setup: Setup, options: KeyspaceOptions) -> Result<Esker> {
        Esker::open_by(Db::builder().keyspace_defaults(options), dir, setup)
    }

    pub(super) fn open_by(builder: Builder, dir: &Path, setup: Setup) -> Result<Esker> {
        let durability = if setup.synced { Durability::Synced } else { Durability::Buffered };
        let compactions = Arc::new(AtomicI64::new(0));
        let running = compactions.clone();
        let count = move |event: &Event| match event {
            Event::CompactionBegin { .. } => drop(running.fetch_add(1, Ordering::AcqRel)),
            Event::CompactionEnd { .. } => drop(running.fetch_sub(1, Ordering::AcqRel)),
            _ => {}
        };
        let db = builder
            .memory_budget(budget(setup))
            .background_threads(setup.background_threads)
            .durability(durability)
            .listener(Arc::new(count))
            .open(dir)?;
        let keyspace = db.keyspace("default")?;
        if setup.extra == Some(Extra::Counters) {
            keyspace.set_options(KeyspaceOptions::new().merge_operator(Arc::new(Counter)))?;
        }
        Ok(Esker { db, engine: Engine { keyspace, write: WriteOptions::new(durability) }, compactions })
    }
}

impl Store for Esker {
    fn put(&self, key: &[u8], value: &[u8]) -> Result<()> {
        self.engine.put(key, value)
    }

    fn delete(&self, key: &[u8]) -> Result<()> {
        self.engine.delete(key)
    }

    fn get(&self, key: &[u8], found: &mut dyn FnMut(&[u8])) -> Result<bool> {
        self.engine.get(key, found)
    }

    fn scan(&self, from: &[u8], order: Order, visit: Visit<'_>) -> Result<()> {
        self.engine.scan(from, order, visit)
    }
}

impl Peer for Esker {
    fn put_all(&self, pairs: &[(Vec<u8>, Vec<u8>)]) -> Result<()> {
        let mut batch = WriteBatch::new();
        for (key, value) in pairs {
            batch.keyspace(&self.engine.keyspace).put(key, value)?;
        }
        Ok(self.db.write_with(&batch, self.engine.write)?)
    }

    fn settle(&self) -> Result<()> {
        self.db.flush()?;
        // A compaction that follows from another starts at once. One that waited for the end of the writes
        // may start up to six seconds later.
        let mut quiet = 0;
        while quiet < 13 * QUIET_LOOKS / 2 {
            std::thread::sleep(LOOK);
            quiet = if self.compactions.load(Ordering::Acquire) == 0 { quiet + 1 } else { 0 };
        }
        Ok(())
    }

    fn compact(&self) -> Result<()> {
        Ok(self.engine.keyspace.compact(..)?)
    }

    fn get_all(&self, keys: &[&[u8]], found: Found<'_>) -> Result<()> {
        for (key, value) in keys.iter().zip(self.engine.keyspace.multi_get(keys)) {
            found(key, value?.as_deref());
        }
        Ok(())
    }

    fn range(&self, from: &[u8], to: &[u8], visit: Visit<'_>) -> Result<()> {
        for pair in self.engine.keyspace.range(from..to) {
            let (key, value) = pair?;
            if !visit(&key, &value) {
                break;
            }
        }
        Ok(())
    }

    fn keys(&self, visit: Keys<'_>) -> Result<()> {
        for key in self.engine.keyspace.keys() {
            visit(&key?);
        }
        Ok(())
    }

    fn count(&self, key: &[u8]) -> Result<()> {
        Ok(self.engine.keyspace.merge(key, Counter::encode(1))?)
    }

    fn transact(
        &self,
        reads: &[(Vec<u8>, Vec<u8>)],
        writes: &[(Vec<u8>, Vec<u8>)],
        found: Found<'_>,
    ) -> Result<()> {
        Ok(self.db.transaction(|tx| {
            for (key, _) in reads {
                found(key, tx.get(key)?.as_deref());
            }
            writes.iter().try_for_each(|(key, value)| tx.put(key, value))
        })?)
    }

    fn syncs(&self) -> Option<u64> {
        Some(self.db.stats().fsyncs)
    }
}
