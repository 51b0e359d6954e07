//! [`Footprint`]: sums and maxima over the tables of all keyspaces. An edit updates them without a look at
//! the keyspaces that it leaves alone.

use super::edit::KeyspaceId;
use super::state::StoreState;
use super::version::Version;
use std::collections::BTreeMap;

/// The sums over some versions.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Sums {
    /// The size of all tables, and of the value tables among them.
    pub(crate) bytes: u64,
    pub(crate) value_bytes: u64,
    /// The number of all tables, of the runs, and of the keyspaces that have any.
    pub(crate) tables: u64,
    pub(crate) runs: u64,
    pub(crate) versions: u64,
    /// About the length of the keys that bound the tables.
    pub(crate) bound_bytes: u64,
    /// The number of keys in deletes and range deletes, and about their length.
    pub(crate) deletes: u64,
    pub(crate) deleted_key_bytes: u64,
}

/// See the head of this file.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Footprint {
    pub(crate) sums: Sums,
    pub(crate) largest_table: u64,
    pub(crate) largest_value_table: u64,
    /// The number of runs in the keyspace that has most.
    pub(crate) most_runs: u64,
}

impl Sums {
    fn combine(self, other: Sums, by: fn(u64, u64) -> u64) -> Sums {
        Sums {
            bytes: by(self.bytes, other.bytes),
            value_bytes: by(self.value_bytes, other.value_bytes),
            tables: by(self.tables, other.tables),
            runs: by(self.runs, other.runs),
            versions: by(self.versions, other.versions),
            bound_bytes: by(self.bound_bytes, other.bound_bytes),
            deletes: by(self.deletes, other.deletes),
            deleted_key_bytes: by(self.deleted_key_bytes, other.deleted_key_bytes),
        }
    }
}

impl Footprint {
    fn of(version: &Version) -> Footprint {
        let mut sums = Sums {
            bytes: version.bytes(),
            value_bytes: version.value_tables().map(|table| table.size).sum(),
            tables: version.values.len() as u64,
            versions: u64::from(!version.is_empty()),
            ..Sums::default()
        };
        for run in version.runs() {
            let key_bytes = run.tables.first().map_or(0, |table| table.largest.len() as u64);
            let (tables, totals) = (run.tables.len() as u64, run.tables.totals());
            let deletes = totals.deletes + 2 * totals.range_tombstones;
            sums.tables += tables;
            sums.runs += 1;
            sums.bound_bytes += 2 * tables * key_bytes;
            sums.deletes += deletes;
            sums.deleted_key_bytes += deletes * key_bytes;
        }
        Footprint {
            sums,
            largest_table: version.runs().map(|run| run.tables.extremes().max_size).max().unwrap_or(0),
            largest_value_table: version.value_tables().map(|table| table.size).max().unwrap_or(0),
            most_runs: sums.runs,
        }
    }

    fn maxima(&self) -> [u64; 3] {
        [self.largest_table, self.largest_value_table, self.most_runs]
    }
}

/// Keeps the [`Footprint`] of a store up to date.
#[derive(Debug, Default)]
pub(super) struct Footprints {
    /// Those of the keyspaces that have tables.
    parts: BTreeMap<KeyspaceId, Footprint>,
    sums: Sums,
    /// For each of the maxima, how many parts have each value.
    counts: [BTreeMap<u64, u32>; 3],
}

impl Footprints {
    pub(super) fn of(state: &StoreState) -> Footprints {
        let mut all = Footprints::default();
        state.keyspaces.iter().for_each(|(&id, keyspace)| all.replace(id, Some(&keyspace.version)));
        all
    }

    /// Takes the new version of a keyspace, or `None` if it was dropped.
    pub(super) fn replace(&mut self, id: KeyspaceId, version: Option<&Version>) {
        if let Some(old) = self.parts.remove(&id) {
            self.sums = self.sums.combine(old.sums, u64::wrapping_sub);
            for (counts, value) in self.counts.iter_mut().zip(old.maxima()) {
                if let Some(count @ 2..) = counts.remove(&value) {
                    counts.insert(value, count - 1);
                }
            }
        }
        let Some(new) = version.filter(|version| !version.is_empty()).map(Footprint::of) else { return };
        self.sums = self.sums.combine(new.sums, u64::wrapping_add);
        for (counts, value) in self.counts.iter_mut().zip(new.maxima()) {
            *counts.entry(value).or_default() += 1;
        }
        self.parts.insert(id, new);
    }

    pub(super) fn total(&self) -> Footprint {
        let [largest_table, largest_value_table, most_runs] =
            self.counts.each_ref().map(|counts| counts.last_key_value().map_or(0, |(&value, _)| value));
        Footprint { sums: self.sums, largest_table, largest_value_table, most_runs }
    }
}

#[cfg(all(test, not(loom)))]
mod tests {
    use super::super::file_meta::tests::guarded;
    use super::super::{FileMeta, SortedRun};
    use super::*;
    use std::sync::Arc;

    fn version(sizes: &[u64]) -> Version {
        let run = |&size: &u64| {
            let table = FileMeta { size, ..guarded(size, "a", "z", &Arc::default()) };
            SortedRun { id: size, tables: vec![Arc::new(table)].into() }
        };
        let mut version = Version::default();
        version.levels[0].runs = sizes.iter().map(run).collect();
        version
    }

    #[test]
    fn a_maximum_lasts_while_any_keyspace_has_it() {
        let mut all = Footprints::default();
        let mut after = |id, sizes: Option<&[u64]>| {
            all.replace(id, sizes.map(version).as_ref());
            let Footprint { sums, largest_table, most_runs, .. } = all.total();
            (sums.bytes, largest_table, most_runs)
        };
        assert_eq!(after(1, Some(&[90, 5])), (95, 90, 2));
        assert_eq!(after(2, Some(&[90])), (185, 90, 2));
        assert_eq!(after(1, Some(&[7])), (97, 90, 1));
        assert_eq!(after(2, None), (7, 7, 1));
        assert_eq!(after(1, Some(&[])), (0, 0, 0));
    }
}
