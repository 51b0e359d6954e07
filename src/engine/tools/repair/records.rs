//! Finds the names and options of the keyspaces, if the MANIFEST cannot be trusted.
//!
//! Nothing says which table has the newest record: a compaction stamps its tables with the record from its
//! start, however late it writes them. So where the choice could remove entries, the repair does not guess.
//! It takes the options that keep the most.

use super::Repair;
use crate::manifest::{KeyspaceId, KeyspaceRecord};
use crate::salvage::HIGHEST_ID;
use std::collections::{BTreeMap, BTreeSet};

type Records = BTreeMap<KeyspaceId, KeyspaceRecord>;

/// The keyspace that every store has.
const DEFAULT: (KeyspaceId, &str) = (0, "default");

const CHANGES_ARE_LOST: &str = "changes of keyspaces that only the MANIFEST recorded may be lost, such as a \
    new time to live, and entries that had expired may be back; check the options before you run your \
    program, and correct them with `set_options`";

/// The note for a keyspace whose record is neither in a MANIFEST nor in a table.
fn options_are_lost(name: &str) -> String {
    format!(
        "if `{name}` had a time to live, types or a merge operator, they are lost, and expired entries may \
         be back; see `set_options` and `Typed::assume`"
    )
}

/// Whether `limit` keeps more than `other`. `None` is no limit.
fn keeps_more<T: Ord>(limit: Option<T>, other: Option<T>) -> bool {
    other.is_some_and(|other| limit.is_none_or(|limit| limit > other))
}

/// Takes from `other`, which may be newer, whatever keeps more entries or is needed to read them. The wider
/// limit becomes the keyspace's own, as by `set_options`, so that the next opening does not narrow it again.
fn widen(record: &mut KeyspaceRecord, other: &KeyspaceRecord) {
    if keeps_more(other.ttl(), record.ttl()) {
        record.own.ttl = Some(other.ttl());
        record.overruled.ttl = record.overruled.ttl.or(other.overruled.ttl);
    }
    if keeps_more(other.fifo_limit(), record.fifo_limit()) {
        record.own.compaction = Some(other.own.compaction.or(other.inherited.compaction).unwrap_or_default());
        record.overruled.compaction = record.overruled.compaction.or(other.overruled.compaction);
    }
    // An operator can be added, and never replaced.
    if record.merge_operator.is_none() {
        record.merge_operator.clone_from(&other.merge_operator);
    }
}

impl Repair<'_> {
    /// Collects the keyspaces from what is left of the MANIFEST, from the tables and from the log.
    pub(super) fn records(&mut self) -> Records {
        self.report.notes.push(CHANGES_ARE_LOST.to_owned());
        let mut records = self.known.keyspaces.clone();
        for (id, stamps) in self.later_stamps() {
            let Some(newest) = stamps.last() else { continue };
            let record = records.entry(id).or_insert_with(|| newest.clone());
            if stamps.iter().any(|stamp| !stamp.has_same_lifetime(record)) {
                self.report.notes.push(format!(
                    "the files of `{}` disagree on its time to live or FIFO limit; it has the one that keeps \
                     more, so expired entries may be back; set the right one with `set_options`",
                    record.name
                ));
            }
            stamps.iter().for_each(|stamp| widen(record, stamp));
        }
        self.add_unrecorded(&mut records);
        self.make_names_unique(&mut records);
        for record in records.values().filter(|record| record.ttl().is_some()) {
            self.report.notes.push(format!(
                "the ages of the entries of `{}` are lost; expired ones may be back for one more time to \
                 live; delete those that must not be seen",
                record.name
            ));
        }
        records
    }

    /// For each keyspace, the records in those of its tables that may know more than the MANIFEST. The one
    /// from the table with the newest entry comes last.
    fn later_stamps(&self) -> BTreeMap<KeyspaceId, Vec<KeyspaceRecord>> {
        let mut tables: Vec<_> = self.candidates.values().collect();
        tables.sort_by_key(|table| table.seqnos().1);
        let mut stamps: BTreeMap<_, Vec<_>> = BTreeMap::new();
        for table in tables {
            if let Some(stamp) = table.stamp()
                && !self.known.is_dropped(stamp.id)
                && self.known.recorded_at.get(&stamp.id).is_none_or(|&first| table.number >= first)
            {
                stamps.entry(stamp.id).or_default().push(stamp.record);
            }
        }
        stamps
    }

    /// Adds the keyspaces of which no record is left.
    fn add_unrecorded(&mut self, records: &mut Records) {
        let log = KeyspaceRecord { log: true, ..KeyspaceRecord::default() };
        records.entry(DEFAULT.0).or_insert_with(|| {
            self.report.notes.push(options_are_lost(DEFAULT.1));
            KeyspaceRecord { name: DEFAULT.1.to_owned(), ..log.clone() }
        });
        let in_log = self.log.keyspaces.iter().filter(|&&id| id <= HIGHEST_ID);
        for &id in in_log.filter(|&&id| !self.known.is_dropped(id)) {
            records.entry(id).or_insert_with(|| {
                let name = format!("recovered-{id}");
                self.report.notes.push(format!("the name of keyspace {id} is lost; it is `{name}` now"));
                self.report.notes.push(options_are_lost(&name));
                KeyspaceRecord { name, ..log.clone() }
            });
        }
        let homeless = self
            .candidates
            .values()
            .any(|c| c.reader.is_some() && c.stamp().is_none() && !self.known.tables.contains_key(&c.number));
        if homeless {
            let id = records.keys().max().map_or(1, |id| id + 1).max(self.known.next_keyspace);
            let note = "tables that do not say their keyspace are in `recovered` now; several keyspaces may \
                        be mixed there, and deleted pairs may be back";
            self.report.notes.push(note.to_owned());
            self.report.notes.push(options_are_lost("recovered"));
            records.insert(id, KeyspaceRecord { name: "recovered".to_owned(), ..log });
        }
    }

    /// If two keyspaces have the same name, the older one was dropped and its name was used again.
    fn make_names_unique(&mut self, records: &mut Records) {
        let mut names = BTreeSet::new();
        for (id, record) in records.iter_mut().rev() {
            if !names.insert(record.name.clone()) {
                let name = format!("{}-{id}", record.name);
                self.report
                    .notes
                    .push(format!("there are two keyspaces `{}`; the older is `{name}` now", record.name));
                record.name.clone_from(&name);
                names.insert(name);
            }
        }
    }
}
