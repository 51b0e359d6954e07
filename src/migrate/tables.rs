//! [`Tables`]: opens the tables of a column family, and arranges them into the runs of a keyspace.

use crate::directory::Directory;
use crate::disk::{Disk, parent};
use crate::engine::Engine;
use crate::failure::{damaged, in_file, io, missing, refused};
use crate::files::{Family, TableRecord};
use esker::layers::TablePart;
use esker::{MAX_KEY_LEN, Result};
use esker_format_leveldb::LevelDbFormat;
use esker_format_rocksdb::{RocksDbFormat, SEQNO_SHIFT, TableProperties, blob_file_len};
use esker_table::key::MAX_SEQNO;
use esker_table::{
    BlockSource, FormatId, LookupKey, Properties, ReadOptions, Run, TableError, TableFormat, TableReader,
};
use std::cmp::Reverse;
use std::path::{Path, PathBuf};
use std::sync::Arc;

fn blob_file(dir: &Path, number: u64) -> PathBuf {
    dir.join(format!("{number:06}.blob"))
}

/// The format of RocksDB's tables in `dir`, which finds the blob files there.
pub(crate) fn rocksdb_in(disk: &Disk, dir: &Path) -> RocksDbFormat {
    let (env, dir) = (disk.env(), dir.to_owned());
    RocksDbFormat::with_blobs(Arc::new(move |number| env.open(&blob_file(&dir, number))))
}

/// Opens a table. LevelDB's have no facts.
pub(crate) fn open(
    disk: &Disk,
    path: &Path,
    format: FormatId,
) -> Result<(Arc<dyn TableReader>, TableProperties)> {
    let source = BlockSource::new(disk.open(path)?);
    let opened = match format {
        FormatId::LEVELDB => {
            LevelDbFormat::new().open(source).map(|table| (table, TableProperties::default()))
        }
        _ => rocksdb_in(disk, parent(path)).open_with_facts(source),
    };
    opened.map_err(in_file(path))
}

/// Checks that a file has the length that the MANIFEST records.
fn check_len(disk: &Disk, path: &Path, recorded: u64) -> Result<()> {
    match disk.env().file_len(path) {
        Ok(len) if len == recorded => Ok(()),
        Ok(len) => Err(damaged(
            path,
            len.min(recorded),
            format!("the file has {len} bytes, but the MANIFEST says {recorded}"),
        )),
        Err(error) if error.kind() == std::io::ErrorKind::NotFound => Err(missing(
            path,
            "the MANIFEST names it; copy all files of the store into one directory, while it is closed",
        )),
        Err(error) => Err(io(path, "look at")(error)),
    }
}

/// Checks that the entries of an ingested table lie within the bounds that the MANIFEST records. RocksDB
/// reads such bounds from the file, and version 6 can get them wrong if a program writes one table over
/// another.
fn check_bounds(path: &Path, table: Arc<dyn TableReader>, record: &TableRecord) -> Result<()> {
    let mut cursor = table.cursor(&ReadOptions::default());
    let (mut first, mut last) = (Run::new(), Run::new());
    cursor.first(&mut first, 1).map_err(in_file(path))?;
    cursor.last(&mut last, 1).map_err(in_file(path))?;
    if first.is_empty() || last.is_empty() {
        return Ok(());
    }
    if first.key(0) < record.smallest.0.as_slice() || last.key(last.len() - 1) > record.largest.0.as_slice() {
        return Err(refused(
            path,
            "it has keys outside the range that the MANIFEST records; compact the whole store with RocksDB first",
        ));
    }
    Ok(())
}

/// The tables of a column family.
#[derive(Debug, Default)]
pub(crate) struct Tables {
    /// With their levels, newest first.
    pub(crate) runs: Vec<(usize, Vec<TablePart>)>,
    pub(crate) has_operands: bool,
    pub(crate) has_blobs: bool,
    /// The name of the merge operator that they were written with.
    pub(crate) operator: Option<String>,
}

impl Tables {
    /// A table that is in no store.
    pub(crate) fn of_file(disk: &Disk, path: &Path) -> Result<(Tables, Engine)> {
        let source = BlockSource::new(disk.open(path)?);
        let (format, engine) = match LevelDbFormat::new().open(source.clone()) {
            Ok(_) => (FormatId::LEVELDB, Engine::LevelDb),
            Err(error @ TableError::Corruption { .. })
                if path.extension().is_some_and(|ending| ending == "ldb") =>
            {
                return Err(in_file(path)(error));
            }
            Err(_) => (FormatId::ROCKSDB, Engine::RocksDb),
        };
        let (table, facts) = open(disk, path, format)?;
        let mut part = TablePart::new(
            path.to_owned(),
            format,
            source.len(),
            Properties::counted(&table).map_err(in_file(path))?,
        );
        // Esker records the sequence numbers of an ingested table only in its MANIFEST.
        if part.properties.max_seqno == 0 {
            (part.properties.min_seqno, part.properties.max_seqno, part.has_one_seqno) = (1, 1, true);
        }
        let runs = Vec::from_iter((!part.properties.is_empty()).then(|| (0, vec![part])));
        Ok((
            Tables {
                runs,
                has_operands: facts.has_operands(),
                has_blobs: true,
                operator: facts.merge_operator(),
            },
            engine,
        ))
    }

    /// Opens each table of a family. No entry has a sequence number above `last_seqno`.
    pub(crate) fn of_family(
        dir: &Directory,
        engine: Engine,
        family: &Family,
        last_seqno: u64,
    ) -> Result<Tables> {
        let mut records = Vec::from_iter(family.tables.values());
        let has_epochs = records.iter().all(|record| record.level > 0 || record.epoch.is_some());
        records.sort_by(|a, b| {
            let age = |record: &TableRecord| {
                Reverse((
                    if has_epochs { record.epoch } else { None },
                    record.seqnos.map(|(low, high)| (high, low)),
                    record.number,
                ))
            };
            let by_keys =
                || (&a.smallest.0, Reverse(a.smallest.1)).cmp(&(&b.smallest.0, Reverse(b.smallest.1)));
            a.level.cmp(&b.level).then_with(|| if a.level == 0 { age(a).cmp(&age(b)) } else { by_keys() })
        });
        let mut tables = Tables::default();
        for level in records.chunk_by(|a, b| a.level == b.level) {
            let parts = level
                .iter()
                .filter_map(|record| tables.describe(dir, engine, record, last_seqno).transpose());
            let parts = parts.collect::<Result<_>>()?;
            tables.arrange(&dir.disk, usize::try_from(level[0].level).unwrap_or(usize::MAX), parts)?;
        }
        if let Some(oldest) = records.iter().filter_map(|record| record.oldest_blob_file).min() {
            tables.has_blobs = true;
            let mut needed = family.blob_files.range(oldest..).filter(|(_, (records, _))| *records > 0);
            needed.try_for_each(|(&number, &(_, bytes))| {
                check_len(&dir.disk, &blob_file(&dir.path, number), blob_file_len(bytes))
            })?;
        }
        Ok(tables)
    }

    /// Returns `None` for a table that holds nothing.
    fn describe(
        &mut self,
        dir: &Directory,
        engine: Engine,
        record: &TableRecord,
        last_seqno: u64,
    ) -> Result<Option<TablePart>> {
        let (format, ending, shift) = if engine == Engine::LevelDb {
            (FormatId::LEVELDB, "ldb", 0)
        } else {
            (FormatId::ROCKSDB, "sst", SEQNO_SHIFT)
        };
        let path = dir.table(record.number, ending);
        check_len(&dir.disk, &path, record.size)?;
        let (table, facts) = open(&dir.disk, &path, format)?;
        self.has_operands |= facts.has_operands();
        self.operator = self.operator.take().or(facts.merge_operator());
        // RocksDB records an empty range for the tables that it has taken over from LevelDB.
        let (low, high) = record.seqnos.filter(|(low, high)| low <= high).unwrap_or((0, last_seqno));
        let mut properties = Properties::default();
        let Properties { entries, deletes, range_tombstones, .. } = *table.properties();
        (properties.entries, properties.deletes, properties.range_tombstones) =
            (entries, deletes, range_tombstones);
        properties.max_seqno = high.saturating_add(shift).max(1);
        properties.min_seqno = low.saturating_add(shift).clamp(1, properties.max_seqno);
        (properties.smallest, properties.largest) = (record.smallest.0.clone(), record.largest.0.clone());
        // A bound with this sequence number lies before all entries of its key: it is the end of a range
        // tombstone.
        properties.largest_exclusive = record.largest.1.seqno() == MAX_SEQNO;
        if properties.smallest.len().max(properties.largest.len()) > MAX_KEY_LEN {
            return Err(refused(
                &path,
                format!("it has a key that is longer than Esker's limit of {MAX_KEY_LEN} bytes"),
            ));
        }
        if facts.is_ingested() {
            check_bounds(&path, table, record)?;
        }
        let is_empty = properties.is_empty()
            || (properties.largest_exclusive && properties.largest <= properties.smallest);
        // A link to a symbolic link would lead nowhere from another directory.
        let target = dir.disk.resolve(&path)?;
        let is_link = target != dir.disk.resolve(&dir.path)?.join(path.file_name().unwrap_or_default());
        let path = if is_link { target } else { path };
        let mut part = TablePart::new(path, format, record.size, properties);
        // A table has its range tombstones whole, although the next table may be the one to apply them.
        (part.has_one_seqno, part.is_clipped) = (facts.is_ingested(), range_tombstones > 0);
        Ok((!is_empty).then_some(part))
    }

    /// Adds the tables of a level. Each one of L0 is a run. Deeper levels are one run, unless the entries of
    /// a key continue in the next table. Esker does not allow that in a run, so the next table goes into an
    /// older run.
    fn arrange(&mut self, disk: &Disk, level: usize, parts: Vec<TablePart>) -> Result<()> {
        let (first, mut run) = (self.runs.len(), self.runs.len());
        let mut parts = parts.into_iter().peekable();
        while let Some(part) = parts.next() {
            let Properties { largest, largest_exclusive, .. } = &part.properties;
            let shares_key = level > 0
                && !largest_exclusive
                && parts.peek().is_some_and(|next| next.properties.smallest == *largest);
            self.runs.resize_with(self.runs.len().max(run + 1), || (level, Vec::new()));
            self.runs[run].1.extend(if shares_key && self.has_operands {
                free_last_key(disk, part)?
            } else {
                vec![part]
            });
            run = if level == 0 || shares_key { run + 1 } else { first };
        }
        Ok(())
    }
}

/// Prepares a table whose last key continues in the next table. In Esker, a range tombstone hides everything
/// in older runs. But that table may have operands that are newer than the tombstone. So if the tombstone
/// hides no entry of the key here, the key becomes a table of its own, in the same file and without
/// tombstones. The next table has the tombstone too.
fn free_last_key(disk: &Disk, mut part: TablePart) -> Result<Vec<TablePart>> {
    let (table, key) = (open(disk, &part.path, part.format)?.0, part.properties.largest.clone());
    let Some(deleted) = table.range_tombstones().map_err(in_file(&part.path))?.covering(&key, MAX_SEQNO)
    else {
        return Ok(vec![part]);
    };
    if table
        .get(&LookupKey::new(&key, deleted - 1), &ReadOptions::default())
        .map_err(in_file(&part.path))?
        .is_some()
    {
        return Ok(vec![part]);
    }
    let mut last = part.clone();
    (last.properties.entries, last.properties.deletes, last.properties.range_tombstones) = (1, 0, 0);
    (last.properties.smallest, part.properties.largest_exclusive) = (key, true);
    Ok(if part.properties.smallest < part.properties.largest { vec![part, last] } else { vec![last] })
}

#[cfg(test)]
mod tests {
    use super::*;
    use esker_table::{Kind, RangeTombstone, Trailer, WriteOptions};

    /// Returns the bounds and the number of tombstones of each part, for a table with `a` and `k` at 8 and a
    /// tombstone over both.
    fn parts_under_tombstone(seqno: u64) -> Vec<(String, u64)> {
        let file = tempfile::NamedTempFile::new().unwrap();
        let mut writer =
            RocksDbFormat::new().writer(Box::new(file.as_file()), &WriteOptions::default()).unwrap();
        [b"a", b"k"].iter().for_each(|key| writer.add(*key, Trailer::new(8, Kind::Put), b"").unwrap());
        writer.add_range_tombstone(&RangeTombstone { start: b"a".into(), end: b"z".into(), seqno }).unwrap();
        let mut summary = writer.finish(Vec::new()).unwrap();
        (summary.properties.largest, summary.properties.largest_exclusive) = (b"k".into(), false);
        let part =
            TablePart::new(file.path().into(), FormatId::ROCKSDB, summary.file_size, summary.properties);
        let shown = |TablePart { properties: p, .. }| {
            let to = if p.largest_exclusive { ".." } else { "..=" };
            (format!("{}{to}{}", p.smallest.escape_ascii(), p.largest.escape_ascii()), p.range_tombstones)
        };
        free_last_key(&Disk::LOCAL, part).unwrap().into_iter().map(shown).collect()
    }

    #[test]
    fn a_tombstone_keeps_the_last_key_only_if_it_hides_an_entry_of_it() {
        assert_eq!(parts_under_tombstone(9), [("a..=k".to_owned(), 1)]);
        assert_eq!(parts_under_tombstone(5), [("a..k".to_owned(), 1), ("k..=k".to_owned(), 0)]);
    }
}
