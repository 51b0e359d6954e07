//! Opens a directory of backups, applies `--keep`, and describes generations. This is the same for stores and clusters.

use super::failure::Failure;
use esker::{Backups, Error, Generation};
use serde_json::{Value, json};
use std::collections::HashMap;
use std::fmt;
use std::num::NonZeroUsize;
use std::path::Path;

/// What is left after old generations were removed.
#[derive(Default)]
pub(super) struct Kept {
    pub(super) removed: Vec<u64>,
    /// The generations that no later backup from their path will remove, because they have another identity, or none.
    pub(super) others: Vec<u64>,
}

impl Kept {
    /// Applies `--keep` to the directory `backups`, to which `new` was just added.
    pub(super) fn after(
        backups: &Path,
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
        for number in backups.numbers()?.into_iter().rev() {
            let Generation { store, identity, .. } = backups.generation(number)?;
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

/// Opens a directory of backups.
pub(super) fn open(path: &Path) -> Result<Backups, Failure> {
    Backups::open(path).map_err(|error| if path.join("BACKUP").is_file() { Failure::new(format!(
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
    })
}

pub(super) fn listed(numbers: &[u64]) -> String {
    let numbers: Vec<String> = numbers.iter().map(u64::to_string).collect();
    if numbers.is_empty() { "none".to_owned() } else { numbers.join(", ") }
}

/// Formats `millis`, a time in milliseconds since 1970, as a UTC date and time.
pub(super) fn utc(millis: u64) -> String {
    let (days, seconds) = (millis / 86_400_000, millis / 1000 % 86_400);
    // Days are counted from 1 March of the year 0, so that a leap day is the last day of its year. 400 years have 146,097 days.
    let (era, day) = ((days + 719_468) / 146_097, (days + 719_468) % 146_097);
    let year = (day - day / 1460 + day / 36_524 - day / 146_096) / 365;
    let day = day - (365 * year + year / 4 - year / 100);
    let from_march = (5 * day + 2) / 153;
    let (month, day) = ((from_march + 2) % 12 + 1, day - (153 * from_march + 2) / 5 + 1);
    let year = era * 400 + year + u64::from(month <= 2);
    let (hour, minute, second) = (seconds / 3600, seconds / 60 % 60, seconds % 60);
    format!("{year}-{month:02}-{day:02} {hour:02}:{minute:02}:{second:02} UTC")
}

#[cfg(test)]
mod tests {
    use super::utc;

    #[test]
    fn dates_know_leap_years() {
        assert_eq!(utc(0), "1970-01-01 00:00:00 UTC");
        assert_eq!(utc(1_709_251_199_999), "2024-02-29 23:59:59 UTC");
        assert_eq!(utc(4_107_542_400_000), "2100-03-01 00:00:00 UTC");
    }
}
