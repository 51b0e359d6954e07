//! Ingests the entries of table files that were written elsewhere.
//!
//! The entries are copied into new tables. So every block is verified first, the keyspace's format and hooks apply, and nothing that
//! happens to the files later concerns the store.

use super::{IngestWriter, Keyspace};
use crate::entry::Entry;
use crate::error::{Error, Result};
use crate::manifest::{FileMeta, KeyspaceRecord, Stamp};
use crate::store::Core;
use esker_table::key::MAX_SEQNO;
use esker_table::{BlockSource, Fragments, Properties, ReadOptions, Run, TableReader};
use std::path::Path;
use std::sync::Arc;

struct TableFile<'a> {
    path: &'a Path,
    /// Only the bounds are set.
    bounds: Properties,
    tombstones: Arc<Fragments>,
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
    if from.own.ttl.or(from.inherited.ttl).flatten().is_some() {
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

/// Opens a table in any format that the store knows.
fn open(core: &Core, path: &Path) -> Result<Arc<dyn TableReader>> {
    let source = BlockSource::new(core.store.env.open(path).map_err(|error| Error::io(path, "open", error))?);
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
    fn survey(core: &Core, path: &'a Path, to: &KeyspaceRecord) -> Result<Option<TableFile<'a>>> {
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
        Ok((!bounds.is_empty()).then_some(TableFile { path, bounds, tombstones, other_operator }))
    }

    fn ends_before(&self, next: &TableFile<'_>) -> bool {
        let (Properties { largest, largest_exclusive, .. }, next) = (&self.bounds, &next.bounds.smallest);
        largest < next || (*largest_exclusive && largest == next)
    }

    /// Adds the newest entry of each key, unless the table's own range deletes hide it.
    fn copy(&self, core: &Core, writer: &mut IngestWriter<'_>) -> Result<()> {
        let failed = |error| Error::table(self.path, error);
        let refused = |key: &[u8], what: &str| {
            Err(Error::Unsupported {
                path: self.path.to_owned(),
                what: format!("the key `{}` has {what}", key.escape_ascii()),
            })
        };
        let (mut cursor, mut run) =
            (open(core, self.path)?.cursor(&ReadOptions::default().with_sequential(true)), Run::new());
        let (mut last_key, mut was_operand) = (None::<Vec<u8>>, false);
        cursor.first(&mut run, usize::MAX).map_err(failed)?;
        while !run.is_empty() {
            for (key, trailer, stored) in (0..run.len()).map(|i| (run.key(i), run.trailer(i), run.value(i))) {
                let is_hidden = self.tombstones.covering(key, MAX_SEQNO) > Some(trailer.seqno());
                if last_key.as_deref() == Some(key) && was_operand && !is_hidden {
                    return refused(key, "an operand above other entries; compact the table's store first");
                }
                if last_key.as_deref() == Some(key) || is_hidden {
                    continue;
                }
                let entry = Entry::decode(trailer, stored);
                match entry {
                    Some(Entry::Value { bytes, expires_at: None }) => writer.put(key, bytes),
                    Some(Entry::Value { bytes, expires_at: Some(at) }) => {
                        writer.put_expiring(key, bytes, crate::expiry::system_time(at))
                    }
                    Some(Entry::Operand { bytes, .. }) => match &self.other_operator {
                        Some(name) => refused(
                            key,
                            &format!("an operand for `{name}`; ingest it into a keyspace with that operator"),
                        ),
                        None => writer.merge(key, bytes),
                    },
                    Some(Entry::Delete) => writer.delete(key),
                    _ => refused(key, "its value in another file; copy the whole store instead"),
                }?;
                key.clone_into(last_key.get_or_insert_default());
                was_operand = matches!(entry, Some(Entry::Operand { .. }));
            }
            cursor.next(&mut run, usize::MAX).map_err(failed)?;
        }
        Ok(())
    }
}

impl Keyspace {
    /// Adds the contents of table files, atomically like [`ingest`](Keyspace::ingest). The files may have any format that the store
    /// knows: with the feature `rocksdb`, those of RocksDB's `SstFileWriter`. They may come in any order, but their key ranges must not
    /// overlap. Their deletes, range deletes and operands apply to what the keyspace has.
    ///
    /// The newest entry of each key is copied into a table of the keyspace's own format. The files are only read, and can be removed
    /// afterwards. Returns the number of entries, without range deletes.
    ///
    /// # Errors
    /// Those of [`ingest`](Keyspace::ingest). `Invalid` if two files overlap, or have operands for a keyspace without a merge operator.
    /// `Corruption`. `Unsupported` if a file has an unknown format, keeps values in other files, or has an operand above another entry
    /// of its key. Also for a table of Esker whose entries would lose their meaning: a value table, or one from a keyspace with a time to
    /// live, a fold, other types or another merge operator.
    ///
    /// ```
    /// # let dir = tempfile::tempdir()?;
    /// let (elsewhere, db) = (esker::Db::open(dir.path())?, esker::Db::in_memory()?);
    /// elsewhere.ingest(|writer| writer.put("k", "v"))?;
    /// let paths = std::fs::read_dir(dir.path())?.flatten().map(|entry| entry.path());
    /// db.ingest_files(paths.filter(|path| path.extension().is_some_and(|kind| kind == "sst")))?;
    /// assert_eq!(db.get("k")?.unwrap(), "v");
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    pub fn ingest_files(&self, paths: impl IntoIterator<Item = impl AsRef<Path>>) -> Result<u64> {
        let (core, paths) = (self.core(), Vec::from_iter(paths));
        self.check_open()?;
        let (record, _) = self.state.record_and_options();
        let files =
            paths.iter().filter_map(|path| TableFile::survey(core, path.as_ref(), &record).transpose());
        let mut files = files.collect::<Result<Vec<_>>>()?;
        files.sort_by(|a, b| a.bounds.smallest.cmp(&b.bounds.smallest));
        if let Some([a, b]) = files.windows(2).find(|pair| !pair[0].ends_before(&pair[1])) {
            let (a, b) = (a.path.display(), b.path.display());
            return Err(Error::invalid(
                "ingest",
                format!(
                    "the keys of {a} and {b} overlap; ingest the older file first, and then the newer one"
                ),
            ));
        }
        let ranges =
            files.iter().flat_map(|file| file.tombstones.ranges()).map(|(start, end, _)| (start, end, 0));
        self.ingest_above(Fragments::seen_by(ranges, &[MAX_SEQNO]), |writer| {
            files.iter().try_for_each(|file| file.copy(core, writer))
        })
    }
}
