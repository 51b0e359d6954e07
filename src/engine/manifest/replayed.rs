//! [`Replayed`]: applies the edits of a MANIFEST in linear time. It only notes which tables come and go, and
//! builds the versions once, at the end. A keyspace whose tables no edit changes keeps its version.

use super::edit::{AddedFile, KeyspaceEdit, KeyspaceId, VersionEdit};
use super::state::StoreState;
use std::collections::{BTreeMap, BTreeSet};
use std::mem::take;

/// The result of the edits so far. Errors are sentences that name the broken invariant.
pub(super) struct Replayed {
    /// The versions of the keyspaces in `tables` are empty.
    state: StoreState,
    /// The tables of each changed keyspace, by number. Includes value tables that nothing points into any
    /// more.
    tables: BTreeMap<KeyspaceId, BTreeMap<u64, AddedFile>>,
    /// The bundles that tables have left.
    left_bundles: BTreeSet<u64>,
}

impl Replayed {
    /// Continues from the result of earlier edits.
    pub(super) fn after(state: StoreState) -> Replayed {
        Replayed { state, tables: BTreeMap::new(), left_bundles: BTreeSet::new() }
    }

    pub(super) fn apply(&mut self, mut edit: VersionEdit) -> Result<(), String> {
        edit.last_seqno = edit.last_seqno.max(edit.added().map(|added| added.meta.max_seqno).max());
        let mut gone = BTreeSet::new();
        for keyspace in &mut edit.keyspaces {
            if !keyspace.dropped && keyspace.removed.is_empty() && keyspace.added.is_empty() {
                continue;
            }
            let id = keyspace.id;
            let tables = self.tables.entry(id).or_insert_with(|| self.state.take_tables(id));
            let mut leave =
                |table: &AddedFile| self.left_bundles.extend(table.meta.bundle().map(|bundle| bundle.number));
            if keyspace.dropped {
                tables.values().for_each(leave);
                gone.extend(take(tables).into_keys());
                continue;
            }
            for (level, number) in take(&mut keyspace.removed) {
                if tables.remove(&number).inspect(&mut leave).is_none_or(|table| table.level != level) {
                    return Err(format!(
                        "keyspace {id}: table {number} is removed from level {level}, where it is not"
                    ));
                }
                gone.insert(number);
            }
            for added in take(&mut keyspace.added) {
                let number = added.meta.number;
                gone.remove(&number);
                if tables.insert(number, added).is_some() {
                    return Err(format!("table {number} is added, but the number is in use"));
                }
            }
        }
        edit.obsolete.extend(gone);
        self.state.apply(&edit)
    }

    /// Builds the versions, and checks them.
    pub(super) fn finish(mut self) -> Result<StoreState, String> {
        let mut edit = VersionEdit::default();
        for (id, tables) in self.tables.into_iter().filter(|(_, tables)| !tables.is_empty()) {
            let pointed: BTreeSet<u64> =
                tables.values().flat_map(|table| table.meta.pointers.tables()).collect();
            let is_needed =
                |table: &AddedFile| !table.meta.is_value_table() || pointed.contains(&table.meta.number);
            let (added, unused): (Vec<_>, Vec<_>) = tables.into_values().partition(is_needed);
            edit.obsolete.extend(unused.iter().map(|table| table.meta.number));
            edit.keyspaces.push(KeyspaceEdit { id, added, ..KeyspaceEdit::default() });
        }
        self.state.apply(&edit)?;
        self.left_bundles.retain(|&number| !self.state.is_live(number));
        self.state.obsolete.append(&mut self.left_bundles);
        Ok(self.state)
    }
}
