//! Reads the files that will stay, before a removal takes what could replace them. The file `VERIFIED` lists
//! those that were read, so that a bucket is downloaded only once.

use super::pool::{Pool, Stored};
use super::storage::Storage;
use crate::error::{Error, Result};
use crate::record::text::TextFormat;
use crate::sync::std_lock;
use std::collections::BTreeSet;
use std::sync::Mutex;

const VERIFIED: &str = "VERIFIED";

const FORMAT: TextFormat = TextFormat { name: "esker-verified", version: 1, advice: "remove it" };

/// Reads those of `files` that no earlier call has found intact. Forgets all that are not `kept`.
/// Fails with `Closed` once it `gives_up`. The next call goes on after any failure.
pub(super) fn verify_once(
    pool: &Pool,
    files: &BTreeSet<Stored>,
    kept: &BTreeSet<Stored>,
    gives_up: &(dyn Fn() -> bool + Sync),
) -> Result<()> {
    let known = read(&pool.storage)?;
    let unread = Vec::from_iter(files.iter().filter(|file| !known.contains(&file.full_name())));
    let known = Mutex::new(known);
    let outcome = pool.storage.for_each(&unread, |file| {
        if gives_up() {
            return Err(Error::Closed);
        }
        pool.read(file, |_, _| Ok(()))?;
        Ok(std_lock(&known).insert(file.full_name()))
    });
    let intact = kept.iter().map(Stored::full_name).filter(|name| std_lock(&known).contains(name));
    // The place may be full. The next removal then reads these files again.
    let _ = write(&pool.storage, intact.map(|name| format!("file {name}")));
    outcome.map(drop)
}

/// Reads files, and compares their checksums.
pub(super) fn verify(pool: &Pool, files: &BTreeSet<Stored>) -> Result<()> {
    pool.storage.for_each(&Vec::from_iter(files), |file| pool.read(file, |_, _| Ok(()))).map(drop)
}

fn read(storage: &Storage) -> Result<BTreeSet<String>> {
    let bytes = storage.read(VERIFIED)?.unwrap_or_default();
    let mut names = BTreeSet::new();
    let parsed = FORMAT.parse(&storage.path(VERIFIED), &bytes, |word, name| {
        names.insert(name.to_owned());
        (word == "file").then_some(())
    });
    Ok(if parsed.is_ok() { names } else { BTreeSet::new() })
}

fn write(storage: &Storage, lines: impl Iterator<Item = String>) -> Result<()> {
    let Some(bucket) = storage.bucket() else {
        return FORMAT.write(&*storage.env, &storage.place.path, VERIFIED, lines);
    };
    let text = FORMAT.encode(lines);
    bucket.put(VERIFIED, text.len() as u64, &mut text.as_bytes()).map_err(storage.failed(VERIFIED, "write"))
}
