//! [`Catalog`]: the list of the files of a [`Generation`].

use super::pool::Stored;
use crate::error::{Error, Result};
use crate::fs::Env;
use crate::fs::filename::CURRENT;
use crate::record::text::{TextFormat, numbers};
use std::io;
use std::path::{Path, PathBuf};

/// The subdirectory that holds the catalogs.
pub(super) const GENERATIONS: &str = "generations";

const FORMAT: TextFormat = TextFormat {
    name: "esker-backup",
    version: 1,
    advice: "this generation cannot be restored: remove it, and use another",
};

/// A complete backup of a store at one moment.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Generation {
    /// The generation's number: one more than the highest number in the directory when the backup began. Numbers start at 1.
    pub number: u64,
    /// When the backup began, in milliseconds since 1970.
    pub created_millis: u64,
    /// The sequence number of the last write in it.
    pub seqno: u64,
    /// The absolute path of the store. Control characters and bytes that are not UTF-8 are replaced.
    pub store: PathBuf,
    /// The number of its files.
    pub files: u64,
    /// Their size in bytes, including the files that it shares with other generations.
    pub bytes: u64,
}

/// A generation and its files.
#[derive(Debug)]
pub(super) struct Catalog {
    pub(super) generation: Generation,
    pub(super) files: Vec<Stored>,
}

fn file_name(number: u64) -> String {
    format!("{number:06}")
}

/// The path of a catalog.
pub(super) fn path(root: &Path, number: u64) -> PathBuf {
    root.join(GENERATIONS).join(file_name(number))
}

/// The numbers of the generations, ascending.
pub(super) fn list(env: &dyn Env, root: &Path) -> Result<Vec<u64>> {
    let dir = root.join(GENERATIONS);
    let names = match env.read_dir(&dir) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Vec::new(),
        listed => listed.map_err(|error| Error::io(&dir, "list", error))?,
    };
    let number = |name: &String| name.parse().ok().filter(|&number| file_name(number) == *name);
    let mut numbers: Vec<u64> = names.iter().filter_map(number).collect();
    numbers.sort_unstable();
    Ok(numbers)
}

/// Makes the creations and removals of catalogs durable.
pub(super) fn sync(env: &dyn Env, root: &Path) -> Result<()> {
    let dir = root.join(GENERATIONS);
    env.sync_dir(&dir).map_err(|error| Error::io(&dir, "sync", error))
}

impl Catalog {
    pub(super) fn new([number, created_millis, seqno]: [u64; 3], store: &str, files: Vec<Stored>) -> Catalog {
        let store = store.replace(char::is_control, "\u{fffd}").into();
        let bytes = files.iter().fold(0u64, |sum, file| sum.saturating_add(file.len));
        let generation =
            Generation { number, created_millis, seqno, store, files: files.len() as u64, bytes };
        Catalog { generation, files }
    }

    /// Reads a catalog. `None` if there is no such generation.
    pub(super) fn read(env: &dyn Env, root: &Path, number: u64) -> Result<Option<Catalog>> {
        let (path, mut head, mut files) = (path(root, number), None, Vec::new());
        let exists = FORMAT.read(env, &path, |word, rest| {
            match word {
                "generation" => {
                    head = Some(numbers(rest).map(|(numbers, store)| (numbers, store.to_owned()))?)
                }
                "file" => {
                    let ([len], rest) = numbers(rest)?;
                    let (digest, name) = rest.split_once(' ')?;
                    files.push(Stored::new(name, len, digest)?);
                }
                _ => return None,
            }
            Some(())
        })?;
        match head {
            _ if !exists => Ok(None),
            Some(([written, time, seqno], store))
                if written == number && files.iter().any(|file| file.name == CURRENT) =>
            {
                Ok(Some(Catalog::new([number, time, seqno], &store, files)))
            }
            _ => Err(FORMAT.damaged(&path, 0, "it is not the catalog of this generation")),
        }
    }

    /// Writes the catalog, which completes the generation.
    pub(super) fn write(&self, env: &dyn Env, root: &Path) -> Result<()> {
        let Generation { number, created_millis, seqno, store, .. } = &self.generation;
        let head = format!("generation {number} {created_millis} {seqno} {}", store.display());
        let files =
            self.files.iter().map(|Stored { name, len, digest }| format!("file {len} {digest} {name}"));
        FORMAT.write(env, &root.join(GENERATIONS), &file_name(*number), [head].into_iter().chain(files))
    }
}
