//! Esker, with nothing set but its budget.

use super::history::Write;
use super::subject::Subject;
use crate::command::Large;
use crate::peer::{Order, Result, Store as _, Visit};
use esker::stats::Event;
use esker::{Db, Durability, KeyspaceOptions, Writable, WriteBatch, WriteOptions};
use esker_tools::bench::Engine;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

struct Esker {
    db: Db,
    engines: Vec<Engine>,
    largest_compaction: Arc<AtomicU64>,
}

pub(super) fn open(dir: &Path, large: &Large) -> Result<Box<dyn Subject>> {
    let largest_compaction = Arc::new(AtomicU64::new(0));
    let largest = largest_compaction.clone();
    let listener = move |event: &Event| {
        if let Event::CompactionEnd { bytes, .. } = event {
            largest.fetch_max(*bytes, Ordering::Relaxed);
        }
    };
    let db = Db::builder().memory_budget(large.budget << 20).listener(Arc::new(listener)).open(dir)?;
    let mut engines = Vec::new();
    for number in 0..large.keyspaces {
        let keyspace = db.create_keyspace(&format!("k{number}"), KeyspaceOptions::new())?;
        engines.push(Engine { keyspace, write: WriteOptions::new(Durability::Buffered) });
    }
    Ok(Box::new(Esker { db, engines, largest_compaction }))
}

impl Subject for Esker {
    fn write(&self, writes: &[Write]) -> Result<()> {
        let mut batch = WriteBatch::new();
        for Write { keyspace, key, value } in writes {
            let keyspace = &self.engines[*keyspace].keyspace;
            match value {
                Some(value) => batch.keyspace(&keyspace).put(key, value)?,
                None => batch.keyspace(&keyspace).delete(key)?,
            };
        }
        Ok(self.db.write(batch, Durability::Buffered)?)
    }

    fn has(&self, keyspace: usize, key: &[u8], value: Option<&[u8]>) -> Result<bool> {
        Ok(self.engines[keyspace].keyspace.get(key)?.as_deref() == value)
    }

    fn scan(&self, keyspace: usize, from: &[u8], visit: Visit<'_>) -> Result<()> {
        self.engines[keyspace].scan(from, Order::Forwards, visit)
    }

    fn settle(&self) -> Result<()> {
        self.db.flush()?;
        while !self.db.wait_for_compaction(Duration::from_secs(60))? {}
        Ok(())
    }

    fn largest_compaction(&self) -> Option<u64> {
        Some(self.largest_compaction.load(Ordering::Relaxed))
    }
}
