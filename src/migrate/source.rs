//! [`Source`]: a store of LevelDB or RocksDB as its own engine would recover it. Nothing here writes a file.

use crate::directory::{Directory, Options, escape, log_number};
use crate::disk::{Disk, parent};
use crate::engine::Engine;
use crate::failure::{damaged, in_file, refused};
use crate::files::{Family, Manifest};
use crate::logs::{self, NeededLog};
use crate::operators::Operator;
use crate::program;
use crate::replay::Replay;
use crate::tables::{Tables, rocksdb_in};
use esker::env::{DirLock, Env, LocalEnv, LockMode};
use esker::layers::KeyspaceParts;
use esker::{Builder, DEFAULT_KEYSPACE_NAME, Db, Error, Result};
use esker_format_rocksdb::{RocksDbFormat, check_comparator};
use esker_table::{TableError, TableFormat};
use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::Arc;

/// How a [`Source`] is opened.
#[derive(Clone, Debug, Default)]
#[non_exhaustive]
pub struct SourceOptions {
    /// The engine that the store must be of. By default the files tell.
    pub engine: Option<Engine>,
    /// The directory of the logs, if RocksDB's option `wal_dir` has put them elsewhere.
    pub log_dir: Option<PathBuf>,
    /// Whether a log that is damaged, shortened or missing is accepted. All logged writes from there on are
    /// then dropped, and a [note](Source::notes) says so. A family that has flushed later writes keeps them,
    /// and another note names it. A power loss can leave such logs. Default false.
    pub accept_loss: bool,
    pub(crate) disk: Disk,
}

impl SourceOptions {
    /// Sets the environment that has the store, and gets what an import or a take-over writes. Default: the
    /// local file system.
    #[must_use]
    pub fn env(self, env: Arc<dyn Env>) -> SourceOptions {
        SourceOptions { disk: Disk::of(env), ..self }
    }
}

/// A directory of LevelDB or RocksDB, or one table or log of it. Its engine cannot open a directory while
/// this exists.
///
/// It holds the writes that are only in the logs in memory, and a [`db`](Source::db) holds them once more.
#[derive(Debug)]
pub struct Source {
    pub(crate) disk: Disk,
    pub(crate) path: PathBuf,
    engine: Engine,
    pub(crate) keyspaces: Vec<SourceKeyspace>,
    notes: Vec<String>,
    filters: Vec<String>,
    log_records: u64,
    pub(crate) last_seqno: u64,
    /// See [`Replay::cut_logs`].
    pub(crate) cut_logs: BTreeMap<u64, u64>,
    /// See [`program::store_options`].
    store_options: String,
    lock: Option<SharedLock>,
}

#[derive(Debug)]
pub(crate) struct SourceKeyspace {
    pub(crate) parts: KeyspaceParts,
    /// Set if there are operands.
    pub(crate) operator: Option<Arc<Operator>>,
    pub(crate) has_blobs: bool,
    /// See [`program::family_options`].
    options: String,
}

#[derive(Clone, Debug)]
struct SharedLock(#[allow(dead_code, reason = "it is held and not looked at")] Arc<dyn DirLock>);

impl DirLock for SharedLock {}

/// The name of a family as that of a keyspace. One that is no printable text is escaped.
fn keyspace_name(family: &Family) -> String {
    match str::from_utf8(&family.name) {
        Ok("") => "\"\"".to_owned(),
        Ok(name) if !name.contains(char::is_control) => name.to_owned(),
        _ => family.name.escape_ascii().to_string(),
    }
}

impl Source {
    /// Whether the names in a directory, or the name or the end of a file, look like those of LevelDB or
    /// RocksDB.
    pub fn recognizes(path: impl AsRef<Path>) -> bool {
        let path = path.as_ref();
        if !path.is_file() {
            return Directory::list(&Disk::LOCAL, path).is_ok_and(|dir| dir.is_known());
        }
        let tail = LocalEnv
            .open(path)
            .and_then(|file| file.read(file.len().saturating_sub(8), file.len().min(8) as usize))
            .unwrap_or_default();
        let is_named = path.extension().is_some_and(|ending| ending == "sst" || ending == "ldb")
            || log_number(path).is_some();
        RocksDbFormat::new().recognizes(&tail) || (is_named && tail != esker_table::footer::MAGIC)
    }

    /// Reads CURRENT, the MANIFEST and the logs of a directory, and opens each of its tables. Or reads a
    /// single table or log.
    ///
    /// # Errors
    /// `Locked` if the store is in use. `Corruption`. `Io`, also for a missing file. `Unsupported` for
    /// anything that Esker would misread.
    pub fn open(path: impl AsRef<Path>) -> Result<Source> {
        Source::open_with(path, &SourceOptions::default())
    }

    /// Like [`open`](Source::open), with options.
    ///
    /// # Errors
    /// Those of [`open`](Source::open).
    pub fn open_with(path: impl AsRef<Path>, options: &SourceOptions) -> Result<Source> {
        let path = path.as_ref();
        if options.disk.exists(path)? && !options.disk.is_dir(path)? {
            Source::of_file(path, options)
        } else {
            Source::of_directory(path, options, LockMode::Shared)
        }
    }

    fn of_file(path: &Path, options: &SourceOptions) -> Result<Source> {
        let disk = &options.disk;
        let mut replay = Replay::new(None, BTreeMap::from([(0, KeyspaceParts::new(DEFAULT_KEYSPACE_NAME))]));
        replay.accepts_loss = options.accept_loss;
        let (tables, engine) = match log_number(path) {
            Some(number) => {
                replay.log(disk, &NeededLog { number, path: path.to_owned(), recorded_len: 0 })?;
                (Tables::default(), Engine::RocksDb)
            }
            None => Tables::of_file(disk, path)?,
        };
        Source::of_parts(disk, path, engine, BTreeMap::from([(0, tables)]), replay, &Options::default())
    }

    /// The names of the column families of a directory, in the order of their creation. Reads only the
    /// MANIFEST, and takes no lock.
    ///
    /// # Errors
    /// Those of [`open`](Source::open), but never `Locked`.
    pub fn family_names(path: impl AsRef<Path>) -> Result<Vec<String>> {
        let path = Directory::list(&Disk::LOCAL, path.as_ref())?.manifest()?;
        let manifest = Manifest::read(&Disk::LOCAL.read(&path)?, &mut |_, _| ()).map_err(in_file(&path))?;
        Ok(manifest.families.values().map(keyspace_name).collect())
    }

    pub(crate) fn of_directory(path: &Path, options: &SourceOptions, mode: LockMode) -> Result<Source> {
        Directory::list(&options.disk, path)?.check()?;
        let lock = options.disk.lock(path, mode)?;
        // The files may have changed up to the lock.
        let dir = Directory::list(&options.disk, path)?;
        let manifest_path = dir.manifest()?;
        let manifest = Manifest::read(&dir.disk.read(&manifest_path)?, &mut |_, _| ())
            .map_err(in_file(&manifest_path))?;
        let source = Source::of_manifest(&dir, (&manifest, &manifest_path), options).map_err(|error| {
            match (manifest.torn, error) {
                // No crash removes a file before the edit that ends its use is whole.
                (Some(at), Error::Io { path, action: "find", .. }) => damaged(
                    &manifest_path,
                    at,
                    format!("its end is cut off or not intact, and it still needs {}", path.display()),
                ),
                (_, error) => error,
            }
        })?;
        Ok(Source { lock: Some(SharedLock(lock.into())), ..source })
    }

    /// The names of the compaction filters that RocksDB last ran with, such as that of `DBWithTTL`. An import
    /// runs none of them.
    pub fn compaction_filters(&self) -> &[String] {
        &self.filters
    }

    fn of_manifest(
        dir: &Directory,
        (manifest, manifest_path): (&Manifest, &Path),
        options: &SourceOptions,
    ) -> Result<Source> {
        let (path, theirs) = (&*dir.path, dir.options()?);
        let engine =
            if manifest.is_of_rocksdb || dir.is_of_rocksdb() { Engine::RocksDb } else { Engine::LevelDb };
        if let Some(expected) = options.engine.filter(|expected| *expected != engine) {
            return Err(refused(
                path,
                format!("this is a store of {engine}, not of {expected}; name no engine, or that one"),
            ));
        }
        let (mut tables, mut keyspaces) = (BTreeMap::new(), BTreeMap::new());
        for (&id, family) in &manifest.families {
            let name = keyspace_name(family);
            if let Some(Err(TableError::Unsupported { what })) =
                family.comparator.as_deref().map(check_comparator)
            {
                return Err(refused(
                    path,
                    if id == 0 { what } else { format!("column family `{name}`: {what}") },
                ));
            }
            tables.insert(id, Tables::of_family(dir, engine, family, manifest.last_seqno)?);
            keyspaces.insert(id, KeyspaceParts::new(name));
        }
        let logs = logs::needed(dir, engine, manifest, &theirs, options.log_dir.as_deref())?;
        let mut replay = Replay::new(Some(manifest), keyspaces);
        replay.accepts_loss = options.accept_loss;
        logs.iter().try_for_each(|log| replay.log(&dir.disk, log))?;
        if let Some(at) = manifest.torn {
            check_torn_manifest(dir, manifest, &replay).map_err(|what| damaged(manifest_path, at, what))?;
            replay.torn.push((manifest_path.to_owned(), at));
        }
        let ahead = Vec::from_iter(manifest.families.values().filter(|family| replay.is_ahead(family)));
        let mut source = Source::of_parts(&dir.disk, path, engine, tables, replay, &theirs)?;
        source.notes.extend(ahead.into_iter().map(keyspace_name).map(|name| {
            format!("the column family `{name}` was flushed after that loss and keeps its later writes, so the families may not show one point in time")
        }));
        if logs.is_empty() {
            let place = options.log_dir.as_deref().unwrap_or(path);
            source.notes.push(format!("{} has no log, so only tables are read", place.display()));
        }
        Ok(source)
    }

    fn of_parts(
        disk: &Disk,
        path: &Path,
        engine: Engine,
        mut tables: BTreeMap<u64, Tables>,
        replay: Replay<'_>,
        theirs: &Options,
    ) -> Result<Source> {
        replay.check_end()?;
        let last_seqno = replay.next_seqno.saturating_sub(1);
        let keyspace = |(id, mut parts): (u64, KeyspaceParts)| {
            (parts.id, parts.last_seqno) = (id.try_into().unwrap_or(0), last_seqno);
            let Tables { runs, has_operands, has_blobs, operator } = tables.remove(&id).unwrap_or_default();
            let option = theirs.of_family(&parts.name, "merge_operator");
            let operator = (has_operands || replay.with_operands.contains(&id))
                .then(|| Arc::new(Operator::of(option, operator)));
            (parts.runs, parts.merge_operator) = (runs, operator.clone().map(|operator| operator as _));
            let options = program::family_options(theirs, &parts.name);
            SourceKeyspace { parts, operator, has_blobs, options }
        };
        let keyspaces = replay.keyspaces.into_iter().map(keyspace).collect();
        let note = |(path, at): &(PathBuf, u64)| {
            format!(
                "the last record of {} is incomplete, as after a crash: the bytes from offset {at} on are not used",
                path.display()
            )
        };
        let losses =
            replay.gaps.iter().map(|gap| format!("{gap}; the logged writes from there on are dropped"));
        let notes = replay.torn.iter().map(note).chain(losses).collect();
        Ok(Source {
            disk: disk.clone(),
            path: path.to_owned(),
            engine,
            keyspaces,
            notes,
            filters: theirs.compaction_filters(),
            log_records: replay.records,
            last_seqno,
            cut_logs: replay.cut_logs,
            store_options: program::store_options(theirs),
            lock: None,
        })
    }

    /// The options that an export must follow, as the new store records them. Empty for most stores.
    pub(crate) fn program_options(&self) -> String {
        let mut text = self.store_options.clone();
        for keyspace in self.keyspaces.iter().filter(|keyspace| !keyspace.options.is_empty()) {
            text += &format!("[CFOptions \"{}\"]\n{}", escape(&keyspace.parts.name), keyspace.options);
        }
        text
    }

    /// The engine that has written it. A single log counts as RocksDB's.
    pub fn engine(&self) -> Engine {
        self.engine
    }

    /// The names that its column families get as keyspaces. They may be changed. Two equal ones are refused
    /// when the store is read.
    pub fn names_mut(&mut self) -> Vec<&mut String> {
        self.keyspaces.iter_mut().map(|keyspace| &mut keyspace.parts.name).collect()
    }

    /// What a user should know, one sentence each: for example, that a crash has torn the end of a log.
    pub fn notes(&self) -> &[String] {
        &self.notes
    }

    /// How many records of logs were read.
    pub fn log_records(&self) -> u64 {
        self.log_records
    }

    /// Opens it as a read-only store, whose keyspaces are the column families. `builder` gives the memory
    /// budget, and the merge operators that do not come with RocksDB. Without its operator, a key with
    /// operands cannot be read.
    ///
    /// # Errors
    /// Those of [`Builder::open_assembled`].
    ///
    /// ```
    /// # let dir = tempfile::tempdir()?;
    /// # let (path, db) = (dir.path().join("leveldb"), esker::Db::in_memory()?);
    /// # db.put("k", "v")?;
    /// # esker_migrate::export(&db, esker_migrate::Engine::LevelDb, &path)?;
    /// let db = esker_migrate::Source::open(&path)?.db(esker::Db::builder())?;
    /// assert_eq!(db.get("k")?.unwrap(), "v");
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    pub fn db(&self, builder: Builder) -> Result<Db> {
        self.assemble(&Vec::from_iter(self.keyspaces.iter().map(|keyspace| keyspace.parts.clone())), builder)
    }

    pub(crate) fn assemble(&self, keyspaces: &[KeyspaceParts], builder: Builder) -> Result<Db> {
        let dir = if self.lock.is_some() { &self.path } else { parent(&self.path) };
        let lock = self.lock.clone().map(|lock| Box::new(lock) as _);
        let builder = builder.table_format(Arc::new(rocksdb_in(&self.disk, dir)));
        builder.open_assembled_in(self.disk.env(), keyspaces, lock).map_err(|error| match error {
            Error::Invalid { option: "version edit" | "tables" | "keyspace", what } => {
                refused(&self.path, what)
            }
            other => other,
        })
    }
}

/// A crash can tear the last edit, but then the logs still have its writes. If they do not, and there are
/// tables that no edit names, the MANIFEST was cut later.
fn check_torn_manifest(dir: &Directory, manifest: &Manifest, replay: &Replay<'_>) -> Result<(), String> {
    let named =
        manifest.families.values().flat_map(|family| family.tables.keys()).map(|&(_, number)| number).max();
    let mut newer = [".sst", ".ldb"]
        .into_iter()
        .flat_map(|ending| dir.numbered("", ending))
        .filter(|(number, _)| Some(*number) > named);
    if replay.first_seqno.is_some_and(|first| first <= manifest.last_seqno + 1) {
        return Ok(());
    }
    match newer.next() {
        Some((_, table)) => {
            Err(format!("its end is cut off or not intact, and it does not know {}", table.display()))
        }
        None => Ok(()),
    }
}
