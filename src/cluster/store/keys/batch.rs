//! [`RecordBatch`]: the one way to replace records. It keeps the separate values, the digests and the count
//! of keys in step with them.

use crate::causality::{Sibling, SiblingSet};
use crate::store::config::StoreConfig;
use crate::store::digests::DigestChange;
use crate::store::engine::Engine;
use crate::store::failure::{self, Result};
use crate::store::layout;
use crate::store::record::{self, ReplacedDot};
use crate::store::replicated::{Expiry, PreviousRecord, ReplicatedKeyspace};
use esker::{Commit, Writable, WriteBatch, WriteOptions};
use std::sync::atomic::Ordering;

/// Buffers up to this size are kept for the next write.
const KEPT_BYTES: usize = 64 << 10;

/// How the header of a Redis collection begins. Each command rewrites it, so it stays in the record up to
/// this size.
const COLLECTION: &[u8] = b"\xe8esker-";
const COLLECTION_BYTES: usize = 2 << 10;

/// New records of one keyspace, which are written together. The caller must hold the stripes of their keys
/// from reading the previous records until [`submit`](RecordBatch::submit) returns.
#[derive(Default)]
pub(crate) struct RecordBatch {
    pub(crate) writes: WriteBatch,
    inline_bytes: usize,
    /// Whether a record has a value, and not only tombstones. A full disk then refuses the batch.
    has_values: bool,
    /// A scratch buffer.
    head: Vec<u8>,
    digests: Vec<DigestChange>,
    /// The expiry of each key before and after its write. Empty if the keys are not counted.
    pub(super) counts: Vec<(Expiry, Expiry)>,
}

impl RecordBatch {
    pub(crate) fn new(config: &StoreConfig) -> RecordBatch {
        RecordBatch { inline_bytes: config.inline_bytes, ..RecordBatch::default() }
    }

    /// Empties the batch, and keeps its buffers.
    pub(crate) fn clear(&mut self) -> &mut RecordBatch {
        self.writes.clear();
        self.has_values = false;
        self.digests.clear();
        self.counts.clear();
        self
    }

    /// Frees the buffers if they have grown large.
    pub(super) fn shrink(&mut self) {
        if self.writes.byte_len() > KEPT_BYTES || self.head.capacity() > KEPT_BYTES {
            (self.writes, self.head) = Default::default();
        }
    }

    /// Replaces the record `before` with `set`. If clears cover all of `set`, deletes the record instead.
    /// After a failure, the batch may hold a part of the change, and must not be submitted.
    pub(crate) fn put(
        &mut self,
        replicated: &ReplicatedKeyspace,
        storage_key: &[u8],
        before: &PreviousRecord,
        set: &SiblingSet,
    ) -> Result<()> {
        let end = |sibling: &Sibling| if sibling.is_tombstone() { Some(0) } else { sibling.expires_at };
        if let Some(end) = set.siblings().iter().filter_map(end).min() {
            replicated.key_counter.sweep_at.fetch_min(end, Ordering::Relaxed);
        }
        self.has_values |= set.siblings().iter().any(|sibling| !sibling.is_tombstone());
        let without_store_wide = replicated.without_store_wide(storage_key, set);
        self.write(replicated, storage_key, before, without_store_wide.as_ref().unwrap_or(set))
            .map_err(failure::of_write)?;
        self.count(replicated, storage_key, before, set.siblings());
        Ok(())
    }

    /// Removes the record `before` without a trace.
    pub(crate) fn remove(
        &mut self,
        replicated: &ReplicatedKeyspace,
        storage_key: &[u8],
        before: &PreviousRecord,
    ) -> Result<()> {
        self.write(replicated, storage_key, before, &SiblingSet::new()).map_err(failure::of_write)?;
        self.count(replicated, storage_key, before, &[]);
        Ok(())
    }

    /// Adds the new record, its new separate values, and deletes of the separate values that it no longer
    /// refers to.
    fn write(
        &mut self,
        replicated: &ReplicatedKeyspace,
        storage_key: &[u8],
        before: &PreviousRecord,
        set: &SiblingSet,
    ) -> esker::Result<()> {
        let (batch, inline_bytes) = (&mut self.writes, self.inline_bytes);
        let is_long = |bytes: &[u8]| {
            bytes.len()
                > if bytes.starts_with(COLLECTION) {
                    COLLECTION_BYTES.max(inline_bytes)
                } else {
                    inline_bytes
                }
        };
        let is_separate = |sibling: &Sibling| before.separate.contains(&sibling.dot);
        if set.is_empty() {
            batch.keyspace(&replicated.heads).delete(storage_key)?;
        } else {
            self.head.clear();
            record::encode(&mut self.head, set, &before.prev, |sibling| {
                is_separate(sibling) || sibling.bytes().is_some_and(|bytes| is_long(bytes))
            });
            batch.keyspace(&replicated.heads).put(storage_key, &self.head)?;
        }
        for sibling in set.siblings().iter().filter(|sibling| !is_separate(sibling)) {
            if let Some(bytes) = sibling.bytes().filter(|bytes| is_long(bytes)) {
                batch.keyspace(&replicated.bodies).put(layout::body_key(storage_key, sibling.dot), bytes)?;
            }
        }
        for dot in &before.separate {
            if !set.siblings().iter().any(|sibling| sibling.dot == *dot) {
                batch.keyspace(&replicated.bodies).delete(layout::body_key(storage_key, *dot))?;
            }
        }
        self.digests.push(DigestChange::new(storage_key, &before.prev, set, &replicated.watermark.ends()));
        replicated.watermark.note_counter(set.clock().max_counter());
        Ok(())
    }

    fn count(
        &mut self,
        replicated: &ReplicatedKeyspace,
        storage_key: &[u8],
        before: &PreviousRecord,
        after: &[Sibling],
    ) {
        if replicated.key_counter.is_kept() && layout::is_counted(storage_key) {
            let spares = replicated.cleared.spares();
            let before = before.prev.iter().filter(|replaced| spares(replaced.dot));
            let after = after.iter().filter_map(|sibling| ReplacedDot::from(sibling).visible_until());
            self.counts.push((before.filter_map(ReplacedDot::visible_until).max(), after.max()));
        }
    }

    /// Submits the writes. If the engine takes them, updates the digests and the count of keys.
    pub(crate) fn submit(
        &self,
        engine: &Engine,
        to: &ReplicatedKeyspace,
        options: WriteOptions,
    ) -> Result<Commit> {
        engine.submit(&self.writes, options.unlimited(!self.has_values)).inspect(|_| self.note_written(to))
    }

    /// Like [`submit`](Self::submit), but waits if the engine's background work is far behind.
    pub(crate) fn submit_or_wait(
        &self,
        engine: &Engine,
        to: &ReplicatedKeyspace,
        options: WriteOptions,
    ) -> Result<Commit> {
        engine
            .submit_or_wait(&self.writes, options.unlimited(!self.has_values))
            .inspect(|_| self.note_written(to))
    }

    /// Writes the batch as tables. Then it is durable, and so are all earlier writes.
    pub(super) fn ingest(
        &self,
        engine: &Engine,
        to: &ReplicatedKeyspace,
        before_pause: impl FnOnce(),
    ) -> Result<()> {
        let written = engine.db.ingest_batch_with(&self.writes, before_pause);
        written.map(|()| self.note_written(to)).map_err(failure::of_write)
    }

    fn note_written(&self, replicated: &ReplicatedKeyspace) {
        if self.has_values {
            replicated.survey.note_value();
        }
        self.digests.iter().for_each(|change| replicated.digests.add(change));
        self.counts.iter().for_each(|(before, after)| replicated.key_counter.change(*before, *after));
    }
}
