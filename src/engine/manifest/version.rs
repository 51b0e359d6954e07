//! [`Version`]: an immutable view of a keyspace's levels. It holds no open table.
//!
//! ```text
//!   L0   run 9  [a────────z]              usually one table a run, newest run first, runs overlap
//!        run 8     [c──────────x]
//!   L1   run 0  [a──f][g──m][n────z]      the tables of a run do not overlap
//!   L2   run 7  [a─────k][l──────z]       any level may have several runs, newest first
//!        run 3  [a──h][i─────────z]
//! ```
//!
//! If two runs hold the same key, the run at the upper level has the newer entry. At the same level it is the
//! run with the higher id. User keys are never split: all entries of a user key in a run are in one table.

use super::edit::{AddedFile, KeyspaceEdit};
use super::file_meta::FileMeta;
use super::run_tables::{RunTables, Totals};
use super::value_table::ValueTable;
use crate::sorted::{FlatMap, sort_by};
use std::collections::BTreeSet;
use std::ops::Range;
use std::sync::{Arc, LazyLock};

/// The number of levels in a keyspace.
pub(crate) const MAX_LEVELS: usize = 7;

/// Tables in ascending order that do not overlap.
#[derive(Clone, Debug)]
pub(crate) struct SortedRun {
    /// Within a level, a higher id means newer data.
    pub(crate) id: u64,
    /// Never empty.
    pub(crate) tables: RunTables,
}

impl SortedRun {
    pub(crate) fn bytes(&self) -> u64 {
        self.tables.totals().bytes
    }

    /// The index of the first table that does not end before `user_key`.
    pub(crate) fn first_not_before(&self, user_key: &[u8]) -> usize {
        self.tables.partition_point(|t| t.ends_before(user_key))
    }

    /// The indexes of the tables that overlap the range from `start` (inclusive) to `end` (exclusive).
    pub(crate) fn indexes_in(&self, start: &[u8], end: &[u8]) -> Range<usize> {
        let from = self.first_not_before(start);
        from..from + self.tables[from..].partition_point(|table| table.smallest.as_slice() < end)
    }

    /// The tables that overlap a range; see [`FileMeta::overlaps`].
    pub(crate) fn overlapping<'a>(
        &'a self,
        start: Option<&'a [u8]>,
        end: Option<&'a [u8]>,
    ) -> impl Iterator<Item = &'a Arc<FileMeta>> {
        let from = start.map_or(0, |s| self.first_not_before(s));
        self.tables[from..].iter().take_while(move |t| t.overlaps(start, end))
    }
}

/// The runs of a level, newest first.
#[derive(Clone, Debug, Default)]
pub(crate) struct Level {
    pub(crate) runs: Vec<SortedRun>,
}

impl Level {
    pub(crate) fn tables(&self) -> impl Iterator<Item = &Arc<FileMeta>> {
        self.runs.iter().flat_map(|r| &r.tables)
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.runs.is_empty()
    }
}

/// An immutable view of a keyspace's levels.
#[derive(Clone, Debug)]
pub(crate) struct Version {
    /// Always has [`MAX_LEVELS`] elements.
    pub(crate) levels: Vec<Level>,
    /// The value tables that the tables in the levels point into, by number.
    pub(crate) values: FlatMap<u64, ValueTable>,
}

impl Default for Version {
    fn default() -> Version {
        Version { levels: vec![Level::default(); MAX_LEVELS], values: FlatMap::new() }
    }
}

impl Version {
    /// One without tables, which all keyspaces share until they get some.
    pub(crate) fn empty() -> Arc<Version> {
        static EMPTY: LazyLock<Arc<Version>> = LazyLock::new(Arc::default);
        EMPTY.clone()
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.runs().next().is_none() && self.values.is_empty()
    }

    /// The tables in the levels.
    pub(crate) fn tables(&self) -> impl Iterator<Item = &Arc<FileMeta>> {
        self.levels.iter().flat_map(Level::tables)
    }

    /// The tables in the levels, and the value tables.
    pub(crate) fn all_tables(&self) -> impl Iterator<Item = &Arc<FileMeta>> {
        self.tables().chain(self.value_tables())
    }

    pub(crate) fn value_tables(&self) -> impl Iterator<Item = &Arc<FileMeta>> {
        self.values.values().map(|values| &values.meta)
    }

    /// All runs, newest first.
    pub(crate) fn runs(&self) -> impl Iterator<Item = &SortedRun> + Clone {
        self.levels.iter().flat_map(|level| &level.runs)
    }

    /// The sums over the tables in the levels.
    pub(crate) fn totals(&self) -> Totals {
        self.runs().map(|run| run.tables.totals()).sum()
    }

    /// The size of all files.
    pub(crate) fn bytes(&self) -> u64 {
        self.totals().bytes + self.value_tables().map(|table| table.size).sum::<u64>()
    }

    /// The bytes of the values that nothing points to.
    pub(crate) fn dead_bytes(&self) -> u64 {
        self.values.values().map(ValueTable::dead).sum()
    }

    /// Every table, with its level and run.
    pub(crate) fn places(&self) -> impl Iterator<Item = (usize, u64, &Arc<FileMeta>)> {
        let runs =
            self.levels.iter().enumerate().flat_map(|(level, l)| l.runs.iter().map(move |run| (level, run)));
        runs.flat_map(|(level, run)| run.tables.iter().map(move |table| (level, run.id, table)))
    }

    /// The level, the run and the record of a table.
    pub(crate) fn find(&self, number: u64) -> Option<(usize, u64, &Arc<FileMeta>)> {
        self.places().find(|(_, _, table)| table.number == number)
    }

    /// The last level that has a table.
    pub(crate) fn bottom(&self) -> Option<usize> {
        self.levels.iter().rposition(|l| !l.is_empty())
    }

    /// The version after an edit. Tables are removed first and then added. Empty runs vanish, and so do value
    /// tables that nothing points into.
    ///
    /// # Errors
    /// A sentence that names the broken invariant. For example, a removed table is not where the edit says,
    /// or two tables of a run overlap.
    pub(crate) fn apply(&self, edit: &KeyspaceEdit) -> Result<Version, String> {
        let mut next = self.clone();
        next.remove(&edit.removed)?;
        let mut by_level: FlatMap<usize, Vec<&AddedFile>> = FlatMap::new();
        for added in &edit.added {
            check_table(&added.meta)?;
            if added.meta.is_value_table() {
                next.values
                    .insert(added.meta.number, ValueTable { meta: added.meta.clone(), live: 0, users: 0 });
            } else {
                by_level.entry(added.level).or_default().push(added);
            }
        }
        for (level, added) in by_level {
            let slot =
                next.levels.get_mut(level).ok_or_else(|| format!("level {level} is beyond the last one"))?;
            slot.add(level, &added)?;
        }
        next.count_pointers(edit)?;
        Ok(next)
    }

    /// Counts the pointers of the tables that `edit` adds, and removes the value tables that are left without
    /// any.
    fn count_pointers(&mut self, edit: &KeyspaceEdit) -> Result<(), String> {
        for AddedFile { meta, .. } in &edit.added {
            for (number, bytes) in meta.pointers.shares() {
                let missing =
                    || format!("table {} points into {number}, which is no value table", meta.number);
                let values =
                    self.values.get_mut(number).filter(|_| !meta.is_value_table()).ok_or_else(missing)?;
                values.live = values.live.checked_add(*bytes).ok_or_else(missing)?;
                values.users += 1;
            }
        }
        self.values.retain(|_, values| values.users > 0);
        let mut added = edit.added.iter().map(|added| &added.meta);
        match added.find(|meta| meta.is_value_table() && !self.values.contains_key(&meta.number)) {
            Some(unused) => {
                Err(format!("value table {} is added, but nothing points into it", unused.number))
            }
            None => Ok(()),
        }
    }

    fn remove(&mut self, removed: &[(usize, u64)]) -> Result<(), String> {
        let mut by_level: FlatMap<usize, BTreeSet<u64>> = FlatMap::new();
        for &(level, number) in removed {
            if !by_level.entry(level).or_default().insert(number) {
                return Err(format!("table {number} is removed from level {level} twice"));
            }
        }
        for (level, mut numbers) in by_level {
            if let Some(slot) = self.levels.get_mut(level) {
                for run in &mut slot.runs {
                    if !run.tables.iter().any(|table| numbers.contains(&table.number)) {
                        continue;
                    }
                    let (gone, kept): (Vec<_>, Vec<_>) =
                        run.tables.iter().cloned().partition(|table| numbers.remove(&table.number));
                    run.tables = kept.into();
                    for table in gone {
                        for &(number, bytes) in table.pointers.shares() {
                            self.values.entry(number).and_modify(|values| {
                                (values.live, values.users) = (values.live - bytes, values.users - 1);
                            });
                        }
                    }
                }
                slot.runs.retain(|run| !run.tables.is_empty());
            }
            if let Some(number) = numbers.first() {
                return Err(format!("table {number} is removed from level {level}, where it is not"));
            }
        }
        Ok(())
    }
}

impl Level {
    /// Adds tables to their runs, and checks these runs.
    fn add(&mut self, level: usize, added: &[&AddedFile]) -> Result<(), String> {
        let mut by_run: FlatMap<u64, Vec<Arc<FileMeta>>> = FlatMap::new();
        for file in added {
            by_run.entry(file.run).or_default().push(Arc::clone(&file.meta));
        }
        for (id, mut tables) in by_run.into_iter().rev() {
            // Runs are sorted by descending id, newest first.
            let at = self.runs.partition_point(|run| run.id > id);
            if self.runs.get(at).is_some_and(|run| run.id == id) {
                tables.extend_from_slice(&self.runs.remove(at).tables);
            }
            sort_by(&mut tables, |a, b| a.smallest.cmp(&b.smallest));
            if let Some([a, b]) = tables.windows(2).find(|pair| !pair[0].ends_before(&pair[1].smallest)) {
                return Err(format!(
                    "tables {} and {} overlap in run {id} of level {level}",
                    a.number, b.number
                ));
            }
            self.runs.insert(at, SortedRun { id, tables: tables.into() });
        }
        Ok(())
    }
}

/// Checks a single table.
fn check_table(meta: &FileMeta) -> Result<(), String> {
    let number = meta.number;
    if meta.ends_before(&meta.smallest) {
        return Err(format!("the bounds of table {number} are inverted"));
    }
    if meta.min_seqno > meta.max_seqno {
        return Err(format!("the sequence numbers of table {number} are inverted"));
    }
    if meta.entries == 0 && meta.range_tombstones == 0 {
        return Err(format!("table {number} has no entry"));
    }
    Ok(())
}

#[cfg(test)]
#[cfg(not(loom))]
mod tests {
    use super::super::file_meta::tests::table;
    use super::*;

    fn add(level: usize, run: u64, meta: FileMeta) -> AddedFile {
        AddedFile { level, run, meta: Arc::new(meta) }
    }

    fn edit(removed: &[(usize, u64)], added: Vec<AddedFile>) -> KeyspaceEdit {
        KeyspaceEdit { removed: removed.to_vec(), added, ..KeyspaceEdit::default() }
    }

    fn shape(version: &Version) -> String {
        let mut text = String::new();
        for (level, runs) in version.levels.iter().enumerate().filter(|(_, l)| !l.is_empty()) {
            for run in &runs.runs {
                let numbers: Vec<String> = run.tables.iter().map(|t| t.number.to_string()).collect();
                text.push_str(&format!("L{level}r{}:{} ", run.id, numbers.join(",")));
            }
        }
        text.trim_end().to_owned()
    }

    #[test]
    fn tables_come_move_and_go() {
        let v = Version::default();
        let v =
            v.apply(&edit(&[], vec![add(0, 1, table(1, "a", "z")), add(0, 2, table(2, "c", "d"))])).unwrap();
        assert_eq!(shape(&v), "L0r2:2 L0r1:1");
        let moved = Arc::clone(&v.levels[0].runs[0].tables[0]);
        let v2 = v
            .apply(&edit(
                &[(0, 1), (0, 2)],
                vec![
                    AddedFile { level: 1, run: 0, meta: moved },
                    add(1, 0, table(4, "x", "y")),
                    add(1, 0, table(3, "a", "b")),
                ],
            ))
            .unwrap();
        assert_eq!(shape(&v2), "L1r0:3,2,4");
        assert_eq!(shape(&v), "L0r2:2 L0r1:1", "a version never changes");
        assert_eq!(v2.bottom(), Some(1));
        assert_eq!(v2.apply(&edit(&[(1, 2), (1, 3), (1, 4)], vec![])).unwrap().bottom(), None);
    }

    #[test]
    fn neighbours_may_touch_only_at_an_exclusive_end() {
        let touching = |exclusive| {
            let left = FileMeta { largest_exclusive: exclusive, ..table(1, "a", "m") };
            Version::default().apply(&edit(&[], vec![add(2, 0, left), add(2, 0, table(2, "m", "z"))]))
        };
        assert!(touching(true).is_ok());
        assert!(touching(false).unwrap_err().contains("overlap"));
    }

    #[test]
    fn what_would_break_an_invariant_is_refused() {
        let v = Version::default().apply(&edit(&[], vec![add(1, 0, table(1, "f", "k"))])).unwrap();
        let bad = [
            (edit(&[(0, 1)], vec![]), "where it is not"),
            (edit(&[(9, 1)], vec![]), "where it is not"),
            (edit(&[(1, 1), (1, 1)], vec![]), "twice"),
            (edit(&[], vec![add(MAX_LEVELS, 0, table(2, "a", "b"))]), "beyond"),
            (edit(&[], vec![add(1, 0, table(2, "k", "n"))]), "overlap"),
            (edit(&[], vec![add(1, 0, table(2, "a", "z"))]), "overlap"),
            (edit(&[], vec![add(1, 0, table(2, "c", "b"))]), "inverted"),
            (
                edit(&[], vec![add(0, 2, FileMeta { min_seqno: 9, max_seqno: 8, ..table(2, "a", "b") })]),
                "inverted",
            ),
            (edit(&[], vec![add(0, 2, FileMeta { entries: 0, ..table(2, "a", "b") })]), "no entry"),
            (
                edit(&[], vec![add(0, 2, FileMeta { largest_exclusive: true, ..table(2, "a", "a") })]),
                "inverted",
            ),
        ];
        for (edit, expected) in bad {
            let said = v.apply(&edit).unwrap_err();
            assert!(said.contains(expected), "{said:?} should say {expected:?}");
        }
        // Another run of the level may overlap.
        assert_eq!(
            shape(&v.apply(&edit(&[], vec![add(1, 7, table(2, "a", "z"))])).unwrap()),
            "L1r7:2 L1r0:1"
        );
    }
}
