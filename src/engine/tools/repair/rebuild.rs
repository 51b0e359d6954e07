//! Decides where tables go in the repaired store: each in its old place, or all tables of a keyspace in a new
//! order.

use super::{Repair, Result};
use crate::entry::{is_lasting, is_operand};
use crate::fs::filename::FileName;
use crate::manifest::{
    AddedFile, FileMeta, KeyspaceEdit, KeyspaceId, KeyspaceRecord, MAX_LEVELS, Stamp, StoreState, VersionEdit,
};
use crate::salvage::{Candidate, DamagedTable, Entry, Merge, Rewrite, Sorted, clip};
use crate::sorted::{FlatMap, sort_by_key};
use crate::tools::table_writer::TABLE_BYTES;
use esker_table::key::MAX_SEQNO;
use esker_table::{Fragments, Kind, RangeTombstone, SeqNo, Slice, Trailer};
use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};
use std::ops::RangeInclusive;
use std::sync::Arc;

fn overlap(a: &FileMeta, b: &FileMeta) -> bool {
    !a.ends_before(&b.smallest) && !b.ends_before(&a.smallest)
}

/// Entries from the log.
struct Logged {
    entries: Sorted,
    /// The lowest of their sequence numbers.
    oldest: Option<SeqNo>,
}

impl Repair<'_> {
    /// Returns an edit that recreates `state`, with each damaged or missing table replaced by a table of its
    /// surviving entries.
    pub(super) fn in_place(&mut self, state: &StoreState) -> Result<VersionEdit> {
        let mut edit = state.snapshot();
        let given_up: BTreeSet<u64> = edit
            .added()
            .filter(|file| file.meta.bundled.is_some() && !self.is_intact(file))
            .map(|file| file.meta.file_number())
            .collect();
        for keyspace in &mut edit.keyspaces {
            if self.has_lost_edit_for_log(state)
                && let Some(record) = &mut keyspace.record
            {
                self.settle_limits(keyspace.id, record, &[]);
            }
            let record = keyspace.record.clone().unwrap_or_default();
            let mut files = std::mem::take(&mut keyspace.added);
            files.retain(|file| !file.meta.is_value_table());
            for file in &files {
                if self.is_intact(file) && !given_up.contains(&file.meta.file_number()) {
                    self.report.tables_kept += 1;
                    keyspace.added.push(file.clone());
                } else {
                    let bypassed = keyspace.bypassed_seqno.unwrap_or(0);
                    keyspace.added.extend(self.replace(keyspace.id, &record, bypassed, file, &files)?);
                }
            }
        }
        Ok(edit)
    }

    fn is_intact(&self, file: &AddedFile) -> bool {
        self.candidates.get(&file.meta.number).is_some_and(Candidate::is_intact)
            && self.values.are_intact_for(&file.meta)
    }

    /// Returns a test of whether a log entry belongs in the damaged table `file`, for a keyspace with a merge
    /// operator. Each operand must end up in exactly one table. The table's range of sequence numbers is not
    /// enough to decide which one, because an entry may include older operands.
    fn lost_operands(
        &self,
        id: KeyspaceId,
        file: &AddedFile,
        files: &[AddedFile],
    ) -> Result<impl Fn(&Entry) -> Result<bool>> {
        let deleted = newest(&self.log.tombstones(id, 0..=file.meta.max_seqno)?);
        let age = |file: &AddedFile| (file.level, std::cmp::Reverse(file.run));
        let intact = |is_older: bool| {
            let others =
                files.iter().filter(|other| self.is_intact(other) && (age(other) > age(file)) == is_older);
            others.map(|other| other.meta.number).collect::<Vec<_>>()
        };
        let (older, newer) = (intact(true), intact(false));
        Ok(move |entry: &Entry| {
            let (key, seqno) = (&entry.key, entry.trailer.seqno());
            Ok(deleted.covering(key, MAX_SEQNO) < Some(seqno)
                && !self.any_holds(&older, |table| table.reaches(key, seqno))?
                && !self.any_holds(&newer, |table| table.holds(key, seqno))?)
        })
    }

    /// Returns the log entries for `table` from the sequence number `first` on that are `wanted`. Leaves out
    /// the keys that a write after the table's newest entry has deleted, or given a value that expires. A
    /// compaction may have dropped both, so that nothing would hide them.
    fn logged_for(
        &self,
        id: KeyspaceId,
        table: &FileMeta,
        first: SeqNo,
        wanted: impl Fn(&Entry) -> Result<bool>,
    ) -> Result<Logged> {
        let later = table.max_seqno + 1..=MAX_SEQNO;
        let mut ended = self.scratch.sorter();
        self.log.each_entry(id, later.clone(), Some(table), |Entry { key, trailer, .. }| {
            if is_lasting(trailer) || is_operand(trailer) {
                return Ok(());
            }
            ended.push(Entry { key, trailer: Trailer::new(0, Kind::Put), value: Slice::default() })
        })?;
        let ended = ended.finish()?;
        let ranges = newest(&self.log.tombstones(id, later)?);
        self.logged(id, first..=table.max_seqno, Some(table), |entry| {
            Ok(ranges.covering(&entry.key, MAX_SEQNO).is_none()
                && ended.value(&entry.key, 0)?.is_none()
                && wanted(entry)?)
        })
    }

    /// Sorts the log entries of a keyspace that are `wanted`.
    fn logged(
        &self,
        id: KeyspaceId,
        seqnos: RangeInclusive<SeqNo>,
        table: Option<&FileMeta>,
        wanted: impl Fn(&Entry) -> Result<bool>,
    ) -> Result<Logged> {
        let mut entries = self.scratch.sorter();
        let mut oldest = None;
        self.log.each_entry(id, seqnos, table, |entry| {
            if !wanted(&entry)? {
                return Ok(());
            }
            oldest.get_or_insert(entry.trailer.seqno());
            entries.push(entry)
        })?;
        Ok(Logged { entries: entries.finish()?, oldest })
    }

    /// Reports that the `logged` entries may have been deleted by a change up to `bypassed`, of which no
    /// trace is left. They are kept, because they may as well be the only copy.
    fn note_unlogged_deletes(&mut self, record: &KeyspaceRecord, bypassed: SeqNo, logged: &Logged) {
        let name = &record.name;
        let note = format!(
            "pairs of `{name}` that were deleted without the log may be back, because tables are lost or damaged"
        );
        if logged.oldest.is_some_and(|oldest| oldest <= bypassed) && !self.report.notes.contains(&note) {
            self.report.notes.push(note);
            self.report.has_losses = true;
        }
    }

    /// Writes the tables that replace a damaged or missing one. `files` are all tables of its keyspace.
    fn replace(
        &mut self,
        id: KeyspaceId,
        record: &KeyspaceRecord,
        bypassed: SeqNo,
        file: &AddedFile,
        files: &[AddedFile],
    ) -> Result<Vec<AddedFile>> {
        let meta = &file.meta;
        let path = meta.name_in(self.output.dir);
        let mut rewrite = Rewrite::default();
        match self.candidates.get(&meta.number) {
            Some(candidate) => {
                rewrite.add(candidate, &self.scratch)?;
                self.replaced.insert(candidate.name);
            }
            None => {
                rewrite.tombstones.extend(meta.kept_tombstones.iter().cloned());
                rewrite.damaged.push(DamagedTable::lost(
                    path,
                    "it is missing".to_owned(),
                    Some(meta.entries),
                ));
            }
        }
        // The log may still have entries that the table has lost.
        let mut tombstones = self.log.tombstones(id, meta.min_seqno..=meta.max_seqno)?;
        let logged = if let Some(table) = self.candidates.get(&meta.number).filter(|table| table.is_intact())
        {
            // Only values are lost. The log's other entries were dropped for a reason.
            tombstones.clear();
            self.logged_for(id, meta, meta.min_seqno, |entry| {
                Ok(!is_operand(entry.trailer) && table.has_pointer(&entry.key, entry.trailer.seqno()))
            })?
        } else if record.merge_operator.is_some() {
            let what = "its keyspace has a merge operator, so values in its range may lack older operands";
            rewrite.damaged.iter_mut().for_each(|damaged| damaged.what.push(what.to_owned()));
            self.logged_for(id, meta, 0, self.lost_operands(id, file, files)?)?
        } else {
            self.logged_for(id, meta, meta.min_seqno, |_| Ok(true))?
        };
        self.note_unlogged_deletes(record, bypassed, &logged);
        rewrite.tombstones.extend(clip(&newest(&tombstones), meta).iter());
        rewrite.streams.push(logged.entries.into_stream());
        let is_damaged = !rewrite.damaged.is_empty();
        let (written, kept) = self.write(id, record, rewrite, u64::MAX)?;
        if let Some(damaged) = self.report.damaged_tables.last_mut()
            && is_damaged
        {
            damaged.kept = kept;
        }
        self.report.tables_rewritten += 1;
        let place = |meta| AddedFile { level: file.level, run: file.run, meta: Arc::new(meta) };
        Ok(written.into_iter().map(place).collect())
    }

    /// Merges streams and writes them to tables. Reports damage in the streams. Returns the tables and the
    /// number of their entries.
    fn write(
        &mut self,
        id: KeyspaceId,
        record: &KeyspaceRecord,
        rewrite: Rewrite,
        table_bytes: u64,
    ) -> Result<(Vec<FileMeta>, u64)> {
        let tombstones = newest(&rewrite.tombstones);
        let failure = RefCell::new(None);
        let mend = |entry| {
            self.values.mend(entry).unwrap_or_else(|error| {
                failure.replace(Some(error));
                None
            })
        };
        let mut merge = Merge::new(rewrite.streams, &mend);
        let mut kept = 0;
        let mut next = || merge.next().inspect(|_| kept += 1);
        let tables = self.output.write_tables((id, record), &mut next, &tombstones, table_bytes)?;
        merge.check(self.output.dir)?;
        if let Some(error) = failure.take() {
            return Err(error);
        }
        self.report.damaged_tables.extend(rewrite.damaged);
        Ok((tables, kept))
    }

    /// Builds a state without a trusted MANIFEST.
    pub(super) fn rebuild(&mut self) -> Result<VersionEdit> {
        match self.known.note_bypassed() {
            Err(error) if error.is_corruption() => {
                self.report.notes.push(format!("deleted pairs may be back, because {error}"))
            }
            read => read?,
        }
        // Without a list of the tables, nothing shows that all are there.
        self.report.has_losses = true;
        self.guess_ingested();
        self.restore_clips();
        let records = self.records();
        let losses = self.report_unusable();
        let mut edit = VersionEdit {
            last_seqno: Some(self.known.last_seqno),
            next_keyspace: Some(records.keys().max().map_or(1, |id| id + 1).max(self.known.next_keyspace)),
            ..VersionEdit::default()
        };
        let mut by_keyspace: FlatMap<KeyspaceId, Vec<u64>> = FlatMap::new();
        for candidate in self.candidates.values().filter(|c| c.is_usable()) {
            if let Some(id) = self.keyspace_of(candidate, &records) {
                by_keyspace.entry(id).or_default().push(candidate.number);
            }
        }
        for (&id, record) in &records {
            let numbers = by_keyspace.remove(&id).unwrap_or_default();
            edit.keyspaces.push(self.place(id, record, &numbers, losses)?);
        }
        // No new write may get a number that has an age.
        edit.last_seqno =
            edit.keyspaces.iter().map(|keyspace| keyspace.ages.newest()).max().max(edit.last_seqno);
        let kept: BTreeSet<u64> = edit.added().map(|added| added.meta.number).collect();
        self.replaced.extend(self.names.iter().filter(|name| match **name {
            FileName::Table(number) => !kept.contains(&number),
            FileName::TableTmp(number) => {
                !kept.contains(&number) || self.names.contains(&FileName::Table(number))
            }
            _ => false,
        }));
        Ok(edit)
    }

    /// Chooses sequence numbers for ingested tables. All entries of such a table have one sequence number,
    /// and only the MANIFEST records it. Without the MANIFEST, there are two lower bounds for that number:
    /// - The table got its file number when it was added, after all older entries of the keyspace were
    ///   flushed. So its entries are newer than those in tables with lower file numbers.
    /// - Its properties record a sequence number that its entries are newer than.
    ///
    /// The entries get the lowest sequence number above both bounds. Later writes have higher numbers. The
    /// tables of one ingest do not overlap, and get the same number.
    fn guess_ingested(&mut self) {
        let (mut newest, mut counts_as) = (0, 0);
        let mut together: Vec<u64> = Vec::new();
        let numbers: Vec<u64> = self.candidates.keys().copied().collect();
        for number in numbers {
            let candidate = &self.candidates[&number];
            if let Some(after) = candidate.ingested_after() {
                let overlaps = |other: &u64| self.candidates[other].overlaps(candidate);
                if together.is_empty()
                    || counts_as != newest
                    || after >= newest
                    || together.iter().any(overlaps)
                {
                    together.clear();
                    counts_as = newest.max(after).min(MAX_SEQNO - 1) + 1;
                }
                together.push(number);
                self.report.notes.push(format!(
                    "{} was ingested; it counts as written after all tables with lower numbers",
                    candidate.name
                ));
                if let Some(candidate) = self.candidates.get_mut(&number) {
                    candidate.seqno_override = Some(counts_as);
                }
            }
            newest = newest.max(self.candidates[&number].seqnos().1);
        }
    }

    /// Clips the inputs of the steps of compactions, as their outputs tell. The clipped parts may have pairs
    /// whose deletes are gone. An output under its temporary name proves nothing, because the other outputs
    /// of its step may be unfinished.
    fn restore_clips(&mut self) {
        let now = self.output.env.now_millis();
        let meta_of = |table: &Candidate| {
            table.known.clone().or_else(|| table.describe(now, self.output.guard(table.number)).map(Arc::new))
        };
        let mut starts: BTreeMap<u64, Vec<u8>> = BTreeMap::new();
        for output in self.candidates.values().filter(|table| table.name == FileName::Table(table.number)) {
            let Some((properties, meta)) = output.properties().zip(meta_of(output)) else { continue };
            for input in Stamp::clipped_by(properties).filter(|&input| input < output.number) {
                let start = starts.entry(input).or_default();
                *start = meta.end().max(std::mem::take(start));
            }
        }
        for (number, start) in starts {
            let Some(mut input) = self.candidates.remove(&number) else { continue };
            match meta_of(&input).map(|meta| meta.clipped_at(&start)) {
                // All of it is replaced.
                Some(None) => drop(self.known.tables.remove(&number)),
                clipped => {
                    input.known = clipped.flatten();
                    self.candidates.insert(number, input);
                }
            }
        }
    }

    fn keyspace_of(
        &self,
        candidate: &Candidate,
        records: &FlatMap<KeyspaceId, KeyspaceRecord>,
    ) -> Option<KeyspaceId> {
        let known = self.known.tables.get(&candidate.number).map(|(id, _)| *id);
        let stamped = || candidate.stamp().map(|stamp| stamp.id);
        // Tables that name no keyspace go to `recovered`, which has the highest id.
        let homeless = || records.keys().next_back().copied();
        let id = known.or_else(stamped).or_else(homeless)?;
        records.contains_key(&id).then_some(id)
    }

    /// Reports two kinds of lost tables: missing ones, and unopenable ones that the MANIFEST does not list.
    /// Returns whether there are any.
    fn report_unusable(&mut self) -> bool {
        let before = self.report.damaged_tables.len();
        let dir = self.output.dir;
        let mut report = |path, what: String, entries| {
            self.report.damaged_tables.push(DamagedTable::lost(path, what, entries));
        };
        for (&number, (_, meta)) in &self.known.tables {
            if !self.candidates.contains_key(&number) && !meta.is_value_table() {
                report(meta.name_in(dir), "it is missing".to_owned(), Some(meta.entries));
            }
        }
        // A table that was never finished was never part of the store.
        let is_lost = |c: &&Candidate| !c.is_usable() && !matches!(c.name, FileName::TableTmp(_));
        for candidate in self.candidates.values().filter(is_lost) {
            report(candidate.path.clone(), candidate.damage.clone().unwrap_or_default(), candidate.entries());
        }
        self.report.damaged_tables.len() > before
    }

    fn any_holds(&self, numbers: &[u64], holds: impl Fn(&Candidate) -> Result<bool>) -> Result<bool> {
        for candidate in numbers.iter().filter_map(|number| self.candidates.get(number)) {
            if holds(candidate)? {
                return Ok(true);
            }
        }
        Ok(false)
    }

    /// Whether these tables together have a range delete over each part of `tombstone` that is at least as
    /// new. A flush divides a tombstone among its tables, and omits the parts that a newer one hides from all
    /// readers.
    fn hold_range(&self, numbers: &[u64], tombstone: &RangeTombstone) -> Result<bool> {
        let mut reached = tombstone.start.clone();
        while reached < tombstone.end {
            let mut tables = numbers.iter().filter_map(|number| self.candidates.get(number));
            match tables.find_map(|table| table.deleted_up_to(&reached, tombstone.seqno).transpose()) {
                Some(end) => reached = end?,
                None => return Ok(false),
            }
        }
        Ok(true)
    }

    /// Gives each table of a keyspace a run in L0. If their order cannot be restored, or if a table is
    /// damaged or the log has entries that no table holds, rewrites all tables as one new run instead.
    /// `losses` says whether `report_unusable` found lost tables.
    fn place(
        &mut self,
        id: KeyspaceId,
        record: &KeyspaceRecord,
        numbers: &[u64],
        losses: bool,
    ) -> Result<KeyspaceEdit> {
        let now = self.output.env.now_millis();
        let mut metas = Vec::new();
        let bypassed = self.known.bypassed.seqno(id);
        let mut flushed = bypassed;
        let mut damaged = false;
        for number in numbers {
            let Some(candidate) = self.candidates.get(number) else { continue };
            damaged |= !candidate.is_intact();
            if candidate.seqno_override.is_none() {
                flushed = flushed.max(candidate.seqnos().1);
            }
            let known = candidate.known.clone();
            let described = || candidate.describe(now, self.output.guard(*number)).map(Arc::new);
            metas.extend(known.or_else(described));
        }
        damaged |= !metas.iter().all(|meta| self.values.are_intact_for(meta));
        let mut edit = KeyspaceEdit {
            id,
            record: Some(record.clone()),
            flushed_seqno: Some(flushed),
            bypassed_seqno: (bypassed > 0).then_some(bypassed),
            ages: self.ages(id),
            ..KeyspaceEdit::default()
        };
        // A table may be missing although no remaining file names it. If the log has entries that no table
        // holds, they were in such a table, unless a later change has bypassed the log and may have deleted
        // them. After a known loss, all entries of the log are taken.
        let takes_all = losses || damaged;
        let first = if takes_all { 0 } else { bypassed + 1 };
        let logged = self.logged(id, first..=flushed, None, |entry| {
            Ok(takes_all
                || !self.any_holds(numbers, |table| table.holds(&entry.key, entry.trailer.seqno()))?)
        })?;
        self.note_unlogged_deletes(record, bypassed, &logged);
        let mut tombstones = Vec::new();
        for tombstone in self.log.tombstones(id, first..=flushed)? {
            if takes_all || !self.hold_range(numbers, &tombstone)? {
                tombstones.push(tombstone);
            }
        }
        let nothing_rescued = logged.oldest.is_none() && tombstones.is_empty();
        metas.retain(|meta| meta.entries > 0 || meta.range_tombstones > 0);
        // With a merge operator, all tables are rewritten as one run. An obsolete table may hold operands
        // that an entry of a newer table already contains. In one run, a compaction always sees both entries.
        if !damaged
            && nothing_rescued
            && !numbers.iter().any(|number| self.candidates.get(number).is_some_and(Candidate::is_bundled))
            && record.merge_operator.is_none()
            && let Some(layers) = layers(&mut metas)
        {
            self.report.tables_kept += metas.len();
            let place = |(meta, layer)| AddedFile { level: 0, run: layer, meta };
            edit.added = metas.into_iter().zip(layers).map(place).collect();
            return Ok(edit);
        }
        let mut rewrite = Rewrite::default();
        for candidate in numbers.iter().filter_map(|number| self.candidates.get(number)) {
            rewrite.add(candidate, &self.scratch)?;
        }
        rewrite.streams.push(logged.entries.into_stream());
        rewrite.tombstones.extend(tombstones);
        self.report.tables_rewritten += numbers.len();
        let (written, _) = self.write(id, record, rewrite, TABLE_BYTES)?;
        let place = |meta| AddedFile { level: MAX_LEVELS - 1, run: 0, meta: Arc::new(meta) };
        edit.added = written.into_iter().map(place).collect();
        Ok(edit)
    }
}

/// Sorts tables by age and gives each a run. If two tables overlap, the newer one gets the higher run.
/// Returns `None` if two overlapping tables have interleaved sequence numbers.
fn layers(metas: &mut [Arc<FileMeta>]) -> Option<Vec<u64>> {
    sort_by_key(metas, |meta| (meta.max_seqno, meta.number));
    let mut layers: Vec<u64> = Vec::with_capacity(metas.len());
    for (i, newer) in metas.iter().enumerate() {
        let mut layer = 0;
        for (older, below) in metas[..i].iter().zip(&layers).filter(|(older, _)| overlap(older, newer)) {
            if newer.min_seqno <= older.max_seqno {
                return None;
            }
            layer = layer.max(*below);
        }
        layers.push(layer + 1);
    }
    Some(layers)
}

/// Returns the newest tombstone for each key range. Only snapshots need older ones, and a store under repair
/// has none.
fn newest(tombstones: &[RangeTombstone]) -> Fragments {
    Fragments::seen_by(
        tombstones.iter().map(|t| (t.start.as_slice(), t.end.as_slice(), t.seqno)),
        &[MAX_SEQNO],
    )
}
