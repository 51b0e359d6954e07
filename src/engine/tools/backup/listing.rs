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

fn has_end_mark(bucket: &dyn Bucket, folder: &str) -> io::Result<bool> {
    match bucket.get(&end_mark(folder), None) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(false),
        read => read.map(|_| true),
    }
}

/// Gives a folder its end mark, unless it has one.
pub(super) fn mark_end(bucket: &dyn Bucket, folder: &str) -> io::Result<()> {
    if has_end_mark(bucket, folder)? { Ok(()) } else { bucket.put(&end_mark(folder), 0, &mut io::empty()) }
}

/// Lists a folder without its end mark. A folder of an earlier release has none, and is listed twice instead.
pub(super) fn list_completely(bucket: &dyn Bucket, folder: &str) -> io::Result<Vec<BucketEntry>> {
    let list = || {
        let entries = bucket.list(folder)?.into_iter();
        io::Result::Ok(BTreeMap::from_iter(entries.map(|entry| (entry.name.clone(), entry))))
    };
    let began = Instant::now();
    let mut entries = list()?;
    let mut failures = 0;
    while !entries.contains_key(END_MARK) {
        if !has_end_mark(bucket, folder)? {
            entries.extend(list()?);
            break;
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
