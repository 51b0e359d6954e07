//! [`Staging`]: a new store is built beside its place, and renamed into it when it is complete.
//!
//! ```text
//!   DEST.tmp/unfinished-move   locked while a process works here; marks the directory as one that may be removed
//!   DEST.tmp/store             becomes DEST
//! ```

use crate::disk::{Disk, parent};
use crate::failure::io;
use esker::env::{DirLock, LockMode};
use esker::{Error, Result};
use std::io::ErrorKind;
use std::path::{Path, PathBuf};

const MARK: &str = "unfinished-move";

/// Dropping this removes what is unfinished.
pub(crate) struct Staging {
    disk: Disk,
    dest: PathBuf,
    dir: PathBuf,
    lock: Option<Box<dyn DirLock>>,
}

fn occupied(path: &Path, what: &str) -> Error {
    Error::NotEmpty { path: path.to_owned(), what: what.to_owned() }
}

#[cfg(unix)]
fn is_mount_point(path: &Path) -> bool {
    use std::os::unix::fs::MetadataExt;
    matches!((path.metadata(), parent(path).metadata()), (Ok(own), Ok(above)) if own.dev() != above.dev())
}

impl Staging {
    /// Prepares a store for `dest`, which must be missing or an empty directory, and not inside any of
    /// `sources`.
    pub(crate) fn begin<'a>(
        disk: &Disk,
        dest: &Path,
        sources: impl IntoIterator<Item = &'a Path>,
    ) -> Result<Staging> {
        let resolved = disk.resolve(dest)?;
        if sources
            .into_iter()
            .any(|source| disk.env().canonicalize(source).is_ok_and(|source| resolved.starts_with(source)))
        {
            return Err(occupied(
                dest,
                "this is or lies in the store that is read, which must not change; give a directory outside of it",
            ));
        }
        if disk.exists(&resolved)? && !disk.list(&resolved).is_ok_and(|names| names.is_empty()) {
            return Err(occupied(dest, "it exists and is no empty directory; give a new one"));
        }
        #[cfg(unix)]
        if disk.is_local() && is_mount_point(&resolved) {
            return Err(occupied(
                dest,
                "it is a mount point, which cannot be replaced; give a new directory in it",
            ));
        }
        let mut dir = resolved.clone().into_os_string();
        dir.push(".tmp");
        let dir = PathBuf::from(dir);
        disk.create_dir(&dir)?;
        if !disk.exists(&dir.join(MARK))? && !disk.list(&dir)?.is_empty() {
            return Err(occupied(
                &dir,
                "the new store is made under this name first; move or remove what is there",
            ));
        }
        let lock =
            disk.env().lock(&dir.join(MARK), LockMode::Exclusive).map_err(|error| match error.kind() {
                ErrorKind::WouldBlock => occupied(
                    dest,
                    "another process is making a store here; wait for it, or give another directory",
                ),
                _ => io(&dir, "lock")(error),
            })?;
        let staging = Staging { disk: disk.clone(), dest: resolved, dir, lock: Some(lock) };
        staging.clear()?;
        Ok(staging)
    }

    /// Removes everything but the mark. The sync ensures that no power loss leaves other files without the
    /// mark.
    fn clear(&self) -> Result<()> {
        for name in self.disk.list(&self.dir)?.iter().filter(|name| *name != MARK) {
            self.disk.remove(&self.dir.join(name))?;
        }
        self.disk.sync_dir(&self.dir)
    }

    /// Where the store is built. It does not exist at first.
    pub(crate) fn store(&self) -> PathBuf {
        self.dir.join("store")
    }

    /// Puts the store into its place. Its files must be durable.
    pub(crate) fn finish(self) -> Result<()> {
        let (disk, store, dest) = (&self.disk, self.store(), &self.dest);
        if disk.exists(dest)? {
            // `Env` knows no permissions.
            if disk.is_local() {
                let empty = dest.metadata().map_err(io(dest, "look at"))?;
                std::fs::set_permissions(&store, empty.permissions()).map_err(io(dest, "replace"))?;
            }
            disk.env().remove_dir(dest).map_err(io(dest, "replace"))?;
        }
        disk.sync_dir(&store)?;
        disk.rename(&store, dest)?;
        // An interrupted attempt may have created the directories further up. Syncing an older one may be
        // forbidden.
        dest.ancestors().skip(2).for_each(|above| _ = disk.sync_dir(above));
        disk.sync_dir(parent(dest))
    }
}

impl Drop for Staging {
    fn drop(&mut self) {
        // The mark goes last. Whatever stays is removed by the next attempt.
        if self.clear().is_ok() {
            // Windows does not remove a file that is locked.
            if cfg!(windows) {
                self.lock = None;
            }
            let _ = self.disk.remove(&self.dir);
        }
    }
}
