//! [`OldBackup`]: a backup that RocksDB has made.
//!
//! The text file `meta/ID` has its time and a line for each file, such as `private/1/CURRENT crc32 123`.
//! Backups share their tables, whose names have an addition after an underscore.

use super::info::BackupInfo;
use esker::env::{Env, LocalEnv};
use esker::{Error, Result};
use esker_table::codec::checksum::crc32c_append;
use std::collections::HashSet;
use std::fs::{self, File};
use std::io::{self, Read};
use std::path::{Component, Path, PathBuf};
use std::sync::Arc;

pub(super) struct OldBackup {
    id: u32,
    seconds: u64,
    files: Vec<ListedFile>,
}

/// A line of `meta/ID`. Older versions record less.
struct ListedFile {
    path: PathBuf,
    checksum: Option<u32>,
    len: Option<u64>,
}

pub(super) fn io(path: &Path, action: &'static str) -> impl Fn(io::Error) -> Error {
    move |source| Error::Io { path: path.to_owned(), action, source: Arc::new(source) }
}

fn damaged(path: &Path, what: &str) -> Error {
    Error::Corruption { path: path.to_owned(), offset: 0, what: format!("{what}; use another backup") }
}

/// A missing directory has no names. Any other failure must not read as "no backups".
pub(super) fn names_in(dir: &Path) -> Result<Vec<String>> {
    match LocalEnv.read_dir(dir) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(Vec::new()),
        names => names.map_err(io(dir, "list")),
    }
}

impl OldBackup {
    /// The ids in a directory of backups, ascending.
    pub(super) fn ids(dir: &Path) -> Result<Vec<u32>> {
        let mut ids =
            Vec::from_iter(names_in(&dir.join("meta"))?.iter().filter_map(|name| name.parse::<u32>().ok()));
        ids.sort_unstable();
        Ok(ids)
    }

    pub(super) fn read(dir: &Path, id: u32) -> Result<OldBackup> {
        let path = dir.join("meta").join(id.to_string());
        let bytes = fs::read(&path).map_err(io(&path, "read"))?;
        let text = String::from_utf8(bytes).map_err(|_| damaged(&path, "it is no text"))?;
        let parse = || {
            // The lines that are numbers give the time, the sequence number and the count of files.
            let mut lines = text.lines();
            let numbers = Vec::from_iter(lines.by_ref().filter_map(|line| line.parse::<u64>().ok()).take(3));
            let file = |_| {
                let words = Vec::from_iter(lines.next()?.split(' '));
                let name = Path::new(words[0]);
                let is_inside = name.components().all(|part| matches!(part, Component::Normal(_)));
                let field = |name| words.windows(2).find(|pair| pair[0] == name).map(|pair| pair[1]);
                is_inside.then(|| ListedFile {
                    path: dir.join(name),
                    checksum: field("crc32").and_then(|text| text.parse().ok()),
                    len: field("size").and_then(|text| text.parse().ok()),
                })
            };
            Some(OldBackup {
                id,
                seconds: *numbers.first()?,
                files: (0..*numbers.get(2)?).map(file).collect::<Option<_>>()?,
            })
        };
        parse().ok_or_else(|| damaged(&path, "it is no whole list of a backup's files"))
    }

    /// `None` if a file is missing or has the wrong length.
    pub(super) fn info(&self) -> Option<BackupInfo> {
        let len_of = |file: &ListedFile| {
            let len = file.path.metadata().ok()?.len();
            file.len.is_none_or(|listed| listed == len).then_some(len)
        };
        let bytes = self.files.iter().map(len_of).sum::<Option<u64>>()?;
        Some(BackupInfo { id: self.id, seconds: self.seconds, bytes, files: self.files.len() as u32 })
    }

    /// Reads and checks all files, and copies them durably into `to`, if that is given.
    pub(super) fn copy(&self, to: Option<&Path>) -> Result<()> {
        to.map_or(Ok(()), |to| fs::create_dir(to).map_err(io(to, "create")))?;
        let mut buffer = vec![0; 1 << 20];
        for ListedFile { path, checksum, .. } in &self.files {
            let name = path.file_name().unwrap_or_default().to_string_lossy();
            let name = name
                .split_once('_')
                .zip(name.rsplit_once('.'))
                .map_or(name.to_string(), |((number, _), (_, ending))| format!("{number}.{ending}"));
            let target = to.map(|to| to.join(name));
            let failed = io(target.as_deref().unwrap_or(path), "write");
            let copy = target.as_ref().map(|target| LocalEnv.create(target)).transpose().map_err(&failed)?;
            let (mut file, mut sum) = (File::open(path).map_err(io(path, "open"))?, 0);
            while let len @ 1.. = file.read(&mut buffer).map_err(io(path, "read"))? {
                sum = crc32c_append(sum, &buffer[..len]);
                copy.iter().try_for_each(|copy| copy.append(&buffer[..len])).map_err(&failed)?;
            }
            if checksum.is_some_and(|checksum| checksum != sum) {
                return Err(damaged(path, "its checksum is wrong"));
            }
            copy.iter().try_for_each(|copy| copy.sync()).map_err(&failed)?;
        }
        to.map_or(Ok(()), |to| LocalEnv.sync_dir(to).map_err(io(to, "sync")))
    }

    /// Removes a backup, and the files that no other one needs. One with a damaged list cannot be restored,
    /// and needs none.
    pub(super) fn remove(dir: &Path, id: u32) -> Result<()> {
        let others = OldBackup::ids(dir)?
            .into_iter()
            .filter(|other| *other != id)
            .map(|other| OldBackup::read(dir, other))
            .filter(|other| !matches!(other, Err(Error::Corruption { .. })));
        let others = others.collect::<Result<Vec<_>>>()?;
        let needed: HashSet<_> =
            others.iter().flat_map(|other| &other.files).map(|file| &file.path).collect();
        let (files, meta) =
            (OldBackup::read(dir, id).map(|own| own.files).unwrap_or_default(), dir.join("meta"));
        fs::remove_file(meta.join(id.to_string()))
            .and_then(|()| LocalEnv.sync_dir(&meta))
            .map_err(io(&meta, "remove a file of"))?;
        // The backup is gone now. What stays of it only takes space.
        files
            .iter()
            .filter(|file| !needed.contains(&file.path))
            .for_each(|file| _ = fs::remove_file(&file.path));
        let _ = fs::remove_dir(dir.join("private").join(id.to_string()));
        Ok(())
    }
}
