//! Restores a generation as a store.
//!
//! The files are copied directly into the target directory, because it may be a mount point. CURRENT comes last. Until then a
//! marker file keeps the directory from being opened, and tells the next restore that it may remove the files there. The marker
//! itself is renamed to CURRENT, so no crash leaves a marker in a complete store.

use super::catalog::Files;
use super::pool::{Pool, is_file_name};
use crate::error::{Error, Result};
use crate::fs::filename::{CURRENT, FileName, LOCK};
use crate::fs::{Env, LockMode, foreign};
use crate::store::directory::{self, UNFINISHED_RESTORE, create_dir, is_half_restored};
use std::io;
use std::path::Path;

/// Lists the names in `dir`, except `lost+found`, which a new file system has. Creates the directory if it is missing.
pub(super) fn names_in(env: &dyn Env, dir: &Path) -> Result<Vec<String>> {
    match env.read_dir(dir) {
        Ok(names) => {
            // Sync the parent: a process may have been killed just after it created the directory. Errors are ignored, because
            // an unreadable parent means that somebody else created the directory.
            let _ = dir.parent().map(|parent| env.sync_dir(parent));
            Ok(names.into_iter().filter(|name| name != "lost+found").collect())
        }
        Err(error) if error.kind() == io::ErrorKind::NotFound => create_dir(env, dir).map(|()| Vec::new()),
        Err(error) if error.kind() == io::ErrorKind::NotADirectory => {
            Err(Error::NotEmpty { path: dir.to_owned(), what: "it is a file; give a directory".to_owned() })
        }
        Err(error) => Err(Error::io(dir, "list", error)),
    }
}

/// See [`Backups::restore`](super::Backups::restore).
pub(super) fn restore(env: &dyn Env, pool: &Pool, files: &Files, to: &Path) -> Result<()> {
    let to = &env.absolute(to).map_err(|error| Error::io(to, "find", error))?;
    // Check before locking, so that no lock file is created in somebody else's directory.
    leftovers(env, to)?;
    let _lock = directory::lock(env, to, LockMode::Exclusive)?;
    clear(env, to)?;
    let mark = to.join(UNFINISHED_RESTORE);
    env.create(&mark).map_err(|error| Error::io(&mark, "create", error))?;
    sync(env, to)?;
    // After a failure, remove the copied files, because the disk may be full. The next attempt removes any that remain.
    fill(env, pool, files, to).inspect_err(|_| drop(clear(env, to)))
}

fn fill(env: &dyn Env, pool: &Pool, files: &Files, to: &Path) -> Result<()> {
    for (name, pieces) in files {
        pool.copy(pieces, &to.join(if name == CURRENT { UNFINISHED_RESTORE } else { name }))?;
    }
    sync(env, to)?;
    let current = to.join(CURRENT);
    env.rename(&to.join(UNFINISHED_RESTORE), &current)
        .map_err(|error| Error::io(&current, "create", error))?;
    sync(env, to)
}

/// Returns the files that an unfinished restore has copied to `dir`.
///
/// # Errors
/// `NotEmpty` if anything else is there.
fn leftovers(env: &dyn Env, dir: &Path) -> Result<Vec<String>> {
    let mut names = names_in(env, dir)?;
    let is_ours = is_half_restored(&names);
    foreign::refuse(env, dir, &names)?;
    names.retain(|name| name != LOCK && name != UNFINISHED_RESTORE);
    match names.iter().find(|name| !is_ours || (FileName::parse(name).is_none() && !is_file_name(name))) {
        None => Ok(names),
        Some(name) => {
            let what =
                format!("it holds `{name}`, and a restore replaces nothing; give a new or empty directory");
            Err(Error::NotEmpty { path: dir.to_owned(), what })
        }
    }
}

fn clear(env: &dyn Env, dir: &Path) -> Result<()> {
    leftovers(env, dir)?
        .iter()
        .map(|name| dir.join(name))
        .try_for_each(|path| env.remove_file(&path).map_err(|error| Error::io(&path, "remove", error)))
}

pub(super) fn sync(env: &dyn Env, dir: &Path) -> Result<()> {
    env.sync_dir(dir).map_err(|error| Error::io(dir, "sync", error))
}
