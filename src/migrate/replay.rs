//! [`Replay`]: applies the writes that are only in the logs.

use crate::directory::read;
use crate::failure::{damaged, in_file, refused};
use crate::files::{Batch, Log, Manifest, Op, Write};
use esker::Result;
use esker::tools::KeyspaceParts;
use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};

/// The id of a family, and a write with its key and value.
type HeldWrite = (u64, Write, Vec<u8>, Vec<u8>);

/// What the logs have added so far.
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
    /// The log and the writes of each prepared transaction, by its name.
    prepared: BTreeMap<Vec<u8>, (PathBuf, Vec<HeldWrite>)>,
}

impl<'a> Replay<'a> {
    pub(crate) fn new(manifest: Option<&'a Manifest>, keyspaces: BTreeMap<u64, KeyspaceParts>) -> Replay<'a> {
        let (with_operands, records, first_seqno, torn, is_after_tear, prepared) = Default::default();
        let next_seqno = manifest.map_or(0, |manifest| manifest.last_seqno + 1);
        Replay {
            manifest,
            keyspaces,
            with_operands,
            records,
            first_seqno,
            next_seqno,
            torn,
            is_after_tear,
            prepared,
        }
    }

    /// Applies the log with this number. Logs must come in the order of their numbers.
    pub(crate) fn log(&mut self, path: &Path, number: Option<u64>) -> Result<()> {
        let bytes = read(path)?;
        let mut log = Log::new(&bytes, number);
        while let Some((at, record)) = log.next().map_err(in_file(path))? {
            let batch = Batch::decode(&record, at).map_err(in_file(path))?;
            // After a crash, the engine continues in a new log with the next sequence number.
            if let Some((torn, at)) =
                self.torn.last().filter(|_| self.is_after_tear && batch.seqno > self.next_seqno)
            {
                return Err(damaged(
                    torn,
                    *at,
                    "its end is cut off or not intact, and a later log does not continue from there",
                ));
            }
            self.first_seqno.get_or_insert(batch.seqno);
            (self.records, self.is_after_tear) = (self.records + 1, false);
            let writes = self.apply(&batch.ops, (path, at), number.unwrap_or(u64::MAX))?;
            self.next_seqno = self.next_seqno.max(batch.seqno.saturating_add(writes));
        }
        self.is_after_tear |= log.torn.is_some();
        self.torn.extend(log.torn.map(|at| (path.to_owned(), at)));
        Ok(())
    }

    /// Applies the operations of a record of the log `number`. Returns how many sequence numbers they take.
    fn apply(&mut self, ops: &[Op<'_>], (path, at): (&Path, u64), number: u64) -> Result<u64> {
        // One record may join the batches of several writers, so it can have several transactions and other writes.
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
        self.with_operands.extend((write == Write::Merge).then_some(id));
        let written = match write {
            Write::Put => keyspace.put(key, value),
            Write::Delete => keyspace.delete(key),
            Write::Merge => keyspace.merge(key, value),
            Write::DeleteRange => keyspace.delete_range(key, value),
        };
        written.map_err(|error| refused(path, error.to_string()))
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
