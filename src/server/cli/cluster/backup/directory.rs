//! [`Directory`]: the directory that holds a cluster backup.
//!
//! ```text
//!   BACKUP                           the catalog; it names the complete generation
//!   BACKUP.lock                      empty; locked while a backup or a restore runs
//!   generation-7/5d95a89a68ab9a15/   the checkpoint of a node: a store
//!   generation-8/                    a backup that is running or was interrupted
//! ```

use super::catalog::{CATALOG, Catalog, FileSummary};
use crate::backup::ensure_directory;
use crate::cli::failure::Failure;
use crate::cli::progress;
use esker::Db;
use std::fs::{self, File, TryLockError};
use std::path::{Path, PathBuf};

const LOCK: &str = "BACKUP.lock";
const GENERATION: &str = "generation-";

/// The memory budget for the store of one node. The writes in the store's log take additional memory.
const STORE_MEMORY: usize = 16 << 20;

/// The locked directory of a backup.
pub(crate) struct Directory {
    path: PathBuf,
    _lock: Option<File>,
}

impl Directory {
    /// Opens and locks the directory for a new backup. It must be missing, be empty, or hold an earlier backup.
    pub(super) fn for_writing(path: &Path) -> Result<Directory, Failure> {
        ensure_directory(path).map_err(|error| {
            Failure::new(format!(
                "cannot create the directory {}: {error}; give a directory, or a new name in one that you can write to",
                path.display()
            ))
        })?;
        let names = names_in(path)?;
        let is_backup = names.iter().any(|name| name == LOCK || name == CATALOG);
        if !is_backup && names.iter().any(|name| name != "lost+found") {
            return Err(Failure::new(format!(
                "{} has other files than a backup; give a new or empty directory",
                path.display()
            )));
        }
        let lock = File::create(path.join(LOCK)).map_err(|error| Failure::file("write to", path, &error))?;
        lock.try_lock().map_err(|error| not_locked(path, error))?;
        Ok(Directory { path: path.to_owned(), _lock: Some(lock) })
    }

    /// Opens a complete backup. Nothing is written, so the directory may be read-only.
    pub(crate) fn for_reading(path: &Path) -> Result<(Directory, Catalog), Failure> {
        let lock = File::open(path.join(LOCK)).ok();
        if let Some(Err(error @ TryLockError::WouldBlock)) = lock.as_ref().map(File::try_lock_shared) {
            return Err(not_locked(path, error));
        }
        let catalog = if path.is_file() { None } else { Catalog::read(path)? };
        let why = match catalog {
            Some(catalog) => return Ok((Directory { path: path.to_owned(), _lock: lock }, catalog)),
            None if lock.is_some() => {
                "has no complete backup: the file BACKUP is missing; run `esker cluster backup` again"
            }
            None if path.exists() => {
                "is no backup; give the directory that `esker cluster backup` wrote, which has a file BACKUP"
            }
            None => "does not exist; give the directory that `esker cluster backup` wrote",
        };
        Err(Failure::new(format!("{} {why}", path.display())))
    }

    fn generation(&self, number: u64) -> PathBuf {
        self.path.join(format!("{GENERATION}{number}"))
    }

    /// Returns the path of the checkpoint of `node` in `generation`.
    pub(crate) fn store(&self, generation: u64, node: &str) -> PathBuf {
        self.generation(generation).join(node)
    }

    /// The numbers of all generations.
    pub(super) fn generations(&self) -> Result<Vec<u64>, Failure> {
        Ok(names_in(&self.path)?
            .iter()
            .filter_map(|name| name.strip_prefix(GENERATION)?.parse().ok())
            .collect())
    }

    /// Creates the next generation and returns its number. First removes all earlier generations except `complete` and the most
    /// recent attempt, so that failed backups do not fill the disk.
    pub(super) fn begin_generation(&self, complete: Option<u64>) -> Result<u64, Failure> {
        let last = self.generations()?.into_iter().chain(complete).max().unwrap_or(0);
        self.keep_only(&[last, complete.unwrap_or(last)])?;
        let next = last.saturating_add(1);
        let path = self.generation(next);
        fs::create_dir(&path).map_err(|error| Failure::file("create", &path, &error))?;
        Ok(next)
    }

    /// Writes `catalog`, which marks its generation as complete. Then removes all other generations.
    pub(super) fn complete(&self, catalog: &Catalog) -> Result<(), Failure> {
        sync(&self.generation(catalog.generation))?;
        sync(&self.path)?;
        // The backup directory may be new, so sync its parent too. Ignore errors, because the parent may not be readable.
        let _ = sync(&self.path.join(".."));
        catalog
            .write(&self.path)
            .map_err(|error| Failure::file("write", &self.path.join(CATALOG), &error))?;
        self.keep_only(&[catalog.generation])
    }

    fn keep_only(&self, kept: &[u64]) -> Result<(), Failure> {
        for number in self.generations()?.into_iter().filter(|number| !kept.contains(number)) {
            let path = self.generation(number);
            fs::remove_dir_all(&path).map_err(|error| Failure::file("remove", &path, &error))?;
        }
        Ok(())
    }

    /// Checks every file against `catalog`. Returns a message for each file that differs or cannot be read.
    pub(crate) fn damages(&self, catalog: &Catalog) -> Vec<String> {
        let (bar, mut damages) = (progress::bytes("verifying", Some(catalog.bytes())), Vec::new());
        for (node, files) in &catalog.nodes {
            for (name, expected) in files {
                let path = self.store(catalog.generation, node).join(name);
                match FileSummary::of(&path) {
                    Ok(found) if found == *expected => {}
                    Ok(_) => damages.push(format!("{} has changed since the backup", path.display())),
                    Err(error) => damages.push(format!("cannot read {}: {error}", path.display())),
                }
                bar.inc(expected.bytes);
            }
        }
        damages
    }
}

/// Opens the checkpoint of a node without changing it.
pub(crate) fn open_store(path: &Path) -> esker::Result<Db> {
    Db::builder().read_only(true).create_if_missing(false).memory_budget(STORE_MEMORY).open(path)
}

/// Makes a file or a directory durable.
pub(super) fn sync(path: &Path) -> Result<(), Failure> {
    File::open(path).and_then(|file| file.sync_all()).map_err(|error| Failure::file("sync", path, &error))
}

fn names_in(path: &Path) -> Result<Vec<String>, Failure> {
    let names = fs::read_dir(path).and_then(|entries| {
        entries.map(|entry| Ok(entry?.file_name().to_string_lossy().into_owned())).collect()
    });
    names.map_err(|error| Failure::file("read", path, &error))
}

fn not_locked(path: &Path, error: TryLockError) -> Failure {
    match error {
        TryLockError::WouldBlock => {
            Failure::new(format!("another backup or restore uses {}; wait until it ends", path.display()))
        }
        TryLockError::Error(error) => Failure::file("lock", &path.join(LOCK), &error),
    }
}
