//! [`ClusterBackup`]: a generation that holds the stores of several nodes. The engine knows the nodes only by
//! name.

use super::adding::{BackupReport, NewGeneration};
use super::catalog::{self, Catalog, Files, Head, is_node_name};
use super::digest::{BackupSource, Content, Source};
use super::in_place::{self, Original};
use super::place::BackupPlace;
use super::pool::{Stored, is_file_name};
use super::storage::Storage;
use crate::api::Db;
use crate::encryption::MasterKey;
use crate::error::{Error, Result};
use crate::fs::LocalEnv;
use crate::fs::filename::{FileName, is_key_file};
use crate::sorted::FlatMap;
use crate::store::directory::UNFINISHED_CHECKPOINT;
use crate::store::store_id::Identity;
use crate::sync::std_lock;
use crate::tools::verify::verify;
use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;
use std::sync::{Arc, Mutex};

/// The files by which release 0.1.1 marked the directory of a cluster's backup.
const EARLIER_MARKS: &[&str] = &["BACKUP", "BACKUP.lock"];

/// The memory budget for the check of one node's store. The writes in its log take more.
const CHECK_MEMORY: usize = 16 << 20;

/// A backup of a cluster in progress: a new generation in a directory of [backups](crate::tools::Backups),
/// with one store for each node. `esker cluster backup` makes these. If it is dropped before it is complete,
/// the next backup reuses its files.
#[derive(Debug)]
pub struct ClusterBackup {
    new: NewGeneration,
    nodes: Mutex<FlatMap<String, Files>>,
    originals: Mutex<BTreeMap<String, Original>>,
    key: Option<MasterKey>,
}

impl ClusterBackup {
    /// Begins a generation in a bucket, or in a directory, which it locks, and creates if it is missing.
    ///
    /// # Errors
    /// `NotEmpty` if the place holds files but no backups. `Io`, also if another call uses the directory.
    pub fn begin(place: impl Into<BackupPlace>) -> Result<ClusterBackup> {
        let new = NewGeneration::begin(Storage::new(Arc::new(LocalEnv), place.into())?, EARLIER_MARKS)?;
        Ok(ClusterBackup { new, nodes: Mutex::default(), originals: Mutex::default(), key: None })
    }

    /// Lets [`complete`](ClusterBackup::complete) check the copies of encrypted nodes too, which it otherwise
    /// cannot read. Join the keys of several nodes by [`MasterKey::or`].
    #[must_use]
    pub fn encryption_key(self, key: MasterKey) -> ClusterBackup {
        ClusterBackup { key: Some(key), ..self }
    }

    /// Adds the store of `node`. Compares it with the directory's files, and copies only what they lack.
    /// Several threads may add nodes at once.
    ///
    /// # Errors
    /// `Invalid` unless `node` consists of ASCII letters and digits. `Unsupported` if the source has a file
    /// that no store has. `Io`.
    pub fn add_node(&self, node: &str, source: &dyn BackupSource) -> Result<()> {
        self.new.origin.check()?;
        if !is_node_name(node) {
            return Err(Error::invalid("node", "give a name of letters and digits"));
        }
        let mut files = Files::new();
        for (name, len) in source.files().into_iter().filter(|(name, _)| is_backed_up(name)) {
            let path = Path::new(node).join(&name);
            if !is_file_name(&name) {
                let what = "this version knows no such file of a store; use a newer Esker".to_owned();
                return Err(Error::Unsupported { path, what });
            }
            let file = Content { source: Source::Node(source, &name), path: &path, start: 0, end: len };
            let pieces = self.new.add(&name, file, || Ok(()))?;
            files.insert(name, pieces);
        }
        std_lock(&self.originals).remove(node);
        std_lock(&self.nodes).insert(node.to_owned(), files);
        Ok(())
    }

    /// Like [`add_node`](ClusterBackup::add_node), for a source that stays readable until it is dropped. A
    /// backup to a bucket then downloads only the files that the node's last generation lacks, to compare
    /// their checksums. It reads all else from `source`.
    ///
    /// # Errors
    /// Those of [`add_node`](ClusterBackup::add_node).
    pub fn add_lasting_node(&self, node: &str, source: Arc<dyn BackupSource + Send + Sync>) -> Result<()> {
        self.add_node(node, &*source)?;
        if self.new.backups.storage.bucket().is_some() {
            std_lock(&self.originals).insert(node.to_owned(), Original(source));
        }
        Ok(())
    }

    /// Reads and checks the copy of every node, and then completes the generation durably. In a bucket, it
    /// skips the tables that an earlier backup is known to have checked. The arguments become the
    /// generation's [`identity`](crate::tools::Generation::identity),
    /// [`created_millis`](crate::tools::Generation::created_millis),
    /// [`is_partial`](crate::tools::Generation::is_partial) and [`state`](crate::tools::Generation::state).
    ///
    /// # Errors
    /// `Corruption` or `MissingFile` if a copy is damaged; the path ends with the node and the file.
    /// `Invalid` if no node was added, or `state` has a control character. `WrongKey`, `Unsupported`, `Io`.
    pub fn complete(
        self,
        identity: u128,
        created_millis: u64,
        is_partial: bool,
        state: &str,
    ) -> Result<BackupReport> {
        self.complete_with(identity, created_millis, is_partial, state, |_, _| ())
    }

    /// Like [`complete`](ClusterBackup::complete), and passes each node that it has checked to `checked`,
    /// with its store. That is open read-only, and may be kept for further checks.
    ///
    /// # Errors
    /// Those of [`complete`](ClusterBackup::complete).
    pub fn complete_with(
        self,
        identity: u128,
        created_millis: u64,
        is_partial: bool,
        state: &str,
        mut checked: impl FnMut(&str, Db),
    ) -> Result<BackupReport> {
        self.new.origin.check()?;
        let (new, nodes) = (&self.new, std::mem::take(&mut *std_lock(&self.nodes)));
        if nodes.is_empty() || state.contains(char::is_control) {
            return Err(Error::invalid("complete", "add a node first, and give a state of one line"));
        }
        let head = Head {
            number: new.number,
            created_millis,
            store: "cluster".to_owned(),
            identity: Some(Identity { id: identity, count: 0 }),
            is_partial,
            state: state.to_owned(),
            ..Head::default()
        };
        let mut catalog = Catalog::new(head, nodes);
        for (node, files) in &catalog.stores {
            // Removing unused files only saves space, and the next backup tries again.
            if let Some(db) = self.check(node, files).inspect_err(|_| drop(new.tidy(Some(&catalog))))? {
                checked(node, db);
            }
        }
        new.complete(&mut catalog).inspect(|_| drop(new.tidy(None)))
    }

    /// Checks the copy of a node, and returns its store. `None` if there is no key for it.
    fn check(&self, node: &str, files: &Files) -> Result<Option<Db>> {
        let pool = self.new.backups.pool();
        let earlier = self.earlier_pieces(node);
        let original = std_lock(&self.originals).remove(node);
        if original.is_some() {
            // Equal checksums let the original stand for the copy.
            let added = Vec::from_iter(files.values().flatten().filter(|piece| !earlier.contains(piece)));
            pool.storage.for_each(&added, |piece| pool.read(piece, |_, _| Ok(())))?;
        }
        let mut builder = Db::builder().memory_budget(CHECK_MEMORY);
        let mut skipped = BTreeSet::new();
        if files.keys().any(|name| is_key_file(name)) {
            let Some(key) = &self.key else { return Ok(None) };
            builder = builder.encryption_key(key.clone());
        } else {
            // A generation of an encrypted node proves nothing, because it may have been made without the
            // key.
            let shared = files.values().flatten().filter(|piece| earlier.contains(piece));
            skipped.extend(shared.filter_map(table_number));
        }
        let dir = pool.storage.path(&catalog::full_name(self.new.number)).join(node);
        let db = in_place::open_with(original, pool, dir, files.clone(), builder)?;
        let report = verify(db.core(), |file| !skipped.contains(&file))?;
        report.problems.into_iter().next().map_or(Ok(Some(db)), Err)
    }

    /// The pieces in the last generation of `node` in a bucket. If that cannot be read, all is checked again.
    fn earlier_pieces(&self, node: &str) -> BTreeSet<Stored> {
        let backups = &self.new.backups;
        if backups.storage.bucket().is_none() {
            return BTreeSet::new();
        }
        let last = backups.find_catalog(|catalog| catalog.stores.contains_key(node)).ok().flatten();
        let files = last.and_then(|mut catalog| catalog.stores.remove(node)).unwrap_or_default();
        files.into_values().flatten().collect()
    }
}

fn table_number(piece: &Stored) -> Option<u64> {
    match FileName::parse(&piece.name)? {
        FileName::Table(number) => Some(number),
        _ => None,
    }
}

/// Whether a backup takes this file of a checkpoint. A restore makes the mirror from the MANIFEST.
fn is_backed_up(name: &str) -> bool {
    name != UNFINISHED_CHECKPOINT && !matches!(FileName::parse(name), Some(FileName::Mirror(_)))
}
