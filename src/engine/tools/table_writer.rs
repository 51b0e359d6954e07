//! [`Output`]: writes the tables of a store that is not open, under temporary names.

use crate::encryption::{FinishedFile, Keys, TableOutput};
use crate::entry::place_of;
use crate::expiry::ExpiryTally;
use crate::fs::Env;
use crate::fs::filename::FileName;
use crate::manifest::{FileGuard, FileMeta, KeyspaceId, KeyspaceRecord, Pointers, Stamp};
use crate::salvage::{Appender, Entry};
use crate::{Error, Result};
use esker_format_block::BlockFormat;
use esker_table::{Fragments, TableError, TableFormat, WriteOptions};
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

/// The size at which tables of a run are cut, in bytes.
pub(crate) const TABLE_BYTES: u64 = 64 << 20;

/// Where the new files are created.
pub(crate) struct Output<'a> {
    pub(crate) env: &'a dyn Env,
    pub(crate) dir: &'a Path,
    pub(crate) keys: &'a Keys,
    pub(crate) next_file: AtomicU64,
}

impl Output<'_> {
    pub(crate) fn number(&self) -> u64 {
        self.next_file.fetch_add(1, Ordering::Relaxed)
    }

    /// A guard for a new table. It has no effect here, because no table becomes obsolete before the store is
    /// opened for writing.
    pub(crate) fn guard(&self, number: u64) -> Arc<FileGuard> {
        FileGuard::new(number, Arc::default())
    }

    /// Writes ascending entries, and tombstones, into tables that do not overlap, and syncs them. A new table
    /// begins when one reaches `table_bytes`, but never between entries of the same user key. Returns the
    /// MANIFEST records of the tables.
    ///
    /// # Errors
    /// `Io`.
    pub(crate) fn write_tables(
        &self,
        keyspace: (KeyspaceId, &KeyspaceRecord),
        next: &mut dyn FnMut() -> Option<Entry>,
        tombstones: &Fragments,
        table_bytes: u64,
    ) -> Result<Vec<FileMeta>> {
        let mut tables = Vec::new();
        let mut entry = next();
        let mut lower: Option<Vec<u8>> = None;
        loop {
            let number = self.number();
            let path = FileName::TableTmp(number).path(self.dir);
            let io = |action| move |e| Error::io(&FileName::TableTmp(number).path(self.dir), action, e);
            let mut output = TableOutput::create(self.env, &path, self.keys).map_err(io("create"))?;
            let failed = |e: TableError| Error::table(&path, e);
            let mut writer = BlockFormat::new()
                .writer(Box::new(Appender(&mut output)), &WriteOptions::default())
                .map_err(failed)?;
            let mut last: Option<Vec<u8>> = None;
            let mut expiring = ExpiryTally::new(self.env.now_millis(), Vec::new());
            let (mut pointers, mut newest) = (Pointers::default(), 0);
            while let Some(e) =
                entry.take_if(|e| last.as_ref() == Some(&e.key) || writer.estimated_size() < table_bytes)
            {
                writer.add(&e.key, e.trailer, &e.value).map_err(failed)?;
                newest = newest.max(e.trailer.seqno());
                expiring.add(&e.key, e.trailer, &e.value);
                place_of(e.trailer, &e.value).into_iter().for_each(|place| pointers.add(place));
                (last, entry) = (Some(e.key), next());
            }
            let upper = entry.as_ref().map(|e| e.key.clone());
            for tombstone in tombstones.clip(lower.as_deref(), upper.as_deref()).iter() {
                writer.add_range_tombstone(&tombstone).map_err(failed)?;
            }
            let mut collected = vec![Stamp::encode(keyspace.0, keyspace.1)];
            collected.extend(expiring.collected().into_iter().chain(pointers.collected()));
            let is_tied = tombstones.ranges().any(|(_, _, seqno)| seqno == newest);
            if is_tied {
                collected.push((crate::tables::TIED.to_owned(), Vec::new()));
            }
            let summary = writer.finish(collected).map_err(failed)?;
            if summary.properties.is_empty() {
                drop(output);
                self.env.remove_file(&path).map_err(io("remove"))?;
            } else {
                let FinishedFile { len, key_source, checksum } =
                    output.finish(summary.file_size).map_err(io("write"))?;
                output.file.sync().map_err(io("sync"))?;
                let (format, now) = (BlockFormat::new().id(), self.env.now_millis());
                let meta =
                    FileMeta::written(number, format, len, summary.properties, now, self.guard(number));
                tables.push(FileMeta { key_source, checksum: Some(checksum), ..meta });
            }
            lower = upper;
            if lower.is_none() {
                return Ok(tables);
            }
        }
    }
}
