//! [`Keepers`]: the readers, copies and links that keep tables on the disk after a compaction has replaced
//! them.
//!
//! A reader of the current version shows only after the next change. So one step of a compaction may be spent
//! on finding it.

use crate::compaction::picker::Compaction;
use crate::keyspaces::KeyspaceState;
use crate::manifest::FileMeta;
use crate::space::Space;
use crate::store::Core;
use std::cell::OnceCell;
use std::collections::BTreeSet;
use std::sync::atomic::Ordering;

/// Those of one keyspace, at the time of the first question.
pub(super) struct Keepers<'a> {
    core: &'a Core,
    keyspace: &'a KeyspaceState,
    /// The tables that readers hold.
    read: OnceCell<BTreeSet<u64>>,
}

impl<'a> Keepers<'a> {
    pub(super) fn of(core: &'a Core, keyspace: &'a KeyspaceState) -> Keepers<'a> {
        Keepers { core, keyspace, read: OnceCell::new() }
    }

    pub(super) fn keep(&self, table: &FileMeta) -> bool {
        self.keep_table(table.number, table.file_number())
    }

    fn keep_table(&self, number: u64, file: u64) -> bool {
        let read = self.read.get_or_init(|| {
            let versions = self.core.kept_versions(self.keyspace);
            versions.iter().flat_map(|version| version.all_tables()).map(|table| table.number).collect()
        });
        self.core.locks.table_keepers.load(Ordering::SeqCst) > 0
            || read.contains(&number)
            || self.core.store.env.is_linked(&self.core.caches.tables.file_path(file))
    }

    /// Whether the disk can afford what a compaction would not give back. One that frees more than that may
    /// use the last margins.
    pub(super) fn leave_room_for(&self, compaction: &Compaction, space: &Space, frees_more: bool) -> bool {
        // Unlike a write, the output is on the disk only once.
        let fits =
            |bytes: u64| if frees_more { bytes <= space.spare } else { space.is_enough_for(bytes / 2) };
        if fits(compaction.bytes() + compaction.moved_bytes()) {
            return true;
        }
        let mut kept: u64 =
            compaction.tables().filter(|table| self.keep(table)).map(|table| table.size).sum();
        if compaction.moves.out_of.iter().any(|&number| self.keep_table(number, number)) {
            kept += compaction.moved_bytes();
        }
        kept == 0 || fits(kept)
    }
}

/// Removes the replaced tables, and measures the disk. If it is nearly full, first waits for the threads that
/// soon let go of such a table, or of a removed segment.
pub(super) fn collect_freed(core: &Core, bytes: u64) -> Option<Space> {
    core.remove_replaced();
    let space = core.replenish(bytes)?;
    if space.is_enough_for(bytes) {
        return Some(space);
    }
    let log = &core.committer.log;
    if let Some(oldest) = log.oldest_segment() {
        // The disk's report may have been brought up to date while such a file was still open.
        log.open_files.wait_for_those_before(oldest, || core.store.disk.note_removal());
    }
    let has_replaced = core.store.versions.with_state(|state| !state.obsolete.is_empty());
    if has_replaced && !core.committer.workers.stepped {
        core.all_keyspaces().iter().for_each(|keyspace| keyspace.old_versions.wait_for_brief());
        core.remove_replaced();
    }
    core.replenish(bytes)
}
