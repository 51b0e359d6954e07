//! Listings that are known to be complete. Restores and removals act on what a folder lacks, so they need
//! such.
//!
//! A server lists names in ascending order, page by page, and a bad answer looks like an early end. So a
//! folder has an *end mark*: an empty object whose name sorts last. A listing without it is incomplete if the
//! mark can be read.

use super::bucket::{Bucket, BucketEntry};
use std::collections::BTreeMap;
use std::io;
use std::time::Instant;

const END_MARK: &str = "zz-end";

/// The full name of a folder's end mark.
pub(super) fn end_mark(folder: &str) -> String {
    format!("{folder}/{END_MARK}")
}

fn exists(bucket: &dyn Bucket, name: &str) -> io::Result<bool> {
    match bucket.get(name, None) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(false),
        read => read.map(|_| true),
    }
}

/// Gives a folder its end mark, unless it has one.
pub(super) fn mark_end(bucket: &dyn Bucket, folder: &str) -> io::Result<()> {
    if exists(bucket, &end_mark(folder))? {
        Ok(())
    } else {
        bucket.put(&end_mark(folder), 0, &mut io::empty())
    }
}

/// Whether the `last` name of a listing is a number, as that of a catalog is, and the next one can be read.
fn has_next_number(bucket: &dyn Bucket, folder: &str, last: &str) -> io::Result<bool> {
    let Some(next) = last.parse().ok().and_then(|number: u64| number.checked_add(1)) else {
        return Ok(false);
    };
    exists(bucket, &format!("{folder}/{next:0width$}", width = last.len()))
}

/// Lists a folder without its end mark. A folder of an earlier release has none. It is listed twice instead,
/// and asked for the next name if that can be guessed.
pub(super) fn list_completely(bucket: &dyn Bucket, folder: &str) -> io::Result<Vec<BucketEntry>> {
    let list = || {
        let entries = bucket.list(folder)?.into_iter();
        io::Result::Ok(BTreeMap::from_iter(entries.map(|entry| (entry.name.clone(), entry))))
    };
    let began = Instant::now();
    let mut entries = list()?;
    let mut failures = 0;
    while !entries.contains_key(END_MARK) {
        if !exists(bucket, &end_mark(folder))? {
            entries.extend(list()?);
            if !has_next_number(bucket, folder, entries.keys().next_back().map_or("", String::as_str))? {
                break;
            }
        }
        failures += 1;
        if !bucket.wait_to_retry(failures, began) {
            return Err(io::Error::other("the server's listings end early; try again, or check the server"));
        }
        entries = list()?;
    }
    entries.remove(END_MARK);
    Ok(entries.into_values().collect())
}
