//! Opens a place of backups, applies `--keep`, and describes generations. This is the same for stores and
//! clusters.

use super::failure::Failure;
use crate::backup::place;
use esker::Error;
use esker::tools::{BackupPlace, Backups, Generation};
use indicatif::ProgressBar;
use serde_json::{Value, json};
use std::collections::HashMap;
use std::fmt;
use std::num::NonZeroUsize;
use std::path::Path;

/// What is left after old generations were removed.
#[derive(Default)]
pub(super) struct Kept {
    pub(super) removed: Vec<u64>,
    /// The generations that no later backup from their path will remove, because they have another identity,
    /// or none.
    pub(super) others: Vec<u64>,
}

impl Kept {
    /// Applies `--keep` to the place `backups`, to which `new` was just added.
    pub(super) fn after(
        backups: BackupPlace,
        new: &Generation,
        keep: Option<NonZeroUsize>,
    ) -> Result<Kept, Failure> {
        let kept = keep.map_or(Ok(Kept::default()), |keep| Kept::newest(&Backups::open(backups)?, keep));
        kept.map_err(|error| {
            Failure::new(format!(
                "generation {} is complete, but older ones could not be removed: {error}",
                new.number
            ))
        })
    }

    pub(super) fn newest(backups: &Backups, keep: NonZeroUsize) -> esker::Result<Kept> {
        let (removed, mut others, mut newest) =
            (backups.keep_newest(keep.get())?, Vec::new(), HashMap::new());
        for generation in all(backups)?.rev() {
            let Generation { number, store, identity, .. } = generation?;
            if *newest.entry(store).or_insert(identity) != identity || identity.is_none() {
                others.push(number);
            }
        }
        others.reverse();
        Ok(Kept { removed, others })
    }
}

/// The end of the sentence about a new generation.
impl fmt::Display for Kept {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if !self.removed.is_empty() {
            write!(f, "; removed: {}", listed(&self.removed))?;
        }
        f.write_str(&sentence_on_others(&self.others))
    }
}

pub(super) fn sentence_on_others(others: &[u64]) -> String {
    match others {
        [] => String::new(),
        _ => format!("; kept, because they may be of another store or cluster: {}", listed(others)),
    }
}

/// Reads the generations, from the oldest on. Skips those that are removed meanwhile, as by the pruning of a
/// continuous backup.
pub(super) fn all(
    backups: &Backups,
) -> esker::Result<impl DoubleEndedIterator<Item = esker::Result<Generation>>> {
    let read = backups.numbers()?.into_iter().map(|number| backups.generation(number));
    Ok(read.filter(|generation| !matches!(generation, Err(Error::Invalid { .. }))))
}

/// The place that an argument names. `bar` counts the bytes of its transfers.
pub(super) fn place_showing(given: &Path, bar: &ProgressBar) -> Result<BackupPlace, Failure> {
    let bar = bar.clone();
    Ok(place(given)?.on_progress(move |bytes| bar.inc(bytes)))
}

/// Opens a directory or a bucket of backups.
pub(super) fn open(path: &Path) -> Result<Backups, Failure> {
    open_showing(path, &ProgressBar::hidden())
}

/// Like [`open`], and `bar` counts the bytes of its transfers.
pub(super) fn open_showing(path: &Path, bar: &ProgressBar) -> Result<Backups, Failure> {
    Backups::open(place_showing(path, bar)?).map_err(|error| if path.join("BACKUP").is_file() { Failure::new(format!(
            "{} has one backup of a cluster, made by an earlier release; `esker cluster restore` restores it or, with --dry-run, \
             verifies it, and the next `esker cluster backup` makes it generation 1",
            path.display()
        )) } else { error.into() })
}

/// Converts an error about backups. For corruption, leaves out the usual advice to repair the store.
pub(super) fn plain(error: Error) -> Failure {
    if error.is_corruption() { Failure::new(error.to_string()) } else { error.into() }
}

/// Describes a backup generation as a JSON object.
pub(super) fn described(generation: &Generation) -> Value {
    let Generation {
        number, created_millis, seqno, store, files, bytes, identity, nodes, is_partial, ..
    } = generation;
    json!({
        "generation": number, "created_millis": created_millis, "seqno": seqno, "store": store.to_string_lossy(),
        "files": files, "bytes": bytes, "identity": identity.map(|id| format!("{id:032x}")), "nodes": nodes, "partial": is_partial,
        "continued": generation.is_continued,
    })
}

pub(super) fn listed(numbers: &[u64]) -> String {
    let numbers: Vec<String> = numbers.iter().map(u64::to_string).collect();
    if numbers.is_empty() { "none".to_owned() } else { numbers.join(", ") }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_generation_that_is_removed_during_a_listing_is_skipped() {
        let dir = tempfile::tempdir().unwrap();
        let (db, place) = (esker::Db::open(dir.path().join("store")).unwrap(), dir.path().join("backups"));
        (0..3).for_each(|_| drop(db.backup(&place).unwrap()));
        let backups = Backups::open(&place).unwrap();
        let listing = all(&backups).unwrap();
        backups.remove(2).unwrap();
        assert_eq!(Vec::from_iter(listing.map(|generation| generation.unwrap().number)), [1, 3]);
    }
}
