//! [`Catalog`]: the file that lists the contents of a backup.
//!
//! Its first line is `esker-backup 1 CHECKSUM`: the version of the format, and the checksum of the rest, which is JSON.

use crate::backup::protocol::{checksum, state_from_text};
use crate::backup::replace_file;
use crate::cli::failure::Failure;
use crate::http::is_plain_name;
use esker_cluster::ClusterState;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::io::{self, Read as _};
use std::path::Path;
use xxhash_rust::xxh3::Xxh3;

pub(super) const CATALOG: &str = "BACKUP";
const FORMAT: &str = "esker-backup 1 ";

/// The length and checksum of a file in the backup.
#[derive(Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct FileSummary {
    pub(crate) bytes: u64,
    xxh128: String,
}

/// The files of a node, by name.
pub(crate) type Files = BTreeMap<String, FileSummary>;

/// The description of a complete backup.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct Catalog {
    pub(crate) generation: u64,
    /// When the backup began, in milliseconds since 1970.
    pub(crate) began_millis: u64,
    /// The files of each node, by node id.
    pub(crate) nodes: BTreeMap<String, Files>,
    /// The encoded state of the cluster.
    pub(super) state: String,
}

impl FileSummary {
    pub(crate) fn of(path: &Path) -> io::Result<FileSummary> {
        let (mut file, mut buffer) = (std::fs::File::open(path)?, vec![0; 256 << 10]);
        let (mut bytes, mut hash) = (0, Xxh3::new());
        loop {
            let read = file.read(&mut buffer)?;
            if read == 0 {
                return Ok(FileSummary { bytes, xxh128: format!("{:032x}", hash.digest128()) });
            }
            hash.update(&buffer[..read]);
            bytes += read as u64;
        }
    }
}

impl Catalog {
    /// Reads the catalog in a directory. `None` if no backup was completed there.
    pub(crate) fn read(directory: &Path) -> Result<Option<Catalog>, Failure> {
        let path = directory.join(CATALOG);
        match std::fs::read(&path) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
            Err(error) => Err(Failure::file("read", &path, &error)),
            Ok(bytes) => Catalog::decode(&bytes).map(Some).ok_or_else(|| {
                Failure::new(format!(
                    "{} is damaged, or a newer release wrote it; use another copy of the backup, or make a new one in another \
                     directory",
                    path.display()
                ))
            }),
        }
    }

    fn decode(bytes: &[u8]) -> Option<Catalog> {
        let (sum, json) = std::str::from_utf8(bytes).ok()?.strip_prefix(FORMAT)?.split_once('\n')?;
        let catalog: Catalog =
            serde_json::from_str(json).ok().filter(|_| checksum(json.as_bytes()) == sum)?;
        let mut names = catalog.nodes.keys().chain(catalog.nodes.values().flat_map(Files::keys));
        names.all(|name| is_plain_name(name)).then_some(catalog)
    }

    pub(super) fn write(&self, directory: &Path) -> io::Result<()> {
        let json = serde_json::to_string_pretty(self)? + "\n";
        replace_file(directory, CATALOG, format!("{FORMAT}{}\n{json}", checksum(json.as_bytes())).as_bytes())
    }

    pub(crate) fn cluster_state(&self) -> Result<ClusterState, Failure> {
        state_from_text(&self.state)
            .ok_or_else(|| Failure::new("a newer release made this backup; use its `esker`"))
    }

    /// Returns the total size of the backup's files in bytes.
    pub(crate) fn bytes(&self) -> u64 {
        self.nodes.values().flat_map(Files::values).map(|file| file.bytes).fold(0, u64::saturating_add)
    }

    /// Returns the ids of the cluster members that the backup does not include.
    pub(crate) fn missing(&self, state: &ClusterState) -> Vec<String> {
        state
            .members
            .iter()
            .map(|member| member.id.to_string())
            .filter(|id| !self.nodes.contains_key(id))
            .collect()
    }
}
