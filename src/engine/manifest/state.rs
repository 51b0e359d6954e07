//! [`StoreState`]: the state of the store that results from all edits in the MANIFEST.
//!
//! An edit is first [checked](StoreState::check), which computes its result and changes nothing. It is then
//! written to the MANIFEST and finally [applied](StoreState::take). So an edit that breaks an invariant never
//! reaches the disk, and nobody sees a state that a crash could undo.

use super::ages::Ages;
use super::bundles::Bundles;
use super::data_file::DataFile;
use super::edit::{AddedFile, ClosedWal, KeyspaceEdit, KeyspaceId, KeyspaceRecord, VersionEdit};
use super::file_meta::{Bundle, Bundled, FileMeta};
use super::version::Version;
use crate::fs::filename::FileName;
use crate::metrics;
use esker_table::SeqNo;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// The state of a keyspace.
#[derive(Clone, Debug)]
pub(crate) struct KeyspaceState {
    pub(crate) record: KeyspaceRecord,
    pub(crate) version: Arc<Version>,
    /// All entries up to this sequence number are in tables.
    pub(crate) flushed_seqno: SeqNo,
    /// The sequence number of the last change that has reached the tables without a record in the log, or 0.
    pub(crate) bypassed_seqno: SeqNo,
    /// See [`KeyspaceEdit::min_end`].
    pub(crate) min_end: Option<u64>,
    /// The ages of its entries.
    pub(crate) ages: Ages,
}

/// The state of the store. A clone pins the versions and so keeps their files.
#[derive(Clone, Debug, Default)]
pub(crate) struct StoreState {
    /// All file numbers below this are used.
    pub(crate) next_file: u64,
    /// No entry in a table has a higher sequence number.
    pub(crate) last_seqno: SeqNo,
    /// Log segments before this one are not needed. 0 if the store never had a segment.
    pub(crate) oldest_wal: u64,
    /// The newest log segment that is known to exist. 0 if the store never had a segment.
    pub(crate) newest_wal: u64,
    pub(crate) closed_wal: Option<ClosedWal>,
    /// The number of the last repair. Each repair has a larger number than those before it. 0 if the store
    /// was never repaired.
    pub(crate) repaired: u64,
    /// The last write before the latest change of a [lifetime](KeyspaceRecord::has_same_lifetime), or 0. Such
    /// a change can remove entries, but has no sequence number. So a restore to this one has two results.
    pub(crate) lifetimes_changed_after: SeqNo,
    /// All keyspace ids below this are used.
    pub(crate) next_keyspace: KeyspaceId,
    /// Tables that no version names but that may still be on disk.
    pub(crate) obsolete: BTreeSet<u64>,
    pub(crate) keyspaces: BTreeMap<KeyspaceId, KeyspaceState>,
    pub(crate) bundles: Bundles,
    /// The numbers of the tables that the versions name.
    live: BTreeSet<u64>,
    /// The keyspaces by name. With this index, the time to check an edit does not depend on the number of
    /// keyspaces.
    names: BTreeMap<String, KeyspaceId>,
}

/// The keyspaces that an edit changes, with their new states. `None` for a dropped keyspace.
pub(crate) type Checked = Vec<(KeyspaceId, Option<KeyspaceState>)>;

impl StoreState {
    /// Every table of every keyspace.
    pub(crate) fn tables(&self) -> impl Iterator<Item = &Arc<FileMeta>> {
        self.keyspaces.values().flat_map(|k| k.version.tables())
    }

    /// The same with the value tables.
    pub(crate) fn all_tables(&self) -> impl Iterator<Item = &Arc<FileMeta>> {
        self.keyspaces.values().flat_map(|k| k.version.all_tables())
    }

    /// Every file that the versions need.
    pub(crate) fn files(&self) -> impl Iterator<Item = DataFile<'_>> {
        let apart = self.all_tables().filter(|table| table.bundled.is_none()).map(DataFile::Table);
        apart.chain(self.bundles.all().map(|bundle| DataFile::Bundle(bundle)))
    }

    /// The live tables in one of these files.
    pub(crate) fn tables_in<'a>(&'a self, file: DataFile<'a>) -> Vec<&'a Arc<FileMeta>> {
        match file {
            DataFile::Table(table) => vec![table],
            DataFile::Bundle(bundle) => {
                let tables =
                    self.bundles.get(bundle.number).into_iter().flat_map(|live| live.tables.values());
                tables.map(|(_, table)| table).collect()
            }
        }
    }

    /// Whether a version needs the table or the bundle with this number.
    pub(crate) fn is_live(&self, number: u64) -> bool {
        self.live.contains(&number) || self.bundles.get(number).is_some()
    }

    /// Whether a file of this name proves that the state lacks an edit. A table gets its final name only
    /// after an edit that names it is durable.
    pub(crate) fn has_lost_edit_for(&self, name: FileName) -> bool {
        matches!(name, FileName::Table(number) if !self.is_live(number) && !self.obsolete.contains(&number))
    }

    /// [Checks](StoreState::check) an edit, and applies it at once.
    pub(crate) fn apply(&mut self, edit: &VersionEdit) -> Result<(), String> {
        self.check(edit).map(|checked| self.take(edit, checked))
    }

    /// Computes the result of an edit. Changes nothing.
    ///
    /// # Errors
    /// A sentence that names the broken invariant.
    pub(crate) fn check(&self, edit: &VersionEdit) -> Result<Checked, String> {
        let next_keyspace = edit.next_keyspace.unwrap_or(0).max(self.next_keyspace);
        let next_file = edit.next_file.unwrap_or(0).max(self.next_file);
        let mut seen = BTreeSet::new();
        let mut checked = Vec::with_capacity(edit.keyspaces.len());
        for keyspace in &edit.keyspaces {
            metrics::step();
            let id = keyspace.id;
            if !seen.insert(id) {
                return Err(format!("keyspace {id} is edited twice"));
            }
            if id >= next_keyspace {
                return Err(format!("keyspace {id} was never given out"));
            }
            checked.push((id, self.check_keyspace(keyspace)?));
        }
        self.check_names(&checked)?;
        self.check_numbers(edit, next_file)?;
        Ok(checked)
    }

    fn check_keyspace(&self, edit: &KeyspaceEdit) -> Result<Option<KeyspaceState>, String> {
        let id = edit.id;
        let existing = self.keyspaces.get(&id);
        if edit.dropped {
            let alone = edit.record.is_none()
                && edit.flushed_seqno.is_none()
                && edit.removed.is_empty()
                && edit.added.is_empty()
                && edit.ages.is_empty();
            return match existing {
                None => Err(format!("keyspace {id} is dropped, but it does not exist")),
                Some(_) if !alone => Err(format!("keyspace {id} is dropped and changed at once")),
                Some(_) => Ok(None),
            };
        }
        let record = match (&edit.record, existing) {
            (Some(record), _) if record.name.is_empty() => return Err(format!("keyspace {id} has no name")),
            (Some(record), _) => record.clone(),
            (None, Some(existing)) => existing.record.clone(),
            (None, None) => return Err(format!("keyspace {id} does not exist")),
        };
        let mut version = existing.map_or_else(Version::empty, |k| Arc::clone(&k.version));
        if !edit.removed.is_empty() || !edit.added.is_empty() {
            version = Arc::new(version.apply(edit).map_err(|what| format!("keyspace {id}: {what}"))?);
        }
        let flushed = existing.map_or(0, |k| k.flushed_seqno);
        let flushed_seqno = edit.flushed_seqno.unwrap_or(0).max(flushed);
        let ages = match existing {
            Some(existing) if edit.ages.is_empty() => existing.ages.clone(),
            _ => edit.ages.clone(),
        };
        let bypassed_seqno = edit.bypassed_seqno.unwrap_or(0).max(existing.map_or(0, |k| k.bypassed_seqno));
        let min_end = edit.min_end.max(existing.and_then(|k| k.min_end));
        Ok(Some(KeyspaceState { record, version, flushed_seqno, bypassed_seqno, min_end, ages }))
    }

    /// Checks that no two keyspaces have the same name. Looks only at names in the edit.
    fn check_names(&self, checked: &Checked) -> Result<(), String> {
        let touched: BTreeSet<KeyspaceId> = checked.iter().map(|(id, _)| *id).collect();
        let mut names = BTreeSet::new();
        for keyspace in checked.iter().filter_map(|(_, keyspace)| keyspace.as_ref()) {
            metrics::step();
            let name = keyspace.record.name.as_str();
            // If the edit also changes the keyspace that has this name now, that keyspace counts with its new
            // name. This loop adds the new name to `names`.
            let is_taken = self.names.get(name).is_some_and(|holder| !touched.contains(holder));
            if is_taken || !names.insert(name) {
                return Err(format!("there would be two keyspaces `{name}`"));
            }
        }
        Ok(())
    }

    /// Checks that the number of each added table was allocated, and that no live or obsolete table already
    /// has it.
    fn check_numbers(&self, edit: &VersionEdit, next_file: u64) -> Result<(), String> {
        let removed: BTreeSet<u64> =
            edit.keyspaces.iter().flat_map(|k| &k.removed).map(|&(_, number)| number).collect();
        let mut added_here = BTreeSet::new();
        for added in edit.added() {
            let number = added.meta.number;
            if number >= next_file {
                return Err(format!("table {number} is added, but the number was never given out"));
            }
            let live = self.is_live(number) && !removed.contains(&number);
            let gone = self.obsolete.contains(&number) || edit.obsolete.contains(&number);
            if live || gone || !added_here.insert(number) {
                return Err(format!("table {number} is added, but the number is in use"));
            }
        }
        for AddedFile { meta, .. } in edit.added() {
            let Some(Bundled { bundle, offset }) = &meta.bundled else { continue };
            let is_of_table = self.live.contains(&bundle.number) || added_here.contains(&bundle.number);
            let is_gone = self.obsolete.contains(&bundle.number) || edit.obsolete.contains(&bundle.number);
            let is_inside = offset.checked_add(meta.size).is_some_and(|end| end <= bundle.len);
            if bundle.number >= next_file || is_of_table || is_gone || !is_inside || meta.is_value_table() {
                return Err(format!("table {} cannot be in bundle {}", meta.number, bundle.number));
            }
        }
        Ok(())
    }

    /// Applies the result that [`check`](StoreState::check) computed from this state. Marks tables that no
    /// version names any more, so that their files are removed after the last reader is gone.
    pub(crate) fn take(&mut self, edit: &VersionEdit, checked: Checked) {
        let highest = edit.added().map(|a| a.meta.max_seqno).max();
        self.next_file = self.next_file.max(edit.next_file.unwrap_or(0));
        self.last_seqno = self.last_seqno.max(edit.last_seqno.unwrap_or(0)).max(highest.unwrap_or(0));
        self.oldest_wal = self.oldest_wal.max(edit.oldest_wal.unwrap_or(0));
        self.newest_wal = self.newest_wal.max(edit.newest_wal.unwrap_or(0));
        self.closed_wal =
            edit.closed_wal.or(self.closed_wal).filter(|closed| closed.segment >= self.oldest_wal);
        self.repaired = self.repaired.max(edit.repaired.unwrap_or(0));
        self.lifetimes_changed_after = edit.lifetimes_changed_after.unwrap_or(self.lifetimes_changed_after);
        self.next_keyspace = self.next_keyspace.max(edit.next_keyspace.unwrap_or(0));
        self.obsolete.extend(&edit.obsolete);
        let kept: BTreeSet<u64> = edit.added().map(|a| a.meta.number).collect();
        let mut left_bundles = Vec::new();
        for (keyspace, (_, after)) in edit.keyspaces.iter().zip(&checked) {
            let Some(before) = self.keyspaces.get(&keyspace.id) else { continue };
            let removed: BTreeSet<u64> = keyspace.removed.iter().map(|&(_, number)| number).collect();
            let goes = |t: &&Arc<FileMeta>| {
                after.as_ref().is_none_or(|after| {
                    if t.is_value_table() {
                        !after.version.values.contains_key(&t.number)
                    } else {
                        removed.contains(&t.number)
                    }
                })
            };
            let is_touched =
                |level: usize| after.is_none() || keyspace.removed.iter().any(|&(from, _)| from == level);
            let levels = before.version.levels.iter().enumerate().filter(|&(level, _)| is_touched(level));
            let tables = levels.flat_map(|(_, level)| level.tables()).chain(before.version.value_tables());
            // Mark the tables while this state still holds the version. Otherwise the last `FileMeta` of a
            // table could be dropped before the mark, and the table's file would stay.
            for table in tables.filter(goes) {
                self.bundles.remove(table);
                left_bundles.extend(table.bundle().cloned());
                if !kept.contains(&table.number) {
                    table.guard.mark_obsolete();
                    self.obsolete.insert(table.number);
                    self.live.remove(&table.number);
                }
            }
        }
        self.live.extend(kept);
        self.take_bundled(edit, &left_bundles);
        // Remove the old names first, because two keyspaces may exchange their names.
        for (id, _) in &checked {
            if let Some(before) = self.keyspaces.remove(id) {
                self.names.remove(&before.record.name);
            }
        }
        for (id, keyspace) in checked {
            metrics::step();
            if let Some(keyspace) = keyspace {
                self.names.insert(keyspace.record.name.clone(), id);
                self.keyspaces.insert(id, keyspace);
            }
        }
    }

    /// Counts the tables that an edit adds to bundles. Marks those of the bundles that tables have `left`
    /// which are empty now.
    fn take_bundled(&mut self, edit: &VersionEdit, left: &[Arc<Bundle>]) {
        for keyspace in &edit.keyspaces {
            keyspace.added.iter().for_each(|added| self.bundles.add(keyspace.id, &added.meta));
        }
        for bundle in left.iter().filter(|bundle| self.bundles.get(bundle.number).is_none()) {
            bundle.guard.mark_obsolete();
            self.obsolete.insert(bundle.number);
        }
    }

    /// Replaces the record of an existing keyspace. The name must stay the same.
    pub(super) fn change_record(&mut self, id: KeyspaceId, record: KeyspaceRecord) {
        if let Some(keyspace) = self.keyspaces.get_mut(&id) {
            debug_assert_eq!(keyspace.record.name, record.name);
            keyspace.record = record;
        }
    }

    /// Takes all tables out of a keyspace, by number. They do not become obsolete.
    pub(super) fn take_tables(&mut self, id: KeyspaceId) -> BTreeMap<u64, AddedFile> {
        let Some(keyspace) = self.keyspaces.get_mut(&id) else { return BTreeMap::new() };
        let version = std::mem::take(&mut keyspace.version);
        for table in version.all_tables() {
            self.live.remove(&table.number);
            self.bundles.remove(table);
        }
        as_added(&version).map(|added| (added.meta.number, added)).collect()
    }

    /// The edit that turns an empty state into this one.
    pub(crate) fn snapshot(&self) -> VersionEdit {
        let keyspaces = self.keyspaces.iter().map(|(&id, keyspace)| KeyspaceEdit {
            id,
            record: Some(keyspace.record.clone()),
            flushed_seqno: Some(keyspace.flushed_seqno),
            bypassed_seqno: Some(keyspace.bypassed_seqno).filter(|&seqno| seqno > 0),
            added: as_added(&keyspace.version).collect(),
            ages: keyspace.ages.clone(),
            min_end: keyspace.min_end,
            ..KeyspaceEdit::default()
        });
        VersionEdit {
            next_file: Some(self.next_file),
            last_seqno: Some(self.last_seqno),
            oldest_wal: Some(self.oldest_wal),
            newest_wal: Some(self.newest_wal),
            closed_wal: self.closed_wal,
            repaired: (self.repaired > 0).then_some(self.repaired),
            lifetimes_changed_after: Some(self.lifetimes_changed_after).filter(|&seqno| seqno > 0),
            next_keyspace: Some(self.next_keyspace),
            obsolete: self.obsolete.iter().copied().collect(),
            keyspaces: keyspaces.collect(),
        }
    }
}

/// All tables of a version, as an edit would add them.
fn as_added(version: &Version) -> impl Iterator<Item = AddedFile> {
    let in_levels = version.places().map(|(level, run, meta)| AddedFile { level, run, meta: meta.clone() });
    in_levels.chain(version.value_tables().cloned().map(AddedFile::value_table))
}

#[cfg(test)]
#[cfg(not(loom))]
mod tests {
    use super::super::file_meta::Reclaim;
    use super::super::file_meta::tests::guarded;
    use super::*;

    fn record(name: &str) -> Option<KeyspaceRecord> {
        Some(KeyspaceRecord { name: name.into(), log: true, ..KeyspaceRecord::default() })
    }

    fn keyspace(edit: KeyspaceEdit) -> VersionEdit {
        VersionEdit {
            next_file: Some(100),
            next_keyspace: Some(2),
            keyspaces: vec![edit],
            ..VersionEdit::default()
        }
    }

    fn added(number: u64, reclaim: &Arc<Reclaim>) -> AddedFile {
        AddedFile { level: 0, run: number, meta: Arc::new(guarded(number, "a", "z", reclaim)) }
    }

    fn with_tables(numbers: &[u64], reclaim: &Arc<Reclaim>) -> StoreState {
        let mut state = StoreState::default();
        let added = numbers.iter().map(|&n| added(n, reclaim)).collect();
        let edit = KeyspaceEdit { record: record("default"), added, ..KeyspaceEdit::default() };
        state.apply(&keyspace(edit)).unwrap();
        state
    }

    #[test]
    fn a_snapshot_leads_to_the_same_state() {
        let reclaim = Arc::default();
        let mut state = with_tables(&[5, 7], &reclaim);
        state.apply(&keyspace(KeyspaceEdit { removed: vec![(0, 5)], ..KeyspaceEdit::default() })).unwrap();
        assert_eq!(state.last_seqno, 709);
        let mut copy = StoreState::default();
        copy.apply(&state.snapshot()).unwrap();
        let (mut a, mut b) = (Vec::new(), Vec::new());
        state.snapshot().encode(&mut a);
        copy.snapshot().encode(&mut b);
        assert_eq!(a, b);
        assert_eq!(copy.obsolete, BTreeSet::from([5]));
    }

    #[test]
    fn removed_tables_go_with_their_last_reader_and_moved_ones_stay() {
        let reclaim: Arc<Reclaim> = Arc::default();
        let mut state = with_tables(&[5, 7], &reclaim);
        let pinned = Arc::clone(&state.keyspaces[&0].version);
        let moved = pinned.tables().find(|t| t.number == 7).map(Arc::clone).unwrap();
        let edit = KeyspaceEdit {
            removed: vec![(0, 5), (0, 7)],
            added: vec![AddedFile { level: 1, run: 0, meta: moved }],
            ..KeyspaceEdit::default()
        };
        state.apply(&keyspace(edit)).unwrap();
        assert_eq!(reclaim.take(), [0u64; 0]);
        drop(pinned);
        assert_eq!(reclaim.take(), [5]);
        state.apply(&keyspace(KeyspaceEdit { dropped: true, ..KeyspaceEdit::default() })).unwrap();
        assert_eq!(reclaim.take(), [7], "dropping the keyspace lets go of its last table");
        assert_eq!(state.obsolete, BTreeSet::from([5, 7]));
        assert!(state.keyspaces.is_empty());
    }

    #[test]
    fn what_would_break_an_invariant_is_refused() {
        let reclaim = Arc::default();
        let mut state = with_tables(&[5], &reclaim);
        let none = KeyspaceEdit::default;
        state.apply(&keyspace(KeyspaceEdit { id: 1, record: record("other"), ..none() })).unwrap();
        state.apply(&keyspace(KeyspaceEdit { id: 1, dropped: true, ..none() })).unwrap();
        let bad = [
            (KeyspaceEdit { id: 2, record: record("new"), ..none() }, "never given out"),
            (KeyspaceEdit { id: 1, dropped: true, ..none() }, "does not exist"),
            (KeyspaceEdit { dropped: true, record: record("x"), ..none() }, "at once"),
            (KeyspaceEdit { record: record(""), ..none() }, "no name"),
            (KeyspaceEdit { added: vec![AddedFile { run: 6, ..added(5, &reclaim) }], ..none() }, "in use"),
            (KeyspaceEdit { added: vec![added(100, &reclaim)], ..none() }, "never given out"),
            (KeyspaceEdit { removed: vec![(0, 9)], ..none() }, "where it is not"),
        ];
        for (edit, expected) in bad {
            let said = state.check(&keyspace(edit)).unwrap_err();
            assert!(said.contains(expected), "{said:?} should say {expected:?}");
        }
        let mut twice = keyspace(none());
        twice.keyspaces.push(none());
        assert!(state.check(&twice).unwrap_err().contains("twice"));
        let mut same_name = keyspace(KeyspaceEdit { id: 2, record: record("default"), ..none() });
        same_name.next_keyspace = Some(3);
        assert!(state.check(&same_name).unwrap_err().contains("two keyspaces"));
    }

    #[test]
    fn names_may_be_exchanged_and_used_again() {
        let mut state = StoreState::default();
        let none = KeyspaceEdit::default;
        let edit = |keyspaces| VersionEdit { next_keyspace: Some(9), keyspaces, ..VersionEdit::default() };
        let named = |id, name| KeyspaceEdit { id, record: record(name), ..none() };
        state.apply(&edit(vec![named(1, "a"), named(2, "b")])).unwrap();
        state.apply(&edit(vec![named(1, "b"), named(2, "a")])).unwrap();
        assert!(state.check(&edit(vec![named(3, "a")])).is_err());
        state.apply(&edit(vec![KeyspaceEdit { id: 2, dropped: true, ..none() }, named(3, "a")])).unwrap();
        assert!(state.check(&edit(vec![named(4, "a")])).is_err());
        assert!(state.check(&edit(vec![named(1, "c"), named(4, "c")])).is_err());
    }

    #[test]
    #[cfg(debug_assertions)]
    fn an_edit_costs_the_same_however_many_keyspaces_there_are() {
        let steps = |state: &mut StoreState, edit: &VersionEdit| {
            let before = metrics::steps();
            state.apply(edit).unwrap();
            metrics::steps() - before
        };
        let (mut state, mut costs) = (StoreState::default(), BTreeSet::new());
        for id in 0..1000 {
            let edit = KeyspaceEdit { id, record: record(&format!("tenant{id}")), ..KeyspaceEdit::default() };
            let edit =
                VersionEdit { next_keyspace: Some(id + 1), keyspaces: vec![edit], ..VersionEdit::default() };
            costs.insert(steps(&mut state, &edit));
        }
        assert_eq!(
            costs,
            BTreeSet::from([3]),
            "one step each to check the keyspace, to check its name, and to apply it"
        );
        assert_eq!(steps(&mut StoreState::default(), &state.snapshot()), 3000);
    }

    #[test]
    fn numbers_only_grow() {
        let mut state = StoreState::default();
        let edit = |n| VersionEdit {
            next_file: Some(n),
            last_seqno: Some(n),
            oldest_wal: Some(n),
            newest_wal: Some(n),
            ..VersionEdit::default()
        };
        state.apply(&edit(9)).unwrap();
        state.apply(&edit(4)).unwrap();
        assert_eq!((state.next_file, state.last_seqno, state.oldest_wal, state.newest_wal), (9, 9, 9, 9));
    }
}
