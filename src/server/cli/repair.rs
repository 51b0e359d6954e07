//! `esker repair`: restores a damaged store from its intact files.

use super::failure::{Failure, Outcome, RunResult};
use super::output::print_line;
use super::progress;
use super::store::Location;
use crate::table_formats;
use clap::Args;
use esker::encryption::MasterKey;
use esker::tools::{InspectOptions, Inspected, RepairReport};
use esker::{Db, Error};
use esker_cluster::formation;
use serde_json::{Value, json};
use std::path::{Path, PathBuf};

/// Restore a damaged store from its intact files, and report what is lost. Deletes nothing: files that the
/// repaired store does not need are moved aside. An intact store is not changed. Exits with 1 if data may be
/// lost.
#[derive(Args)]
pub(crate) struct Repair {
    #[command(flatten)]
    location: Location,
    /// Repair even the directory of a member of a cluster of several nodes.
    #[arg(long)]
    force: bool,
    /// Print a JSON object.
    #[arg(long)]
    json: bool,
}

impl Repair {
    pub(crate) fn run(&self) -> RunResult {
        let spinner = progress::spinner("repairing");
        if !self.force {
            refuse_member(&self.location)?;
        }
        let report = esker::tools::repair(&self.location.db, self.location.keys.repair_options())?;
        spinner.finish_and_clear();
        print_line(if self.json { object(&report).to_string() } else { report.to_string() })?;
        Ok(if report.has_losses { Outcome::Negative } else { Outcome::Done })
    }
}

fn refuse_member(Location { db: dir, keys }: &Location) -> Result<(), Failure> {
    // The repair itself says best why it cannot use such a directory.
    if let Err(Error::NotEmpty { .. } | Error::Locked { .. }) = Db::builder().read_only(true).open(dir) {
        return Ok(());
    }
    match members(dir, keys.key()) {
        0 | 1 => Ok(()),
        members => Err(Failure::new(format!(
            "{} belongs to a member of a cluster of {members} nodes, and the others can give back what a repair would lose: move \
             the directory aside, and start the node at the same address with an empty one and --join; pass --force only if it has \
             the only copy of some keys, as with plain keyspaces, one replica, or other lost nodes",
            dir.display()
        ))),
    }
}

/// The number of members in the newest cluster state that can be read in `dir`, or 0. Searches file by file,
/// because a damaged store may not open.
fn members(dir: &Path, key: Option<MasterKey>) -> usize {
    let mut newest = (0, 0);
    let mut look = |part: Inspected<'_>| {
        if let Inspected::Entry { key: b"cluster", seqno, value, .. } = part
            && let Ok((state, _)) = formation::kept(value)
        {
            newest = newest.max((seqno, state.members.len()));
        }
    };
    let options =
        key.into_iter().fold(table_formats::inspect_options().entries(true), InspectOptions::encryption_key);
    let paths = std::fs::read_dir(dir).into_iter().flatten().flatten().map(|entry| entry.path());
    for path in paths.filter(|path| path.extension().is_some_and(|kind| kind == "wal" || kind == "sst")) {
        let _ = esker::tools::inspect(&path, options.clone(), &mut look);
    }
    newest.1
}

fn paths(paths: &[PathBuf]) -> Vec<Value> {
    paths.iter().map(|p| p.to_string_lossy().into()).collect()
}

fn object(report: &RepairReport) -> Value {
    let tables = report.damaged_tables.iter().map(|table| {
        json!({ "path": table.path.to_string_lossy(), "what": table.what, "kept": table.kept, "entries": table.entries })
    });
    let log = report.damaged_log.iter().map(
        |part| json!({ "path": part.path.to_string_lossy(), "offset": part.offset, "bytes": part.bytes }),
    );
    json!({
        "intact": report.is_intact(),
        "has_losses": report.has_losses,
        "manifest": report.manifest,
        "tables_kept": report.tables_kept,
        "tables_rewritten": report.tables_rewritten,
        "damaged_tables": Value::from_iter(tables),
        "damaged_log": Value::from_iter(log),
        "missing_log": paths(&report.missing_log),
        "set_aside": paths(&report.set_aside),
        "keyspaces": report.keyspaces,
        "notes": report.notes,
    })
}
