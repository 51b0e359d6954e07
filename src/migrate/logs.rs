//! [`needed`]: which logs recovery reads, and what the other files say that they must hold.

use crate::directory::{Directory, Options, unescape};
use crate::disk::Disk;
use crate::engine::Engine;
use crate::failure::{io, missing, refused};
use crate::files::{HEAD, Log, Manifest};
use esker::Result;
use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

/// A log that may have writes which are in no table.
#[derive(Debug)]
pub(crate) struct NeededLog {
    pub(crate) number: u64,
    pub(crate) path: PathBuf,
    /// The least length, as the MANIFEST or the next log records it.
    pub(crate) recorded_len: u64,
}

pub(crate) fn name(number: u64) -> String {
    format!("{number:06}.log")
}

/// The directory of the logs, unless it is that of the store.
pub(crate) fn apart<'a>(disk: &Disk, store: &Path, log_dir: Option<&'a Path>) -> Result<Option<&'a Path>> {
    match log_dir {
        Some(logs) if disk.resolve(logs)? != disk.resolve(store)? => Ok(Some(logs)),
        _ => Ok(None),
    }
}

/// The logs that recovery reads, ascending. Includes those that are known to be missing.
pub(crate) fn needed(
    dir: &Directory,
    engine: Engine,
    manifest: &Manifest,
    theirs: &Options,
    log_dir: Option<&Path>,
) -> Result<Vec<NeededLog>> {
    let (disk, place) = (&dir.disk, log_dir.unwrap_or(&dir.path));
    let mut logs = BTreeMap::from_iter(Directory::list(disk, place)?.numbered("", ".log"));
    // That path is not followed by itself: in a copy of a store, it leads to the logs of the original.
    let elsewhere = theirs.get("DBOptions", "wal_dir").map(unescape).filter(|logs| !logs.is_empty());
    if let Some(elsewhere) = elsewhere
        && logs.is_empty()
        && log_dir.is_none()
    {
        let what = format!(
            "it has no log, and was last opened with its logs in {elsewhere}; name their directory with `esker import --wal-dir`, or its own if it needs none"
        );
        return Err(refused(&dir.path, what));
    }
    let unflushed = manifest.families.values().map(|family| family.log).min().unwrap_or(0);
    if engine == Engine::LevelDb && unflushed > 0 && !logs.contains_key(&unflushed) {
        let why = "the MANIFEST needs it, or has lost its end; to do without its writes, create an empty file of this name";
        return Err(missing(&dir.path.join(name(unflushed)), why));
    }
    let first = if manifest.oldest_log > 0 { unflushed.min(manifest.oldest_log) } else { unflushed };
    let is_needed = |number: u64| number >= first || number == manifest.previous_log;
    if apart(disk, &dir.path, log_dir)?.is_some() {
        for (number, own) in dir.numbered("", ".log") {
            if is_needed(number) && disk.len(&own)? > 0 {
                let what = "this log has writes, which would be lost; name no other directory for the logs, or move it there";
                return Err(refused(&own, what));
            }
        }
    }

    // RocksDB may have removed the logs below this one. An idle family can still name one of them.
    let kept =
        if theirs.is_on("allow_2pc") { manifest.oldest_log } else { manifest.oldest_log.max(unflushed) };
    if logs.is_empty() && theirs.is_on("track_and_verify_wals") {
        let why = "with `track_and_verify_wals`, a store has a log; to do without its writes, create an empty file of this name";
        return Err(missing(&place.join(name(kept)), why));
    }
    logs.retain(|number, _| is_needed(*number));
    let lengths = recorded_lengths(disk, manifest, &logs)?.split_off(&kept.max(first));
    for &number in lengths.keys() {
        logs.entry(number).or_insert_with(|| place.join(name(number)));
    }
    let needed =
        |(number, path)| NeededLog { number, path, recorded_len: lengths.get(&number).copied().unwrap_or(0) };
    Ok(logs.into_iter().map(needed).collect())
}

/// The lengths that the MANIFEST and these logs record for logs, by number.
fn recorded_lengths(
    disk: &Disk,
    manifest: &Manifest,
    logs: &BTreeMap<u64, PathBuf>,
) -> Result<BTreeMap<u64, u64>> {
    let mut lengths = manifest.synced_logs.clone();
    for (&number, path) in logs {
        let file = disk.open(path)?;
        let head = file.read(0, file.len().min(HEAD) as usize).map_err(io(path, "read"))?;
        // This is the final length, so no synced one is greater.
        lengths.extend(Log::new(&head, Some(number)).predecessor());
    }
    lengths.retain(|_, len| *len > 0);
    Ok(lengths)
}
