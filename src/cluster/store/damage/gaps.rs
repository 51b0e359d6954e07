//! *Gaps*: the leaves in which a damaged table may have lost records. The keys of those records are unknown.
//!
//! The store reports them, the node asks the other replicas about them, and then lets the store give up the
//! table. The searches read from the device, because a cache may hide the damage for a while.

use crate::store::digests::leaves_with_sums;
use crate::store::engine::uncached;
use crate::store::layout::{keys_of, leaf_of};
use crate::store::operation::GapList;
use esker::stats::UnreadableTable;
use esker::{Keyspace, ReadOptions, Readable, Snapshot};
use std::ops::RangeInclusive;

/// A step of a search ends after this many reads.
const STEP_READS: usize = 5_000;

pub(super) fn from_device() -> ReadOptions {
    uncached().verify(true)
}

/// Finds the gaps of a damaged table, in steps.
#[derive(Debug)]
pub(super) struct GapSearch {
    /// The leaves that are left to read, in descending order.
    unread: Vec<u16>,
    gaps: Vec<u16>,
}

impl GapSearch {
    pub(super) fn new(heads: &Keyspace, table: &UnreadableTable) -> GapSearch {
        let listed = heads.view().ok().and_then(|view| {
            let found = view.tables().iter().find(|other| other.number == table.number)?;
            leaves_with_sums(found.collected.as_deref()?)
        });
        match listed {
            Some(leaves) => GapSearch { unread: leaves.into_iter().rev().collect(), gaps: Vec::new() },
            // Nothing is left of the table that tells where its records were.
            None => GapSearch { unread: Vec::new(), gaps: leaves_of(table).collect() },
        }
    }

    /// Reads the next leaves. At the end, returns the gaps in ascending order.
    pub(super) fn step(&mut self, heads: &Keyspace) -> Option<Vec<u16>> {
        let mut reads = 0;
        while reads < STEP_READS
            && let Some(leaf) = self.unread.pop()
        {
            match count_records(heads, leaf) {
                Ok(records) => reads += records,
                Err(_) => self.gaps.push(leaf),
            }
            reads += 1;
        }
        self.unread.is_empty().then(|| std::mem::take(&mut self.gaps))
    }
}

/// The leaves between the first and the last key of a table.
pub(super) fn leaves_of(table: &UnreadableTable) -> RangeInclusive<u16> {
    leaf_of(&table.first_key)..=leaf_of(&table.last_key)
}

/// Where a table has records.
struct TableLeaves {
    number: u64,
    range: RangeInclusive<u16>,
    /// `None` if the table does not tell which leaves of its range have records.
    listed: Option<Vec<u16>>,
    is_damaged: bool,
}

impl TableLeaves {
    fn may_have(&self, leaf: u16) -> bool {
        self.range.contains(&leaf) && self.listed.as_ref().is_none_or(|all| all.binary_search(&leaf).is_ok())
    }
}

/// Finds the gaps among `leaves`, which are in ascending order. That includes those of tables whose damage
/// nobody has met yet.
pub(crate) fn gaps_among(heads: &Keyspace, snapshot: &Snapshot, leaves: &[u16]) -> GapList {
    let Some(tables) = tables_among(heads, leaves) else {
        // A table cannot be opened, and scrubbing has yet to find out which.
        return GapList { gaps: leaves.to_vec(), next: None };
    };
    let (mut list, mut reads) = (GapList::default(), 0);
    for &leaf in leaves {
        if reads >= STEP_READS {
            list.next = Some(leaf);
            break;
        }
        let holders = || tables.iter().filter(|table| table.may_have(leaf));
        if holders().next().is_none() {
            continue;
        }
        if holders().any(|table| table.is_damaged && table.listed.is_none()) {
            list.gaps.push(leaf);
            continue;
        }
        reads += 1;
        match count_records(heads, leaf) {
            Ok(records) => reads += records,
            // A damaged block also fails the scans of the leaves between its records. That loses nothing.
            Err(error) => {
                let may_have_failed = |table: &TableLeaves| table.is_damaged || is_in(&error, table.number);
                if holders().any(may_have_failed) || has_unreadable_record(heads, snapshot, leaf) {
                    list.gaps.push(leaf);
                }
            }
        }
    }
    list
}

/// The tables that overlap `leaves`. `None` if they cannot be listed.
fn tables_among(heads: &Keyspace, leaves: &[u16]) -> Option<Vec<TableLeaves>> {
    let (first, last) = (leaves.first()?, leaves.last()?);
    let (view, damaged) = (heads.view().ok()?, heads.unreadable_tables());
    let tables = view.tables().iter().filter_map(|table| {
        let range = leaf_of(&table.smallest)..=leaf_of(&table.largest);
        (range.start() <= last && first <= range.end()).then(|| TableLeaves {
            number: table.number,
            range,
            listed: table.collected.as_deref().and_then(leaves_with_sums),
            is_damaged: damaged.iter().any(|damaged| damaged.number == table.number),
        })
    });
    Some(tables.collect())
}

/// Reads a leaf.
fn count_records(heads: &Keyspace, leaf: u16) -> esker::Result<usize> {
    let leaf = u32::from(leaf);
    let mut records = heads.with(from_device()).range(keys_of(&(leaf..leaf + 1)));
    records.try_fold(0, |count, record| record.map(|_| count + 1))
}

/// Whether the lookup of a record in the intact part of a leaf fails. The filter of a damaged table cannot
/// rule out every key that the table lacks.
fn has_unreadable_record(heads: &Keyspace, snapshot: &Snapshot, leaf: u16) -> bool {
    let leaf = u32::from(leaf);
    let mut records = heads
        .with(ReadOptions::new().snapshot(snapshot).skip_damaged(true))
        .range(keys_of(&(leaf..leaf + 1)));
    records.any(|record| record.and_then(|(storage_key, _)| heads.with(uncached()).get(storage_key)).is_err())
}

/// Whether a read has failed in the table with this number.
fn is_in(error: &esker::Error, number: u64) -> bool {
    use esker::Error::{Corruption, Io, MissingFile};
    let (Corruption { path, .. } | Io { path, .. } | MissingFile { path, .. }) = error else { return false };
    let name = path.file_name().and_then(|name| name.to_str()).unwrap_or_default();
    // Table 25 is `000025.sst`, or `000030.sst#25` in a bundle.
    let table = name.rsplit_once('#').map(|(_, table)| table).or_else(|| path.file_stem()?.to_str());
    table.and_then(|table| table.parse().ok()) == Some(number)
}

#[cfg(test)]
mod tests {
    #[test]
    fn an_error_names_its_table_also_in_a_bundle() {
        let missing = |path: &str| esker::Error::MissingFile { path: path.into(), what: String::new() };
        let paths = ["a#30/000025.sst", "000030.sst#25", "000025.sst#30"];
        assert_eq!(paths.map(|path| super::is_in(&missing(path), 25)), [true, true, false]);
    }
}
