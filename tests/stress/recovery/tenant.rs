//! [`Tenant`]: a store on the disk, and its model. Rows are numbered, and all have the same size.

use super::disk::Disk;
use super::{Check, ensure};
use esker::layers::random::Random;
use esker::options::CompactionStrategy;
use esker::stats::Event;
use esker::{Db, KeyspaceOptions, WriteBatch};
use esker_tests::tally::count;
use std::any::Any;
use std::collections::BTreeMap;
use std::ops::Range;
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering::Relaxed};
use std::time::Duration;

/// After this many steps, background work must be done.
const MANY_STEPS: usize = 20_000;

/// A slow compaction takes this much longer. Otherwise those of a small store in memory would end within any
/// run.
const SLOWNESS: Duration = Duration::from_millis(25);

/// How long the rows live that expire.
pub(super) const LIFE: Duration = Duration::from_secs(1_000_000);

#[derive(Clone, Copy, Debug)]
pub(super) struct Shape {
    pub(super) strategy: CompactionStrategy,
    budget: usize,
    key_len: usize,
    value_len: usize,
    /// Every row whose number is a multiple of this expires.
    pub(super) expiring: Option<u64>,
}

pub(super) struct Tenant {
    pub(super) dir: PathBuf,
    pub(super) shape: Shape,
    pub(super) db: Option<Db>,
    /// Snapshots, ranges and kept files.
    pub(super) readers: Vec<Box<dyn Any>>,
    /// The seed of each live row's value.
    pub(super) rows: BTreeMap<u64, u64>,
    /// The bytes that it has put, and those that it has deleted.
    pub(super) user_bytes: u64,
    compacted: Arc<AtomicU64>,
    pub(super) compacts_slowly: Arc<AtomicBool>,
}

/// Whether the disk had room for a call. Any other error is a finding.
pub(super) fn fits<T>(result: esker::Result<T>) -> Check<bool> {
    match result {
        Ok(_) => Ok(true),
        Err(error) if error.is_out_of_space() => Ok(false),
        Err(error) => Err(error.into()),
    }
}

impl Tenant {
    pub(super) fn draw(dir: PathBuf, disk: &Disk, random: &mut Random) -> Tenant {
        let narrow = CompactionStrategy::Leveled { l0_trigger: 4, ratio: 10, table_bytes: disk.bytes / 48 };
        let (usual, tiered) = (CompactionStrategy::default(), CompactionStrategy::tiered());
        let fifo = CompactionStrategy::Fifo { max_bytes: u64::MAX };
        let shape = Shape {
            strategy: random.pick(&[narrow, narrow, narrow, usual, tiered, tiered, fifo]),
            budget: random.pick(&[disk.bytes / 8, disk.bytes / 2, 256 << 20]) as usize,
            key_len: random.pick(&[8, 32, 200]),
            value_len: random.pick(&[400, 1000, 4000, 4000, 16_000]),
            expiring: random.one_in(4).then(|| random.pick(&[1, 3])),
        };
        Tenant {
            dir,
            shape,
            db: None,
            readers: Vec::new(),
            rows: BTreeMap::new(),
            user_bytes: 0,
            compacted: Arc::default(),
            compacts_slowly: Arc::default(),
        }
    }

    pub(super) fn open(&mut self, disk: &Disk) -> Check {
        let compacted = self.compacted.clone();
        let is_slow = self.compacts_slowly.clone();
        let listener = move |event: &Event| match event {
            Event::CompactionBegin { .. } if is_slow.load(Relaxed) => std::thread::sleep(SLOWNESS),
            Event::CompactionEnd { bytes, .. } => _ = compacted.fetch_add(*bytes, Relaxed),
            _ => {}
        };
        let builder =
            Db::builder().env(disk.env()).memory_budget(self.shape.budget).listener(Arc::new(listener));
        let opened =
            builder.keyspace_defaults(KeyspaceOptions::new().compaction(self.shape.strategy)).open(&self.dir);
        self.db = Some(opened.map_err(|error| format!("it does not open: {error}"))?);
        count("openings", 1);
        Ok(())
    }

    pub(super) fn close(&mut self) -> Check {
        self.readers.clear();
        Ok(self.db.take().map_or(Ok(()), Db::close).map_err(|error| format!("it does not close: {error}"))?)
    }

    pub(super) fn db(&self) -> &Db {
        self.db.as_ref().unwrap()
    }

    pub(super) fn is_fifo(&self) -> bool {
        matches!(self.shape.strategy, CompactionStrategy::Fifo { .. })
    }

    /// The bytes that compactions have written, in all openings.
    pub(super) fn compacted(&self) -> u64 {
        self.compacted.load(Relaxed)
    }

    pub(super) fn row_bytes(&self) -> u64 {
        (self.shape.key_len + self.shape.value_len) as u64
    }

    pub(super) fn live_bytes(&self) -> u64 {
        self.rows.len() as u64 * self.row_bytes()
    }

    pub(super) fn checkpoint_dir(&self) -> PathBuf {
        self.dir.with_extension("checkpoint")
    }

    fn key(&self, row: u64) -> Vec<u8> {
        [row.to_be_bytes().to_vec(), Random::new(row).bytes(self.shape.key_len - 8)].concat()
    }

    fn value(&self, seed: u64) -> Vec<u8> {
        [seed.to_be_bytes().to_vec(), Random::new(!seed).bytes(self.shape.value_len - 8)].concat()
    }

    pub(super) fn put(&mut self, row: u64) -> esker::Result<()> {
        let (key, value) = (self.key(row), self.value(self.user_bytes));
        let expires = self.shape.expiring.is_some_and(|every| row.is_multiple_of(every));
        let written =
            if expires { self.db().put_expiring(key, value, LIFE) } else { self.db().put(key, value) };
        written.inspect_err(|_| count("refused writes", 1))?;
        self.rows.insert(row, self.user_bytes);
        self.user_bytes += self.row_bytes();
        Ok(())
    }

    /// Deletes rows by one batch.
    pub(super) fn delete(&mut self, rows: &[u64]) -> esker::Result<()> {
        let mut batch = WriteBatch::new();
        for &row in rows {
            batch.delete(self.key(row));
        }
        self.db().write(batch, esker::Durability::Buffered).inspect_err(|_| count("refused deletes", 1))?;
        self.forget(rows);
        Ok(())
    }

    pub(super) fn delete_range(&mut self, rows: Range<u64>) -> esker::Result<()> {
        self.db().delete_range(rows.start.to_be_bytes()..rows.end.to_be_bytes())?;
        self.forget(&Vec::from_iter(self.rows.range(rows).map(|(&row, _)| row)));
        Ok(())
    }

    pub(super) fn forget(&mut self, rows: &[u64]) {
        rows.iter().for_each(|row| _ = self.rows.remove(row));
        self.user_bytes += rows.len() as u64 * self.row_bytes();
    }

    /// Does the background work that is due, as far as it fits.
    pub(super) fn settle(&self) -> Check {
        for _ in 0..MANY_STEPS {
            match self.db().step_background() {
                Ok(true) => {}
                other => return fits(other).map(drop),
            }
        }
        Err("background work does not come to an end".into())
    }

    /// Reads all rows, each of which must be one that was written.
    pub(super) fn scan(&self) -> Check<BTreeMap<u64, u64>> {
        let mut rows = BTreeMap::new();
        for pair in self.db().range(..) {
            let (key, value) = pair?;
            let [row, seed] = [&key, &value].map(|bytes| u64::from_be_bytes(*bytes.first_chunk().unwrap()));
            ensure!(key == self.key(row) && value == self.value(seed), "row {row} was never written");
            rows.insert(row, seed);
        }
        Ok(rows)
    }

    /// No accepted write is lost, and no refused one has happened.
    pub(super) fn check_rows(&self) -> Check {
        let found = self.scan()?;
        ensure!(found == self.rows, "its {} rows are not the model's {}", found.len(), self.rows.len());
        Ok(())
    }
}
