//! [`RunTables`]: the tables of a sorted run, with their sums. Versions share the runs that an edit leaves
//! alone, so a flush costs the same however many tables there are.

use super::file_meta::FileMeta;
use esker_table::SeqNo;
use std::iter::Sum;
use std::ops::{Add, Deref, Range};
use std::sync::Arc;

/// Tables in ascending order that do not overlap. A clone shares them.
#[derive(Clone, Debug)]
pub(crate) struct RunTables(Arc<Shared>);

#[derive(Debug)]
struct Shared {
    tables: Vec<Arc<FileMeta>>,
    /// For each index, and for the end, the totals of the tables before it.
    before: Vec<Totals>,
    extremes: Extremes,
}

/// The sums over some tables.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Totals {
    pub(crate) bytes: u64,
    /// The bytes of the values that they point to.
    pub(crate) pointed_bytes: u64,
    pub(crate) entries: u64,
    pub(crate) deletes: u64,
    pub(crate) range_tombstones: u64,
}

/// The least or greatest values among the tables of a run.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Extremes {
    pub(crate) max_size: u64,
    pub(crate) min_seqno: SeqNo,
    pub(crate) max_seqno: SeqNo,
    /// Whether a table has entries with an expiry.
    pub(crate) has_expiring: bool,
}

impl RunTables {
    pub(crate) fn totals(&self) -> Totals {
        self.0.before[self.len()]
    }

    /// The totals of the tables at these indexes.
    pub(crate) fn totals_of(&self, indexes: Range<usize>) -> Totals {
        self.0.before[indexes.end].combine(self.0.before[indexes.start], u64::saturating_sub)
    }

    pub(crate) fn extremes(&self) -> Extremes {
        self.0.extremes
    }

    /// Whether `other` is a clone of this.
    pub(crate) fn is_shared_with(&self, other: &RunTables) -> bool {
        Arc::ptr_eq(&self.0, &other.0)
    }
}

impl From<Vec<Arc<FileMeta>>> for RunTables {
    fn from(tables: Vec<Arc<FileMeta>>) -> RunTables {
        let mut extremes = Extremes { max_size: 0, min_seqno: SeqNo::MAX, max_seqno: 0, has_expiring: false };
        let mut before = Vec::with_capacity(tables.len() + 1);
        let mut totals = Totals::default();
        for table in &tables {
            before.push(totals);
            totals = totals + Totals::of(table);
            extremes.max_size = extremes.max_size.max(table.size);
            extremes.min_seqno = extremes.min_seqno.min(table.min_seqno);
            extremes.max_seqno = extremes.max_seqno.max(table.max_seqno);
            extremes.has_expiring |= table.half_expired_at.is_some();
        }
        before.push(totals);
        RunTables(Arc::new(Shared { tables, before, extremes }))
    }
}

impl FromIterator<Arc<FileMeta>> for RunTables {
    fn from_iter<I: IntoIterator<Item = Arc<FileMeta>>>(tables: I) -> RunTables {
        Vec::from_iter(tables).into()
    }
}

impl Deref for RunTables {
    type Target = [Arc<FileMeta>];

    fn deref(&self) -> &[Arc<FileMeta>] {
        &self.0.tables
    }
}

impl<'a> IntoIterator for &'a RunTables {
    type Item = &'a Arc<FileMeta>;
    type IntoIter = std::slice::Iter<'a, Arc<FileMeta>>;

    fn into_iter(self) -> Self::IntoIter {
        self.iter()
    }
}

impl Totals {
    pub(crate) fn of(table: &FileMeta) -> Totals {
        Totals {
            bytes: table.size,
            pointed_bytes: table.pointers.bytes(),
            entries: table.entries,
            deletes: table.deletes,
            range_tombstones: table.range_tombstones,
        }
    }

    /// The bytes of the tables and of the values that they point to.
    pub(crate) fn bytes_with_values(&self) -> u64 {
        self.bytes.saturating_add(self.pointed_bytes)
    }

    fn combine(self, other: Totals, by: impl Fn(u64, u64) -> u64) -> Totals {
        Totals {
            bytes: by(self.bytes, other.bytes),
            pointed_bytes: by(self.pointed_bytes, other.pointed_bytes),
            entries: by(self.entries, other.entries),
            deletes: by(self.deletes, other.deletes),
            range_tombstones: by(self.range_tombstones, other.range_tombstones),
        }
    }
}

impl Add for Totals {
    type Output = Totals;

    fn add(self, other: Totals) -> Totals {
        self.combine(other, u64::saturating_add)
    }
}

impl Sum for Totals {
    fn sum<I: Iterator<Item = Totals>>(all: I) -> Totals {
        all.fold(Totals::default(), Add::add)
    }
}
