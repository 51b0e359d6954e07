//! The directory of a store: creates, locks and destroys it, and reports who holds a lock. [`Directory`]
//! holds the lock, and detects when the directory is moved.

use crate::context::StoreContext;
use crate::error::{Error, Result};
use crate::fork::{self, Origin};
use crate::fs::filename::{self, CURRENT, FileName};
use crate::fs::{self, DirLock, Env, LockMode, LockState, foreign};
use crate::key_file;
use crate::read::SnapshotList;
use crate::sync::std_lock;
use crate::write::committer::Committer;
use std::any::Any;
use std::collections::BTreeSet;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, Weak};
use std::time::Duration;

/// The shortest time between two checks of the directory.
const LOOK_EVERY: Duration = Duration::from_millis(400);

/// The file that marks a temporary directory as an unfinished checkpoint, which may be removed. A directory
/// without this file may belong to the user, and is removed only if it is empty.
pub(crate) const UNFINISHED_CHECKPOINT: &str = "unfinished-checkpoint";

/// The file that marks a directory during a restore of the last state.
pub(crate) const UNFINISHED_RESTORE: &str = "unfinished-restore";

/// The same during a restore of a state that the user has chosen.
pub(crate) const UNFINISHED_CHOICE: &str = "unfinished-restore-of-a-chosen-state";

/// Whether a file with this name marks a restore of either kind.
pub(crate) fn is_restore_mark(name: &str) -> bool {
    [UNFINISHED_RESTORE, UNFINISHED_CHOICE].contains(&name)
}

/// The stores that this process has open, so that an error about a locked store can say how many handles
/// still exist.
static OPENED: Mutex<Vec<Opened>> = Mutex::new(Vec::new());

struct Opened {
    origin: Origin,
    dir: PathBuf,
    /// Counts the handles.
    handle: Weak<dyn Any + Send + Sync>,
    snapshots: Weak<SnapshotList>,
}

/// Returns an environment that looks up the store's files in this directory, even if the directory is moved.
/// Returns `env` itself if that is not supported or not necessary.
pub(crate) fn hold(env: &Arc<dyn Env>, dir: &Path) -> Result<Arc<dyn Env>> {
    let held = env.hold(dir).map_err(|error| Error::io(dir, "open", error))?;
    Ok(held.unwrap_or_else(|| env.clone()))
}

/// Locks the store in `dir`.
///
/// # Errors
/// `Locked`, `Io`.
pub(crate) fn lock(env: &dyn Env, dir: &Path, mode: LockMode) -> Result<Box<dyn DirLock>> {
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
pub(crate) fn remember(
    env: &dyn Env,
    dir: &Path,
    handle: Weak<dyn Any + Send + Sync>,
    snapshots: &Arc<SnapshotList>,
) {
    let dir = env.absolute(dir).unwrap_or_else(|_| dir.to_owned());
    let _forks = fork::hold_off();
    let mut opened = std_lock(&OPENED);
    // A search at each opening would take quadratic time.
    if opened.len() == opened.capacity() {
        opened.retain(|store| store.handle.strong_count() > 0);
        let open = opened.len();
        opened.reserve(open);
    }
    opened.push(Opened { dir, handle, origin: Origin::default(), snapshots: Arc::downgrade(snapshots) });
}

/// Describes the handles that this process has on the store in `dir`, if any.
fn held_here(env: &dyn Env, dir: &Path) -> Option<String> {
    let dir = env.absolute(dir).ok()?;
    let _forks = fork::hold_off();
    let opened = std_lock(&OPENED);
    let store = opened
        .iter()
        .find(|store| store.dir == dir && !store.origin.is_inherited() && store.handle.strong_count() > 0)?;
    // Count without upgrading the `Weak`. An upgraded handle could become the last one, and dropping it here
    // would close the store.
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

/// The names in the directory of a store.
pub(crate) fn names_in(env: &dyn Env, dir: &Path) -> Result<Vec<String>> {
    env.read_dir(dir).map_err(|e| match e.kind() {
        io::ErrorKind::NotFound => Error::NoStore { path: dir.to_owned() },
        _ => Error::io(dir, "list", e),
    })
}

/// Returns whether the directory listing `names` shows an unfinished restore.
pub(crate) fn is_half_restored(names: &[String]) -> bool {
    names.iter().any(|name| is_restore_mark(name)) && names.iter().all(|name| name != CURRENT)
}

/// Refuses `dir`, which holds `names`, if a restore into it is unfinished.
pub(crate) fn refuse_half_restored(dir: &Path, names: &[String]) -> Result<()> {
    if !is_half_restored(names) {
        return Ok(());
    }
    let what = "a restore into it has not finished; run the restore again".to_owned();
    Err(Error::NotEmpty { path: dir.to_owned(), what })
}

/// Creates a directory and its missing parents, and makes their names durable.
pub(crate) fn create_dir(env: &dyn Env, dir: &Path) -> Result<()> {
    // A parent may hold thousands of stores. So it is listed only if the environment gives it no length.
    let exists =
        |dir: &Path| dir.as_os_str().is_empty() || env.file_len(dir).is_ok() || env.read_dir(dir).is_ok();
    let missing: Vec<&Path> = dir.ancestors().take_while(|dir| !exists(dir)).collect();
    env.create_dir_all(dir).map_err(|error| Error::io(dir, "create", error))?;
    for created in missing {
        sync_parent(env, created)?;
    }
    Ok(())
}

/// Makes the name of `path` durable.
pub(crate) fn sync_parent(env: &dyn Env, path: &Path) -> Result<()> {
    let parent = path.parent().filter(|p| !p.as_os_str().is_empty()).unwrap_or(Path::new("."));
    env.sync_dir(parent).map_err(|error| Error::io(parent, "sync", error))
}

/// Those of the `names` in `dir` that belong to its store. Users have files named KEYS too, so the content
/// decides there.
///
/// # Errors
/// `Io`.
pub fn store_files_among(env: &dyn Env, dir: &Path, names: &[String]) -> Result<BTreeSet<String>> {
    let mut own = BTreeSet::new();
    for name in names.iter().filter(|name| filename::is_store_file(name)) {
        if !filename::is_key_file(name) || key_file::is_of_esker(env, dir, name)? {
            own.insert(name.clone());
        }
    }
    Ok(own)
}

/// See [`crate::Db::destroy`].
pub(crate) fn destroy(env: &Arc<dyn Env>, dir: &Path) -> Result<()> {
    let names = names_in(env.as_ref(), dir)?;
    foreign::refuse(env.as_ref(), dir, &names)?;
    let own_files = store_files_among(env.as_ref(), dir, &names)?;
    let ours = |name: &String| {
        let is_mark = name == UNFINISHED_CHECKPOINT || is_restore_mark(name);
        own_files.contains(name) || is_mark || name == filename::PROGRAM_OPTIONS
    };
    if !names.iter().any(|name| FileName::parse(name).is_some()) {
        return Err(Error::NoStore { path: dir.to_owned() });
    }
    if let Some(stranger) = names.iter().find(|name| !ours(name)) {
        let what = format!("it also holds `{stranger}`, which is not the store's; move that away first");
        return Err(Error::NotEmpty { path: dir.to_owned(), what });
    }
    let env = hold(env, dir)?;
    let _lock = lock(env.as_ref(), dir, LockMode::Exclusive)?;
    // Remove CURRENT first. After a crash, the remaining files cannot be opened as a smaller store, but they
    // can be destroyed again.
    fs::remove_if_there(env.as_ref(), &FileName::Current.path(dir))?;
    env.sync_dir(dir).map_err(|error| Error::io(dir, "sync", error))?;
    // Windows does not remove the lock's file while it is open. Without CURRENT, nobody can open the store
    // any more.
    #[cfg(windows)]
    drop(_lock);
    env.remove_dir_all(dir).map_err(|error| Error::io(dir, "remove", error))
}

/// The directory of an open store.
pub(crate) struct Directory {
    /// Released when the store is closed.
    lock: Mutex<Option<Box<dyn DirLock>>>,
    /// The time and the result of the last check of the lock.
    last: Mutex<(Duration, LockState)>,
}

impl Directory {
    /// A reader has no lock.
    pub(crate) fn new(lock: Option<Box<dyn DirLock>>) -> Directory {
        Directory { lock: Mutex::new(lock), last: Mutex::new((Duration::ZERO, LockState::Held)) }
    }

    /// Releases the lock, so that others can open the store.
    pub(crate) fn unlock(&self) {
        std_lock(&self.lock).take();
    }

    /// Checks the free disk space, the newest log files and the directory lock, at most once per
    /// `LOOK_EVERY`. Called by background work. Returns whether somebody has removed such a file.
    pub(crate) fn watch(&self, committer: &Committer, stop_if_removed: bool) -> bool {
        let before = {
            let watch = &mut *std_lock(&self.last);
            let now = committer.store.env.monotonic();
            if now.saturating_sub(watch.0) < LOOK_EVERY {
                return false;
            }
            watch.0 = now;
            watch.1
        };
        committer.store.disk.look_for_space();
        self.watch_lock(committer, before, stop_if_removed);
        let StoreContext { env, dir, .. } = &*committer.store;
        let is_gone = |number| matches!(env.file_len(&FileName::Wal(number).path(dir)), Err(error) if error.kind() == io::ErrorKind::NotFound);
        stop_if_removed
            && (is_gone(committer.current_segment()) || committer.log.prepared_segment().is_some_and(is_gone))
    }

    fn watch_lock(&self, committer: &Committer, before: LockState, stop_if_removed: bool) {
        let StoreContext { dir, versions, events, .. } = &*committer.store;
        let Some(found) = std_lock(&self.lock).as_ref().map(|lock| lock.check()) else { return };
        let found = match found {
            Ok(found) => found,
            Err(error) if error.kind() == io::ErrorKind::NotFound && !stop_if_removed => return,
            Err(error) if error.kind() == io::ErrorKind::NotFound => {
                // No files can be created in a removed directory. New data would be lost when its file is
                // closed.
                return committer.fail(&Error::io(dir, "find", error));
            }
            Err(error) => {
                return events.report(&Error::io(&FileName::Lock.path(dir), "lock", error));
            }
        };
        std_lock(&self.last).1 = found;
        match found {
            LockState::Moved if before != LockState::Moved => {
                let what = format!(
                    "{} leads elsewhere by now, or nowhere: the store goes on in the directory that it was opened in, wherever that is",
                    dir.display()
                );
                events.report(&what);
            }
            LockState::Renewed => {
                let what = format!(
                    "{} was removed while the store is open; it has been made and locked again. Leave it to the store",
                    FileName::Lock.path(dir).display()
                );
                events.report(&what);
                // Another process may have opened the store. If it did so for writing, CURRENT now names
                // another MANIFEST.
                if let Err(error) = versions.verify() {
                    committer.fail(&error);
                }
            }
            LockState::Lost => {
                let by = "another process, which was let in when the file LOCK was removed; the two have written beside each other";
                committer.fail(&Error::locked(dir, Some(by.to_owned())));
            }
            _ => {}
        }
    }
}
