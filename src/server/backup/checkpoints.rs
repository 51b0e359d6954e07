//! [`Checkpoints`]: the checkpoints that a node keeps while backups copy them.
//!
//! A checkpoint keeps old tables on disk, and the command that asked for it may be killed before it releases
//! the checkpoint. So each checkpoint has a lease, which every read renews. Leases exist only in memory, so a
//! node removes all backup checkpoints when it starts.

use crate::database::now_ms;
use crate::tasks;
use esker::Db;
use std::collections::{BTreeMap, HashMap};
use std::io;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

/// How long a checkpoint stays after its last read.
pub(crate) const LEASE: Duration = Duration::from_secs(120);
const SWEEP_EVERY: Duration = Duration::from_secs(5);

/// If the memtables hold more bytes than this, the store is flushed before a checkpoint.
const UNFLUSHED_BYTES: u64 = 16 << 20;

/// The prefix of the names of these checkpoints. A name that an operator chooses cannot begin with a dot.
const PREFIX: &str = ".backup-";

/// The length of each file, by name.
type Files = BTreeMap<String, u64>;

#[derive(Debug)]
struct Lease {
    until: Instant,
    files: Files,
}

/// The checkpoints of running backups.
#[derive(Debug)]
pub(crate) struct Checkpoints {
    directory: PathBuf,
    next: AtomicU64,
    /// Held while checkpoints are created or removed.
    changing: Mutex<()>,
    leases: Mutex<HashMap<String, Lease>>,
}

fn locked<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

impl Checkpoints {
    pub(crate) fn new(directory: PathBuf) -> Checkpoints {
        // Checkpoint numbers start at the current time, so that a restarted node does not reuse one.
        let next = AtomicU64::new(now_ms());
        Checkpoints { directory, next, changing: Mutex::default(), leases: Mutex::default() }
    }

    /// Makes a checkpoint. Returns its id and its files.
    pub(crate) fn create(&self, db: &Db) -> Result<(String, Files), String> {
        let _changing = locked(&self.changing);
        let id = format!("{PREFIX}{}", self.next.fetch_add(1, Ordering::Relaxed));
        let path = self.directory.join(&id);
        let failed = |error| format!("cannot make a checkpoint in {}: {error}", self.directory.display());
        ensure_directory(&self.directory).map_err(failed)?;
        shorten_log(db);
        db.checkpoint(&path).map_err(|error| error.to_string())?;
        let files = files_in(&path).map_err(failed)?;
        locked(&self.leases)
            .insert(id.clone(), Lease { until: Instant::now() + LEASE, files: files.clone() });
        Ok((id, files))
    }

    /// Returns the path of the file `name` in the checkpoint `id`, and renews the lease. Returns `None`
    /// unless [`create`](Self::create) listed that file.
    pub(crate) fn path_of(&self, id: &str, name: &str) -> Option<PathBuf> {
        let mut leases = locked(&self.leases);
        let lease = leases.get_mut(id).filter(|lease| lease.files.contains_key(name))?;
        lease.until = Instant::now() + LEASE;
        Some(self.directory.join(id).join(name))
    }

    /// Removes a checkpoint.
    pub(crate) fn release(&self, id: &str) {
        locked(&self.leases).remove(id);
        self.sweep(Instant::now());
    }

    /// Removes the checkpoints that have no valid lease, at once and then periodically. Never returns.
    pub(crate) async fn keep_sweeping(self: Arc<Self>) {
        loop {
            let checkpoints = self.clone();
            let _ = tasks::blocking(move || checkpoints.sweep(Instant::now())).await;
            tokio::time::sleep(SWEEP_EVERY).await;
        }
    }

    fn sweep(&self, now: Instant) {
        let _changing = locked(&self.changing);
        locked(&self.leases).retain(|_, lease| lease.until > now);
        for entry in std::fs::read_dir(&self.directory).into_iter().flatten().flatten() {
            let is_stale = |id: &str| id.starts_with(PREFIX) && !locked(&self.leases).contains_key(id);
            if entry.file_name().to_str().is_some_and(is_stale)
                && let Err(error) = std::fs::remove_dir_all(entry.path())
            {
                tracing::warn!("cannot remove {}, which no backup needs: {error}", entry.path().display());
            }
        }
    }
}

/// Flushes the store if its log is long. A checkpoint copies the log, and a restore has to hold the log's
/// unflushed writes in memory. A short log is left alone: otherwise frequent backups would cause compactions,
/// and would then have to copy the new tables.
fn shorten_log(db: &Db) {
    let stats = db.stats();
    if (stats.memtable_bytes > UNFLUSHED_BYTES || stats.wal_segments > 2)
        && let Err(error) = db.flush()
    {
        tracing::warn!("cannot flush before a backup, which copies the log instead: {error}");
    }
}

/// Creates a directory unless it exists. Its parent must exist.
pub(crate) fn ensure_directory(path: &Path) -> io::Result<()> {
    match std::fs::create_dir(path) {
        Err(_) if path.is_dir() => Ok(()),
        created => created,
    }
}

fn files_in(directory: &Path) -> io::Result<Files> {
    let mut files = Files::new();
    for entry in std::fs::read_dir(directory)? {
        let entry = entry?;
        files.insert(entry.file_name().to_string_lossy().into_owned(), entry.metadata()?.len());
    }
    Ok(files)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_listed_files_can_be_read_and_only_during_the_lease() {
        let data = tempfile::tempdir().unwrap();
        let (db, directory) = (Db::open(data.path()).unwrap(), data.path().join("checkpoints"));
        let checkpoints = Checkpoints::new(directory.clone());
        let (id, _) = checkpoints.create(&db).unwrap();
        db.checkpoint(directory.join("monday")).unwrap();
        for (id, name) in
            [(&*id, "../../CURRENT"), (&id, "/"), (&id, ""), ("..", "CURRENT"), ("monday", "CURRENT")]
        {
            assert_eq!(checkpoints.path_of(id, name), None, "{id} {name}");
        }
        checkpoints.sweep(Instant::now());
        assert!(checkpoints.path_of(&id, "CURRENT").unwrap().exists());

        checkpoints.sweep(Instant::now() + LEASE);
        assert_eq!(checkpoints.path_of(&id, "CURRENT"), None);
        assert!(files_in(&directory).unwrap().keys().eq(["monday"]));

        checkpoints.create(&db).unwrap();
        let restarted = Checkpoints::new(directory.clone());
        restarted.sweep(Instant::now());
        assert!(files_in(&directory).unwrap().keys().eq(["monday"]));
    }
}
