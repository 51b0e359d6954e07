//! Makes a store of Esker from a [`Source`].

use crate::directory::PROGRAM_OPTIONS;
use crate::disk::Disk;
use crate::failure::{in_file, io, refused};
use crate::source::{Source, SourceKeyspace};
use crate::staging::Staging;
use crate::tables;
use esker::env::Background;
use esker::layers::{KeyspaceParts, TablePart};
use esker::{Builder, Db, ReadOptions, Readable, Result};
use esker_table::Run;
use std::io::ErrorKind::{InvalidInput, PermissionDenied, ReadOnlyFilesystem};
use std::path::Path;
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};
use std::thread;

/// The most threads that read tables before they are attached.
const READERS: usize = 8;

/// The pairs from one report of progress to the next.
pub(crate) const STEP: u64 = 1 << 14;

/// How the tables get into the new store.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub enum Mode {
    /// Copies the pairs into tables of Esker. This reads and verifies all of them.
    #[default]
    Rewrite,
    /// Makes hard links to the tables, or copies of them if the file system allows none. Compactions rewrite
    /// them over time. A program needs the engine's feature `leveldb` or `rocksdb` until then. Each table is
    /// read once first, to find what Esker must refuse.
    ///
    /// A column family is rewritten all the same if it has blob files, or operands that the builder has no
    /// operator for. All are rewritten if the builder has a key.
    Attach,
}

/// What an import has done.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct ImportReport {
    /// The names of the keyspaces.
    pub keyspaces: Vec<String>,
    /// Those of them that were rewritten.
    pub rewritten: Vec<String>,
    /// The number of pairs in these.
    pub pairs: u64,
    /// The number of tables that were attached.
    pub tables: u64,
    /// Always 0: an import reads every table whole.
    pub unread_tables: u64,
    /// The [notes](Source::notes) of the source.
    pub notes: Vec<String>,
}

/// Makes a new store in `to` from the store of LevelDB or RocksDB in `from`. [`Source::import`] has the
/// details, and more options.
///
/// # Errors
/// Those of [`Source::open`] and [`Source::import`].
pub fn import(from: impl AsRef<Path>, to: impl AsRef<Path>, mode: Mode) -> Result<ImportReport> {
    Source::open(from)?.import(to, mode, Db::builder(), &mut |_, _| ())
}

fn tables_of(parts: &KeyspaceParts) -> impl Iterator<Item = &TablePart> {
    parts.runs.iter().flat_map(|(_, tables)| tables)
}

impl Source {
    /// Makes a new store in `to`, with a keyspace for each column family. `builder` gives the options of the
    /// keyspaces, among them the merge operators that do not come with RocksDB. `progress` gets the number of
    /// pairs that are copied, and an estimate of all.
    ///
    /// The source does not change. The store is built in a directory whose name ends with `.tmp`, and appears
    /// in `to` when it is complete and durable. The next attempt replaces what a crash has left there.
    ///
    /// # Errors
    /// `NotEmpty` unless `to` is missing or an empty directory. `Unsupported` for operands without an
    /// operator, and for anything else that Esker would misread. `Corruption`. `Io`.
    pub fn import(
        &self,
        to: impl AsRef<Path>,
        mode: Mode,
        builder: Builder,
        progress: &mut dyn FnMut(u64, u64),
    ) -> Result<ImportReport> {
        self.import_by(Staging::begin(&self.disk, to.as_ref(), [&*self.path])?, mode, builder, progress)
    }

    pub(crate) fn import_by(
        &self,
        staging: Staging,
        mode: Mode,
        builder: Builder,
        progress: &mut dyn FnMut(u64, u64),
    ) -> Result<ImportReport> {
        let (mut rewritten, mut attached) = (Vec::new(), Vec::new());
        let has_operator = self.operators_in(&builder)?;
        let is_encrypted = builder.has_encryption_key();
        let mode = if is_encrypted { Mode::Rewrite } else { mode };
        for (keyspace, has_operator) in self.keyspaces.iter().zip(has_operator) {
            let mut parts = keyspace.parts.clone();
            parts.merge_operator = None;
            if mode == Mode::Rewrite || keyspace.has_blobs || (keyspace.operator.is_some() && !has_operator) {
                rewritten.push(keyspace);
                parts.clear();
            }
            attached.push(parts);
        }
        let linked = Vec::from_iter(attached.iter().flat_map(tables_of));
        let mut report = ImportReport {
            tables: linked.len() as u64,
            notes: self.notes().to_vec(),
            keyspaces: attached.iter().map(|parts| parts.name.clone()).collect(),
            ..ImportReport::default()
        };
        prepare_links(&self.disk, &linked)?;
        self.assemble(&attached, builder.clone())?.checkpoint(staging.store())?;
        if !rewritten.is_empty() {
            report.pairs = self.rewrite(&rewritten, &staging.store(), builder, progress)?;
            report.rewritten = rewritten.iter().map(|keyspace| keyspace.parts.name.clone()).collect();
        }
        let options = self.program_options();
        // They name the keyspaces, and no program for RocksDB opens an encrypted store.
        if !options.is_empty() && !is_encrypted {
            self.disk.write(&staging.store().join(PROGRAM_OPTIONS), options.as_bytes())?;
        }
        staging.finish().map(|()| report)
    }

    /// For each keyspace, whether the builder gives it a merge operator. Refuses operands that nothing can
    /// apply.
    fn operators_in(&self, builder: &Builder) -> Result<Vec<bool>> {
        let empty =
            Vec::from_iter(self.keyspaces.iter().map(|keyspace| KeyspaceParts::new(&keyspace.parts.name)));
        let db = self.assemble(&empty, builder.clone())?;
        let has_operator = |SourceKeyspace { parts, operator, .. }: &SourceKeyspace| {
            let is_given = db.keyspace(&parts.name)?.options().merge_operator.is_some();
            match operator.as_ref().and_then(|operator| operator.lack()) {
                Some(lack) if !is_given => {
                    Err(refused(&self.path, format!("column family `{}`: {lack}", parts.name)))
                }
                _ => Ok(is_given),
            }
        };
        self.keyspaces.iter().map(has_operator).collect()
    }

    /// Copies the pairs of these keyspaces into the store in `dir`. Returns their number.
    fn rewrite(
        &self,
        keyspaces: &[&SourceKeyspace],
        dir: &Path,
        builder: Builder,
        progress: &mut dyn FnMut(u64, u64),
    ) -> Result<u64> {
        let parts = Vec::from_iter(keyspaces.iter().map(|keyspace| keyspace.parts.clone()));
        let (from, to) = (
            self.assemble(&parts, builder.clone())?,
            self.disk
                .configure(builder)
                .read_only(false)
                .error_if_exists(false)
                .encrypt_existing(true)
                .open(dir)?,
        );
        if to.stats().encryption.is_some() {
            // So far the store has no pairs, and only its MANIFEST was plain.
            to.retire_keys()?;
        }
        // The store is closed at once, which would end any compaction that has begun.
        to.pause_compaction()?;
        let (all, mut done) =
            (from.stats().keyspaces.iter().map(|keyspace| keyspace.entries).sum::<u64>(), 0);
        for KeyspaceParts { name, .. } in &parts {
            let mut cursor = from.keyspace(name)?.with(ReadOptions::new().fill_cache(false)).cursor()?;
            to.keyspace(name)?.ingest(|writer| {
                while cursor.next()? {
                    writer.put(cursor.key(), cursor.value())?;
                    done += 1;
                    if done % STEP == 0 {
                        progress(done, all.max(done));
                    }
                }
                Ok(())
            })?;
        }
        to.close().map(|()| done)
    }
}

/// Calls [`prepare_link`] for each table, on several threads if the environment has them.
fn prepare_links(disk: &Disk, tables: &[&TablePart]) -> Result<()> {
    let next = AtomicUsize::new(0);
    let work = || {
        while let Some(table) = tables.get(next.fetch_add(1, Relaxed)) {
            prepare_link(disk, table).inspect_err(|_| next.store(tables.len(), Relaxed))?;
        }
        Ok(())
    };
    if disk.env().background() != Background::Threads {
        return work();
    }
    let threads = thread::available_parallelism().map_or(1, usize::from).min(READERS).min(tables.len());
    thread::scope(|scope| {
        // If a thread cannot start, the others do its share.
        let others =
            Vec::from_iter((1..threads).flat_map(|_| thread::Builder::new().spawn_scoped(scope, work)));
        work()?;
        others
            .into_iter()
            .try_for_each(|other| other.join().unwrap_or_else(|panic| std::panic::resume_unwind(panic)))
    })
}

/// Reads a table whole. Only that finds damage, wide columns, and keys or values above Esker's limits. Found
/// later, any of them would end scans, compactions and exports of a store that has new writes by then.
///
/// Also makes the table durable: in a store that was just copied, it may not be.
fn prepare_link(disk: &Disk, TablePart { path, format, .. }: &TablePart) -> Result<()> {
    let (table, mut run) = (tables::open(disk, path, *format)?.0, Run::new());
    table.range_tombstones().map_err(in_file(path))?;
    let mut cursor = table.cursor(&esker_table::ReadOptions::default().with_sequential(true));
    cursor.first(&mut run, usize::MAX).map_err(in_file(path))?;
    while !run.is_empty() {
        cursor.next(&mut run, usize::MAX).map_err(in_file(path))?;
    }
    match disk.env().sync_file(path) {
        // A file system that cannot sync is read-only, and the table is copied.
        Err(error) if matches!(error.kind(), InvalidInput | ReadOnlyFilesystem) => Ok(()),
        // Windows cannot sync a read-only file.
        Err(error) if cfg!(windows) && error.kind() == PermissionDenied => Ok(()),
        synced => synced.map_err(io(path, "sync")),
    }
}
