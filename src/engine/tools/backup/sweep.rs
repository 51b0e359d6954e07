//! Deletes catalogs, and then the files and chunks that no other one needs.
//!
//! A directory is locked meanwhile. In a bucket, [notices](super::notice) keep removals and backups apart.

use super::archive::{self, Chunk};
use super::catalog::{self, Catalog, GENERATIONS};
use super::generations::Backups;
use super::listing::end_mark;
use super::notice::{Notice, lapsed};
use super::pool::{FILES, Stored};
use super::reach::Reach;
use crate::error::Result;
use crate::fs::remove_if_there;
use crate::sorted::FlatMap;
use crate::sync::std_lock;
use std::collections::BTreeSet;
use std::sync::Mutex;

/// Held by a continuous backup while it makes a generation. Its pruning looks for backups only in between,
/// and so need not give way to them.
pub(super) type Turn<'a> = Option<&'a Mutex<()>>;

impl Backups {
    /// `archives` are those of the generations. The caller must hold the exclusive lock of a directory.
    pub(super) fn delete(&self, numbers: &[u64], archives: &BTreeSet<u128>, turn: Turn<'_>) -> Result<()> {
        // A killed backup may have left a catalog whose directory entry is not durable. Sync the directory
        // before removing older catalogs.
        self.storage.sync(GENERATIONS)?;
        let names = Vec::from_iter(numbers.iter().map(|&number| catalog::full_name(number)));
        let notice = Notice::of_removal(&self.storage, &names)?;
        self.remove_files(&names, notice.as_ref())?;
        self.storage.sync(GENERATIONS)?;
        // A sweep would give way too, but its notice could fail that backup.
        if meets_backup(notice.as_ref(), turn)? {
            return Ok(());
        }
        drop(notice);
        self.sweep(None, archives, turn)
    }

    /// Removes the files that neither a generation nor `unfinished` needs. Of the archives with generations,
    /// it looks only at `shortened`. The caller must hold the exclusive lock of a directory, and must have
    /// synced its catalogs.
    pub(super) fn sweep(
        &self,
        unfinished: Option<&Catalog>,
        shortened: &BTreeSet<u128>,
        turn: Turn<'_>,
    ) -> Result<()> {
        let (mut files, archives) = (self.pool().list()?, archive::list(&self.storage)?);
        // The reach of an archive outlasts a folder that somebody has deleted.
        let with_reach = BTreeSet::from_iter(archives.iter().chain(shortened).copied());
        let mut needs = self.needs()?;
        needs.files.extend(unfinished.into_iter().flat_map(Catalog::pieces).cloned());
        files.retain(|file, _| !needs.files.contains(file));
        let mut chunks = Vec::new();
        for archive in &archives {
            if shortened.contains(archive) || !needs.archives.contains_key(archive) {
                chunks.extend(Chunk::list(&self.storage, *archive)?);
            }
        }
        let unused = |needs: &Needs| {
            let files = files.keys().filter(|file| !needs.files.contains(file)).map(Stored::full_name);
            let chunks = chunks.iter().filter(|chunk| !needs.has(chunk)).map(Chunk::full_name);
            let is_marked = self.storage.bucket().is_some();
            let ended = archives.iter().filter(|id| is_marked && !needs.archives.contains_key(id));
            let reaches = with_reach.iter().filter(|id| !needs.archives.contains_key(id));
            let reaches = reaches.map(|id| Reach::full_name(*id));
            Vec::from_iter(
                files.chain(reaches).chain(chunks).chain(ended.map(|id| end_mark(&archive::folder(*id)))),
            )
        };
        let mut names = unused(&needs);
        if self.storage.bucket().is_none() {
            self.remove_files(&names, None)?;
            return self.remove_folders(
                archives.into_iter().filter(|archive| !needs.archives.contains_key(archive)),
            );
        }
        if names.is_empty() {
            return Ok(());
        }
        let notice = Notice::of_removal(&self.storage, &names)?;
        if meets_backup(notice.as_ref(), turn)? {
            return Ok(());
        }
        // A backup may have ended since the catalogs were read.
        let still_unused = BTreeSet::from_iter(unused(&self.needs()?));
        names.retain(|name| still_unused.contains(name));
        self.remove_files(&names, notice.as_ref())
    }

    pub(super) fn needs(&self) -> Result<Needs> {
        let mut needs = Needs::default();
        self.for_each_catalog(|catalog| {
            needs.files.extend(catalog.pieces().cloned());
            if let Some(archive) = catalog.archive {
                let after = needs.archives.entry(archive).or_insert(u64::MAX);
                *after = catalog.generation.seqno.min(*after);
            }
        })?;
        Ok(needs)
    }

    /// A bucket needs a `notice` that lists the `names`.
    fn remove_files(&self, names: &[String], notice: Option<&Notice>) -> Result<()> {
        let storage = &self.storage;
        let remove = |name: &String| match notice {
            // A backup that has ended the notice may rely on the file again.
            Some(notice) if name.starts_with(FILES) && !notice.stands()? => {
                Err(storage.failed(name, "remove")(lapsed()))
            }
            Some(notice) => notice.send(|bucket| bucket.delete(name)).map_err(storage.failed(name, "remove")),
            None => remove_if_there(&*storage.env, &storage.path(name)).map(drop),
        };
        storage.for_each(names, remove).map(drop)
    }

    fn remove_folders(&self, archives: impl Iterator<Item = u128>) -> Result<()> {
        let storage = &self.storage;
        let remove = |name: String| {
            storage.env.remove_dir_all(&storage.path(&name)).map_err(storage.failed(&name, "remove"))
        };
        archives.map(archive::folder).try_for_each(remove)
    }
}

fn meets_backup(notice: Option<&Notice>, turn: Turn<'_>) -> Result<bool> {
    let _turn = turn.map(std_lock);
    notice.map_or(Ok(false), |notice| Ok(notice.others()?.has_backup))
}

/// What the generations need.
#[derive(Default)]
pub(super) struct Needs {
    pub(super) files: BTreeSet<Stored>,
    /// For each archive, the last write of its oldest generation.
    archives: FlatMap<u128, u64>,
}

impl Needs {
    fn has(&self, chunk: &Chunk) -> bool {
        self.archives.get(&chunk.archive).is_some_and(|&after| chunk.last > after)
    }
}
