//! [`Backups`]: a directory of backups. Lists, verifies and removes its generations.

use super::catalog::{self, Catalog, Files, GENERATIONS, Generation, NO_NODE};
use super::pool::{FILES, Pool, Stored};
use super::{in_place, restore};
use crate::api::{Builder, Db};
use crate::error::{Error, Result};
use crate::fs::{DirLock, Env, LocalEnv, LockMode, foreign};
use crate::store::directory::create_dir;
use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

/// The file that marks a directory of backups. It is also the directory's lock file.
const MARK: &str = "ESKER-BACKUPS";

/// A directory of backups made by [`Db::backup`](crate::Db::backup). Each complete backup is called a *generation*. Generations
/// share identical files, and each can be restored or removed without the others. Several stores and
/// [clusters](crate::ClusterBackup) may use one directory.
///
/// A backup or a removal needs exclusive access to the directory. Restores and verifications can run together. A call that finds
/// the directory in use fails with [`Error::Io`] of the kind `WouldBlock`. Listing is always possible.
///
/// ```
/// # let dir = tempfile::tempdir()?;
/// # let (db, path) = (esker::Db::open(dir.path().join("store"))?, dir.path().join("backups"));
/// for day in ["monday", "tuesday", "wednesday"] {
///     db.put("day", day)?;
///     db.backup(&path)?;
/// }
/// let backups = esker::Backups::open(&path)?;
/// assert!(backups.verify(None)?.is_intact());
/// assert_eq!(backups.keep_newest(2)?, [1]);
/// assert_eq!(backups.numbers()?, [2, 3]);
/// assert_eq!(backups.generation(3)?.seqno, 3);
/// # Ok::<(), Box<dyn std::error::Error>>(())
/// ```
#[derive(Clone, Debug)]
pub struct Backups {
    pub(super) env: Arc<dyn Env>,
    pub(super) root: PathBuf,
}

/// What [`Backups::verify`] found.
#[derive(Clone, Debug, Default)]
#[non_exhaustive]
pub struct BackupCheck {
    /// The generations that can be restored, ascending.
    pub intact: Vec<u64>,
    /// The generations that cannot be restored.
    pub damaged: Vec<u64>,
    /// The number of intact files. A shared file is read and counted once.
    pub files: u64,
    /// The total size of the intact files in bytes.
    pub bytes: u64,
    /// An error for each file that is damaged, missing or unreadable.
    pub problems: Vec<Error>,
}

impl BackupCheck {
    /// Whether all checked generations can be restored.
    pub fn is_intact(&self) -> bool {
        self.damaged.is_empty()
    }
}

impl Backups {
    /// Opens the directory of backups at `path`.
    ///
    /// # Errors
    /// `Invalid` if `path` is not a directory of backups. `NotEmpty` if it is a store of another engine. `Io`.
    pub fn open(path: impl AsRef<Path>) -> Result<Backups> {
        Backups::open_in(Arc::new(LocalEnv), path)
    }

    /// Like [`open`](Backups::open), but accesses the files through `env`.
    ///
    /// # Errors
    /// Those of [`open`](Backups::open).
    pub fn open_in(env: Arc<dyn Env>, path: impl AsRef<Path>) -> Result<Backups> {
        let path = path.as_ref();
        let root = env.absolute(path).map_err(|error| Error::io(path, "find", error))?;
        match env.file_len(&root.join(MARK)) {
            Ok(_) => Ok(Backups { env, root }),
            Err(error) if matches!(error.kind(), io::ErrorKind::NotFound | io::ErrorKind::NotADirectory) => {
                foreign::refuse_at(&*env, &root)?;
                let what = format!(
                    "{} has no file {MARK}; give a directory to which a store or a cluster was backed up",
                    root.display()
                );
                Err(Error::invalid("backups", what))
            }
            Err(error) => Err(Error::io(&root, "look at", error)),
        }
    }

    /// Sets up `root` durably as a directory of backups, and locks it exclusively. It must be empty, or hold [`MARK`] or one of
    /// `marks`.
    pub(super) fn create(
        env: Arc<dyn Env>,
        root: &Path,
        marks: &[&str],
    ) -> Result<(Backups, Box<dyn DirLock>)> {
        let names = restore::names_in(&*env, root)?;
        let is_marked = names.iter().any(|name| name == MARK || marks.contains(&name.as_str()));
        if let Some(stranger) = names.first()
            && !is_marked
        {
            foreign::refuse(&*env, root, &names)?;
            let what = format!(
                "it holds `{stranger}` or other files, and no generations of backups; choose an empty directory"
            );
            return Err(Error::NotEmpty { path: root.to_owned(), what });
        }
        let backups = Backups { env, root: root.to_owned() };
        let lock = backups.lock(LockMode::Exclusive)?;
        // Make the marker file durable first. Otherwise a crash could leave a non-empty directory without the marker, which
        // later backups would reject.
        restore::sync(&*backups.env, root)?;
        [FILES, GENERATIONS].iter().try_for_each(|name| create_dir(&*backups.env, &root.join(name)))?;
        Ok((backups, lock))
    }

    fn lock(&self, mode: LockMode) -> Result<Box<dyn DirLock>> {
        self.env.lock(&self.root.join(MARK), mode).map_err(|error| {
            if error.kind() != io::ErrorKind::WouldBlock {
                return Error::io(&self.root, "lock", error);
            }
            let by = error.get_ref().map_or_else(|| "another call".to_owned(), ToString::to_string);
            let what = format!("{by} uses these backups; try again when it has finished");
            Error::io(&self.root, "lock", io::Error::new(io::ErrorKind::WouldBlock, what))
        })
    }

    pub(super) fn pool(&self) -> Pool {
        Pool::new(self.env.clone(), &self.root)
    }

    fn catalog(&self, number: u64) -> Result<Catalog> {
        Catalog::read(&*self.env, &self.root, number)?.ok_or_else(|| self.no_generation(number))
    }

    /// The [count](super::identity::Identity::count) of the newest readable generation with this identity, or 0.
    pub(super) fn last_count(&self, id: u128) -> u64 {
        let numbers = self.numbers().unwrap_or_default();
        let mut identities =
            numbers.into_iter().rev().filter_map(|number| self.catalog(number).ok()?.identity);
        identities.find(|identity| identity.id == id).map_or(0, |identity| identity.count)
    }

    fn no_generation(&self, number: u64) -> Error {
        let what =
            format!("{} has none with the number {number}; list those that it has", self.root.display());
        Error::invalid("generation", what)
    }

    /// The numbers of all generations, from the oldest to the newest.
    ///
    /// # Errors
    /// `Io`.
    pub fn numbers(&self) -> Result<Vec<u64>> {
        catalog::list(&*self.env, &self.root)
    }

    /// Describes a generation. Reads only its catalog.
    ///
    /// # Errors
    /// `Invalid` if there is no such generation. `Corruption`, `Unsupported`, `Io`.
    pub fn generation(&self, number: u64) -> Result<Generation> {
        self.catalog(number).map(|catalog| catalog.generation)
    }

    fn newest(&self) -> Result<u64> {
        let none =
            || Error::invalid("generation", format!("{} has none; make a backup first", self.root.display()));
        self.numbers()?.last().copied().ok_or_else(none)
    }

    /// Restores `generation`, or the newest one of a store if it is `None`, as a store in `to`. `to` must be missing or empty.
    /// Every byte is checked. The store is durable when the call returns.
    ///
    /// After a crash, `to` is complete, or still empty, or cannot be opened. Repeat the call to start an unfinished restore again.
    /// The subscriptions of the restored store have [lost their changes](crate::Db::keep_changes).
    ///
    /// # Errors
    /// `Invalid` if there is no such generation, or it is of a cluster. `NotEmpty` if `to` has files, unless an interrupted restore
    /// left them. `Locked` if another restore writes there. `Corruption` if the generation is damaged: no older one is tried.
    /// `Unsupported`, `Io`.
    pub fn restore(&self, generation: Option<u64>, to: impl AsRef<Path>) -> Result<Generation> {
        self.restore_node(generation, NO_NODE, to)
    }

    /// Like [`restore`](Backups::restore), for the store of one [node](Generation::nodes) in the generation of a cluster. The default
    /// is the newest generation that has this node.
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
        restore::restore(&*self.env, &self.pool(), &files, to.as_ref()).map(|()| generation)
    }

    /// Opens the store of one [node](Generation::nodes) read-only, where it lies, with the options of `builder`. While it is open,
    /// no generation can be added or removed.
    ///
    /// # Errors
    /// `Invalid` if there is no such generation or node. Those of [`Builder::open`].
    pub fn open_node(&self, generation: u64, node: &str, builder: Builder) -> Result<Db> {
        let lock = self.lock(LockMode::Shared)?;
        let files = self.store(generation, node)?.1;
        let dir = catalog::path(&self.root, generation).join(node);
        in_place::open(self.pool(), dir, files, Some(lock), builder)
    }

    /// The newest generation that has `node`. If none has, the newest of all.
    fn newest_with(&self, node: &str) -> Result<u64> {
        for number in self.numbers()?.into_iter().rev() {
            if self.catalog(number)?.stores.contains_key(node) {
                return Ok(number);
            }
        }
        self.newest()
    }

    fn store(&self, number: u64, node: &str) -> Result<(Generation, Files)> {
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

    /// Reads all files of a generation, or of all generations if `generation` is `None`, and compares their checksums.
    ///
    /// # Errors
    /// `Invalid` if there is no such generation, or none at all. `Unsupported`, `Io`. Damage is not an error here: the result
    /// lists it.
    pub fn verify(&self, generation: Option<u64>) -> Result<BackupCheck> {
        let _lock = self.lock(LockMode::Shared)?;
        self.newest()?;
        let (pool, mut check) = (self.pool(), BackupCheck::default());
        let mut checked: BTreeMap<Stored, bool> = BTreeMap::new();
        for number in generation.map_or_else(|| self.numbers(), |number| Ok(vec![number]))? {
            let (files, mut is_intact) = match self.catalog(number) {
                Ok(catalog) => (catalog.pieces().cloned().collect(), true),
                Err(error) if error.is_corruption() => {
                    check.problems.push(error);
                    (Vec::new(), false)
                }
                Err(error) => return Err(error),
            };
            for file in files {
                is_intact &= *checked.entry(file).or_insert_with_key(|file| {
                    let read = pool.read(file, |_, _| Ok(())).map_err(|problem| check.problems.push(problem));
                    read.inspect(|()| (check.files, check.bytes) = (check.files + 1, check.bytes + file.len))
                        .is_ok()
                });
            }
            if is_intact { &mut check.intact } else { &mut check.damaged }.push(number);
        }
        Ok(check)
    }

    /// Removes a generation, even a damaged one, and the files that no other generation needs. A crash leaves all other
    /// generations intact.
    ///
    /// # Errors
    /// `Invalid` if there is no such generation. `Corruption` or `Unsupported` if the catalog of another generation cannot be
    /// read: the given generation is still removed, but its files stay. `Io`.
    pub fn remove(&self, generation: u64) -> Result<()> {
        let _lock = self.lock(LockMode::Exclusive)?;
        if !self.numbers()?.contains(&generation) {
            return Err(self.no_generation(generation));
        }
        self.remove_all(&[generation])
    }

    /// Removes all but the newest `count` generations of each store and cluster. Returns the numbers of the removed ones.
    ///
    /// The [identity](Generation::identity) tells whose a generation is, and not the path. A generation without one stays. A
    /// [partial](Generation::is_partial) generation never takes the place of a whole one.
    ///
    /// # Errors
    /// `Invalid` if `count` is 0. `Corruption` if a catalog is damaged, or if a file of a generation that would stay is missing or
    /// has a wrong length. Nothing is removed then. `Unsupported`, `Io`.
    pub fn keep_newest(&self, count: usize) -> Result<Vec<u64>> {
        if count == 0 {
            return Err(Error::invalid(
                "keep",
                "at least 1 generation must stay; remove the last one by its number",
            ));
        }
        let _lock = self.lock(LockMode::Exclusive)?;
        // For each identity, how many newer generations there are, and how many of them are whole.
        let mut newer = BTreeMap::<u128, (usize, usize)>::new();
        let (mut old, mut needed) = (Vec::new(), BTreeSet::new());
        for number in self.numbers()?.into_iter().rev() {
            let catalog = self.catalog(number)?;
            let Generation { identity, is_partial, .. } = catalog.generation;
            let is_old = identity.is_some_and(|identity| {
                let (all, whole) = newer.entry(identity).or_default();
                let replacing = if is_partial { *all } else { *whole };
                (*all, *whole) = (*all + 1, *whole + usize::from(!is_partial));
                replacing >= count
            });
            if is_old { old.push(number) } else { needed.extend(catalog.pieces().cloned()) }
        }
        old.reverse();
        let pool = self.pool();
        needed.iter().try_for_each(|file| pool.open(file).map(drop))?;
        self.remove_all(&old).map(|()| old)
    }

    fn remove_all(&self, numbers: &[u64]) -> Result<()> {
        // A killed backup may have left a catalog whose directory entry is not durable. Sync the directory before removing
        // older catalogs.
        catalog::sync(&*self.env, &self.root)?;
        for &number in numbers {
            let path = catalog::path(&self.root, number);
            self.env.remove_file(&path).map_err(|error| Error::io(&path, "remove", error))?;
        }
        catalog::sync(&*self.env, &self.root)?;
        self.sweep(None)
    }

    /// Removes the files that neither a generation nor `unfinished` needs. The caller must hold the exclusive lock, and must have
    /// synced the directory of the catalogs.
    pub(super) fn sweep(&self, unfinished: Option<&Catalog>) -> Result<()> {
        let pool = self.pool();
        let mut unused = pool.list()?;
        let mut keep = |catalog: &Catalog| catalog.pieces().for_each(|piece| _ = unused.remove(piece));
        unfinished.into_iter().for_each(&mut keep);
        for number in self.numbers()? {
            keep(&self.catalog(number)?);
        }
        unused.iter().try_for_each(|file| pool.remove(file))
    }
}
