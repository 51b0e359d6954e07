//! [`Backups`]: RocksDB's backup engine. New backups are the engine's generations, in a folder of their own.
//! Those that [RocksDB made](of_rocksdb) in the same directory keep their ids, and can still be restored and
//! purged.

mod info;
mod of_rocksdb;

pub use info::BackupInfo;

use crate::options::Options;
use crate::status::{Code, Result, Status};
use crate::store::{Store, replace_file};
use esker::tools;
use of_rocksdb::{OldBackup, io, names_in};
use std::fs;
use std::path::{Path, PathBuf};

/// The start of the folder's name. The rest is RocksDB's last id, after which the ids of the generations go
/// on.
const FOLDER: &str = "esker-after-";

/// A directory of backups.
#[derive(Debug)]
pub struct Backups {
    dir: PathBuf,
    /// A generation's id is its number plus this.
    base: u32,
}

impl Backups {
    /// Opens a directory of backups, and creates it if it is missing.
    pub fn open(dir: &Path) -> Result<Backups> {
        fs::create_dir_all(dir).map_err(Status::io(dir, "create"))?;
        let base = names_in(dir)?.iter().find_map(|name| name.strip_prefix(FOLDER)?.parse().ok());
        let last_old = OldBackup::ids(dir)?.pop().unwrap_or(0);
        if base.is_some_and(|base| base < last_old) {
            return Err(Code::InvalidArgument.with(format!(
                "RocksDB has added backups to {} after Esker, so their ids clash; move the folder `{FOLDER}…` to a new directory",
                dir.display()
            )));
        }
        Ok(Backups { dir: dir.to_owned(), base: base.unwrap_or(last_old) })
    }

    fn folder(&self) -> PathBuf {
        self.dir.join(format!("{FOLDER}{}", self.base))
    }

    /// Release 0.1.4 kept the file `OPTIONS` here, outside of its generation.
    fn options_of(&self, id: u32) -> PathBuf {
        self.dir.join(format!("esker-options-{id}"))
    }

    fn generations(&self) -> Result<tools::Backups> {
        Ok(tools::Backups::open(self.folder())?)
    }

    fn ids(&self) -> Result<Vec<u32>> {
        let is_used = !names_in(&self.folder())?.is_empty();
        let numbers = if is_used { self.generations()?.numbers()? } else { Vec::new() };
        Ok(OldBackup::ids(&self.dir)?
            .into_iter()
            .chain(numbers.into_iter().map(|number| self.base + number as u32))
            .collect())
    }

    /// The number of the generation with this id. `None` for a backup of RocksDB.
    fn number(&self, id: u32) -> Result<Option<u64>> {
        if !self.ids()?.contains(&id) {
            return Err(Code::NotFound.with(format!("{} has no backup {id}", self.dir.display())));
        }
        Ok((id > self.base).then(|| (id - self.base).into()))
    }

    /// Adds a backup. It has all writes, also those without a log. With `flush`, they are all in tables.
    pub fn add(&self, store: &Store, flush: bool) -> Result<()> {
        self.add_numbered(store, flush).map(drop)
    }

    /// Like [`add`](Backups::add), and returns the id of the backup.
    pub fn add_numbered(&self, store: &Store, flush: bool) -> Result<u32> {
        if flush && store.stats().read_only.is_none() {
            store.db().flush()?;
        }
        Ok(self.base + store.db().backup(self.folder())?.generation.number as u32)
    }

    /// The backups whose files all exist and have their lengths, oldest first.
    pub fn list(&self) -> Vec<BackupInfo> {
        let old_ids = OldBackup::ids(&self.dir).unwrap_or_default();
        let old = old_ids.into_iter().filter_map(|id| OldBackup::read(&self.dir, id).ok()?.info());
        old.chain(self.list_generations().unwrap_or_default()).collect()
    }

    fn list_generations(&self) -> Result<Vec<BackupInfo>> {
        let generations = self.generations()?;
        let info = |number: u64| {
            let one = generations.generation(number).ok()?;
            Some(BackupInfo {
                id: self.base + number as u32,
                seconds: one.created_millis / 1000,
                bytes: one.bytes,
                files: one.files as u32,
            })
        };
        Ok(generations.complete()?.into_iter().filter_map(info).collect())
    }

    /// Reads all files of a backup, and compares their checksums.
    pub fn verify(&self, id: u32) -> Result<()> {
        let Some(number) = self.number(id)? else { return Ok(OldBackup::read(&self.dir, id)?.copy(None)?) };
        self.generations()?
            .verify(Some(number))?
            .problems
            .into_iter()
            .next()
            .map_or(Ok(()), |problem| Err(problem.into()))
    }

    /// Removes the backups that are older than the newest `count` of the [list](Backups::list).
    pub fn purge(&self, count: usize) -> Result<()> {
        let listed = Vec::from_iter(self.list().iter().map(|info| info.id));
        let first_kept = match count.checked_sub(1) {
            Some(newer) => listed.iter().nth_back(newer).copied().unwrap_or(0),
            None => u32::MAX,
        };
        let mut going = Vec::from_iter(self.ids()?.into_iter().filter(|&id| id < first_kept));
        // Damaged ones go first, because nobody can tell which shared files they need.
        going.sort_by_key(|&id| listed.contains(&id));
        for id in going {
            match self.number(id)? {
                Some(number) => self.generations()?.remove(number)?,
                None => OldBackup::remove(&self.dir, id)?,
            }
            let _ = fs::remove_file(self.options_of(id));
        }
        Ok(())
    }

    /// Restores a backup, or the newest one, in `to`. A store that is there is replaced once the backup has
    /// been read whole. A backup of RocksDB becomes a store of RocksDB, which the next opening can take over.
    pub fn restore(&self, id: Option<u32>, to: &Path, log_dir: &Path) -> Result<()> {
        let none = || Code::NotFound.with(format!("{} has no backup", self.dir.display()));
        let id = id.or(self.ids()?.pop()).ok_or_else(none)?;
        let is_apart = log_dir.canonicalize().ok() != to.canonicalize().ok();
        if is_apart
            && names_in(log_dir)?
                .iter()
                .any(|name| name.strip_suffix(".log").is_some_and(|number| number.parse::<u64>().is_ok()))
        {
            return Err(Code::InvalidArgument.with(format!(
                "{} has logs of RocksDB, which are not the backup's; move them away",
                log_dir.display()
            )));
        }
        esker_migrate::finish_replacement(to)?;
        if esker_migrate::holds_other_store(to)? {
            Options::default().check_take_over(to, "replace it")?;
        }
        match self.number(id)? {
            Some(number) => {
                let generations = self.generations()?;
                Ok(esker_migrate::replace(to, |new| {
                    generations.restore(Some(number), new)?;
                    copy_options(&self.options_of(id), &new.join("OPTIONS"))
                })?)
            }
            None => Ok(esker_migrate::replace(to, |new| OldBackup::read(&self.dir, id)?.copy(Some(new)))?),
        }
    }
}

/// Only backups of 0.1.4 have such a file.
fn copy_options(from: &Path, to: &Path) -> esker::Result<()> {
    match fs::read(from) {
        Ok(text) => replace_file(to, &String::from_utf8_lossy(&text)).map_err(io(to, "write")),
        Err(error) if error.kind() == std::io::ErrorKind::NotFound => Ok(()),
        Err(error) => Err(io(from, "read")(error)),
    }
}
