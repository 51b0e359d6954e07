//! Puts a new store of Esker into a directory that holds a store of either engine, and perhaps other files.
//!
//! The new store is built in the folder [`NEW_STORE`]. Then CURRENT says how far the exchange is. Both
//! engines refuse those words, and [`finish_replacement`] continues from them. So after a crash, the
//! directory opens as the old store or as the new one.
//!
//! | CURRENT | what comes next |
//! |---|---|
//! | the old store's | nothing has changed, and the new store is built again |
//! | [`KEEP`], [`REMOVE`] | the old files move to the folder [`OLD_STORE`], or are removed |
//! | [`MOVE_IN`] | the new files move in, CURRENT last |

use crate::directory::{Directory, PROGRAM_OPTIONS, number_in};
use crate::disk::{Disk, parent};
use crate::logs;
use crate::staging::Staging;
use crate::{Engine, ImportReport, Mode, Source, SourceOptions};
use esker::env::{Env, LockMode};
use esker::layers::{NEW_STORE, store_files_among};
use esker::{Builder, Result};
use std::path::{Path, PathBuf};
use std::sync::Arc;

/// The folder in which [`take_over`] leaves the old store.
pub const OLD_STORE: &str = "before-esker";

/// The folder beside its logs in which RocksDB keeps older ones for `get_updates_since`.
pub(crate) const ARCHIVE: &str = "archive";

/// The file in [`OLD_STORE`] that records an accepted loss. Each line has the number of a log, and how many
/// of its records were applied.
pub(crate) const CUT_LOGS: &str = "CUT-LOGS";

const KEEP: &[u8] = b"Esker is moving the old files away; open the store with the same program again\n";
const REMOVE: &[u8] = b"Esker is removing the old files; open the store with the same program again\n";
const MOVE_IN: &[u8] = b"Esker is moving the new files in; open the store with the same program again\n";

/// Makes a directory of LevelDB or RocksDB a store of Esker, by [attaching](Mode::Attach) its tables. The old
/// store moves whole into the folder [`OLD_STORE`]. An earlier one there gets a number. Other files stay.
/// After an error or a crash, call [`finish_replacement`], and then this again if the directory is still the
/// other engine's.
///
/// # Errors
/// Those of [`Source::open`] and [`Source::import`].
pub fn take_over(dir: impl AsRef<Path>, options: &SourceOptions, builder: Builder) -> Result<ImportReport> {
    let (disk, dir) = (&options.disk, dir.as_ref());
    let (source, new) = (Source::of_directory(dir, options, LockMode::Exclusive)?, dir.join(NEW_STORE));
    disk.remove(&new)?;
    let report = source.import_by(Staging::begin(disk, &new, [])?, Mode::Attach, builder, &mut |_, _| ())?;
    if source.engine() == Engine::RocksDb {
        let identity = disk.read_if_there(&dir.join("IDENTITY"))?;
        let rest =
            format!("\ntaken_over\nlast_of_rocksdb={}\n{}", source.last_seqno, source.program_options());
        disk.write(
            &new.join(PROGRAM_OPTIONS),
            &[b"identity=", identity.trim_ascii(), rest.as_bytes()].concat(),
        )?;
    }
    begin_old_store(dir, options, &source)?;
    set_current(disk, dir, KEEP)?;
    exchange(disk, dir)?;
    remove_old_logs(dir, options)?;
    Ok(report)
}

/// Makes the folder [`OLD_STORE`], with copies of the files that cannot be moved there, and with
/// [`CUT_LOGS`].
fn begin_old_store(dir: &Path, options: &SourceOptions, source: &Source) -> Result<()> {
    let (disk, old) = (&options.disk, dir.join(OLD_STORE));
    // Without a MANIFEST, the folder has only the copies of an attempt that was interrupted.
    if disk.exists(&old)? && !Directory::list(disk, &old)?.numbered("MANIFEST-", "").is_empty() {
        let taken = disk.list(dir)?;
        let free = (1..).map(|number| format!("{OLD_STORE}-{number}")).find(|name| !taken.contains(name));
        disk.rename(&old, &dir.join(free.unwrap_or_default()))?;
    }
    disk.create_dir(&old)?;
    for path in logs_apart(dir, options)?.into_iter().chain([dir.join("CURRENT")]) {
        disk.write(&old.join(path.file_name().unwrap_or_default()), &disk.read(&path)?)?;
    }
    let cuts = String::from_iter(source.cut_logs.iter().map(|(log, records)| format!("{log} {records}\n")));
    if cuts.is_empty() {
        // An interrupted attempt may have left one.
        disk.remove(&old.join(CUT_LOGS))?;
    } else {
        disk.write(&old.join(CUT_LOGS), cuts.as_bytes())?;
    }
    disk.sync_dir(&old)
}

/// RocksDB's logs, if they are in another directory than the store.
fn logs_apart(dir: &Path, options: &SourceOptions) -> Result<Vec<PathBuf>> {
    let disk = &options.disk;
    match logs::apart(disk, dir, options.log_dir.as_deref())? {
        Some(logs) if disk.is_dir(logs)? => {
            Ok(Directory::list(disk, logs)?.numbered("", ".log").into_iter().map(|(_, path)| path).collect())
        }
        _ => Ok(Vec::new()),
    }
}

/// Removes the logs in the [directory of logs](SourceOptions::log_dir) that a [`take_over`] has copied to the
/// old store. RocksDB would replay them over an export. A take-over does this last, so call it after one that
/// was interrupted.
///
/// # Errors
/// `Io`.
pub fn remove_old_logs(dir: impl AsRef<Path>, options: &SourceOptions) -> Result<()> {
    let (disk, dir) = (&options.disk, dir.as_ref());
    let logs = logs_apart(dir, options)?;
    // After an early interruption, the copies exist, but the store is still RocksDB's and needs its logs.
    if logs.is_empty() || !disk.is_dir(dir)? || !Directory::list(disk, dir)?.has_own_current()? {
        return Ok(());
    }
    for log in logs {
        let copy = dir.join(OLD_STORE).join(log.file_name().unwrap_or_default());
        if disk.exists(&copy)? && disk.read(&copy)? == disk.read(&log)? {
            disk.remove(&log)?;
            disk.sync_dir(parent(&log))?;
        }
    }
    Ok(())
}

/// Whether [`replace`] or [`remove_store`] would remove files of another engine's store, even of a damaged
/// one.
///
/// # Errors
/// `Io`.
pub fn holds_other_store(dir: impl AsRef<Path>) -> Result<bool> {
    let dir = dir.as_ref();
    if !Disk::LOCAL.exists(dir)? {
        return Ok(false);
    }
    let names = Directory::list(&Disk::LOCAL, dir)?;
    let has_logs_or_tables = [".log", ".ldb"].iter().any(|ending| !names.numbered("", ending).is_empty());
    let is_whole = names.is_known() && Disk::LOCAL.exists(&dir.join("CURRENT"))?;
    Ok(!names.has_own_current()? && (is_whole || names.is_of_rocksdb() || has_logs_or_tables))
}

/// Replaces the store in `dir`, of either engine or none, by the one that `fill` makes. `fill` gets a
/// directory that does not exist, and must leave its files durable. Other files stay. After an error or a
/// crash, call [`finish_replacement`].
///
/// # Errors
/// `Locked` if the store is open. `Io`. That of `fill`: the old store is unchanged then.
pub fn replace(dir: impl AsRef<Path>, fill: impl FnOnce(&Path) -> Result<()>) -> Result<()> {
    replace_on(&Disk::LOCAL, dir.as_ref(), fill)
}

pub(crate) fn replace_on(disk: &Disk, dir: &Path, fill: impl FnOnce(&Path) -> Result<()>) -> Result<()> {
    disk.create_dir(dir)?;
    let _lock = disk.lock(dir, LockMode::Exclusive)?;
    exchange(disk, dir)?;
    fill(&dir.join(NEW_STORE)).inspect_err(|_| _ = disk.remove(&dir.join(NEW_STORE)))?;
    set_current(disk, dir, REMOVE)?;
    exchange(disk, dir)
}

/// Completes a [`take_over`] or a [`replace`] that was interrupted after its point of no return, or removes
/// what an earlier interruption has left. Does nothing in any other directory.
///
/// # Errors
/// `Locked` if one is running. `Io`.
pub fn finish_replacement(dir: impl AsRef<Path>) -> Result<()> {
    finish_replacement_in(Disk::LOCAL.env(), dir)
}

/// Like [`finish_replacement`], in the given [environment](SourceOptions::env).
///
/// # Errors
/// Those of [`finish_replacement`].
pub fn finish_replacement_in(env: Arc<dyn Env>, dir: impl AsRef<Path>) -> Result<()> {
    let (disk, dir) = (Disk::of(env), dir.as_ref());
    if !disk.is_dir(&dir.join(NEW_STORE))? {
        return Ok(());
    }
    let _lock = disk.lock(dir, LockMode::Exclusive)?;
    exchange(&disk, dir)
}

/// Removes the store in `dir`, of either engine or none, and the directory too if it holds nothing else.
///
/// # Errors
/// `Locked` if the store is open. `Io`.
pub fn remove_store(dir: impl AsRef<Path>) -> Result<()> {
    let (disk, dir) = (Disk::LOCAL, dir.as_ref());
    if !disk.is_dir(dir)? {
        return Ok(());
    }
    let lock = disk.lock(dir, LockMode::Exclusive)?;
    // Without CURRENT, what a crash leaves cannot be opened as a smaller store.
    disk.remove(&dir.join("CURRENT"))?;
    disk.sync_dir(dir)?;
    for name in store_files(&disk, dir)?.iter().map(String::as_str).chain([NEW_STORE]) {
        disk.remove(&dir.join(name))?;
    }
    drop(lock);
    disk.remove(&dir.join("LOCK"))?;
    // It fails if other files are there.
    let _ = disk.env().remove_dir(dir);
    Ok(())
}

/// Goes on from what CURRENT says. The caller holds the lock.
fn exchange(disk: &Disk, dir: &Path) -> Result<()> {
    let (new, old) = (dir.join(NEW_STORE), dir.join(OLD_STORE));
    // A process may have been killed before its CURRENT was durable.
    disk.sync_dir(dir)?;
    let current = &disk.read_if_there(&dir.join("CURRENT"))?[..];
    let rename = |name: &str, from: &Path, to: &Path| disk.rename(&from.join(name), &to.join(name));
    if current == KEEP {
        store_files(disk, dir)?.iter().try_for_each(|name| rename(name, dir, &old))?;
        if has_only_logs(disk, &dir.join(ARCHIVE))? && !disk.exists(&old.join(ARCHIVE))? {
            rename(ARCHIVE, dir, &old)?;
        }
        disk.sync_dir(&old)?;
        set_current(disk, dir, MOVE_IN)?;
    } else if current == REMOVE {
        store_files(disk, dir)?.iter().try_for_each(|name| disk.remove(&dir.join(name)))?;
        set_current(disk, dir, MOVE_IN)?;
    }
    if [KEEP, REMOVE, MOVE_IN].contains(&current) {
        store_files(disk, &new)?.iter().try_for_each(|name| rename(name, &new, dir))?;
        disk.sync_dir(dir)?;
        rename("CURRENT", &new, dir)?;
        disk.sync_dir(dir)?;
    }
    disk.remove(&new)
}

/// Replaces CURRENT, once all earlier changes of the directory and of the new store are durable.
fn set_current(disk: &Disk, dir: &Path, words: &[u8]) -> Result<()> {
    let next = dir.join(NEW_STORE).join("next step");
    disk.write(&next, words)?;
    disk.sync_dir(parent(&next))?;
    disk.sync_dir(dir)?;
    disk.rename(&next, &dir.join("CURRENT"))?;
    disk.sync_dir(dir)
}

/// Tells RocksDB's [`ARCHIVE`] from a folder of the program that has the same name.
fn has_only_logs(disk: &Disk, folder: &Path) -> Result<bool> {
    Ok(disk.is_dir(folder)? && disk.list(folder)?.iter().all(|name| number_in(name, "", ".log").is_some()))
}

/// The names in `dir` that either engine uses, apart from CURRENT and LOCK.
fn store_files(disk: &Disk, dir: &Path) -> Result<Vec<String>> {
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
        ["IDENTITY", "LOG", "LOG.old", PROGRAM_OPTIONS, "LOG-TIMES"].contains(&name)
            || numbered.into_iter().any(is_numbered)
    };
    let mut names = disk.list(dir)?;
    let own = store_files_among(&*disk.env(), dir, &names)?;
    names.retain(|name| name != "CURRENT" && name != "LOCK" && (own.contains(name) || is_theirs(name)));
    Ok(names)
}
