//! [`Estimate`]: about how many keys and bytes a range has.

use super::bounds::Bounds;
use super::cursor::Cursor;
use super::options::ReadOptions;
use super::point::ReadPoint;
use super::read_state::ReadState;
use crate::error::Result;
use crate::manifest::FileMeta;
use std::sync::Arc;

/// Up to this many keys are counted. Indexes tell too little about a range of a few blocks.
const COUNTED: u64 = 1000;

/// The result of [`Keyspace::estimate`](crate::Keyspace::estimate).
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Estimate {
    /// The number of keys.
    pub keys: u64,
    /// The bytes that they and their values take in tables, after compression, and in memtables.
    pub bytes: u64,
}

/// The contents of some tables and memtables.
#[derive(Clone, Copy, Default)]
struct Contents {
    entries: f64,
    deletes: f64,
    bytes: f64,
}

impl Contents {
    fn add(&mut self, share: f64, [entries, deletes, bytes]: [u64; 3]) {
        self.entries += share * entries as f64;
        self.deletes += share * deletes as f64;
        self.bytes += share * bytes as f64;
    }
}

impl ReadState {
    /// Calls `take` for each table that overlaps `bounds`, with the share of its bytes that lies within them.
    fn shares_of_tables(&self, bounds: &Bounds, mut take: impl FnMut(&FileMeta, f64)) -> Result<()> {
        if bounds.is_empty() {
            return Ok(());
        }
        let (lower, upper) = (bounds.lower(), bounds.upper());
        for view in self.runs() {
            let from = lower.map_or(0, |lower| view.first_not_before(lower));
            for slot in view.slots()[from..].iter().take_while(|slot| slot.meta().overlaps(lower, upper)) {
                let meta = slot.meta();
                let offset = |key: Option<&[u8]>, otherwise| {
                    key.map_or(Ok(otherwise), |key| slot.table().map(|table| table.estimated_offset(key)))
                };
                let start = offset(lower.filter(|lower| *lower > meta.smallest.as_slice()), 0)?;
                let end = offset(upper.filter(|upper| !meta.ends_before(upper)), meta.size)?;
                take(meta, end.saturating_sub(start) as f64 / meta.size.max(1) as f64);
            }
        }
        Ok(())
    }

    /// Estimates how many bytes the entries within `bounds` take in tables. For the whole keyspace, it adds
    /// the memtables.
    ///
    /// # Errors
    /// Those of [`TableSlot::table`](crate::tables::TableSlot::table).
    pub(crate) fn approximate_size(&self, bounds: &Bounds) -> Result<u64> {
        let mut total = 0;
        self.shares_of_tables(bounds, |meta, share| {
            total += (share * meta.size_with_values() as f64) as u64
        })?;
        if bounds.lower().is_none() && bounds.upper().is_none() {
            total += self.memtables().map(|memtable| memtable.bytes_used() as u64).sum::<u64>();
        }
        Ok(total)
    }

    /// See [`Keyspace::estimate`](crate::Keyspace::estimate).
    pub(crate) fn estimate(self: Arc<Self>, point: ReadPoint, bounds: Bounds) -> Result<Estimate> {
        let (mut within, mut overlapping) = (Contents::default(), Contents::default());
        let mut add = |share, contents| {
            within.add(share, contents);
            overlapping.add(1.0, contents);
        };
        self.shares_of_tables(&bounds, |meta, share| {
            add(share, [meta.entries, meta.deletes, meta.size_with_values()]);
        })?;
        for memtable in self.memtables() {
            let deletes = memtable.deletes().saturating_sub(memtable.expiring());
            let share = memtable.share_between(bounds.lower(), bounds.upper());
            add(share, [memtable.entries(), deletes, memtable.bytes_used() as u64]);
        }
        let (mut cursor, mut keys) =
            (Cursor::at(self, point, bounds, &ReadOptions::new().fill_cache(false)), 0);
        cursor.skip_values();
        while keys < COUNTED && cursor.next()? {
            keys += 1;
        }
        let of_counted = keys as f64 * overlapping.bytes / overlapping.entries.max(1.0);
        // A delete is no key, and usually ends one.
        let estimated = within.entries - 2.0 * within.deletes;
        Ok(if keys < COUNTED || estimated < keys as f64 {
            Estimate { keys, bytes: of_counted as u64 }
        } else {
            Estimate { keys: estimated as u64, bytes: within.bytes as u64 }
        })
    }
}
