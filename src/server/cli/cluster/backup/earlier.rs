//! [`Earlier`]: the one backup that release 0.1.1 kept in a directory. It can be restored where it lies. The
//! next backup into that directory makes it a generation.
//!
//! ```text
//!   BACKUP                           the line `esker-backup 1 CHECKSUM`, and then JSON that names the complete backup's files
//!   BACKUP.lock                      empty; locked while the directory is in use
//!   generation-7/5d95a89a68ab9a15/   the checkpoint of a node: a store
//!   generation-8/                    a backup that was interrupted
//! ```

use super::description::Description;
use crate::backup::protocol::checksum;
use crate::cli::failure::Failure;
use crate::cli::output::say;
use crate::http::is_plain_name;
use esker::layers::{BackupSource, ClusterBackup};
use esker::tools::Backups;
use serde::Deserialize;
use std::collections::BTreeMap;
use std::fs::{self, File, TryLockError};
use std::io::{self, Read as _, Seek as _};
use std::path::{Path, PathBuf};
use xxhash_rust::xxh3::Xxh3;

const CATALOG: &str = "BACKUP";
const LOCK: &str = "BACKUP.lock";
const GENERATION: &str = "generation-";

/// The files of a node, by name.
type Files = BTreeMap<String, Summary>;

#[derive(PartialEq, Deserialize)]
struct Summary {
    bytes: u64,
    xxh128: String,
}

#[derive(Deserialize)]
struct Catalog {
    generation: u64,
    began_millis: u64,
    nodes: BTreeMap<String, Files>,
    state: String,
}

/// A backup of release 0.1.1, locked.
pub(crate) struct Earlier {
    path: PathBuf,
    catalog: Catalog,
    _lock: Option<File>,
}

impl Earlier {
    pub(crate) fn is_in(path: &Path) -> bool {
        path.join(CATALOG).is_file()
    }

    /// Opens the backup and locks it with `lock`. Nothing is written, so the directory may be read-only.
    /// Returns `None` if its catalog is damaged.
    pub(crate) fn open(
        path: &Path,
        lock: fn(&File) -> Result<(), TryLockError>,
    ) -> Result<Option<Earlier>, Failure> {
        let _lock = File::open(path.join(LOCK)).ok();
        if let Some(Err(TryLockError::WouldBlock)) = _lock.as_ref().map(lock) {
            return Err(Failure::new(format!(
                "another backup or restore uses {}; wait until it ends",
                path.display()
            )));
        }
        let file = path.join(CATALOG);
        let bytes = fs::read(&file).map_err(|error| Failure::file("read", &file, &error))?;
        Ok(decode(&bytes).map(|catalog| Earlier { path: path.to_owned(), catalog, _lock }))
    }

    pub(crate) fn began_millis(&self) -> u64 {
        self.catalog.began_millis
    }

    pub(crate) fn description(&self) -> Result<Description, Failure> {
        Description::of(&self.catalog.state, &self.catalog.nodes.keys().cloned().collect::<Vec<_>>(), &[])
    }

    /// The directory of each node's store, by node.
    pub(crate) fn stores(&self) -> impl Iterator<Item = (&String, PathBuf)> {
        let generation = self.path.join(format!("{GENERATION}{}", self.catalog.generation));
        self.catalog.nodes.keys().map(move |node| (node, generation.join(node)))
    }

    /// Reads every file. Returns a message for each one that differs from the catalog or cannot be read.
    pub(crate) fn damages(&self) -> Vec<String> {
        let mut damages = Vec::new();
        for (node, store) in self.stores() {
            for (name, expected) in &self.catalog.nodes[node] {
                let path = store.join(name);
                match summary(&path) {
                    Ok(found) if found == *expected => {}
                    Ok(_) => damages.push(format!("{} has changed since the backup", path.display())),
                    Err(error) => damages.push(format!("cannot read {}: {error}", path.display())),
                }
            }
        }
        damages
    }

    /// Makes the backup in `path`, if there is one, a generation. Removes its old files only once that
    /// generation is complete and verified. A damaged backup stays as it is.
    pub(super) fn convert(path: &Path) -> Result<(), Failure> {
        if !Earlier::is_in(path) {
            return Ok(());
        }
        match Earlier::open(path, File::try_lock)? {
            Some(earlier) if earlier.is_converted()? || earlier.add_generation()? => earlier.remove(),
            _ => {
                say(&format!(
                    "note: the backup that an earlier release made in {} is damaged, and stays as it is; to check or restore \
                     it, move {CATALOG} and {GENERATION}* to another directory",
                    path.display()
                ));
                Ok(())
            }
        }
    }

    fn is_converted(&self) -> Result<bool, Failure> {
        let Ok(backups) = Backups::open(&self.path) else { return Ok(false) };
        let own = (Some(self.description()?.state.cluster), self.began_millis());
        let mut generations =
            backups.numbers()?.into_iter().filter_map(|number| backups.generation(number).ok());
        Ok(generations.any(|generation| (generation.identity, generation.created_millis) == own))
    }

    /// Returns `false` if the backup is damaged.
    fn add_generation(&self) -> Result<bool, Failure> {
        if !self.damages().is_empty() {
            return Ok(false);
        }
        let (description, backup) = (self.description()?, ClusterBackup::begin(&self.path)?);
        for (node, directory) in self.stores() {
            backup.add_node(node, &Store { directory, files: &self.catalog.nodes[node] })?;
        }
        let number = description.complete(backup, self.began_millis())?.0.generation.number;
        say(&format!("note: the backup that an earlier release made is now generation {number}"));
        Ok(true)
    }

    /// The catalog goes after the stores, so that the next backup completes an interrupted removal.
    fn remove(self) -> Result<(), Failure> {
        let failed = |path: &Path, error| Failure::file("remove", path, &error);
        for entry in
            fs::read_dir(&self.path).map_err(|error| Failure::file("read", &self.path, &error))?.flatten()
        {
            let number = |name: &str| name.strip_prefix(GENERATION)?.parse::<u64>().ok();
            if entry.file_name().to_str().and_then(number).is_some() {
                fs::remove_dir_all(entry.path()).map_err(|error| failed(&entry.path(), error))?;
            }
        }
        let files = [CATALOG, LOCK].map(|name| self.path.join(name));
        files
            .iter()
            .filter(|path| path.exists())
            .try_for_each(|path| fs::remove_file(path).map_err(|error| failed(path, error)))
    }
}

fn decode(bytes: &[u8]) -> Option<Catalog> {
    let (sum, json) = std::str::from_utf8(bytes).ok()?.strip_prefix("esker-backup 1 ")?.split_once('\n')?;
    let catalog: Catalog = serde_json::from_str(json).ok().filter(|_| checksum(json.as_bytes()) == sum)?;
    let mut names = catalog.nodes.keys().chain(catalog.nodes.values().flat_map(Files::keys));
    names.all(|name| is_plain_name(name)).then_some(catalog)
}

fn summary(path: &Path) -> io::Result<Summary> {
    let (mut file, mut buffer) = (File::open(path)?, vec![0; 256 << 10]);
    let (mut bytes, mut hash) = (0, Xxh3::new());
    loop {
        let read = file.read(&mut buffer)?;
        if read == 0 {
            return Ok(Summary { bytes, xxh128: format!("{:032x}", hash.digest128()) });
        }
        hash.update(&buffer[..read]);
        bytes += read as u64;
    }
}

/// The store of one node.
struct Store<'a> {
    directory: PathBuf,
    files: &'a Files,
}

impl BackupSource for Store<'_> {
    fn files(&self) -> Vec<(String, u64)> {
        self.files.iter().map(|(name, summary)| (name.clone(), summary.bytes)).collect()
    }

    fn read(&self, name: &str, offset: u64, len: usize) -> io::Result<Vec<u8>> {
        let (mut file, mut bytes) = (File::open(self.directory.join(name))?, vec![0; len]);
        file.seek(io::SeekFrom::Start(offset))?;
        file.read_exact(&mut bytes).map(|()| bytes)
    }
}
