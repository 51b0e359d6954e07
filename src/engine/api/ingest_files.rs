//! The calls that ingest [table files](super::table_files).

use super::ingest::Built;
use super::new_runs::NewRuns;
use super::table_files::TableFiles;
use super::{Db, Keyspace};
use crate::error::{Error, Result};
use crate::fs::filename::FileName;
use crate::sync::std_lock;
use crate::workers::side_by_side;
use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex};

/// # Load table files
impl Keyspace {
    /// Adds the contents of table files, atomically like [`ingest`](Keyspace::ingest). The files may have any
    /// format that the store knows: with the feature `rocksdb`, those of RocksDB's `SstFileWriter`. They may
    /// come in any order, but their key ranges must not overlap. Their deletes, range deletes and operands
    /// apply to what the keyspace has.
    ///
    /// The newest entry of each key is copied into a table of the keyspace's own format. The files are only
    /// read, and can be removed afterwards. Returns the number of entries, without range deletes.
    ///
    /// # Errors
    /// Those of [`ingest`](Keyspace::ingest). `Invalid` if two files overlap, or have operands for a keyspace
    /// without a merge operator. `Corruption`. `Unsupported` if a file has an unknown format, keeps values in
    /// other files, or has an operand above another entry of its key. Also for a table of Esker whose entries
    /// would lose their meaning: a value table, or one from a keyspace with a time to live, a fold, other
    /// types or another merge operator.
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
    #[doc(alias("ingest_external_file", "sst"))]
    pub fn ingest_files(&self, paths: impl IntoIterator<Item = impl AsRef<Path>>) -> Result<u64> {
        let paths = Vec::from_iter(paths);
        let files = TableFiles::survey(self, paths.iter().map(AsRef::as_ref))?;
        files.check(|_| false)?;
        self.ingest_above(files.tombstones(), |writer| files.copy(self.core(), writer))
    }
}

/// # Load table files
impl Db {
    /// Like [`ingest_files`](Keyspace::ingest_files), for several keyspaces in one atomic step. Their files
    /// are read side by side.
    ///
    /// The files of a keyspace may overlap. They are then combined, and of equal keys the later file wins. So
    /// a program can sort a large load in pieces, and add all of them at once.
    ///
    /// # Errors
    /// Those of [`ingest_files`](Keyspace::ingest_files). `Invalid` if a keyspace is named twice or is of
    /// another store, if a file with range deletes overlaps another, if an earlier file has the key of an
    /// operand, or if the store has a size limit.
    ///
    /// ```
    /// # let dir = tempfile::tempdir()?;
    /// let (elsewhere, db) = (esker::Db::open(dir.path())?, esker::Db::in_memory()?);
    /// elsewhere.ingest(|writer| writer.put("k", "v"))?;
    /// let paths = std::fs::read_dir(dir.path())?.flatten().map(|entry| entry.path());
    /// let tables = Vec::from_iter(paths.filter(|path| path.extension().is_some_and(|kind| kind == "sst")));
    /// let second = db.create_keyspace("second", Default::default())?;
    /// assert_eq!(db.ingest_files_in(&[(&db, &tables), (&second, &tables)])?, 2);
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    pub fn ingest_files_in(&self, parts: &[(&Keyspace, &[PathBuf])]) -> Result<u64> {
        self.ingest_parts(parts, || Ok(()))
    }

    /// `check` runs while writers are paused.
    pub(crate) fn ingest_parts(
        &self,
        parts: &[(&Keyspace, &[PathBuf])],
        check: impl FnOnce() -> Result<()>,
    ) -> Result<u64> {
        let (core, ids) =
            (&**self.core(), BTreeSet::from_iter(parts.iter().map(|(keyspace, _)| keyspace.id())));
        if ids.len() < parts.len()
            || parts.iter().any(|(keyspace, _)| !Arc::ptr_eq(keyspace.core(), self.core()))
        {
            return Err(Error::invalid("ingest", "name each keyspace once, and only those of this store"));
        }
        if self.handle.has_limit() {
            return Err(Error::invalid(
                "ingest",
                "a store with a size limit ingests into one keyspace at a time",
            ));
        }
        let left = Mutex::new(parts.iter());
        let build_some = |(): &()| {
            let parts = std::iter::from_fn(|| std_lock(&left).next());
            parts.map(|(keyspace, paths)| keyspace.build_of_files(paths)).collect::<Result<Vec<_>>>()
        };
        let threads = vec![(); core.settings.threads().min(parts.len())];
        let built = side_by_side(core.store.env.background(), "esker-ingest", &threads, build_some)?;
        let (mut all, mut entries) = (NewRuns { core, runs: Vec::new(), name: FileName::TableTmp }, 0);
        for mut built in built.into_iter().flatten() {
            all.runs.append(&mut built.new.runs);
            entries += built.entries;
        }
        core.committer.reservations.wait_for_keyspaces(|id| ids.contains(&id))?;
        if !all.runs.is_empty() {
            all.add(|last| check().map(|()| Some(last)))?;
        }
        Ok(entries)
    }
}

impl Keyspace {
    fn build_of_files(&self, paths: &[PathBuf]) -> Result<Built<'_>> {
        let files = TableFiles::survey(self, paths.iter().map(PathBuf::as_path))?;
        files.check(|file| file.tombstones.is_empty())?;
        self.refuse_fold()?;
        self.build(files.tombstones(), |writer| files.copy(self.core(), writer))
    }
}
