//! The writes of a [`Store`], alone and in batches.

use super::Store;
use crate::batch::{Batch, Op, Write};
use crate::family::Family;
use crate::options::WriteOptions;
use crate::statistics::Timed;
use crate::status::{Code, Result, Status};
use esker::{Durability, Writable, WriteBatch};
use std::sync::atomic::Ordering::Relaxed;
use std::time::Instant;

impl Store {
    /// Sets a key to a value.
    #[inline]
    pub fn put(&self, options: &WriteOptions, family: &Family, key: &[u8], value: &[u8]) -> Result<()> {
        self.write_one(options, Write::Put, family, key, value)
    }

    /// Merges an operand into the value of a key.
    #[inline]
    pub fn merge(&self, options: &WriteOptions, family: &Family, key: &[u8], operand: &[u8]) -> Result<()> {
        self.write_one(options, Write::Merge, family, key, operand)
    }

    /// Writes one operation.
    #[inline]
    pub fn write_one(
        &self,
        options: &WriteOptions,
        write: Write,
        family: &Family,
        key: &[u8],
        value: &[u8],
    ) -> Result<()> {
        let (keyspace, value) = (&family.keyspace, family.stored(write, key, value)?);
        self.check_space(write, key.len() + value.len())?;
        self.commit(options, (1, key.len() + value.len()), |engine| {
            let written = match write {
                Write::Put => keyspace.with(engine).put(key, &value),
                Write::Merge => keyspace.with(engine).merge(key, &value),
                Write::Delete | Write::SingleDelete => keyspace.with(engine).delete(key),
                Write::DeleteRange => keyspace.with(engine).delete_range(key..&value[..]),
                Write::LogData => return Err(no_log_data()),
            };
            match written {
                Err(esker::Error::NoSuchKeyspace { .. }) if options.ignore_missing_column_families => Ok(()),
                written => Ok(written?),
            }
        })
    }

    /// Writes a batch atomically. An empty one with `sync` syncs the earlier writes.
    pub fn write(&self, options: &WriteOptions, batch: &Batch) -> Result<()> {
        self.write_by(options, batch, |batch, engine| self.db.write_with(batch, engine))
    }

    /// Translates a batch, and lets `write` write it.
    pub(crate) fn write_by(
        &self,
        options: &WriteOptions,
        batch: &Batch,
        write: impl FnOnce(&WriteBatch, esker::WriteOptions) -> esker::Result<()>,
    ) -> Result<()> {
        self.commit(options, (batch.count().into(), batch.data().len()), |engine| {
            let translated = self.translate(batch, options.ignore_missing_column_families)?;
            let (len, limit) = (translated.byte_len(), self.db.max_batch_bytes());
            if self.keeps_log && len > limit && translated.len() > 1 && !options.disable_wal {
                return Err(Code::InvalidArgument.with(format!(
                    "a batch of {len} bytes would pass the log by, whose readers would miss it; split it at {limit}, or raise `write_buffer_size`"
                )));
            }
            write(&translated, engine)?;
            Ok(if translated.is_empty() && options.sync { self.db.sync_log() } else { Ok(()) }?)
        })
    }

    fn translate(&self, batch: &Batch, skips_missing: bool) -> Result<WriteBatch> {
        let families = self.families();
        // The engine names the default family too, in one byte.
        let mut out = WriteBatch::with_capacity(batch.data().len() + batch.count() as usize);
        batch.each(|Op { write, family, key, value }| {
            let Some(family) = families.get(&family) else {
                let missing = || {
                    Code::InvalidArgument.with(format!(
                        "Invalid column family specified in write batch: none has the id {family}"
                    ))
                };
                return if skips_missing { Ok(()) } else { Err(missing()) };
            };
            let (keyspace, value) = (&family.keyspace, family.stored(write, key, value)?);
            self.check_space(write, key.len() + value.len())?;
            match write {
                Write::Put => out.keyspace(keyspace).put(key, value)?,
                Write::Merge => out.keyspace(keyspace).merge(key, value)?,
                Write::Delete | Write::SingleDelete => out.keyspace(keyspace).delete(key)?,
                Write::DeleteRange => out.keyspace(keyspace).delete_range(key..&value[..])?,
                Write::LogData => return Err(no_log_data()),
            }
            Ok(())
        })?;
        Ok(out)
    }

    /// Refuses what adds `bytes` bytes to tables that have reached their limit. Deletes pass, because they
    /// make room.
    #[inline]
    fn check_space(&self, write: Write, bytes: usize) -> Result<()> {
        match (&self.options.sst_file_manager, write) {
            (Some(space), Write::Put | Write::Merge) => space.check_space(bytes),
            _ => Ok(()),
        }
    }

    /// Runs a write of so many operations and bytes with the engine's options, and counts it.
    #[inline]
    fn commit(
        &self,
        options: &WriteOptions,
        (keys, bytes): (u64, usize),
        write: impl FnOnce(esker::WriteOptions) -> Result<()>,
    ) -> Result<()> {
        self.check_writable()?;
        if options.sync && options.disable_wal {
            return Err(Code::InvalidArgument.with("a write cannot have both `sync` and `disable_wal`"));
        }
        let engine =
            esker::WriteOptions::new(if options.sync { Durability::Synced } else { Durability::Buffered });
        if options.disable_wal && !self.has_unlogged.load(Relaxed) {
            self.has_unlogged.store(true, Relaxed);
        }
        let began = self.options.statistics.as_ref().map(|statistics| (statistics, Instant::now()));
        write(engine.unlogged(options.disable_wal && !self.logs_all).no_stall(options.no_slowdown))?;
        began.into_iter().for_each(|(statistics, began)| statistics.count(Timed::Write, began, keys, bytes));
        Ok(())
    }
}

fn no_log_data() -> Status {
    Status::refused("`put_log_data`")
}
