//! [`OldBatches`]: what RocksDB has logged before a take-over, for followers that have not read it yet.

use crate::directory::Directory;
use crate::disk::Disk;
use crate::failure::{damaged, in_file};
use crate::files::{Batch, Log};
use crate::in_place::{ARCHIVE, CUT_LOGS, OLD_STORE};
use crate::source::SourceOptions;
use esker::Result;
use std::collections::{BTreeMap, VecDeque};
use std::path::{Path, PathBuf};

/// The batches in the logs that a [take-over](crate::take_over) has kept, oldest first. It holds one log in
/// memory at a time.
///
/// It leaves out the batches that were dropped with an [accepted loss](SourceOptions::accept_loss).
#[derive(Debug)]
pub struct OldBatches {
    disk: Disk,
    from: u64,
    /// The logs that are not read yet, by number.
    logs: BTreeMap<u64, PathBuf>,
    /// What [`CUT_LOGS`] says.
    cuts: BTreeMap<u64, u64>,
    batches: VecDeque<(u64, Vec<u8>)>,
}

impl OldBatches {
    /// Begins at the batch with the sequence number `from`, or else at the next one that the logs have. `dir`
    /// and `options` are those of the take-over.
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
        let cuts = read_cuts(&disk, &old.join(CUT_LOGS))?;
        all.retain(|number, _| cuts.get(number) != Some(&0));
        let mut logs = BTreeMap::new();
        while let Some((number, path)) = all.pop_last() {
            let first = first_seqno(&disk.read(&path)?, number).map_err(in_file(&path))?;
            logs.insert(number, path);
            if first.is_some_and(|first| first <= from) {
                break;
            }
        }
        Ok(OldBatches { disk, from, logs, cuts, batches: VecDeque::new() })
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
            let records = self.cuts.get(&number).copied().unwrap_or(u64::MAX);
            self.batches =
                batches(&self.disk.read(path)?, number, records, self.from).map_err(in_file(path))?;
            log.remove();
        }
        Ok(self.batches.pop_front())
    }
}

fn read_cuts(disk: &Disk, path: &Path) -> Result<BTreeMap<u64, u64>> {
    let cut = |line: &str| {
        let (log, records) = line.split_once(' ')?;
        log.parse().ok().zip(records.parse().ok())
    };
    let cuts: Option<_> = String::from_utf8_lossy(&disk.read_if_there(path)?).lines().map(cut).collect();
    cuts.ok_or_else(|| {
        damaged(path, 0, "a line is not two numbers; start the follower from a new checkpoint")
    })
}

fn first_seqno(bytes: &[u8], number: u64) -> esker_table::Result<Option<u64>> {
    let Some((at, record)) = Log::new(bytes, Some(number)).next()? else { return Ok(None) };
    Ok(Some(Batch::decode(&record, at)?.seqno))
}

/// The batches among the first `records` of a log that have a write from the sequence number `from` on.
fn batches(
    bytes: &[u8],
    number: u64,
    records: u64,
    from: u64,
) -> esker_table::Result<VecDeque<(u64, Vec<u8>)>> {
    let (mut log, mut batches) = (Log::new(bytes, Some(number)), VecDeque::new());
    for _ in 0..records {
        let Some((at, record)) = log.next()? else { break };
        let batch = Batch::decode(&record, at)?;
        if batch.seqno.saturating_add(batch.writes()) > from {
            batches.push_back((batch.seqno, record.to_vec()));
        }
    }
    Ok(batches)
}
