//! [`TableFiles`]: reads the entries of table files that were written elsewhere, for an ingest.
//!
//! The entries are copied into new tables. So every block is verified first, the keyspace's format and hooks
//! apply, and nothing that happens to the files later concerns the store.

use super::{IngestWriter, Keyspace};
use crate::entry::Entry;
use crate::error::{Error, Result, shown};
use crate::fs::LazyFile;
use crate::manifest::{FileMeta, KeyspaceRecord, Stamp};
use crate::sorted::sort_by;
use crate::store::Core;
use esker_table::key::MAX_SEQNO;
use esker_table::{BlockSource, Fragments, Properties, ReadOptions, Run, TableCursor, TableReader};
use std::cmp::Reverse;
use std::ops::Bound::{Excluded, Included};
use std::path::Path;
use std::sync::Arc;

pub(crate) struct TableFile<'a> {
    path: &'a Path,
    /// Its place among the given files. A higher one is newer.
    place: usize,
    /// Only the bounds are set.
    bounds: Properties,
    pub(super) tombstones: Arc<Fragments>,
    /// The merge operator that its operands are for, if that is known and is not the one of the keyspace.
    other_operator: Option<String>,
}

/// Says why the entries of a table would mean something else in the keyspace `to`, if they would.
fn lost_meaning(properties: &Properties, to: &KeyspaceRecord) -> Option<String> {
    if FileMeta::value_bytes_in(properties).is_some() {
        return Some(
            "it is a value table, and only other tables know which of its values are deleted or expired"
                .to_owned(),
        );
    }
    let from = Stamp::of(properties)?.record;
    if from.ttl().is_some() {
        return Some(
            "its keyspace has a time to live, and only its store knows which entries have expired".to_owned(),
        );
    }
    if let Some(fold) = from.fold {
        return Some(format!("its entries need the fold `{fold}`"));
    }
    if !from.kind.is_empty() && !to.kind.is_empty() && from.kind != to.kind {
        return Some(format!("its entries are of the kind `{}`, not `{}`", from.kind, to.kind));
    }
    None
}

/// Opens a table in any format that the store knows. A merge may read more files at once than the process has
/// descriptors.
fn open(core: &Core, path: &Path) -> Result<Arc<dyn TableReader>> {
    let source = BlockSource::new(
        LazyFile::open(&core.store.env, path).map_err(|error| Error::io(path, "open", error))?,
    );
    let unknown = || {
        let what = "it does not end like a table of a format that this program has; check that the file is whole, and add its format \
                    by a feature or by `Builder::table_format`";
        Error::Unsupported { path: path.to_owned(), what: what.to_owned() }
    };
    let format =
        core.formats.recognize(&source).map_err(|error| Error::table(path, error))?.ok_or_else(unknown)?;
    format.open(source).map_err(|error| Error::table(path, error))
}

impl<'a> TableFile<'a> {
    /// Finds the bounds of a table. Returns `None` if it is empty.
    fn survey(
        core: &Core,
        path: &'a Path,
        place: usize,
        to: &KeyspaceRecord,
    ) -> Result<Option<TableFile<'a>>> {
        let (table, failed) = (open(core, path)?, |error| Error::table(path, error));
        if let Some(why) = lost_meaning(table.properties(), to) {
            let what = format!("{why}; read the pairs from its store instead");
            return Err(Error::Unsupported { path: path.to_owned(), what });
        }
        let operator = Stamp::of(table.properties()).and_then(|stamp| stamp.record.merge_operator);
        let other_operator =
            operator.filter(|name| to.merge_operator.as_ref().is_some_and(|own| own != name));
        let (mut cursor, mut first, mut last) =
            (table.clone().cursor(&ReadOptions::default()), Run::new(), Run::new());
        cursor.first(&mut first, 1).and_then(|()| cursor.last(&mut last, 1)).map_err(failed)?;
        let (mut bounds, tombstones) = (Properties::default(), table.range_tombstones().map_err(failed)?);
        if !first.is_empty() && !last.is_empty() {
            bounds.widen(first.key(0), last.key(0), false);
            bounds.entries = 1;
        }
        tombstones.iter().for_each(|tombstone| bounds.count_range_tombstone(&tombstone));
        Ok((!bounds.is_empty()).then_some(TableFile { path, place, bounds, tombstones, other_operator }))
    }

    /// Its greatest key, and whether that is one of its own.
    fn end(&self) -> (&[u8], bool) {
        (&self.bounds.largest, !self.bounds.largest_exclusive)
    }

    fn ends_before(&self, next: &TableFile<'_>) -> bool {
        self.end() < (&next.bounds.smallest, true)
    }

    fn refusal(&self, key: &[u8], what: &str) -> Error {
        Error::Unsupported {
            path: self.path.to_owned(),
            what: format!("the key `{}` has {what}", shown(key)),
        }
    }
}

/// A position among the entries of a file. It stands on the newest entry of a key, unless the file's own
/// range deletes hide that.
struct Position<'f> {
    file: &'f TableFile<'f>,
    cursor: Box<dyn TableCursor>,
    /// Empty at the end.
    run: Run,
    at: usize,
}

impl<'f> Position<'f> {
    fn first(core: &Core, file: &'f TableFile<'f>) -> Result<Position<'f>> {
        let (mut cursor, mut run) =
            (open(core, file.path)?.cursor(&ReadOptions::default().with_sequential(true)), Run::new());
        cursor.first(&mut run, usize::MAX).map_err(|error| Error::table(file.path, error))?;
        let mut position = Position { file, cursor, run, at: 0 };
        while !position.run.is_empty() && position.is_hidden() {
            position.step()?;
        }
        Ok(position)
    }

    fn key(&self) -> &[u8] {
        self.run.key(self.at)
    }

    fn is_hidden(&self) -> bool {
        self.file.tombstones.covering(self.key(), MAX_SEQNO) > Some(self.run.trailer(self.at).seqno())
    }

    fn step(&mut self) -> Result<()> {
        self.at += 1;
        if self.at == self.run.len() {
            self.at = 0;
            self.cursor
                .next(&mut self.run, usize::MAX)
                .map_err(|error| Error::table(self.file.path, error))?;
        }
        Ok(())
    }

    /// Adds the entry to `writer`, and returns whether it is an operand.
    fn copy(&self, writer: &mut IngestWriter<'_>) -> Result<bool> {
        let (key, entry) = (self.key(), Entry::decode(self.run.trailer(self.at), self.run.value(self.at)));
        match entry {
            Some(Entry::Value { bytes, expires_at: None }) => writer.put(key, bytes),
            Some(Entry::Value { bytes, expires_at: Some(at) }) => {
                writer.put_expiring(key, bytes, crate::expiry::system_time(at))
            }
            Some(Entry::Operand { bytes, .. }) => match &self.file.other_operator {
                Some(name) => {
                    let what =
                        format!("an operand for `{name}`; ingest it into a keyspace with that operator");
                    Err(self.file.refusal(key, &what))
                }
                None => writer.merge(key, bytes),
            },
            Some(Entry::Delete) => writer.delete(key),
            _ => Err(self.file.refusal(key, "its value in another file; copy the whole store instead")),
        }?;
        Ok(matches!(entry, Some(Entry::Operand { .. })))
    }

    /// Goes on to the next key after `key`. Returns whether it has passed a further entry of `key` that
    /// counts.
    fn pass(&mut self, key: &[u8]) -> Result<bool> {
        let mut has_older = false;
        loop {
            self.step()?;
            if self.run.is_empty() {
                return Ok(has_older);
            }
            if !self.is_hidden() {
                if self.key() != key {
                    return Ok(has_older);
                }
                has_older = true;
            }
        }
    }
}

/// Adds the newest entry of each key in `files`. Each file overlaps one before it.
fn merge(core: &Core, files: &[TableFile<'_>], writer: &mut IngestWriter<'_>) -> Result<()> {
    let mut positions = files.iter().map(|file| Position::first(core, file)).collect::<Result<Vec<_>>>()?;
    // The indexes of those that are not at their end. The last has the least key, and of that key the newest
    // entry.
    let mut order = Vec::from_iter((0..files.len()).filter(|&index| !positions[index].run.is_empty()));
    fn rank<'p>(position: &'p Position<'_>) -> (Reverse<&'p [u8]>, usize) {
        (Reverse(position.key()), position.file.place)
    }
    order.sort_by_key(|&index| rank(&positions[index]));
    let (mut key, mut is_first, mut operand_in) = (Vec::new(), true, None::<&TableFile<'_>>);
    while let Some(index) = order.pop() {
        let position = &mut positions[index];
        if std::mem::take(&mut is_first) || position.key() != key {
            operand_in = position.copy(writer)?.then_some(position.file);
            position.key().clone_into(&mut key);
        } else if let Some(newer) = operand_in {
            return Err(overlap(position.file, newer));
        }
        if position.pass(&key)? && operand_in.is_some() {
            return Err(position
                .file
                .refusal(&key, "an operand above other entries; compact the table's store first"));
        }
        if !position.run.is_empty() {
            let at = order.partition_point(|&other| rank(&positions[other]) < rank(&positions[index]));
            order.insert(at, index);
        }
    }
    Ok(())
}

fn overlap(a: &TableFile<'_>, b: &TableFile<'_>) -> Error {
    let (a, b) = (a.path.display(), b.path.display());
    Error::invalid(
        "ingest",
        format!("the keys of {a} and {b} overlap; ingest the older file first, and then the newer one"),
    )
}

/// The files for one keyspace, in the order of their least keys.
pub(crate) struct TableFiles<'a>(Vec<TableFile<'a>>);

impl<'a> TableFiles<'a> {
    pub(crate) fn survey(
        keyspace: &Keyspace,
        paths: impl Iterator<Item = &'a Path>,
    ) -> Result<TableFiles<'a>> {
        keyspace.check_open()?;
        let (record, _) = keyspace.state.record_and_options();
        let survey = |(place, path)| TableFile::survey(keyspace.core(), path, place, &record).transpose();
        let mut files = paths.enumerate().filter_map(survey).collect::<Result<Vec<_>>>()?;
        sort_by(&mut files, |a, b| a.bounds.smallest.cmp(&b.bounds.smallest));
        Ok(TableFiles(files))
    }

    /// Divides them so that no two groups overlap.
    fn groups(&self) -> impl Iterator<Item = &[TableFile<'a>]> {
        let mut rest = &self.0[..];
        std::iter::from_fn(move || {
            let (mut furthest, mut len) = (rest.first()?, 1);
            for file in &rest[1..] {
                if furthest.ends_before(file) {
                    break;
                }
                furthest = std::cmp::max_by_key(furthest, file, |file| file.end());
                len += 1;
            }
            rest.split_off(..len)
        })
    }

    /// Refuses files that overlap, except those that `may_overlap`.
    pub(crate) fn check(&self, may_overlap: impl Fn(&TableFile<'_>) -> bool) -> Result<()> {
        match self.groups().find(|group| group.len() > 1 && !group.iter().all(&may_overlap)) {
            Some(group) => Err(overlap(&group[0], &group[1])),
            None => Ok(()),
        }
    }

    /// Refuses a file within whose range the keyspace has a key.
    pub(crate) fn check_gaps(&self, keyspace: &Keyspace) -> Result<()> {
        for file in &self.0 {
            let (last, is_own) = file.end();
            let end = if is_own { Included(last) } else { Excluded(last) };
            if keyspace.range((Included(&file.bounds.smallest[..]), end)).next().transpose()?.is_some() {
                let (path, name) = (file.path.display(), keyspace.name());
                let what = format!("the keys of {path} and of `{name}` overlap; delete that range first");
                return Err(Error::invalid("ingest", what));
            }
        }
        Ok(())
    }

    pub(super) fn tombstones(&self) -> Fragments {
        let ranges = self.0.iter().flat_map(|file| file.tombstones.ranges());
        Fragments::seen_by(ranges.map(|(start, end, _)| (start, end, 0)), &[MAX_SEQNO])
    }

    pub(super) fn copy(&self, core: &Core, writer: &mut IngestWriter<'_>) -> Result<()> {
        self.groups().try_for_each(|group| merge(core, group, writer))
    }
}
