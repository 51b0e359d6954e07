//! For tests: hand-made versions (lists of tables), and choices applied to them.

use super::{Choice, InputRun, Pick, PickContext, Region};
use crate::compaction::{Dead, Expired};
use crate::manifest::{AddedFile, FileGuard, FileMeta, KeyspaceEdit, Version};
use crate::options::{ByLevel, CompactionStrategy, KeyspaceOptions};
use crate::sorted::FlatMap;
use esker_table::codec::Compression;
use esker_table::{FormatId, Fragments, Properties, RangeTombstone, SeqNo};
use std::collections::BTreeMap;
use std::sync::Arc;

/// The leveled strategy with the same compression at every level.
pub(crate) fn leveled(l0_trigger: usize, ratio: u64, table_bytes: u64) -> KeyspaceOptions {
    KeyspaceOptions::new()
        .compaction(CompactionStrategy::Leveled { l0_trigger, ratio, table_bytes })
        .compression(ByLevel::all(Compression::None))
}

/// The tables' numbers, ascending.
pub(crate) fn numbers<'a>(tables: impl Iterator<Item = &'a Arc<FileMeta>>) -> Vec<u64> {
    let mut numbers: Vec<u64> = tables.map(|t| t.number).collect();
    numbers.sort_unstable();
    numbers
}

/// A table of 100 bytes with 10 entries, all with sequence number 1.
pub(crate) fn table(number: u64, smallest: &str, largest: &str) -> FileMeta {
    let mut properties = Properties::default();
    (properties.smallest, properties.largest) = (smallest.into(), largest.into());
    (properties.min_seqno, properties.max_seqno, properties.entries) = (1, 1, 10);
    FileMeta::written(number, FormatId::BLOCK, 100, properties, 0, FileGuard::new(number, Arc::default()))
}

impl FileMeta {
    pub(crate) fn seqnos(mut self, min: SeqNo, max: SeqNo) -> FileMeta {
        (self.min_seqno, self.max_seqno) = (min, max);
        self
    }

    pub(crate) fn with_tombstones(mut self, count: u64) -> FileMeta {
        self.range_tombstones = count;
        self.largest_exclusive = true;
        self
    }

    pub(crate) fn bytes(mut self, size: u64) -> FileMeta {
        self.size = size;
        self
    }

    pub(crate) fn with_deletes(mut self, deletes: u64) -> FileMeta {
        self.deletes = deletes;
        self
    }
}

/// A version together with the other inputs of a picker.
#[derive(Default)]
pub(crate) struct Sketch {
    pub(crate) version: Version,
    pub(crate) options: KeyspaceOptions,
    pub(crate) memtable_bytes: Option<u64>,
    pub(crate) compaction_threads: u64,
    pub(crate) running: Vec<Region>,
    pub(crate) lacks_thread: bool,
    pub(crate) overwrites: Option<f64>,
    pub(crate) expects_runs: bool,
    pub(crate) is_idle: bool,
    /// By table number.
    pub(crate) shadowed: BTreeMap<u64, u64>,
    /// By table number.
    pub(crate) ended: BTreeMap<u64, u64>,
    /// By table number.
    pub(crate) credit: BTreeMap<u64, u64>,
    /// By table number.
    pub(crate) covered: BTreeMap<u64, u64>,
    pub(crate) horizon: SeqNo,
    pub(crate) snapshots: Vec<SeqNo>,
    pub(crate) tombstones: FlatMap<u64, Vec<RangeTombstone>>,
    /// The number of a table that counts as damaged.
    pub(crate) damaged: Option<u64>,
}

impl Sketch {
    pub(crate) fn with_options(options: KeyspaceOptions) -> Sketch {
        Sketch { options, ..Sketch::default() }
    }

    /// Adds a table to its run.
    pub(crate) fn put(&mut self, level: usize, run: u64, table: FileMeta) {
        self.put_shared(level, run, Arc::new(table));
    }

    fn put_shared(&mut self, level: usize, run: u64, table: Arc<FileMeta>) {
        self.apply(KeyspaceEdit {
            added: vec![AddedFile { level, run, meta: table }],
            ..KeyspaceEdit::default()
        });
    }

    pub(crate) fn remove(&mut self, inputs: &[InputRun]) {
        let removed =
            inputs.iter().flat_map(|input| input.tables.iter().map(|table| (input.level, table.number)));
        self.apply(KeyspaceEdit { removed: removed.collect(), ..KeyspaceEdit::default() });
    }

    pub(crate) fn apply(&mut self, edit: KeyspaceEdit) {
        self.version = self.version.apply(&edit).unwrap();
    }

    pub(crate) fn pick(&self) -> Option<Pick> {
        self.with_context(|context| super::pick(&self.version, context))
    }

    pub(crate) fn with_context<T>(&self, pick: impl FnOnce(&PickContext<'_>) -> T) -> T {
        pick(&PickContext {
            options: &self.options,
            memtable_bytes: self.memtable_bytes.unwrap_or(32 << 20),
            running: &self.running,
            has_spare_thread: !self.lacks_thread,
            overwrites: self.overwrites,
            has_room_for: &|_| true,
            compaction_threads: self.compaction_threads.max(1),
            expects_runs: self.expects_runs,
            is_idle: self.is_idle,
            is_disk_full: false,
            final_size: &|table| table.size_with_values(),
            free_bytes: &|| u64::MAX,
            expired: Expired::at(0, self.horizon),
            snapshots: &self.snapshots,
            tombstones: &|table| Some(Arc::new(Fragments::new(self.tombstones.get(&table.number)?.clone()))),
            dead: &|table| {
                let of = |counts: &BTreeMap<u64, u64>| counts.get(&table.number).copied().unwrap_or(0);
                Dead {
                    shadowed: of(&self.shadowed),
                    ended: of(&self.ended),
                    covered: of(&self.covered),
                    ..Dead::default()
                }
            },
            credit: &|table| self.credit.get(&table.number).copied().unwrap_or(0),
            is_unreadable: &|table| self.damaged == Some(table.number),
        })
    }

    /// Applies a move or a drop to the version. Panics for a compaction.
    pub(crate) fn apply_without_bytes(&mut self, choice: &Choice) {
        assert!(!matches!(choice, Choice::Compact(_)), "a compaction needs bytes");
        self.apply(choice.edit(0, Vec::new()));
    }
}
