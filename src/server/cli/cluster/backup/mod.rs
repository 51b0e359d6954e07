//! `esker cluster backup`: adds a generation with a checkpoint of every node to a directory of
//! [backups](esker::tools::Backups).
//!
//! All [checkpoints] are made first. Then the engine copies what the directory lacks, and verifies the
//! copies. The generation also holds a [description] of the cluster.

mod checkpoints;
mod description;
mod earlier;
mod owners;

pub(super) use description::{Description, Stores};
pub(super) use earlier::Earlier;
pub(super) use owners::Owners;

use super::login::Login;
use super::remote::in_parallel;
use crate::backup::{ensure_directory, place};
use crate::cli::failure::{Failure, Outcome, RunResult};
use crate::cli::generations::Kept;
use crate::cli::key_files::KeyFiles;
use crate::cli::output::{finish_with, say};
use crate::cli::progress;
use crate::database::now_ms;
use checkpoints::{Checkpoint, Download, Leniency};
use clap::{Args, ValueHint};
use esker::layers::ClusterBackup;
use esker::tools::{BackupReport, Generation};
use esker_tools::size::human_size;
use std::num::NonZeroUsize;
use std::path::{Path, PathBuf};
use std::sync::Arc;

/// Add a generation with all data of a running cluster to a directory of this machine, or to a bucket.
///
/// The generation has every write that replicas acknowledged before it began. Only what the directory lacks
/// is copied. Earlier generations stay: `esker backup list`, `verify` and `remove` work on them as on those
/// of a single store. Exit status 1 if a collection lacks pages; --keep then removes nothing.
///
/// The command verifies the copies. In a bucket, it skips the tables that an earlier backup has verified: run
/// `esker backup verify` to find later damage in those.
///
/// Encrypted nodes are copied as they are. To verify their copies, and for --keep, give all their keys.
#[derive(Args)]
pub(crate) struct Backup {
    #[command(flatten)]
    login: Login,
    #[command(flatten)]
    keys: KeyFiles,
    /// Leave out nodes that are down or not ready, if the others have every write that was acknowledged at
    /// QUORUM.
    #[arg(long)]
    allow_missing: bool,
    /// Save whatever the nodes that answer have, even without a majority or during a change. Says first what
    /// may be missing.
    #[arg(long)]
    force: bool,
    /// Afterwards, remove all but the newest N generations of each cluster and store. One that lacks nodes
    /// never replaces a whole one.
    #[arg(long, value_name = "N")]
    keep: Option<NonZeroUsize>,
    /// Print a JSON object with `generation`, `nodes`, `missing`, `partial`, `bytes`, `copied_bytes`,
    /// `removed` and `others`.
    #[arg(long)]
    json: bool,
    /// A directory or s3://BUCKET/PREFIX: new, empty, or with backups.
    #[arg(value_name = "DEST", value_hint = ValueHint::DirPath)]
    destination: PathBuf,
}

impl Backup {
    /// `damaged_collections` counts those of a generation that lack pages.
    pub(crate) fn run(
        &self,
        damaged_collections: fn(&Description, &Stores) -> Result<usize, Failure>,
    ) -> RunResult {
        let leniency = match (self.force, self.allow_missing) {
            (true, _) => Leniency::Forced,
            (_, true) => Leniency::Quorum,
            _ => Leniency::None,
        };
        let members = checkpoints::members(&self.login, leniency)?;
        let place = place(&self.destination)?;
        place.directory().into_iter().try_for_each(prepare_directory)?;
        let (backup, began_millis) = (ClusterBackup::begin(place.clone())?, now_ms());
        let backup = self.keys.key().into_iter().fold(backup, ClusterBackup::encryption_key);
        let (cluster, checkpoints) = checkpoints::make(members, leniency)?;
        let completed = copy_all(&backup, checkpoints).and_then(|()| cluster.complete(backup, began_millis));
        let (report, stores) = completed.map_err(|failure| {
            failure.reworded(|why| {
                format!("{why}. Earlier generations are kept; run the command again to continue")
            })
        })?;
        let is_verified = self.is_verified(&report.generation);
        let damaged = if is_verified {
            damaged_collections(&cluster, &stores).map_err(|failure| {
                let number = report.generation.number;
                failure.reworded(|why| format!("generation {number} is written, but not checked: {why}"))
            })?
        } else {
            0
        };
        // They may hold the checkpoints of the nodes.
        drop(stores);
        if !is_verified {
            say(
                "note: without --key-file, nothing has checked that the copies of encrypted nodes can be read, so --keep removes nothing",
            );
        }
        if damaged > 0 {
            say(&format!(
                "generation {} is written, but {damaged} of its collections are not whole. Earlier generations are kept. Run the \
                 command again; if a key is named again, restore it from an earlier generation, or delete it",
                report.generation.number
            ));
            return Ok(Outcome::Negative);
        }
        self.report(
            &report,
            &cluster,
            &Kept::after(place, &report.generation, self.keep.filter(|_| is_verified))?,
        )
    }

    fn is_verified(&self, generation: &Generation) -> bool {
        !generation.is_encrypted || self.keys.key().is_some()
    }

    fn report(&self, report: &BackupReport, cluster: &Description, kept: &Kept) -> RunResult {
        let Generation { number, nodes, bytes, is_partial, .. } = &report.generation;
        let json = serde_json::json!({
            "generation": number, "nodes": nodes.len(), "missing": cluster.missing(), "partial": is_partial, "bytes": bytes,
            "copied_bytes": report.copied_bytes, "removed": kept.removed, "others": kept.others,
        });
        finish_with(if self.json {
            json.to_string()
        } else {
            format!(
                "{} has {} backup of {} of {} nodes as generation {number}: {}, of which {} were copied{kept}",
                self.destination.display(),
                if self.is_verified(&report.generation) { "a verified" } else { "an encrypted" },
                nodes.len(),
                cluster.state.members.len(),
                human_size(*bytes),
                human_size(report.copied_bytes)
            )
        })
    }
}

fn prepare_directory(directory: &Path) -> Result<(), Failure> {
    // A missing parent is more likely a volume that is not mounted.
    ensure_directory(directory).map_err(|error| {
        format!(
            "cannot create the directory {}: {error}; give a directory, or a new name in one that you can write to",
            directory.display()
        )
    })?;
    Earlier::convert(directory)
}

/// Downloads the checkpoints, all in parallel.
fn copy_all(backup: &ClusterBackup, checkpoints: Vec<Checkpoint>) -> Result<(), Failure> {
    let total = checkpoints.iter().flat_map(|checkpoint| checkpoint.listing.files.values()).sum();
    let bar = progress::bytes("copying", Some(total));
    let copies = in_parallel(checkpoints, |checkpoint| {
        let node = checkpoint.listing.node.clone();
        let added = backup.add_lasting_node(&node, Arc::new(Download::new(checkpoint, bar.clone())?));
        added.map_err(|error| {
            Failure::from(error).reworded(|why| format!("the node {node} was not copied: {why}"))
        })
    });
    bar.finish_and_clear();
    copies?.into_iter().collect()
}
