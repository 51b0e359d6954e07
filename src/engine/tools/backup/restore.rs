//! Restores a generation as a store.
//!
//! The files are copied directly into the target directory, because it may be a mount point. CURRENT comes
//! last. Until then a marker file keeps the directory from being opened, and tells the next restore that it
//! may remove the files there. The marker itself is renamed to CURRENT, so no crash leaves a marker in a
//! complete store.
//!
//! A store that gets later writes must be opened for that. So it is built in a folder of the target, and then
//! moved up.

use super::catalog::Files;
use super::digest::Content;
use super::pool::{Pool, Stored, is_file_name};
use crate::error::{Error, Result};
use crate::fs::filename::{CURRENT, FileName, LOCK, LOST_AND_FOUND, STORE_ORIGIN};
use crate::fs::{self, Env, LockMode, foreign};
use crate::store::descent::Parent;
use crate::store::directory::{
    self, UNFINISHED_CHOICE, UNFINISHED_RESTORE, create_dir, is_half_restored, is_restore_mark,
};
use crate::tools::checkpoint::write_mirror;
use std::io;
use std::path::Path;

/// The folder in which a store gets the writes after its generation.
const REPLAYING: &str = "replaying";

/// Adds writes to the closed store in a directory, and returns the moment that it has reached.
type Replay<'a> = &'a mut dyn FnMut(&Path) -> Result<Parent>;

/// What follows the copying of a generation.
pub(super) enum Ending<'a> {
    /// Nothing. The store has this parent, unless it comes from a cluster.
    Plain(Option<Parent>),
    Replay(Replay<'a>),
}

/// Which state a restore is for.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Goal {
    /// The last one, which is what a program restores by itself when it finds no store.
    Last,
    /// A moment, generation or history that the user has named.
    Chosen,
}

/// Lists the names in `dir`, except [`LOST_AND_FOUND`]. Creates the directory if it is missing.
pub(super) fn names_in(env: &dyn Env, dir: &Path) -> Result<Vec<String>> {
    match env.read_dir(dir) {
        Ok(names) => {
            // Sync the parent: a process may have been killed just after it created the directory. Errors are
            // ignored, because an unreadable parent means that somebody else created the directory.
            let _ = dir.parent().map(|parent| env.sync_dir(parent));
            Ok(names.into_iter().filter(|name| name != LOST_AND_FOUND).collect())
        }
        Err(error) if error.kind() == io::ErrorKind::NotFound => create_dir(env, dir).map(|()| Vec::new()),
        Err(error) if error.kind() == io::ErrorKind::NotADirectory => {
            Err(Error::NotEmpty { path: dir.to_owned(), what: "it is a file; give a directory".to_owned() })
        }
        Err(error) => Err(Error::io(dir, "list", error)),
    }
}

/// See [`Backups::restore`](super::Backups::restore).
pub(super) fn restore(pool: &Pool, files: &Files, to: &Path, goal: Goal, ending: Ending<'_>) -> Result<()> {
    let env = &*pool.storage.env;
    let to = &env.absolute(to).map_err(|error| Error::io(to, "find", error))?;
    // Check before locking, so that no lock file is created in somebody else's directory.
    leftovers(env, to)?;
    let _lock = directory::lock(env, to, LockMode::Exclusive)?;
    let mark = take_over_mark(env, to, goal)?;
    // What came from a bucket is worth keeping.
    let resumes = pool.storage.bucket().is_some();
    let may_stay = |name: &str| match ending {
        Ending::Plain(_) => files.contains_key(name),
        Ending::Replay(_) => name == REPLAYING,
    };
    clear(env, to, |name| resumes && may_stay(name))?;
    let path = to.join(mark);
    env.create(&path).map_err(|error| Error::io(&path, "create", error))?;
    sync(env, to)?;
    let filled = match ending {
        Ending::Plain(parent) => fill(pool, files, to, mark).map(|()| parent),
        Ending::Replay(replay) => fill_and_replay(pool, files, to, mark, replay).map(Some),
    };
    filled.and_then(|parent| finish(env, to, mark, parent)).inspect_err(|error| {
        // Remove the copied files, because the disk may be full. The next attempt removes any that remain.
        if !resumes || error.is_out_of_space() {
            drop(clear(env, to, |_| false));
        }
    })
}

/// Returns the name of the marker for `goal`, and gives it to the marker of an interrupted restore.
///
/// # Errors
/// `NotEmpty` if the last state would take the place of a chosen one. It may have the very mistake that the
/// user is undoing.
fn take_over_mark(env: &dyn Env, dir: &Path, goal: Goal) -> Result<&'static str> {
    let names = names_in(env, dir)?;
    let has = |mark: &str| names.iter().any(|name| name == mark);
    if goal == Goal::Last {
        if has(UNFINISHED_CHOICE) {
            let what = "a restore of a chosen moment, generation or history into it has not finished; run that \
                        restore again, or empty the directory to get the last state";
            return Err(Error::NotEmpty { path: dir.to_owned(), what: what.to_owned() });
        }
        return Ok(UNFINISHED_RESTORE);
    }
    if has(UNFINISHED_RESTORE) {
        let path = dir.join(UNFINISHED_CHOICE);
        env.rename(&dir.join(UNFINISHED_RESTORE), &path)
            .map_err(|error| Error::io(&path, "create", error))?;
    }
    Ok(UNFINISHED_CHOICE)
}

/// Copies the files to `dir`, unless they are there. CURRENT gets the name `current`.
fn fill(pool: &Pool, files: &Files, dir: &Path, current: &str) -> Result<()> {
    let env = &*pool.storage.env;
    pool.storage.for_each(&Vec::from_iter(files), |&(name, pieces)| {
        let path = dir.join(if name == CURRENT { current } else { name });
        if pool.storage.bucket().is_some() && has_pieces(pool, &path, pieces) {
            return env.sync_file(&path).map_err(|error| Error::io(&path, "sync", error));
        }
        // A leftover may be linked under a second name.
        if name != CURRENT && pool.storage.bucket().is_some() {
            fs::remove_if_there(env, &path)?;
        }
        pool.copy_out(pieces, env, &path)
    })?;
    for number in files.keys().filter_map(|name| FileName::parse(name)?.manifest()) {
        write_mirror(env, dir, number)?;
    }
    sync(env, dir)
}

fn has_pieces(pool: &Pool, path: &Path, pieces: &[Stored]) -> bool {
    let Ok(file) = pool.storage.env.open(path) else { return false };
    let has = |piece: &Stored| {
        let digest = pool.digest_of(Content::of(&*file, path, piece.end()).from(piece.offset));
        digest.is_ok_and(|digest| digest == piece.digest)
    };
    file.len() == pieces.last().map_or(0, Stored::end) && pieces.iter().all(has)
}

fn fill_and_replay(pool: &Pool, files: &Files, to: &Path, mark: &str, replay: Replay<'_>) -> Result<Parent> {
    let (env, dir) = (&*pool.storage.env, &to.join(REPLAYING));
    for name in names_in(env, dir)?.iter().filter(|name| !files.contains_key(*name)) {
        fs::remove_if_there(env, &dir.join(name))?;
    }
    fill(pool, files, dir, CURRENT)?;
    let parent = replay(dir)?;
    let is_mirror = |name: &str| matches!(FileName::parse(name), Some(FileName::Mirror(_)));
    for name in names_in(env, dir)?.iter().filter(|name| is_file_name(name) || is_mirror(name)) {
        let path = to.join(if name == CURRENT { mark } else { name });
        env.rename(&dir.join(name), &path).map_err(|error| Error::io(&path, "create", error))?;
    }
    sync(env, to)?;
    env.remove_dir_all(dir).map_err(|error| Error::io(dir, "remove", error))?;
    sync(env, to).map(|()| parent)
}

fn finish(env: &dyn Env, to: &Path, mark: &str, parent: Option<Parent>) -> Result<()> {
    if let Some(parent) = parent {
        parent.save(env, to)?;
    }
    let current = to.join(CURRENT);
    env.rename(&to.join(mark), &current).map_err(|error| Error::io(&current, "create", error))?;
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
    names.retain(|name| name != LOCK && !is_restore_mark(name));
    let is_restored = |name: &str| {
        let stem = name.trim_end_matches(".tmp");
        FileName::parse(name).is_some() || is_file_name(stem) || stem == STORE_ORIGIN || name == REPLAYING
    };
    match names.iter().find(|name| !is_ours || !is_restored(name)) {
        None => Ok(names),
        Some(name) => {
            let what =
                format!("it holds `{name}`, and a restore replaces nothing; give a new or empty directory");
            Err(Error::NotEmpty { path: dir.to_owned(), what })
        }
    }
}

fn clear(env: &dyn Env, dir: &Path, stays: impl Fn(&str) -> bool) -> Result<()> {
    for name in leftovers(env, dir)?.iter().filter(|name| !stays(name)) {
        let path = dir.join(name);
        let removed = if name == REPLAYING { env.remove_dir_all(&path) } else { env.remove_file(&path) };
        removed.map_err(|error| Error::io(&path, "remove", error))?;
    }
    Ok(())
}

pub(super) fn sync(env: &dyn Env, dir: &Path) -> Result<()> {
    env.sync_dir(dir).map_err(|error| Error::io(dir, "sync", error))
}
