//! [`DroppableEntries`]: how many entries of each table a merge could drop. Deletes are not counted here, because the MANIFEST
//! records their number.
//!
//! Background work reads the properties of each table once, when it has nothing else to do, and keeps the result here.

use crate::hook::EntryCount;
use crate::manifest::{FileMeta, Version};
use crate::sync::std_lock;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::AtomicU64;
use std::sync::{Arc, Mutex};

/// What a merge could drop from one table.
#[derive(Default)]
pub(crate) struct Droppable {
    /// Entries that are hidden by newer entries of the same table. A snapshot needed them when the table was written.
    shadowed: u64,
    /// A function that counts the table's *ended* entries. These are entries that the keyspace's [fold](crate::Fold) would
    /// drop in a merge at the bottom of the tree, where no older entries exist. See
    /// [`CollectorFactory::droppable`](crate::CollectorFactory).
    ended: Option<EntryCount>,
    /// The number of ended entries that survived the merge that wrote this table.
    kept: u64,
    /// The bytes of the long values in older tables that this one hides.
    pub(crate) hidden_values: u64,
    /// The bytes in older tables that this one hides, if that is far more than its own size.
    pub(crate) hidden_bytes: u64,
}

impl Droppable {
    /// Creates the counts for a table in a keyspace without a fold.
    pub(crate) fn shadowed(shadowed: u64) -> Droppable {
        Droppable { shadowed, ..Droppable::default() }
    }

    /// Creates the counts for a table in a keyspace with a fold. There, the fold alone decides which entries are dropped.
    pub(crate) fn ended(ended: Option<EntryCount>) -> Droppable {
        Droppable { ended, ..Droppable::default() }
    }

    /// Adjusts the counts for the output of a merge that ran in order to drop entries. The surviving entries no longer
    /// count as droppable, because another merge would keep them too. `at_bottom` says whether the merge was allowed to
    /// drop ended entries.
    pub(crate) fn after_merge(self, at_bottom: bool) -> Droppable {
        let kept = if at_bottom { self.all_ended() } else { 0 };
        Droppable { shadowed: 0, kept, ..self }
    }

    fn all_ended(&self) -> u64 {
        self.ended.as_ref().map_or(0, |count| count())
    }
}

/// What merges could drop from the tables of one keyspace, by table number.
#[derive(Default)]
pub(crate) struct DroppableEntries {
    by_table: Mutex<BTreeMap<u64, Droppable>>,
    /// The newest write of the memtable whose hidden values were counted last.
    pub(crate) counted_seqno: AtomicU64,
}

impl DroppableEntries {
    /// How many entries of a table are hidden by newer entries of the same table. 0 if it is not known.
    pub(crate) fn shadowed(&self, table: &FileMeta) -> u64 {
        std_lock(&self.by_table).get(&table.number).map_or(0, |droppable| droppable.shadowed)
    }

    /// Returns how many entries of `table` the keyspace's fold would drop now in a merge at the bottom of the tree, or 0 if
    /// unknown. Does not count the entries that the last merge kept.
    pub(crate) fn ended(&self, table: &FileMeta) -> u64 {
        let by_table = std_lock(&self.by_table);
        by_table
            .get(&table.number)
            .map_or(0, |droppable| droppable.all_ended().saturating_sub(droppable.kept))
    }

    /// How many bytes of long values a table hides. 0 if it is not known.
    pub(crate) fn hidden_values(&self, table: &FileMeta) -> u64 {
        std_lock(&self.by_table).get(&table.number).map_or(0, |droppable| droppable.hidden_values)
    }

    /// See [`Droppable::hidden_bytes`]. 0 if it is not known.
    pub(crate) fn hidden_bytes(&self, table: &FileMeta) -> u64 {
        std_lock(&self.by_table).get(&table.number).map_or(0, |droppable| droppable.hidden_bytes)
    }

    pub(crate) fn note(&self, table: &FileMeta, droppable: Droppable) {
        std_lock(&self.by_table).insert(table.number, droppable);
    }

    /// Up to `most` tables that may have droppable entries and were not counted yet. Also forgets tables that no longer exist.
    pub(crate) fn uncounted(&self, version: &Version, most: usize) -> Vec<Arc<FileMeta>> {
        let mut by_table = std_lock(&self.by_table);
        let may_have =
            |t: &&Arc<FileMeta>| (t.entries > 1 && t.min_seqno < t.max_seqno) || !version.values.is_empty();
        let uncounted = version.tables().filter(may_have).filter(|t| !by_table.contains_key(&t.number));
        let uncounted: Vec<_> = uncounted.take(most).cloned().collect();
        if uncounted.is_empty() && by_table.len() > version.tables().count() {
            let live: BTreeSet<u64> = version.tables().map(|t| t.number).collect();
            by_table.retain(|number, _| live.contains(number));
        }
        uncounted
    }
}
