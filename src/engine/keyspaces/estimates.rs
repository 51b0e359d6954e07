//! [`Estimates`]: the record of [dead space](crate::compaction::dead_space) for each table of a keyspace.
//!
//! Background work estimates each table once: when the keyspace is idle, when space is scarce, or at once if
//! it has range deletes.

use crate::compaction::dead_space::Expiries;
use crate::compaction::{Dead, Expired};
use crate::hook::EntryCount;
use crate::manifest::{FileMeta, Version};
use crate::sync::std_lock;
use esker_table::SeqNo;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex};

/// The record of one table, with the parts that depend on the time.
#[derive(Default)]
pub(crate) struct Estimate {
    pub(crate) dead: Dead,
    pub(crate) expiries: Expiries,
    /// Counts [`Dead::ended`]. See [`CollectorFactory::droppable`](crate::layers::CollectorFactory).
    pub(crate) ended: Option<EntryCount>,
    /// The number of ended entries that survived the compaction that wrote this table.
    pub(crate) kept: u64,
    /// Whether the device failed to read what it needs.
    pub(crate) has_failed: bool,
}

impl Estimate {
    /// Adjusts the record for the output of a compaction that ran in order to drop entries. Those that have
    /// survived no longer count, because another compaction would keep them too. `at_bottom` says whether it
    /// was allowed to drop ended entries.
    pub(crate) fn after_compaction(self, at_bottom: bool) -> Estimate {
        let kept = if at_bottom { self.all_ended() } else { 0 };
        Estimate { dead: Dead { shadowed: 0, covered_own: 0, ..self.dead }, kept, ..self }
    }

    fn all_ended(&self) -> u64 {
        self.ended.as_ref().map_or(0, |count| count())
    }
}

/// See the head of this file.
#[derive(Default)]
pub(crate) struct Estimates {
    by_table: Mutex<BTreeMap<u64, Estimate>>,
    /// Held while range deletes are measured, so that the threads that pick do not all read the same blocks.
    pub(crate) measuring: Mutex<()>,
    /// The record of the memtable, and its newest write at that time.
    pub(crate) of_memtable: Mutex<(Dead, SeqNo)>,
}

impl Estimates {
    pub(crate) fn dead(&self, table: &FileMeta, expired: &Expired) -> Dead {
        let by_table = std_lock(&self.by_table);
        let Some(estimate) = by_table.get(&table.number) else { return Dead::default() };
        let passed = estimate.expiries.iter().filter(|(at, _)| expired.has_passed(table.min_seqno, *at));
        Dead {
            expired: passed.map(|(_, bytes)| bytes).sum(),
            ended: estimate.all_ended().saturating_sub(estimate.kept),
            ..estimate.dead
        }
    }

    pub(crate) fn note(&self, table: &FileMeta, estimate: Estimate) {
        std_lock(&self.by_table).insert(table.number, estimate);
    }

    /// Forgets the records that may count tables which were dropped since.
    pub(crate) fn note_drop(&self) {
        std_lock(&self.by_table).retain(|_, estimate| estimate.dead.covered == 0);
    }

    pub(crate) fn forget_failures(&self) {
        std_lock(&self.by_table).retain(|_, estimate| !estimate.has_failed);
    }

    /// Those of `tables` that have no record. Also forgets the tables that `version` lacks, once they are
    /// many.
    pub(crate) fn missing<'t>(
        &self,
        version: &Version,
        tables: impl Iterator<Item = &'t Arc<FileMeta>>,
    ) -> Vec<Arc<FileMeta>> {
        let mut by_table = std_lock(&self.by_table);
        if by_table.len() > 2 * version.runs().map(|run| run.tables.len()).sum::<usize>() {
            let live: BTreeSet<u64> = version.tables().map(|table| table.number).collect();
            by_table.retain(|number, _| live.contains(number));
        }
        tables.filter(|table| !by_table.contains_key(&table.number)).cloned().collect()
    }
}
