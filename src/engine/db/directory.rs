//! [`Directory`]: the lock on a store's directory. Also reports who holds a lock, and detects when the directory is moved.

use super::Handle;
use super::core::Core;
use crate::error::{Error, Result};
use crate::event::Event;
use crate::fs::filename::FileName;
use crate::fs::{DirLock, Env, LockMode, LockState};
use crate::read::{ReadState, SnapshotList};
use crate::sync::std_lock;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicU32, Ordering};
use std::sync::{Arc, Mutex, Weak};
use std::time::Duration;

/// The shortest time between two checks of the directory.
const LOOK_EVERY: Duration = Duration::from_millis(400);

/// The stores that this process has open, so that an error about a locked store can say how many handles still exist.
static OPENED: Mutex<Vec<Opened>> = Mutex::new(Vec::new());

struct Opened {
    dir: PathBuf,
    handle: Weak<Handle>,
    snapshots: Weak<SnapshotList>,
}

/// Returns an environment that looks up the store's files in this directory, even if the directory is moved. Returns
/// `env` itself if that is not supported or not necessary.
pub(super) fn hold(env: &Arc<dyn Env>, dir: &Path) -> Result<Arc<dyn Env>> {
    let held = env.hold(dir).map_err(|error| Error::io(dir, "open", error))?;
    Ok(held.unwrap_or_else(|| env.clone()))
}

/// Locks the store in `dir`.
///
/// # Errors
/// `Locked`, `Io`.
pub(super) fn lock(env: &dyn Env, dir: &Path, mode: LockMode) -> Result<Box<dyn DirLock>> {
    let path = FileName::Lock.path(dir);
    env.lock(&path, mode).map_err(|error| match error.kind() {
        io::ErrorKind::WouldBlock => {
            let by = held_here(env, dir).or_else(|| error.get_ref().map(ToString::to_string));
            Error::locked(dir, by)
        }
        _ => Error::io(&path, "lock", error),
    })
}

/// Registers an open store.
pub(super) fn remember(env: &dyn Env, dir: &Path, handle: &Arc<Handle>) {
    let mut opened = std_lock(&OPENED);
    opened.retain(|store| store.handle.strong_count() > 0);
    let dir = env.absolute(dir).unwrap_or_else(|_| dir.to_owned());
    let (handle, snapshots) = (Arc::downgrade(handle), Arc::downgrade(&handle.core.snapshots));
    opened.push(Opened { dir, handle, snapshots });
}

/// Describes the handles that this process has on the store in `dir`, if any.
fn held_here(env: &dyn Env, dir: &Path) -> Option<String> {
    let dir = env.absolute(dir).ok()?;
    let opened = std_lock(&OPENED);
    let store = opened.iter().find(|store| store.dir == dir && store.handle.strong_count() > 0)?;
    // Count without upgrading the `Weak`. An upgraded handle could become the last one, and dropping it here would close the
    // store.
    let handles = store.handle.strong_count();
    let snapshots = store.snapshots.upgrade().map_or(0, |list| list.count());
    let handles = format!("{handles} {}", if handles == 1 { "handle" } else { "handles" });
    let snapshots = match snapshots {
        0 => String::new(),
        1 => ", and 1 snapshot".to_owned(),
        many => format!(", and {many} snapshots"),
    };
    Some(format!(
        "this process itself, which has {handles} of it (`Db`, `Keyspace` or `Snapshot`){snapshots}"
    ))
}

/// The directory of an open store.
pub(crate) struct Directory {
    /// Released when the store is closed.
    lock: Mutex<Option<Box<dyn DirLock>>>,
    /// The process that opened the store.
    process: AtomicU32,
    /// The time and the result of the last check of the lock.
    last: Mutex<(Duration, LockState)>,
}

impl Directory {
    pub(super) fn new(lock: Box<dyn DirLock>) -> Directory {
        Directory {
            lock: Mutex::new(Some(lock)),
            process: AtomicU32::new(std::process::id()),
            last: Mutex::new((Duration::ZERO, LockState::Held)),
        }
    }

    /// Releases the lock, so that others can open the store.
    pub(super) fn unlock(&self) {
        std_lock(&self.lock).take();
    }

    /// Whether this process is a forked child that inherited the store. The child has none of the store's threads, and
    /// the store belongs to the parent. If the child closed it normally, it would end the log that the parent still
    /// writes.
    pub(crate) fn is_inherited(&self) -> bool {
        self.process.load(Ordering::Relaxed) != std::process::id()
    }
}

impl Core {
    /// Opens the tables that remaining readers need, because the next process that opens the store may remove their
    /// files.
    pub(crate) fn leave_tables_to_readers(&self) {
        let states = self.all_keyspaces().into_iter().map(|keyspace| keyspace.read_state());
        let idle = states.filter(|state| !state.has_readers());
        // A table is not idle if a reader of an earlier read state still uses it.
        let of_state = |state: Arc<ReadState>| {
            let unused = state.slots().filter(|(_, slot)| Arc::strong_count(slot) == 1);
            unused.map(|(_, slot)| slot.meta().number).collect::<Vec<_>>()
        };
        let idle = idle.flat_map(of_state);
        self.caches.tables.close(&idle.collect());
    }

    /// Checks the free disk space, the current log file and the directory lock, at most once per `LOOK_EVERY`. Called by
    /// background work.
    pub(crate) fn watch_directory(&self) {
        let before = {
            let watch = &mut *std_lock(&self.directory.last);
            let now = self.store.env.monotonic();
            if now.saturating_sub(watch.0) < LOOK_EVERY {
                return;
            }
            watch.0 = now;
            watch.1
        };
        self.committer.look_for_space();
        self.watch_log();
        self.watch_lock(before);
    }

    /// Makes the store read-only if the current log file was removed, because its records are lost when the process ends.
    fn watch_log(&self) {
        let written = || self.committer.log.written_end().map(|(number, _)| number);
        let Some(number) = written().filter(|_| self.store.health.check_writable().is_ok()) else { return };
        let path = FileName::Wal(number).path(&self.store.dir);
        let is_gone =
            matches!(self.store.env.file_len(&path), Err(error) if error.kind() == io::ErrorKind::NotFound);
        // The file may also be gone because the log has moved to the next segment and this one was not needed.
        if is_gone && written() == Some(number) {
            let what = "it was removed while the store is open; entries that are in no table yet are lost when this process ends: copy them elsewhere before that";
            self.committer.fail(&Error::MissingFile { path, what: what.to_owned() });
        }
    }

    fn watch_lock(&self, before: LockState) {
        let Some(found) = std_lock(&self.directory.lock).as_ref().map(|lock| lock.check()) else { return };
        let found = match found {
            Ok(found) => found,
            Err(error) if error.kind() == io::ErrorKind::NotFound => {
                // No files can be created in a removed directory. New data would be lost when its file is closed.
                return self.committer.fail(&Error::io(&self.store.dir, "find", error));
            }
            Err(error) => {
                let what = Error::io(&FileName::Lock.path(&self.store.dir), "lock", error).to_string();
                return self.store.events.emit(&Event::BackgroundError { what });
            }
        };
        std_lock(&self.directory.last).1 = found;
        match found {
            LockState::Moved if before != LockState::Moved => {
                let what = format!(
                    "{} leads elsewhere by now, or nowhere: the store goes on in the directory that it was opened in, wherever that is",
                    self.store.dir.display()
                );
                self.store.events.emit(&Event::BackgroundError { what });
            }
            LockState::Renewed => {
                let what = format!(
                    "{} was removed while the store is open; it has been made and locked again. Leave it to the store",
                    FileName::Lock.path(&self.store.dir).display()
                );
                self.store.events.emit(&Event::BackgroundError { what });
                // Another process may have opened the store. If it did so for writing, CURRENT now names another
                // MANIFEST.
                if let Err(error) = self.store.versions.verify() {
                    self.committer.fail(&error);
                }
            }
            LockState::Lost => {
                let by = "another process, which was let in when the file LOCK was removed; the two have written beside each other";
                self.committer.fail(&Error::locked(&self.store.dir, Some(by.to_owned())));
            }
            _ => {}
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Db;

    #[test]
    fn a_child_that_closes_its_parents_store_changes_nothing() {
        let dir = tempfile::tempdir().unwrap();
        let files = || {
            let names = std::fs::read_dir(dir.path()).unwrap().map(|entry| entry.unwrap().path());
            names.map(|path| (std::fs::read(&path).unwrap(), path)).collect::<Vec<_>>()
        };
        let db = Db::builder().background_threads(1).open(dir.path()).unwrap();
        db.put("k", "v").unwrap();
        let before = files();
        // Simulate a forked child. Unlike after a real fork, the threads still exist.
        db.core().directory.process.store(0, Ordering::Relaxed);
        db.clone().close().unwrap();
        assert!(files() == before, "the log goes on in the parent");
        assert!(matches!(db.put("k", "w"), Err(Error::Closed)));
        drop(db);
        assert!(files() == before);
    }
}
