//! Whether table files would cover keys of a family, or each other.

use super::Store;
use crate::family::Family;
use crate::status::{Code, Result, Status};
use esker::env::{Env, LocalEnv};
use esker_format_rocksdb::RocksDbFormat;
use esker_table::{BlockSource, ReadOptions, Run, TableError, TableFormat};
use std::ops::Range;
use std::path::{Path, PathBuf};

impl Store {
    /// The check of an ingest without `allow_global_seqno`. `InvalidArgument` if the range of a file has a key of the family, or meets that
    /// of another file. It does not hold back later writes.
    pub fn check_no_overlap(&self, family: &Family, files: &[PathBuf]) -> Result<()> {
        let mut ranges = Vec::new();
        for path in files {
            let unreadable = |error| match error {
                TableError::Io(error) => Status::io(path, "read")(error),
                error => Code::Corruption.with(format!("{}: {error}", path.display())),
            };
            let source = BlockSource::new(LocalEnv.open(path).map_err(Status::io(path, "open"))?);
            ranges.extend(key_range(source).map_err(unreadable)?.map(|range| (range, path)));
        }
        ranges.sort_by(|a, b| a.0.start.cmp(&b.0.start));
        if let Some(pair) = ranges.windows(2).find(|pair| pair[0].0.end > pair[1].0.start) {
            return Err(refusal(pair[0].1, &pair[1].1.display().to_string()));
        }
        for (range, path) in ranges {
            if family.keyspace.range(range).next().transpose()?.is_some() {
                return Err(refusal(path, &format!("keys of `{}`", family.name())));
            }
        }
        Ok(())
    }
}

/// The smallest range with all keys and range deletes of a table. `None` if it has none.
fn key_range(source: BlockSource) -> std::result::Result<Option<Range<Vec<u8>>>, TableError> {
    let table = RocksDbFormat::default().open(source)?;
    let mut ranges = Vec::from_iter(table.range_tombstones()?.iter().map(|delete| delete.start..delete.end));
    let (mut cursor, mut first, mut last) = (table.cursor(&ReadOptions::default()), Run::new(), Run::new());
    cursor.first(&mut first, 1)?;
    cursor.last(&mut last, 1)?;
    if !first.is_empty() && !last.is_empty() {
        ranges.push(first.key(0).to_vec()..[last.key(0), &[0]].concat());
    }
    Ok(ranges.into_iter().reduce(|a, b| a.start.min(b.start)..a.end.max(b.end)))
}

/// Programs search the error for its first words.
fn refusal(path: &Path, other: &str) -> Status {
    Code::InvalidArgument.with(format!(
        "Global seqno is required, but disabled: {} overlaps {other}; set `allow_global_seqno` to ingest it anyway",
        path.display()
    ))
}
