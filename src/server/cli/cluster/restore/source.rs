//! [`Source`]: chooses the generation to restore, verifies it, and opens the stores of its nodes.

use crate::backup::scheme_of;
use crate::cli::cluster::backup::{Description, Earlier, Stores};
use crate::cli::failure::Failure;
use crate::cli::generations::{self, plain};
use crate::cli::key_files::KeyFiles;
use crate::cli::output::say;
use crate::cli::progress;
use crate::cli::time::utc;
use crate::table_formats;
use esker::Builder;
use esker::env::{Env as _, LocalEnv};
use esker::tools::{Backups, Generation};
use esker_tools::size::human_size;
use std::fs::File;
use std::path::Path;

/// The memory budget for the store of one node. The writes in the store's log take additional memory.
const STORE_MEMORY: usize = 16 << 20;

/// An intact backup of a cluster.
pub(super) struct Source {
    /// Names the backup for an operator.
    pub(super) name: String,
    pub(super) began_millis: u64,
    pub(super) cluster: Description,
    pub(super) stores: Stores,
    /// Holds the lock of such a backup.
    _earlier: Option<Earlier>,
}

/// An intact backup, or a message for each damaged file.
type Verified = Result<Source, Vec<String>>;

impl Source {
    /// Opens the generation `wanted` in the directory `path`, or else the newest one of a cluster. Changes
    /// nothing.
    pub(super) fn open(path: &Path, wanted: Option<u64>, keys: &KeyFiles) -> Result<Verified, Failure> {
        let _spinner = progress::spinner("verifying");
        if scheme_of(path).is_none() && !path.exists() {
            return Err(Failure::new(format!(
                "{} does not exist; give the directory that `esker cluster backup` wrote",
                path.display()
            )));
        }
        // A conversion that was interrupted has left no generation.
        let has_none = || Backups::open(path).and_then(|all| all.numbers()).unwrap_or_default().is_empty();
        if Earlier::is_in(path) && wanted.is_none_or(|number| number == 1) && has_none() {
            return Source::of_earlier(path);
        }
        let backups = generations::open(path)?;
        let generation = wanted
            .map_or_else(|| newest(&backups, path), |number| backups.generation(number).map_err(plain))?;
        let number = generation.number;
        if generation.nodes.is_empty() {
            return Err(Failure::new(format!(
                "generation {number} is of a single store; restore it with `esker restore`"
            )));
        }
        let backups = if scheme_of(path).is_some() { spooled(backups, generation.bytes) } else { backups };
        let problems = backups.verify(Some(number))?.problems;
        if !problems.is_empty() {
            return Ok(Err(problems.iter().map(ToString::to_string).collect()));
        }
        Source::of_generation(path, &backups, generation, keys).map(Ok)
    }

    /// Opens a generation that has been verified.
    fn of_generation(
        path: &Path,
        backups: &Backups,
        generation: Generation,
        keys: &KeyFiles,
    ) -> Result<Source, Failure> {
        let Generation { number, created_millis, nodes, state, .. } = generation;
        let open = |node: &String| {
            let store = backups.open_node(number, node, reader(keys.builder()));
            Ok((node.parse().map_err(unreadable)?, store.map_err(plain)?))
        };
        let stores = nodes.iter().map(open).collect::<Result<Stores, Failure>>()?;
        Ok(Source {
            name: format!("generation {number} in {} ({})", path.display(), utc(created_millis)),
            began_millis: created_millis,
            cluster: Description::decode(&state, &nodes)?.named_by(&stores)?,
            stores,
            _earlier: None,
        })
    }

    fn of_earlier(path: &Path) -> Result<Verified, Failure> {
        let Some(earlier) = Earlier::open(path, File::try_lock_shared)? else {
            return Ok(Err(vec![format!("the file BACKUP in {} is damaged", path.display())]));
        };
        let damages = earlier.damages();
        if !damages.is_empty() {
            return Ok(Err(damages));
        }
        let open = |(node, store): (&String, _)| {
            Ok((
                node.parse().map_err(unreadable)?,
                reader(table_formats::builder()).open(store).map_err(plain)?,
            ))
        };
        let stores = earlier.stores().map(open).collect::<Result<_, Failure>>()?;
        Ok(Ok(Source {
            name: format!("the backup in {} ({})", path.display(), utc(earlier.began_millis())),
            began_millis: earlier.began_millis(),
            cluster: earlier.description()?,
            stores,
            _earlier: Some(earlier),
        }))
    }
}

/// Keeps the `bytes` that the verification downloads, in a file without a name, which even a kill removes. It
/// takes at most half of the free space, because a node may use the same disk.
fn spooled(backups: Backups, bytes: u64) -> Backups {
    let dir = std::env::temp_dir();
    let room = LocalEnv.free_space(&dir).map_or(bytes, |free| free / 2);
    let file = tempfile::tempfile_in(&dir);
    if room < bytes || file.is_err() {
        say(&format!(
            "note: {} cannot hold the backup, so parts of it are downloaded again; to avoid that, set TMPDIR \
             to a directory with {} free",
            dir.display(),
            human_size(bytes.saturating_mul(2))
        ));
    }
    match file {
        Ok(file) => backups.with_spool(file, room),
        Err(_) => backups,
    }
}

fn reader(builder: Builder) -> Builder {
    builder.read_only(true).memory_budget(STORE_MEMORY)
}

/// The newest generation of a cluster, unless another one may be meant.
fn newest(backups: &Backups, path: &Path) -> Result<Generation, Failure> {
    let generations = generations::all(backups)?.rev();
    let mut of_clusters =
        generations.filter(|read| !read.as_ref().is_ok_and(|generation| generation.nodes.is_empty()));
    let Some(newest) = of_clusters.next().transpose().map_err(plain)? else {
        return Err(Failure::new(format!(
            "{} has no complete backup of a cluster; see `esker backup list`, and restore a single store with `esker restore`",
            path.display()
        )));
    };
    let older = Vec::from_iter(of_clusters);
    if let Some(error) = older.iter().find_map(|read| read.as_ref().err()) {
        return Err(Failure::new(format!(
            "an older generation may be of another cluster: {error}; to restore the newest all the same, add \
             `--generation {}`",
            newest.number
        )));
    }
    refuse_rivals(&newest, older.iter().flatten())?;
    refuse_newer_stores(backups, &newest)?;
    Ok(newest)
}

/// A node of the cluster may have sent later writes to the same place, by `backup-to`.
fn refuse_newer_stores(backups: &Backups, newest: &Generation) -> Result<(), Failure> {
    for history in backups.histories().map_err(plain)? {
        let end = history.spans.last().map_or(0, |span| *span.millis.end());
        if end > newest.created_millis {
            return Err(Failure::new(format!(
                "the backups have a store as of {}, which is later than the cluster; restore that with `esker \
                 restore --history {}`, or add `--generation {}` for the cluster",
                utc(end),
                history.number,
                newest.number
            )));
        }
    }
    Ok(())
}

/// A cluster that was formed anew after a disaster may have made the newest generation, without any data.
fn refuse_rivals<'a>(
    newest: &'a Generation,
    older: impl Iterator<Item = &'a Generation>,
) -> Result<(), Failure> {
    let mut rivals = vec![newest];
    for generation in older {
        if rivals.iter().all(|rival| rival.identity != generation.identity) {
            rivals.push(generation);
        }
    }
    if rivals.len() == 1 {
        return Ok(());
    }
    let choice = |Generation { number, nodes, bytes, created_millis, .. }: &Generation| {
        let (size, time) = (human_size(*bytes), utc(*created_millis));
        format!("`--generation {number}` for the one with {size} on {} nodes as of {time}", nodes.len())
    };
    let choices = Vec::from_iter(rivals.into_iter().map(choice)).join(", or ");
    Err(Failure::new(format!(
        "the backups are of several clusters; add {choices}; or remove those of the others"
    )))
}

pub(super) fn unreadable(why: impl std::fmt::Display) -> Failure {
    Failure::new(format!("cannot read the backup: {why}"))
}
