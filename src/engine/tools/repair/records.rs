//! Finds the names and options of the keyspaces, if the MANIFEST cannot be trusted.
//!
//! Nothing says which table has the newest record: a compaction stamps its tables with the record from its
//! start, however late it writes them. And no table has a change that was made after it. So where the choice
//! could remove entries, the repair does not guess. It lifts each time to live and FIFO limit, unless the
//! file BYPASSED of an earlier release confirms it. The program's builder gives the limit again, unless some
//! file shows that the keyspace has had a wider one.

use super::Repair;
use super::knowledge::Stamped;
use crate::manifest::{Ages, KeyspaceId, KeyspaceRecord, Stamp};
use crate::options::{Choices, Chosen};
use crate::salvage::HIGHEST_ID;
use crate::sorted::{FlatMap, sort_by_key};
use std::collections::BTreeSet;

type Records = FlatMap<KeyspaceId, KeyspaceRecord>;

/// The keyspace that every store has.
const DEFAULT: (KeyspaceId, &str) = (0, "default");

const CHANGES_ARE_LOST: &str = "changes of keyspaces that only the MANIFEST recorded may be lost, such as a \
    new name, and entries that had expired or were deleted without the log may be back; check the options before you run your \
    program, and correct them with `set_options`";

/// The note for a keyspace whose record is neither in a MANIFEST nor in a table.
fn options_are_lost(name: &str) -> String {
    format!(
        "the options of `{name}` are lost, such as its types or a merge operator, and expired entries may be \
         back; see `set_options` and `Typed::assume`"
    )
}

/// The record of a keyspace whose name is lost. The builder may have given that name options of its own, so
/// the limits among its defaults must not apply.
fn nameless(name: &str) -> KeyspaceRecord {
    let own = Choices { ttl: Some(None), compaction: Some(Default::default()), ..Choices::NONE }.into();
    KeyspaceRecord {
        name: name.to_owned(),
        log: true,
        own,
        notes_overruled: true,
        ..KeyspaceRecord::default()
    }
}

/// Lifts each limit that one of `sources` names, as `set_options` would: neither the defaults nor the
/// builder's value bring it back. The newest source comes last. Returns the limits.
fn lift_limits<'a>(record: &mut KeyspaceRecord, sources: impl Iterator<Item = &'a KeyspaceRecord>) -> Chosen {
    let mut lifted = Chosen::default();
    for source in sources {
        // A builder's value is the overruled one if there is one, and else the keyspace's own.
        let by_name = source.overruled.limits().over(&source.own.limits());
        record.overruled = by_name.over(&record.overruled);
        lifted = source.choices().into_iter().rfold(lifted, |older, chosen| chosen.limits().over(&older));
    }
    if lifted.ttl.is_some() {
        record.own.ttl = Some(None);
    }
    if lifted.compaction.is_some() {
        let strategy = record.own.compaction.or(record.inherited.compaction);
        record.own.compaction = Some(strategy.filter(|_| record.fifo_limit().is_none()).unwrap_or_default());
    }
    lifted
}

/// Lifts the limits of `record`, so that they apply only if the builder gives them again. Returns them.
fn leave_limits_to_builder(record: &mut KeyspaceRecord) -> Chosen {
    let lifted = record.own.clone().over(&record.inherited).limits();
    record.keeps_ages |= lifted.ttl.is_some();
    // An option of its own still shields the keyspace from the defaults.
    let own = record.own.limits();
    if own.ttl.is_some() {
        record.own.ttl = Some(None);
    }
    if own.compaction.is_some() {
        record.own.compaction = Some(Default::default());
    }
    let inherited = record.inherited.limits();
    record.inherited = std::mem::take(&mut record.inherited).without(&inherited);
    lifted
}

impl Repair<'_> {
    /// Collects the keyspaces from what is left of the MANIFEST, from the tables and from the log.
    pub(super) fn records(&mut self) -> Records {
        self.report.notes.push(CHANGES_ARE_LOST.to_owned());
        let (mut records, stamps) = (self.known.keyspaces.clone(), self.later_stamps());
        for (&id, stamps) in &stamps {
            let Some(newest) = stamps.last() else { continue };
            let record = records.entry(id).or_insert_with(|| newest.record.clone());
            // An operator can be added, and never replaced.
            if record.merge_operator.is_none() {
                record.merge_operator = stamps.iter().find_map(|stamp| stamp.record.merge_operator.clone());
            }
        }
        self.add_unrecorded(&mut records);
        self.make_names_unique(&mut records);
        for (&id, record) in records.iter_mut() {
            self.settle_limits(id, record, stamps.get(&id).map_or(&[], Vec::as_slice));
            if record.ttl().is_some() && self.ages(id).is_empty() {
                self.report.notes.push(format!(
                    "the ages of the entries of `{}` are lost; expired ones may be back for one more time to \
                     live; delete those that must not be seen",
                    record.name
                ));
            }
        }
        records
    }

    /// The ages of the entries of keyspace `id`, from what is left of the MANIFEST and from its tables.
    pub(super) fn ages(&self, id: KeyspaceId) -> Ages {
        let tables =
            self.candidates.values().filter(|table| table.stamp().is_some_and(|stamp| stamp.id == id));
        let in_tables = tables.filter_map(|table| Stamp::ages_in(table.properties()?));
        let recorded = self.known.ages.get(&id).cloned();
        in_tables.chain(recorded).fold(Ages::default(), |ages, later| ages.join(&later))
    }

    /// Settles the limits of a record that may have lost changes. See the head of this file.
    pub(super) fn settle_limits(&mut self, id: KeyspaceId, record: &mut KeyspaceRecord, stamps: &[Stamped]) {
        let (copy, found) = (self.known.bypassed.limits.get(id), record.clone());
        if let Some(copy) = copy.filter(|_| self.known.has_current_limits(id, stamps)) {
            record.take_limits(copy);
            // Where the copy is silent, a keyspace without a name must stay safe from the defaults.
            if copy.own.ttl.or(copy.inherited.ttl).is_none() {
                record.own.ttl = found.own.ttl.filter(Option::is_none);
            }
            if copy.own.compaction.or(copy.inherited.compaction).is_none() {
                record.own.compaction = found.own.compaction.filter(|_| found.fifo_limit().is_none());
            }
            return;
        }
        record.notes_overruled = !record.prefers_dict;
        let sources = [&found].into_iter().chain(stamps.iter().map(|stamp| &stamp.record)).chain(copy);
        let limits = |source: &KeyspaceRecord| source.choices().map(Chosen::limits);
        if sources.clone().all(|source| limits(source) == limits(&found)) {
            let lifted = leave_limits_to_builder(record);
            if !lifted.is_empty() {
                self.report.notes.push(format!(
                    "`{}` once had the limit `{lifted}`, and no file shows that it still holds; it applies \
                     only if your builder gives it, and else expired entries may be back; if a call had widened \
                     it, correct the builder before you run your program",
                    record.name
                ));
            }
            return;
        }
        let lifted = lift_limits(record, sources);
        if !lifted.is_empty() {
            self.report.notes.push(format!(
                "`{}` once had the limit `{lifted}`, and no file shows that it still holds; it is lifted, also \
                 if your builder gives it, and expired entries may be back; if you still want the limit, set \
                 it with `set_options`",
                record.name
            ));
        }
    }

    /// For each keyspace, the records in those of its tables that may know more than the MANIFEST. The one
    /// from the table with the newest entry comes last.
    fn later_stamps(&self) -> FlatMap<KeyspaceId, Vec<Stamped>> {
        let mut tables: Vec<_> = self.candidates.values().collect();
        sort_by_key(&mut tables, |table| table.seqnos().1);
        let mut stamps: FlatMap<_, Vec<_>> = FlatMap::new();
        for table in tables {
            if let Some(stamp) = table.stamp()
                && !self.known.is_dropped(stamp.id)
                && self.known.recorded_at.get(&stamp.id).is_none_or(|&first| table.number >= first)
            {
                stamps
                    .entry(stamp.id)
                    .or_default()
                    .push(Stamped { table: table.number, record: stamp.record });
            }
        }
        stamps
    }

    /// Adds the keyspaces of which no record is left.
    fn add_unrecorded(&mut self, records: &mut Records) {
        records.entry(DEFAULT.0).or_insert_with(|| {
            self.report.notes.push(options_are_lost(DEFAULT.1));
            // The log has the times of its commits.
            KeyspaceRecord { name: DEFAULT.1.to_owned(), log: true, keeps_ages: true, ..Default::default() }
        });
        let in_log = self.log.keyspaces.iter().filter(|&&id| id <= HIGHEST_ID);
        for &id in in_log.filter(|&&id| !self.known.is_dropped(id)) {
            records.entry(id).or_insert_with(|| {
                let name = format!("recovered-{id}");
                self.report.notes.push(format!("the name of keyspace {id} is lost; it is `{name}` now"));
                self.report.notes.push(options_are_lost(&name));
                nameless(&name)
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
            records.insert(id, nameless("recovered"));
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
