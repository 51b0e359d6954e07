//! [`Replay`]: applies the writes that are only in the logs.
//!
//! A *gap* is a place where logged writes are damaged or missing, other than the torn end of the last log. It
//! fails the replay, unless the caller accepts the loss. Then the logged writes after it are dropped too.
//! That gives one point in time, unless a family [is ahead](Replay::is_ahead).

use crate::directory::log_number;
use crate::disk::Disk;
use crate::failure::{damaged, in_file, refused};
use crate::files::{Batch, Family, Log, Manifest, Op, Write};
use crate::logs::NeededLog;
use esker::layers::KeyspaceParts;
use esker::{Error, Result};
use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};

/// The id of a family, and a write with its key and value.
type HeldWrite = (u64, Write, Vec<u8>, Vec<u8>);

const WAY_OUT: &str = "to drop the logged writes from there on, import with `--accept-loss`, or take the store over with ESKER_ACCEPT_LOSS=1";

/// What the logs have added so far.
#[derive(Default)]
pub(crate) struct Replay<'a> {
    /// `None` for a log that is in no store. Its families are then named by their ids.
    manifest: Option<&'a Manifest>,
    /// By the id of the family.
    pub(crate) keyspaces: BTreeMap<u64, KeyspaceParts>,
    /// The families that got operands.
    pub(crate) with_operands: BTreeSet<u64>,
    pub(crate) records: u64,
    pub(crate) first_seqno: Option<u64>,
    pub(crate) next_seqno: u64,
    /// Logs whose ends are incomplete, with the offset.
    pub(crate) torn: Vec<(PathBuf, u64)>,
    /// Whether no record has followed the last of them.
    is_after_tear: bool,
    pub(crate) accepts_loss: bool,
    /// The gaps that were accepted.
    pub(crate) gaps: Vec<Error>,
    is_after_gap: bool,
    /// The number of the log with the last of them.
    log_of_gap: Option<u64>,
    /// For each log whose rest was dropped, by its number: how many of its records were applied.
    pub(crate) cut_logs: BTreeMap<u64, u64>,
    /// The sequence number that follows the last applied record.
    continues_at: Option<u64>,
    /// The log and the writes of each prepared transaction, by its name.
    prepared: BTreeMap<Vec<u8>, (PathBuf, Vec<HeldWrite>)>,
}

impl<'a> Replay<'a> {
    pub(crate) fn new(manifest: Option<&'a Manifest>, keyspaces: BTreeMap<u64, KeyspaceParts>) -> Replay<'a> {
        let next_seqno = manifest.map_or(0, |manifest| manifest.last_seqno + 1);
        Replay { manifest, keyspaces, next_seqno, ..Replay::default() }
    }

    /// Applies a log. Logs must come in the order of their numbers.
    pub(crate) fn log(&mut self, disk: &Disk, needed: &NeededLog) -> Result<()> {
        let NeededLog { number, ref path, recorded_len } = *needed;
        if recorded_len > 0 && !disk.exists(path)? {
            return self.gap(
                path,
                0,
                &format!("the file is missing, although RocksDB has recorded {recorded_len} bytes of it"),
            );
        }
        let bytes = disk.read(path)?;
        let earlier = self.records;
        self.records(Log::new(&bytes, Some(number)), path, number)?;
        if self.is_after_gap {
            self.cut_logs.insert(number, self.records - earlier);
        }
        let len = bytes.len() as u64;
        if len < recorded_len {
            return self.gap(
                path,
                len,
                &format!("the file ends here, although RocksDB has recorded {recorded_len} bytes of it"),
            );
        }
        Ok(())
    }

    fn records(&mut self, mut log: Log<'_>, path: &Path, number: u64) -> Result<()> {
        loop {
            let (at, record) = match log.next().map_err(in_file(path)) {
                Ok(Some(record)) => record,
                Ok(None) => break,
                Err(Error::Corruption { offset, what, .. }) => return self.gap(path, offset, &what),
                Err(error) => return Err(error),
            };
            let batch = Batch::decode(&record, at).map_err(in_file(path))?;
            // After a crash, the engine continues in a new log with the next sequence number.
            if self.is_after_gap && self.continues_at != Some(batch.seqno) {
                return Ok(());
            }
            if self.is_after_tear
                && batch.seqno > self.next_seqno
                && let Some((torn, at)) = self.torn.pop()
            {
                return self.gap(
                    &torn,
                    at,
                    "its end is cut off or not intact, and a later log does not continue from there",
                );
            }
            self.first_seqno.get_or_insert(batch.seqno);
            self.records += 1;
            (self.is_after_tear, self.is_after_gap) = (false, false);
            let end = batch.seqno.saturating_add(self.apply(&batch.ops, (path, at), number)?);
            self.continues_at = Some(end);
            self.next_seqno = self.next_seqno.max(end);
        }
        self.is_after_tear |= log.torn.is_some();
        self.torn.extend(log.torn.map(|at| (path.to_owned(), at)));
        Ok(())
    }

    fn gap(&mut self, path: &Path, at: u64, what: &str) -> Result<()> {
        if !self.accepts_loss {
            return Err(damaged(path, at, format!("{what} ({WAY_OUT})")));
        }
        if !self.is_after_gap {
            self.gaps.push(damaged(path, at, what));
            self.log_of_gap = log_number(path);
        }
        self.is_after_gap = true;
        Ok(())
    }

    /// Applies the operations of a record of the log `number`. Returns how many sequence numbers they take.
    fn apply(&mut self, ops: &[Op<'_>], (path, at): (&Path, u64), number: u64) -> Result<u64> {
        // One record may join the batches of several writers, so it can have several transactions and other
        // writes.
        let (mut writes, mut preparing) = (0, None::<Vec<HeldWrite>>);
        for &op in ops {
            match (op, &mut preparing) {
                (Op::Begin, _) => preparing = Some(Vec::new()),
                (Op::Write { family, write, key, value }, Some(held)) => {
                    held.push((family, write, key.to_vec(), value.to_vec()))
                }
                (Op::Write { family, write, key, value }, None) => {
                    self.write((family, write, key, value), (path, at), number)?;
                    writes += 1;
                }
                (Op::Prepare(name), _) => {
                    _ = self
                        .prepared
                        .insert(name.to_vec(), (path.to_owned(), preparing.take().unwrap_or_default()))
                }
                (Op::RollBack(name), _) => _ = self.prepared.remove(name),
                // If the transaction is not known, its log is gone because its writes are in tables.
                (Op::Commit(name), _) => {
                    for (family, write, key, value) in self.prepared.remove(name).unwrap_or_default().1 {
                        self.write((family, write, &key, &value), (path, at), number)?;
                        writes += 1;
                    }
                }
            }
        }
        Ok(writes)
    }

    fn write(
        &mut self,
        (id, write, key, value): (u64, Write, &[u8], &[u8]),
        (path, at): (&Path, u64),
        number: u64,
    ) -> Result<()> {
        if let Some(manifest) = self.manifest {
            if id > manifest.highest_family {
                return Err(damaged(
                    path,
                    at,
                    format!("a write names the column family {id}, so the MANIFEST has lost its end"),
                ));
            }
            // The family was dropped, or the write is in a table.
            if manifest
                .families
                .get(&id)
                .is_none_or(|family| number < family.log && number != manifest.previous_log)
            {
                return Ok(());
            }
        }
        let keyspace = self.keyspaces.entry(id).or_insert_with(|| KeyspaceParts::new(id.to_string()));
        if write == Write::Merge {
            self.with_operands.insert(id);
        }
        let written = match write {
            Write::Put => keyspace.put(key, value),
            Write::Delete => keyspace.delete(key),
            Write::Merge => keyspace.merge(key, value),
            Write::DeleteRange => keyspace.delete_range(key, value),
        };
        written.map_err(|error| refused(path, error.to_string()))
    }

    /// Whether a family's tables may have writes from after the gap at which the replay has ended. RocksDB
    /// refuses such a store.
    pub(crate) fn is_ahead(&self, family: &Family) -> bool {
        self.is_after_gap && Some(family.log) > self.log_of_gap && !family.tables.is_empty()
    }

    /// Refuses a transaction that is neither committed nor rolled back. Only its program can decide that.
    pub(crate) fn check_end(&self) -> Result<()> {
        let Some((name, (path, _))) = self.prepared.first_key_value() else { return Ok(()) };
        let name = name.escape_ascii();
        Err(refused(
            path,
            format!(
                "it has the prepared transaction `{name}`; commit it or roll it back with the program that wrote it"
            ),
        ))
    }
}
