//! Puts a new store of Esker into a directory that holds a store of either engine, and perhaps other files.
//!
//! The new store is built in the folder [`NEW_STORE`]. Then CURRENT says how far the exchange is. Both engines refuse those words, and
//! [`finish_replacement`] continues from them. So after a crash, the directory opens as the old store or as the new one.
//!
//! | CURRENT | what comes next |
//! |---|---|
//! | the old store's | nothing has changed, and the new store is built again |
//! | [`KEEP`], [`REMOVE`] | the old files move to the folder [`OLD_STORE`], or are removed |
//! | [`MOVE_IN`] | the new files move in, CURRENT last |

use crate::directory::{Directory, number_in, read};
use crate::failure::io;
use crate::staging::Staging;
use crate::{ImportReport, Mode, Source, SourceOptions};
use esker::env::{DirLock, Env, LocalEnv, LockMode};
use esker::tools::{NEW_STORE, is_store_file};
use esker::{Builder, Result};
use std::fs;
use std::io::{ErrorKind, Write};
use std::path::{Path, PathBuf};

/// The folder in which [`take_over`] leaves the old store.
pub const OLD_STORE: &str = "before-esker";

const KEEP: &[u8] = b"Esker is moving the old files away; open the store with the same program again\n";
const REMOVE: &[u8] = b"Esker is removing the old files; open the store with the same program again\n";
const MOVE_IN: &[u8] = b"Esker is moving the new files in; open the store with the same program again\n";

/// Makes a directory of LevelDB or RocksDB a store of Esker, by [attaching](Mode::Attach) its tables. The old store moves whole into
/// the folder [`OLD_STORE`]. An earlier one there gets a number. Other files stay. After an error or a crash, call
/// [`finish_replacement`], and then this again if the directory is still the other engine's.
///
/// # Errors
/// Those of [`Source::open`] and [`Source::import`].
pub fn take_over(dir: impl AsRef<Path>, options: &SourceOptions, builder: Builder) -> Result<ImportReport> {
    take_over_in_steps(dir.as_ref(), options, builder, &mut || ())
}

/// Calls `step` after each change of the directory.
fn take_over_in_steps(
    dir: &Path,
    options: &SourceOptions,
    builder: Builder,
    step: &mut dyn FnMut(),
) -> Result<ImportReport> {
    let (source, old) = (Source::of_directory(dir, options, LockMode::Exclusive)?, dir.join(OLD_STORE));
    remove(&dir.join(NEW_STORE))?;
    let report =
        source.import_by(Staging::begin(&dir.join(NEW_STORE), [])?, Mode::Attach, builder, &mut |_, _| ())?;
    step();
    // Without a MANIFEST, the folder has only the copies of an attempt that was interrupted.
    if old.exists() && !Directory::list(&old)?.numbered("MANIFEST-", "").is_empty() {
        let free = (1..).map(|number| dir.join(format!("{OLD_STORE}-{number}"))).find(|path| !path.exists());
        fs::rename(&old, free.unwrap_or_default()).map_err(io(&old, "rename"))?;
    }
    fs::create_dir_all(&old).map_err(io(&old, "create"))?;
    for path in logs_apart(dir, options)?.into_iter().chain([dir.join("CURRENT")]) {
        write(&old.join(path.file_name().unwrap_or_default()), &read(&path)?)?;
    }
    sync(&old)?;
    step();
    set_current(dir, KEEP, step)?;
    exchange(dir, step).and_then(|()| remove_old_logs(dir, options)).map(|()| report)
}

/// RocksDB's logs, if they are in another directory than the store.
fn logs_apart(dir: &Path, options: &SourceOptions) -> Result<Vec<PathBuf>> {
    let apart = options
        .log_dir
        .as_ref()
        .filter(|logs| logs.is_dir() && logs.canonicalize().ok() != dir.canonicalize().ok());
    let logs = apart.map(|logs| Directory::list(logs)).transpose()?;
    Ok(logs.iter().flat_map(|logs| logs.numbered("", ".log")).map(|(_, path)| path).collect())
}

/// Removes the logs in the [directory of logs](SourceOptions::log_dir) that a [`take_over`] has copied to the old store. RocksDB would
/// replay them over an export. A take-over does this last, so call it after one that was interrupted.
///
/// # Errors
/// `Io`.
pub fn remove_old_logs(dir: impl AsRef<Path>, options: &SourceOptions) -> Result<()> {
    for log in logs_apart(dir.as_ref(), options)? {
        let copy = dir.as_ref().join(OLD_STORE).join(log.file_name().unwrap_or_default());
        if copy.exists() && read(&copy)? == read(&log)? {
            remove(&log).and_then(|()| sync(crate::directory::parent(&log)))?;
        }
    }
    Ok(())
}

/// Whether [`replace`] or [`remove_store`] would remove files of another engine's store, even of a damaged one.
///
/// # Errors
/// `Io`.
pub fn holds_other_store(dir: impl AsRef<Path>) -> Result<bool> {
    let dir = dir.as_ref();
    if !dir.try_exists().map_err(io(dir, "find"))? {
        return Ok(false);
    }
    let names = Directory::list(dir)?;
    let has_logs_or_tables = [".log", ".ldb"].iter().any(|ending| !names.numbered("", ending).is_empty());
    let is_whole = names.is_known() && dir.join("CURRENT").exists();
    Ok(!names.has_own_current() && (is_whole || names.is_of_rocksdb() || has_logs_or_tables))
}

/// Replaces the store in `dir`, of either engine or none, by the one that `fill` makes. `fill` gets a directory that does not exist,
/// and must leave its files durable. Other files stay. After an error or a crash, call [`finish_replacement`].
///
/// # Errors
/// `Locked` if the store is open. `Io`. That of `fill`: the old store is unchanged then.
pub fn replace(dir: impl AsRef<Path>, fill: impl FnOnce(&Path) -> Result<()>) -> Result<()> {
    let dir = dir.as_ref();
    fs::create_dir_all(dir).map_err(io(dir, "create"))?;
    let _lock = lock(dir)?;
    exchange(dir, &mut || ())?;
    fill(&dir.join(NEW_STORE)).inspect_err(|_| _ = remove(&dir.join(NEW_STORE)))?;
    set_current(dir, REMOVE, &mut || ())?;
    exchange(dir, &mut || ())
}

/// Completes a [`take_over`] or a [`replace`] that was interrupted after its point of no return, or removes what an earlier
/// interruption has left. Does nothing in any other directory.
///
/// # Errors
/// `Locked` if one is running. `Io`.
pub fn finish_replacement(dir: impl AsRef<Path>) -> Result<()> {
    let dir = dir.as_ref();
    if !dir.join(NEW_STORE).is_dir() {
        return Ok(());
    }
    let _lock = lock(dir)?;
    exchange(dir, &mut || ())
}

/// Removes the store in `dir`, of either engine or none, and the directory too if it holds nothing else.
///
/// # Errors
/// `Locked` if the store is open. `Io`.
pub fn remove_store(dir: impl AsRef<Path>) -> Result<()> {
    let dir = dir.as_ref();
    if !dir.is_dir() {
        return Ok(());
    }
    let lock = lock(dir)?;
    // Without CURRENT, what a crash leaves cannot be opened as a smaller store.
    remove(&dir.join("CURRENT")).and_then(|()| sync(dir))?;
    store_files(dir)?
        .iter()
        .map(String::as_str)
        .chain([NEW_STORE])
        .try_for_each(|name| remove(&dir.join(name)))?;
    drop(lock);
    remove(&dir.join("LOCK"))?;
    // It fails if other files are there.
    let _ = fs::remove_dir(dir);
    Ok(())
}

/// Goes on from what CURRENT says. The caller holds the lock.
fn exchange(dir: &Path, step: &mut dyn FnMut()) -> Result<()> {
    let (new, old) = (dir.join(NEW_STORE), dir.join(OLD_STORE));
    let current = match fs::read(dir.join("CURRENT")) {
        Err(error) if error.kind() == ErrorKind::NotFound => Vec::new(),
        read => read.map_err(io(&dir.join("CURRENT"), "read"))?,
    };
    let rename = |name: &str, from: &Path, to: &Path| {
        fs::rename(from.join(name), to.join(name)).map_err(io(&from.join(name), "move"))
    };
    if current == KEEP || current == REMOVE {
        for name in store_files(dir)? {
            if current == KEEP { rename(&name, dir, &old) } else { remove(&dir.join(name)) }?;
            step();
        }
        if current == KEEP {
            sync(&old)?;
        }
        set_current(dir, MOVE_IN, step)?;
    }
    if [KEEP, REMOVE, MOVE_IN].contains(&&current[..]) {
        for name in store_files(&new)? {
            rename(&name, &new, dir)?;
            step();
        }
        sync(dir).and_then(|()| rename("CURRENT", &new, dir)).and_then(|()| sync(dir))?;
        step();
    }
    remove(&new)
}

/// Replaces CURRENT, once all earlier changes of the directory are durable.
fn set_current(dir: &Path, words: &[u8], step: &mut dyn FnMut()) -> Result<()> {
    let (next, current) = (dir.join(NEW_STORE).join("next step"), dir.join("CURRENT"));
    write(&next, words).and_then(|()| sync(dir))?;
    step();
    fs::rename(&next, &current).map_err(io(&current, "replace")).and_then(|()| sync(dir))?;
    step();
    Ok(())
}

/// The names in `dir` that either engine uses, apart from CURRENT and LOCK.
fn store_files(dir: &Path) -> Result<Vec<String>> {
    let is_theirs = |name: &str| {
        let is_numbered = |(prefix, suffix): (&str, &str)| {
            name.len() >= prefix.len() + 6 + suffix.len() && number_in(name, prefix, suffix).is_some()
        };
        let numbered = [
            ("", ".log"),
            ("", ".ldb"),
            ("", ".blob"),
            ("", ".dbtmp"),
            ("OPTIONS-", ""),
            ("OPTIONS-", ".dbtmp"),
            ("LOG.old.", ""),
        ];
        // The last two are those of `esker-rocksdb`.
        ["IDENTITY", "LOG", "LOG.old", "OPTIONS", "LOG-TIMES"].contains(&name)
            || numbered.into_iter().any(is_numbered)
    };
    let mut names = LocalEnv.read_dir(dir).map_err(io(dir, "list"))?;
    names.retain(|name| name != "CURRENT" && name != "LOCK" && (is_store_file(name) || is_theirs(name)));
    Ok(names)
}

fn lock(dir: &Path) -> Result<Box<dyn DirLock>> {
    crate::directory::lock(dir, LockMode::Exclusive)
}

fn write(path: &Path, bytes: &[u8]) -> Result<()> {
    let file = fs::File::create(path);
    file.and_then(|mut file| file.write_all(bytes).and_then(|()| file.sync_all())).map_err(io(path, "write"))
}

fn sync(dir: &Path) -> Result<()> {
    LocalEnv.sync_dir(dir).map_err(io(dir, "sync"))
}

fn remove(path: &Path) -> Result<()> {
    match if path.is_dir() { fs::remove_dir_all(path) } else { fs::remove_file(path) } {
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(()),
        removed => removed.map_err(io(path, "remove")),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{Engine, export};
    use esker::{Db, Error};

    fn copy(from: &Path, to: &Path) {
        fs::create_dir_all(to).unwrap();
        for name in LocalEnv.read_dir(from).unwrap().iter().filter(|name| *name != "LOCK") {
            let (from, to) = (from.join(name), to.join(name));
            if from.is_dir() { copy(&from, &to) } else { _ = fs::copy(from, to).unwrap() }
        }
    }

    fn pairs(db: &Db) -> Vec<(esker::Slice, esker::Slice)> {
        let of = |name: String| db.keyspace(&name).unwrap().range(..).map(Result::unwrap);
        db.keyspaces().into_iter().flat_map(of).collect()
    }

    #[test]
    fn a_take_over_that_stops_at_any_step_can_be_finished() {
        let (root, db) = (tempfile::tempdir().unwrap(), Db::in_memory().unwrap());
        let dir = root.path().join("store");
        db.put("a", "1").unwrap();
        db.create_keyspace("other", Default::default()).unwrap().put("b", "2").unwrap();
        export(&db, Engine::RocksDb, &dir).unwrap();
        fs::write(dir.join("notes.txt"), "the program's own").unwrap();

        let mut stops = Vec::new();
        let mut stop = || {
            stops.push(root.path().join(stops.len().to_string()));
            copy(&dir, stops.last().unwrap());
        };
        take_over_in_steps(&dir, &SourceOptions::default(), Db::builder(), &mut stop).unwrap();
        assert!(stops.len() >= 12, "{stops:?}");
        for dir in stops.iter().chain([&dir]) {
            if let Err(error) = Db::open(dir) {
                assert!(matches!(error, Error::NotEmpty { .. }), "{error}");
                assert!(esker::tools::repair(dir, Default::default()).is_err());
            }
            finish_replacement(dir).unwrap();
            if Source::recognizes(dir) {
                take_over(dir, &SourceOptions::default(), Db::builder()).unwrap();
            }
            assert_eq!(pairs(&Db::open(dir).unwrap()), pairs(&db));
            let old = Source::open(dir.join(OLD_STORE)).unwrap();
            assert_eq!(pairs(&old.db(Db::builder()).unwrap()), pairs(&db));
            assert!(dir.join("notes.txt").exists() && !dir.join(NEW_STORE).exists());
        }
    }
}
