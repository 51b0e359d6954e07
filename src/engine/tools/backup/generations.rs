//! [`Backups`]: a directory or a bucket of backups. Opens it, and finds its generations.

use super::archive::{self, ARCHIVES, Chunk};
use super::bucket::retry;
use super::catalog::{self, Catalog, Files, GENERATIONS, Generation, NO_NODE};
use super::notice::BUSY;
use super::place::BackupPlace;
use super::pool::{FILES, Pool};
use super::reach::Reach;
use super::storage::{Storage, TRANSFERS};
use super::{in_place, restore};
use crate::api::{Builder, Db};
use crate::encryption::MasterKey;
use crate::error::{Error, Result};
use crate::fs::filename::{LOST_AND_FOUND, is_key_file};
use crate::fs::memory_env::{DIRECTORY, MemoryEnv};
use crate::fs::{DirLock, Env, LocalEnv, LockMode, foreign};
use crate::key_file;
use crate::store::directory::create_dir;
use std::io;
use std::path::Path;
use std::sync::Arc;

/// The file that marks a directory of backups. It is also the directory's lock file.
const MARK: &str = "ESKER-BACKUPS";

/// A directory or a [bucket](BackupPlace) of backups made by [`Db::backup`](crate::Db::backup). Each complete
/// backup is called a *generation*. Generations share identical files, and each can be restored or removed
/// without the others. Several stores and clusters may use one directory.
///
/// A backup or a removal needs exclusive access to the directory. Restores and verifications can run
/// together. A call that finds the directory in use fails with [`Error::Io`] of the kind `WouldBlock`.
/// Listing is always possible. A bucket has no lock, so a restore or a verification fails if its generation
/// is removed meanwhile.
///
/// ```
/// # let dir = tempfile::tempdir()?;
/// # let (db, path) = (esker::Db::open(dir.path().join("store"))?, dir.path().join("backups"));
/// for day in ["monday", "tuesday", "wednesday"] {
///     db.put("day", day)?;
///     db.backup(&path)?;
/// }
/// let backups = esker::tools::Backups::open(&path)?;
/// assert!(backups.verify(None)?.is_intact());
/// assert_eq!(backups.keep_newest(2)?, [1]);
/// assert_eq!(backups.numbers()?, [2, 3]);
/// assert_eq!(backups.generation(3)?.seqno, 3);
/// # Ok::<(), Box<dyn std::error::Error>>(())
/// ```
#[derive(Clone, Debug)]
pub struct Backups {
    pub(super) storage: Storage,
    pub(super) accepts_loss: bool,
}

/// Whether a place has backups, though it lacks the mark. A rule that expires old objects takes that first.
fn has_backups(storage: &Storage) -> Result<bool> {
    let search = || {
        let is_catalog = |&number: &u64| matches!(Catalog::read(storage, number), Ok(Some(_)));
        Ok(catalog::list(storage)?.iter().rev().any(is_catalog) || !archive::list(storage)?.is_empty())
    };
    // A stranger's directory may have files of these names.
    if storage.bucket().is_some() { search() } else { search().or(Ok(false)) }
}

/// The error for a place that holds something else than backups.
fn not_backups(storage: &Storage, stranger: &str) -> Error {
    let what = format!(
        "it holds `{stranger}` or other files, and no generations of backups; name the folder of the backups \
         itself, or an empty directory for new ones"
    );
    Error::NotEmpty { path: storage.place.path.clone(), what }
}

impl Backups {
    pub(super) fn of(storage: Storage) -> Backups {
        Backups { storage, accepts_loss: false }
    }

    /// Opens the backups in a directory or a bucket.
    ///
    /// # Errors
    /// `Invalid` if the place is missing or empty. `NotEmpty` if it holds something else than backups. `Io`.
    pub fn open(place: impl Into<BackupPlace>) -> Result<Backups> {
        Backups::open_in(Arc::new(LocalEnv), place)
    }

    /// Like [`open`](Backups::open), but accesses the files of this machine through `env`.
    ///
    /// # Errors
    /// Those of [`open`](Backups::open).
    pub fn open_in(env: Arc<dyn Env>, place: impl Into<BackupPlace>) -> Result<Backups> {
        let storage = Storage::new(env, place.into())?;
        let (env, root) = (&*storage.env, &storage.place.path);
        let is_marked = match storage.bucket() {
            Some(_) => storage.list("")?.iter().any(|(name, _)| name == MARK),
            None => match env.file_len(&root.join(MARK)) {
                Ok(_) => true,
                Err(error)
                    if matches!(error.kind(), io::ErrorKind::NotFound | io::ErrorKind::NotADirectory) =>
                {
                    foreign::refuse_at(env, root).map(|()| false)?
                }
                Err(error) => return Err(Error::io(root, "look at", error)),
            },
        };
        if !is_marked && !has_backups(&storage)? {
            let names = storage.list("")?;
            if let Some((stranger, _)) = names.iter().find(|(name, _)| name != LOST_AND_FOUND) {
                return Err(not_backups(&storage, stranger));
            }
            let what = format!(
                "{} has no file {MARK}; give a directory to which a store or a cluster was backed up",
                storage.place
            );
            return Err(Error::invalid("backups", what));
        }
        Ok(Backups::of(storage))
    }

    /// Sets up a place for backups durably, and locks a directory exclusively. It must be empty, or hold
    /// [`MARK`] or one of `marks`.
    pub(super) fn create(storage: Storage, marks: &[&str]) -> Result<(Backups, Option<Box<dyn DirLock>>)> {
        let backups = Backups::of(storage);
        let (storage, env, root) = (&backups.storage, &*backups.storage.env, &backups.storage.place.path);
        let names = match storage.bucket() {
            Some(_) => storage.list("")?.into_iter().map(|(name, _)| name).collect(),
            None => restore::names_in(env, root)?,
        };
        let is_marked = names.iter().any(|name| name == MARK || marks.contains(&name.as_str()));
        if let Some(stranger) = names.first()
            && !is_marked
            && !has_backups(storage)?
        {
            if storage.bucket().is_none() {
                foreign::refuse(env, root, &names)?;
            }
            return Err(not_backups(storage, stranger));
        }
        let Some(lock) = backups.lock(LockMode::Exclusive)? else {
            backups.mark_bucket()?;
            backups.mark_ends()?;
            return Ok((backups, None));
        };
        // Make the marker file durable first. Otherwise a crash could leave a non-empty directory without the
        // marker, which later backups would reject.
        restore::sync(env, root)?;
        [FILES, GENERATIONS].iter().try_for_each(|name| create_dir(env, &root.join(name)))?;
        Ok((backups, Some(lock)))
    }

    /// Puts the mark until the server refuses it. One that never does would let two backups take the same
    /// number.
    fn mark_bucket(&self) -> Result<()> {
        let Some(bucket) = self.storage.bucket() else { return Ok(()) };
        let failed = self.storage.failed(MARK, "write");
        for _ in 0..2 {
            match retry(&**bucket, || bucket.put_if_absent(MARK, &[])) {
                Err(error) if error.kind() == io::ErrorKind::AlreadyExists => return Ok(()),
                written => written.map_err(&failed)?,
            }
        }
        let what = "the server ignores conditional puts (If-None-Match), which backups need; the manual's page \
                    on buckets names the servers that work";
        Err(failed(io::Error::new(io::ErrorKind::Unsupported, what)))
    }

    /// See [`Storage::mark_end`].
    pub(super) fn mark_ends(&self) -> Result<()> {
        self.storage
            .for_each(&[ARCHIVES, BUSY, FILES, GENERATIONS], |folder| self.storage.mark_end(folder))?;
        Ok(())
    }

    /// `None` for a bucket, which has no lock.
    pub(super) fn lock(&self, mode: LockMode) -> Result<Option<Box<dyn DirLock>>> {
        let Some(root) = self.storage.place.directory() else { return Ok(None) };
        self.storage.env.lock(&root.join(MARK), mode).map(Some).map_err(|error| {
            if error.kind() != io::ErrorKind::WouldBlock {
                return Error::io(root, "lock", error);
            }
            let by = error.get_ref().map_or_else(|| "another call".to_owned(), ToString::to_string);
            let what = format!("{by} uses these backups; try again when it has finished");
            Error::io(root, "lock", io::Error::new(io::ErrorKind::WouldBlock, what))
        })
    }

    pub(super) fn pool(&self) -> Pool {
        Pool { storage: self.storage.clone() }
    }

    pub(super) fn catalog(&self, number: u64) -> Result<Catalog> {
        Catalog::read(&self.storage, number)?.ok_or_else(|| self.no_generation(number))
    }

    /// Reads the catalogs from the newest to the oldest. Skips those that are removed meanwhile.
    pub(super) fn for_each_catalog(&self, mut each: impl FnMut(Catalog)) -> Result<()> {
        for numbers in self.numbers()?.rchunks(4 * TRANSFERS) {
            let catalogs = self.storage.for_each(numbers, |&number| Catalog::read(&self.storage, number))?;
            catalogs.into_iter().rev().flatten().for_each(&mut each);
        }
        Ok(())
    }

    /// The newest catalog that `fits`.
    pub(super) fn find_catalog(&self, fits: impl Fn(&Catalog) -> bool) -> Result<Option<Catalog>> {
        for number in self.numbers()?.into_iter().rev() {
            if let Some(found) = Catalog::read(&self.storage, number)?.filter(&fits) {
                return Ok(Some(found));
            }
        }
        Ok(None)
    }

    /// The [count](crate::store::store_id::Identity::count) and the last write of the newest readable
    /// generation with this identity whose count `is_wanted`.
    pub(super) fn last_backed_up(
        &self,
        id: u128,
        is_wanted: impl Fn(u64) -> bool,
    ) -> Result<Option<(u64, u64)>> {
        self.find_in_own(id, |catalog| {
            let count = catalog.identity?.count;
            is_wanted(count).then_some((count, catalog.generation.seqno))
        })
    }

    /// The count and the last write that the newest continuous backup of this identity has had. Only for a
    /// backup, because it writes the end mark that an earlier release has left out.
    pub(super) fn last_archived(&self, id: u128) -> Result<Option<(u64, u64)>> {
        if archive::list(&self.storage)?.is_empty() {
            return Ok(None);
        }
        let head =
            |catalog: Catalog| Some((catalog.archive?, catalog.identity?.count, catalog.generation.seqno));
        let Some((archive, count, seqno)) = self.find_in_own(id, head)? else { return Ok(None) };
        let seqno = seqno.max(Reach::read(&self.storage, archive)?.seqno);
        self.storage.mark_end(&archive::folder(archive))?;
        let last = Chunk::list(&self.storage, archive)?.last().map_or(seqno, |chunk| chunk.last.max(seqno));
        Ok(Some((count, last)))
    }

    /// The first result of `find` for the readable catalogs with this identity, from the newest on.
    fn find_in_own<T>(&self, id: u128, find: impl Fn(Catalog) -> Option<T>) -> Result<Option<T>> {
        let read = |&number: &u64| match self.catalog(number) {
            Err(error @ Error::Io { .. }) if self.storage.bucket().is_some() => Err(error),
            read => Ok(read.ok().filter(|catalog| catalog.generation.identity == Some(id))),
        };
        let numbers = self.numbers()?;
        // It is mostly the newest.
        let (older, newest) = numbers.split_at(numbers.len().saturating_sub(1));
        for some in [newest].into_iter().chain(older.rchunks(TRANSFERS)) {
            if let Some(found) =
                self.storage.for_each(some, read)?.into_iter().rev().flatten().find_map(&find)
            {
                return Ok(Some(found));
            }
        }
        Ok(None)
    }

    pub(super) fn no_generation(&self, number: u64) -> Error {
        let what =
            format!("{} has none with the number {number}; list those that it has", self.storage.place);
        Error::invalid("generation", what)
    }

    /// The numbers of all generations, from the oldest to the newest.
    ///
    /// # Errors
    /// `Io`.
    pub fn numbers(&self) -> Result<Vec<u64>> {
        catalog::list(&self.storage)
    }

    /// Describes a generation. Reads only its catalog.
    ///
    /// # Errors
    /// `Invalid` if there is no such generation. `Corruption`, `Unsupported`, `Io`.
    pub fn generation(&self, number: u64) -> Result<Generation> {
        self.catalog(number).map(|catalog| catalog.generation)
    }

    pub(super) fn newest(&self) -> Result<u64> {
        let none =
            || Error::invalid("generation", format!("{} has none; make a backup first", self.storage.place));
        self.numbers()?.last().copied().ok_or_else(none)
    }

    /// Like [`restore`](Backups::restore), for the store of one [node](Generation::nodes) in the generation
    /// of a cluster. The default is the newest generation that has this node.
    ///
    /// # Errors
    /// Those of [`restore`](Backups::restore). `Invalid` if the generation lacks the node.
    pub fn restore_node(
        &self,
        generation: Option<u64>,
        node: &str,
        to: impl AsRef<Path>,
    ) -> Result<Generation> {
        let _lock = self.lock(LockMode::Shared)?;
        let (generation, files) = self.store(generation.map_or_else(|| self.newest_with(node), Ok)?, node)?;
        restore::restore(
            &self.pool(),
            &files,
            to.as_ref(),
            restore::Goal::Chosen,
            restore::Ending::Plain(None),
        )
        .map(|()| generation)
    }

    /// Checks that `key` opens a generation, or the store of one `node` in it. The default is the newest one
    /// that has such a store. Reads only its catalog and its data keys. Returns `false` if it is not
    /// encrypted.
    ///
    /// # Errors
    /// `WrongKey`. `Invalid` if there is no such generation or node. `Corruption`, `Unsupported`, `Io`.
    pub fn check_key(&self, generation: Option<u64>, node: Option<&str>, key: &MasterKey) -> Result<bool> {
        let node = node.unwrap_or(NO_NODE);
        let (generation, files) = self.store(generation.map_or_else(|| self.newest_with(node), Ok)?, node)?;
        let (pool, scratch) = (self.pool(), MemoryEnv::within(self.storage.env.clone()));
        let key_files = Vec::from_iter(files.iter().filter(|(name, _)| is_key_file(name)));
        if key_files.is_empty() {
            return Ok(false);
        }
        for (name, pieces) in key_files {
            pool.copy_out(pieces, &scratch, &Path::new(DIRECTORY).join(name))?;
        }
        match key_file::load(&scratch, DIRECTORY.as_ref(), Some(key), false) {
            Err(Error::WrongKey { .. }) => Err(Error::WrongKey {
                path: self.storage.path(&catalog::full_name(generation.number)),
                what: "the key does not fit; give the one that the store had when this generation was made"
                    .to_owned(),
            }),
            loaded => loaded.map(|_| true),
        }
    }

    /// Opens the store of one [node](Generation::nodes) read-only, where it lies, with the options of
    /// `builder`. While it is open, no generation can be added or removed.
    ///
    /// # Errors
    /// `Invalid` if there is no such generation or node. Those of [`Builder::open`].
    pub fn open_node(&self, generation: u64, node: &str, builder: Builder) -> Result<Db> {
        let lock = self.lock(LockMode::Shared)?;
        let files = self.store(generation, node)?.1;
        let dir = self.storage.path(&catalog::full_name(generation)).join(node);
        in_place::open(self.pool(), dir, files, lock, builder)
    }

    /// The newest generation that has `node`. If none has, the newest of all.
    pub(super) fn newest_with(&self, node: &str) -> Result<u64> {
        let found = self.find_catalog(|catalog| catalog.stores.contains_key(node))?;
        found.map_or_else(|| self.newest(), |catalog| Ok(catalog.generation.number))
    }

    pub(super) fn store(&self, number: u64, node: &str) -> Result<(Generation, Files)> {
        let Catalog { generation, mut stores, .. } = self.catalog(number)?;
        let what = match (stores.remove(node), generation.nodes.join(", ")) {
            (Some(files), _) => return Ok((generation, files)),
            (None, nodes) if nodes.is_empty() => format!("number {number} is of a store; name no node"),
            (None, nodes) => format!(
                "number {number} is of a cluster; use `esker cluster restore`, or name one of its nodes: {nodes}"
            ),
        };
        Err(Error::invalid("generation", what))
    }
}
