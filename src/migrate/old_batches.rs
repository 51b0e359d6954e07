//! [`OldBatches`]: what RocksDB has logged before a take-over, for followers that have not read it yet.

use crate::directory::Directory;
use crate::disk::Disk;
use crate::failure::in_file;
use crate::files::{Batch, Log};
use crate::in_place::{ARCHIVE, OLD_STORE};
use crate::source::SourceOptions;
use esker::Result;
use std::collections::{BTreeMap, VecDeque};
use std::path::{Path, PathBuf};

/// The batches in the logs that a [take-over](crate::take_over) has kept, oldest first. It holds one log in memory at a time.
#[derive(Debug)]
pub struct OldBatches {
    disk: Disk,
    from: u64,
    /// The logs that are not read yet, by number.
    logs: BTreeMap<u64, PathBuf>,
    batches: VecDeque<(u64, Vec<u8>)>,
}

impl OldBatches {
    /// Begins at the batch with the sequence number `from`, or else at the next one that the logs have. `dir` and `options` are those
    /// of the take-over.
    ///
    /// # Errors
    /// `Io`, also if the folder [`OLD_STORE`] was removed. `Corruption`. `Unsupported`.
    pub fn since(dir: impl AsRef<Path>, options: &SourceOptions, from: u64) -> Result<OldBatches> {
        let (disk, old) = (options.disk.clone(), dir.as_ref().join(OLD_STORE));
        let mut all = BTreeMap::from_iter(Directory::list(&disk, &old)?.numbered("", ".log"));
        for archive in
            [&*old, dir.as_ref()].into_iter().chain(options.log_dir.as_deref()).map(|dir| dir.join(ARCHIVE))
        {
            if disk.is_dir(&archive)? {
                all.extend(Directory::list(&disk, &archive)?.numbered("", ".log"));
            }
        }
        let mut logs = BTreeMap::new();
        while let Some((number, path)) = all.pop_last() {
            let first = first_seqno(&disk.read(&path)?, number).map_err(in_file(&path))?;
            logs.insert(number, path);
            if first.is_some_and(|first| first <= from) {
                break;
            }
        }
        Ok(OldBatches { disk, from, logs, batches: VecDeque::new() })
    }

    /// The first sequence number and the bytes of the next `WriteBatch`. `None` after the last one.
    ///
    /// # Errors
    /// Those of [`since`](OldBatches::since).
    pub fn try_next(&mut self) -> Result<Option<(u64, Vec<u8>)>> {
        while self.batches.is_empty()
            && let Some(log) = self.logs.first_entry()
        {
            let (number, path) = (*log.key(), log.get());
            self.batches = batches(&self.disk.read(path)?, number, self.from).map_err(in_file(path))?;
            log.remove();
        }
        Ok(self.batches.pop_front())
    }
}

fn first_seqno(bytes: &[u8], number: u64) -> esker_table::Result<Option<u64>> {
    let Some((at, record)) = Log::new(bytes, Some(number)).next()? else { return Ok(None) };
    Ok(Some(Batch::decode(&record, at)?.seqno))
}

/// The batches of a log that have a write from the sequence number `from` on.
fn batches(bytes: &[u8], number: u64, from: u64) -> esker_table::Result<VecDeque<(u64, Vec<u8>)>> {
    let (mut log, mut batches) = (Log::new(bytes, Some(number)), VecDeque::new());
    while let Some((at, record)) = log.next()? {
        let batch = Batch::decode(&record, at)?;
        if batch.seqno.saturating_add(batch.writes()) > from {
            batches.push_back((batch.seqno, record.to_vec()));
        }
    }
    Ok(batches)
}
