//! [`Staging`]: a new store is built beside its place, and renamed into it when it is complete.
//!
//! ```text
//!   DEST.tmp/unfinished-move   locked while a process works here; marks the directory as one that may be removed
//!   DEST.tmp/store             becomes DEST
//! ```

use crate::directory::parent;
use crate::failure::io;
use esker::env::{DirLock, Env, LocalEnv, LockMode};
use esker::{Error, Result};
use std::fs;
use std::io::ErrorKind;
use std::path::{Path, PathBuf};

const MARK: &str = "unfinished-move";

/// Dropping this removes what is unfinished.
pub(crate) struct Staging {
    dest: PathBuf,
    dir: PathBuf,
    lock: Option<Box<dyn DirLock>>,
}

fn occupied(path: &Path, what: &str) -> Error {
    Error::NotEmpty { path: path.to_owned(), what: what.to_owned() }
}

/// The absolute path without links, as far as it exists.
fn resolve(path: &Path) -> Result<PathBuf> {
    match (path.canonicalize(), path.file_name()) {
        (Err(error), Some(name)) if error.kind() == ErrorKind::NotFound => {
            Ok(resolve(parent(path))?.join(name))
        }
        (resolved, _) => resolved.map_err(io(path, "find")),
    }
}

impl Staging {
    /// Prepares a store for `dest`, which must be missing or an empty directory, and not inside any of `sources`.
    pub(crate) fn begin<'a>(dest: &Path, sources: impl IntoIterator<Item = &'a Path>) -> Result<Staging> {
        let resolved = resolve(dest)?;
        if sources
            .into_iter()
            .any(|source| source.canonicalize().is_ok_and(|source| resolved.starts_with(source)))
        {
            return Err(occupied(
                dest,
                "this is or lies in the store that is read, which must not change; give a directory outside of it",
            ));
        }
        if resolved.exists() && !fs::read_dir(&resolved).is_ok_and(|mut names| names.next().is_none()) {
            return Err(occupied(dest, "it exists and is no empty directory; give a new one"));
        }
        #[cfg(unix)]
        if let (Ok(own), Ok(above)) = (resolved.metadata(), parent(&resolved).metadata())
            && std::os::unix::fs::MetadataExt::dev(&own) != std::os::unix::fs::MetadataExt::dev(&above)
        {
            return Err(occupied(
                dest,
                "it is a mount point, which cannot be replaced; give a new directory in it",
            ));
        }
        let mut dir = resolved.clone().into_os_string();
        dir.push(".tmp");
        let dir = PathBuf::from(dir);
        fs::create_dir_all(&dir).map_err(io(&dir, "create"))?;
        if !dir.join(MARK).exists() && !LocalEnv.read_dir(&dir).map_err(io(&dir, "list"))?.is_empty() {
            return Err(occupied(
                &dir,
                "the new store is made under this name first; move or remove what is there",
            ));
        }
        let lock =
            LocalEnv.lock(&dir.join(MARK), LockMode::Exclusive).map_err(|error| match error.kind() {
                ErrorKind::WouldBlock => occupied(
                    dest,
                    "another process is making a store here; wait for it, or give another directory",
                ),
                _ => io(&dir, "lock")(error),
            })?;
        let staging = Staging { dest: resolved, dir, lock: Some(lock) };
        if staging.store().exists() {
            fs::remove_dir_all(staging.store()).map_err(io(&staging.store(), "remove"))?;
        }
        Ok(staging)
    }

    /// Where the store is built. It does not exist at first.
    pub(crate) fn store(&self) -> PathBuf {
        self.dir.join("store")
    }

    /// Puts the store into its place. Its files must be durable.
    pub(crate) fn finish(self) -> Result<()> {
        let (store, dest) = (self.store(), &self.dest);
        if let Ok(empty) = dest.metadata() {
            fs::set_permissions(&store, empty.permissions())
                .and_then(|()| fs::remove_dir(dest))
                .map_err(io(dest, "replace"))?;
        }
        LocalEnv.sync_dir(&store).and_then(|()| fs::rename(&store, dest)).map_err(io(dest, "create"))?;
        // The directories further up may be new too. Syncing one that is not may be forbidden.
        dest.ancestors().skip(2).for_each(|above| _ = LocalEnv.sync_dir(above));
        LocalEnv.sync_dir(parent(dest)).map_err(io(parent(dest), "sync"))
    }
}

impl Drop for Staging {
    fn drop(&mut self) {
        // The mark goes last. Whatever stays is removed by the next attempt.
        let _ = fs::remove_dir_all(self.store());
        // Windows does not remove a file that is locked.
        self.lock.take_if(|_| cfg!(windows));
        let _ = fs::remove_dir_all(&self.dir);
    }
}
