//! [`Changes`]: a change feed. It turns log records into changes, and also reports sequence numbers that have no record.

use super::change::{Change, ChangeBatch, ChangeKind, touches};
use super::frontier::{Frontier, reserve_numbers};
use super::ledger::{Anchor, Marked};
use super::retention::Retention;
use super::subscriptions::{intact, lock_open, wait_for_earlier};
use crate::db::core::Core;
use crate::db::{Db, Keyspace};
use crate::error::{Error, Result};
use crate::manifest::KeyspaceId;
use crate::options::Durability;
use crate::record::Record;
use crate::sync::std_lock;
use crate::wal::Follower;
use crate::write::batch::{Ops, decode_payload};
use esker_table::SeqNo;
use std::collections::BTreeMap;
use std::fmt;
use std::sync::Arc;
use std::time::{Duration, Instant};

/// The writes to a store, in order. See [`Db::changes`].
///
/// As an iterator, it waits for the next batch. Iteration ends when the store is closed or an error occurs. On a store that was
/// opened read-only, it ends after the last change. If the store is closed before the feed has read everything, the last item
/// is [`Error::Closed`]. If a read-only store was not closed cleanly, only a [`Buffered`](Changes::durability) feed returns the
/// writes that were never synced.
///
/// A feed does not keep the store open. But the store keeps the log on disk until the feed has read it, so drop a feed that you do
/// not read.
pub struct Changes {
    core: Arc<Core>,
    /// The id under which the store keeps the log for this feed.
    id: u64,
    log: Follower,
    /// The oldest segment that the store keeps for this feed.
    held: u64,
    frontier: Frontier,
    /// The first sequence number that the feed has neither returned nor skipped.
    next: SeqNo,
    /// The position at which a reader can resume. It lags behind `next` after the feed skips numbers without a log record,
    /// because the store could reuse those numbers after a crash.
    position: SeqNo,
    durability: Durability,
    only: Option<(KeyspaceId, Vec<u8>)>,
    names: BTreeMap<KeyspaceId, Arc<str>>,
    /// Whether the iterator has returned an error.
    has_failed: bool,
}

impl Db {
    /// Returns a feed of all writes from sequence number `since` on, in order, including future writes. If `since` is within a
    /// batch, the feed begins with the whole batch. 0 and 1 both mean the first write of the store.
    ///
    /// The feed returns a write only when the write is visible and on the device, and syncs the log if necessary. So no crash
    /// undoes what a reader has seen. See [`Changes::durability`].
    ///
    /// Without a [subscription](Db::keep_changes), the feed can reach only changes that were made since the store was opened
    /// and are not flushed yet.
    ///
    /// # Errors
    /// `ChangesGone` if the changes are not kept, or if `since` is ahead of the store. Also if a subscription has lost its
    /// changes, and no other subscription covers `since`. `Corruption`, `MissingFile`, `Closed`, `Io`.
    ///
    /// ```
    /// # let dir = tempfile::tempdir()?;
    /// use esker::{ChangeKind, Db, Durability, WriteBatch};
    /// let db = Db::open(dir.path())?;
    /// let mut feed = db.changes(db.keep_changes("audit")?)?;
    /// let mut batch = WriteBatch::new();
    /// batch.delete("from").put("to", "100");
    /// db.write(batch, Durability::Buffered)?;
    ///
    /// let batch = feed.next().unwrap()?;
    /// assert_eq!((batch.changes.len(), &*batch.changes[0].keyspace), (2, "default"));
    /// assert!(matches!(&batch.changes[1].kind, ChangeKind::Put { value, .. } if value == "100"));
    /// db.confirm_changes("audit", batch.next)?;
    /// db.close()?;
    /// assert!(feed.next().is_none());
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    pub fn changes(&self, since: u64) -> Result<Changes> {
        let (core, since) = (self.core(), since.max(1));
        let mut retention = lock_open(core)?;
        // After a repair or a restore, `since` may refer to a different write than the reader expects.
        if !retention.ledger.anchors().any(|anchor| anchor.since <= since) {
            for (name, (anchor, standing)) in &retention.ledger.subscriptions {
                intact(core, name, (Anchor { since, ..*anchor }, *standing))?;
            }
        }
        let anchor = retention.locate(core, since)?;
        Ok(Changes::new(core, &mut retention, anchor))
    }
}

impl Keyspace {
    /// Returns a feed of future changes to this keyspace's keys that begin with `prefix`. It is meant for readers whose state
    /// does not outlive the process, such as caches. So the feed returns [`Buffered`](Durability::Buffered) writes without a
    /// sync. To continue after a restart, use [`Db::changes`] and [`Changes::only`].
    ///
    /// To fill a cache, watch first and then read. The read sees every write that the feed does not return.
    ///
    /// # Errors
    /// `Invalid` if the keyspace has no log. `NoSuchKeyspace`, `Closed`.
    ///
    /// ```
    /// # let dir = tempfile::tempdir()?;
    /// # let db = esker::Db::open(dir.path())?;
    /// let mut jobs = db.watch("job/")?;
    /// db.put("user/1", "ada")?;
    /// db.put("job/1", "print")?;
    /// let batch = jobs.next_timeout(std::time::Duration::from_secs(10))?.unwrap();
    /// assert_eq!(batch.changes[0].kind.key(), Some(&b"job/1"[..]));
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    pub fn watch(&self, prefix: impl AsRef<[u8]>) -> Result<Changes> {
        let core = self.core();
        let feed = {
            let mut retention = lock_open(core)?;
            let (now, offset) = retention.log_end(core);
            let mut feed = Changes::new(core, &mut retention, now);
            feed.log.skip_to(offset);
            feed
        };
        wait_for_earlier(core, feed.position);
        feed.durability(Durability::Buffered).only(self, prefix)
    }
}

impl Changes {
    fn new(core: &Arc<Core>, retention: &mut Retention, anchor: Anchor) -> Changes {
        Changes {
            core: core.clone(),
            id: retention.add_feed(anchor),
            log: Follower::new(core.store.env.clone(), &core.store.dir, anchor.segment),
            held: anchor.segment,
            frontier: Frontier::default(),
            next: anchor.since,
            position: anchor.since,
            durability: Durability::Synced,
            only: None,
            names: BTreeMap::new(),
            has_failed: false,
        }
    }

    /// Sets how durable a write must be before the feed returns it. The default is `Synced`.
    ///
    /// With `Buffered`, the feed never waits for the device. But a crash may undo writes that the reader has seen, and the
    /// store then uses their sequence numbers again. This is safe only if the crash also undoes the reader's state. So keep
    /// that state in memory, or in logged keyspaces of the same store.
    #[must_use]
    pub fn durability(mut self, durability: Durability) -> Changes {
        (self.durability, self.frontier) = (durability, Frontier::default());
        self
    }

    /// Restricts the feed to changes that may affect keys of `keyspace` that begin with `prefix`. The matching changes of a
    /// batch still arrive as one batch. Range deletes are not clipped to the prefix. An ingest and the drop of the keyspace
    /// always pass the filter. Replaces an earlier filter.
    ///
    /// # Errors
    /// `Invalid` if the keyspace has no log or belongs to another store. `NoSuchKeyspace`, `Closed`.
    pub fn only(mut self, keyspace: &Keyspace, prefix: impl AsRef<[u8]>) -> Result<Changes> {
        keyspace.check_open()?;
        if keyspace.core().id != self.core.id {
            return Err(Error::invalid("keyspace", "it belongs to another store than the feed"));
        }
        if !keyspace.options().log {
            let what = format!("`{}` has no log, so its changes cannot be read", keyspace.state.name());
            return Err(Error::invalid("keyspace", what));
        }
        self.only = Some((keyspace.state.id, prefix.as_ref().to_vec()));
        Ok(self)
    }

    /// Returns the position after the last change that the feed has returned or filtered out. Pass it to
    /// [`Db::confirm_changes`], or to [`Db::changes`] to continue here.
    pub fn position(&self) -> u64 {
        self.position
    }

    /// The next batch, or `None` if the feed has returned all writes so far. Does not wait for writes, but may wait for the
    /// device.
    ///
    /// # Errors
    /// `Closed`. `Corruption` or `MissingFile` if the log is damaged. `ReadOnly` or `Io` if the next write cannot be made durable.
    /// `Io` if the log cannot be read. The feed stays where it is, so the call can be repeated.
    pub fn try_next(&mut self) -> Result<Option<ChangeBatch>> {
        self.read(self.core.committer.visible())
    }

    /// Like [`try_next`](Changes::try_next), but waits up to `timeout` for a write. A store that was opened read-only gets no
    /// writes, so there it does not wait.
    ///
    /// # Errors
    /// Those of [`try_next`](Changes::try_next).
    pub fn next_timeout(&mut self, timeout: Duration) -> Result<Option<ChangeBatch>> {
        self.wait(Instant::now().checked_add(timeout))
    }

    fn wait(&mut self, deadline: Option<Instant>) -> Result<Option<ChangeBatch>> {
        loop {
            let batch = self.try_next()?;
            if batch.is_some()
                || self.core.read_only
                || deadline.is_some_and(|deadline| Instant::now() >= deadline)
            {
                return Ok(batch);
            }
            let is_closed = || self.core.store.health.check_open().is_err();
            self.core.committer.publish.wait_for(self.next, deadline, is_closed);
        }
    }

    /// Returns the next batch, or `None` once the feed has passed all sequence numbers up to `last`.
    fn read(&mut self, last: SeqNo) -> Result<Option<ChangeBatch>> {
        loop {
            self.core.store.health.check_open()?;
            if self.next > last {
                return Ok(None);
            }
            let record = self.log.next(self.frontier.end);
            // After the store was closed, another process may have changed the files.
            self.core.store.health.check_open()?;
            let batch = match record? {
                Some(record) => self.take(&record).inspect_err(|_| self.log.put_back(&record))?,
                None if self.next <= self.frontier.seqno => self.pass_gap(self.frontier.seqno, false)?,
                None => {
                    let frontier = Frontier::advance(&self.core, self.durability, self.frontier.end)?;
                    if std::mem::replace(&mut self.frontier, frontier) == frontier {
                        return Ok(None);
                    }
                    None
                }
            };
            self.release_log();
            if batch.is_some() {
                return Ok(batch);
            }
        }
    }

    /// Turns a record into a batch. If there is a gap in the sequence numbers before the record, puts the record back and calls
    /// `pass_gap` instead.
    fn take(&mut self, record: &Record) -> Result<Option<ChangeBatch>> {
        let Some((first, ops)) = decode_payload(&record.payload) else { return Err(self.no_batch(record)) };
        if self.next < first {
            self.log.put_back(record);
            return self.pass_gap(first - 1, true);
        }
        let next = first + u64::from(ops.count());
        if next <= self.next {
            return Ok(None);
        }
        let changes = self.changes_of(first, &ops).ok_or_else(|| self.no_batch(record))?;
        (self.next, self.position) = (next, next);
        Ok((!changes.is_empty()).then_some(ChangeBatch { changes, next }))
    }

    fn changes_of(&mut self, first: SeqNo, ops: &Ops<'_>) -> Option<Vec<Change>> {
        let mut changes = Vec::new();
        for (op, seqno) in ops.iter().zip(first..) {
            if self
                .only
                .as_ref()
                .is_none_or(|(keyspace, prefix)| op.keyspace == *keyspace && touches(&op, prefix))
            {
                changes.push(Change {
                    seqno,
                    keyspace: self.name_of(op.keyspace)?,
                    kind: ChangeKind::of(&op)?,
                });
            }
        }
        Some(changes)
    }

    fn name_of(&mut self, id: KeyspaceId) -> Option<Arc<str>> {
        if let Some(name) = self.names.get(&id) {
            return Some(name.clone());
        }
        // The ledger records a drop before the keyspace is removed. So the MANIFEST or the ledger has the name.
        let live = self
            .core
            .store
            .versions
            .with_state(|state| Some(state.keyspaces.get(&id)?.record.name.as_str().into()));
        let name = live.or_else(|| {
            let retention = std_lock(&self.core.retention);
            retention.ledger.marks.values().find(|mark| mark.keyspace == id).map(|mark| mark.name.clone())
        })?;
        Some(self.names.entry(id).or_insert(name).clone())
    }

    fn no_batch(&self, record: &Record) -> Error {
        let what = "a record's checksum is right, but it is no batch of this store";
        match self.log.open_file(self.log.segment()) {
            Ok((_, path)) => Error::corruption(&path, record.offset, what),
            Err(error) => error,
        }
    }

    /// Advances over sequence numbers up to `last`, which have no records in the log. One call covers either one mark (an ingest
    /// or a drop), or all numbers before the next mark. `has_successor` says that a record follows `last`, so the store cannot
    /// reuse these numbers.
    fn pass_gap(&mut self, last: SeqNo, has_successor: bool) -> Result<Option<ChangeBatch>> {
        let seqno = self.next;
        let mark = std_lock(&self.core.retention).first_mark(seqno..=last);
        let (change, next) = match mark {
            Some((at, mark)) if at == seqno => {
                let kind = if mark.kind == Marked::Drop {
                    ChangeKind::KeyspaceDropped
                } else {
                    ChangeKind::Ingested
                };
                let counts = self.only.as_ref().is_none_or(|(keyspace, _)| *keyspace == mark.keyspace);
                (counts.then_some(Change { seqno, keyspace: mark.name, kind }), seqno + 1)
            }
            later => {
                let next = later.map_or(last + 1, |(at, _)| at);
                if self.only.is_some() {
                    self.next = next;
                    return Ok(None);
                }
                if self.durability == Durability::Synced && !has_successor {
                    reserve_numbers(&self.core, next - 1)?;
                }
                (
                    Some(Change {
                        seqno,
                        keyspace: "".into(),
                        kind: ChangeKind::Unlogged { count: next - seqno },
                    }),
                    next,
                )
            }
        };
        (self.next, self.position) = (next, next);
        Ok(change.map(|change| ChangeBatch { changes: vec![change], next }))
    }

    /// Lets the store remove the segments that this feed has finished reading.
    fn release_log(&mut self) {
        if self.log.segment() == self.held {
            return;
        }
        let mut retention = std_lock(&self.core.retention);
        // A mark (an ingest or a drop) from an earlier segment may still be pending, because the feed returns it just before
        // the first record of the current segment. Keep holding the mark's segment until then.
        let ahead =
            retention.ledger.marks.range(self.next..).next().map_or(u64::MAX, |(_, mark)| mark.segment);
        self.held = self.log.segment().min(ahead);
        retention.feeds.insert(self.id, Anchor { since: self.next, segment: self.held });
        retention.prune(&self.core.store);
    }
}

impl Iterator for Changes {
    type Item = Result<ChangeBatch>;

    fn next(&mut self) -> Option<Result<ChangeBatch>> {
        if self.has_failed {
            return None;
        }
        match self.wait(None) {
            Err(Error::Closed) if self.next > self.core.committer.visible() => None,
            read => read.inspect_err(|_| self.has_failed = true).transpose(),
        }
    }
}

impl Drop for Changes {
    fn drop(&mut self) {
        // In a forked child, the files belong to the parent.
        if !self.core.directory.is_inherited() {
            let mut retention = std_lock(&self.core.retention);
            retention.feeds.remove(&self.id);
            retention.prune(&self.core.store);
        }
    }
}

impl fmt::Debug for Changes {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Changes")
            .field("path", &self.core.store.dir)
            .field("position", &self.position)
            .finish_non_exhaustive()
    }
}
