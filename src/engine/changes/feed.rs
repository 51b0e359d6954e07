//! [`Changes`]: a change feed. It turns log records into changes, and also reports sequence numbers that have
//! no record.

use super::advance::{advance, reserve_numbers};
use super::change_batch::{Change, ChangeBatch, ChangeKind, touches};
use super::subscriptions::{check_own, intact, lock_open};
use crate::api::Db;
use crate::batch::{Ops, decode_payload};
use crate::error::{Error, Result};
use crate::lock_order::Guard;
use crate::manifest::KeyspaceId;
use crate::options::Durability;
use crate::record::Record;
use crate::retention::{Anchor, Epochs, FeedHold, Frontier, Marked, Retention, seqno_at};
use crate::store::Core;
use crate::wal::Follower;
use crate::watches::Watch;
use crate::write::Commit;
use crate::write::committer::Committer;
use esker_table::SeqNo;
use std::collections::BTreeMap;
use std::fmt;
use std::future::poll_fn;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};

/// The writes to a store, in order. See [`Db::changes`].
///
/// As an iterator, it waits for the next batch. Iteration ends when the store is closed or an error occurs.
/// On a store that was opened read-only, it ends after the last change. If the store is closed before the
/// feed has read everything, the last item is [`Error::Closed`]. If a read-only store was not closed cleanly,
/// only a [`Buffered`](Changes::durability) feed returns the writes that were never synced.
///
/// A feed does not keep the store open. But the store keeps the log on disk until the feed has read it, so
/// drop a feed that you do not read. A store with a [size limit](crate::Builder::in_memory_limited) keeps
/// only so much log, and then ends the feed with [`Error::ChangesGone`].
///
/// On a [reader](Db::open_reader), a feed ends where the reader is, and goes on after it has caught up. The
/// writer does not know of such a feed, so it needs a [subscription](Db::keep_changes) that the writer
/// confirms.
pub struct Changes {
    pub(super) core: Arc<Core>,
    /// The id under which the store keeps the log for this feed.
    pub(super) id: u64,
    pub(super) log: Follower,
    /// The feed reads the log up to this sequence number (exclusive), and later changes from its watch.
    pub(super) log_until: SeqNo,
    /// The oldest segment that the store keeps for `log`.
    pub(super) held: Option<u64>,
    pub(super) frontier: Frontier,
    /// The first sequence number that the feed has neither returned nor skipped.
    pub(super) next: SeqNo,
    /// The number at which a reader can resume. It lags behind `next` after the feed skips numbers without a
    /// log record, because the store could reuse those numbers after a crash.
    pub(super) position: SeqNo,
    /// A copy of the store's epochs, which turn numbers into positions.
    epochs: Epochs,
    pub(super) durability: Durability,
    /// The filter.
    pub(super) watch: Option<Arc<Watch>>,
    /// The sequence number of the last change of the filter's keyspace that the feed can get neither from the
    /// log nor from its watch.
    pub(super) bypassed: SeqNo,
    /// The reader knows of all such changes up to this sequence number. The greatest number once it knows
    /// that the keyspace was dropped.
    pub(super) reported: SeqNo,
    pub(super) names: BTreeMap<KeyspaceId, Arc<str>>,
    /// Whether the feed has added its first record to the log index.
    has_begun: bool,
    /// Whether the iterator has returned an error.
    has_failed: bool,
}

/// # Follow the writes
impl Db {
    /// Returns a feed of all writes from `since` on, in order, including future writes. That is a sequence
    /// number or a [position](Changes::position). If it is within a batch, the feed begins with the whole
    /// batch. 0 and 1 both mean the first write of the store.
    ///
    /// The feed returns a write only when the write is visible and on the device, and syncs the log if
    /// necessary. So no crash undoes what a reader has seen. See [`Changes::durability`].
    ///
    /// Without a [subscription](Db::keep_changes), the feed can reach only changes that were made since the
    /// store was opened and are not flushed yet.
    ///
    /// # Errors
    /// `ChangesGone` if the changes are not kept, or if `since` is ahead of the store or a position of
    /// another one. Also if a subscription has lost its changes, and no other subscription covers `since`.
    /// `Corruption`, `MissingFile`, `Closed`, `Io`.
    ///
    /// ```
    /// # let dir = tempfile::tempdir()?;
    /// use esker::{Db, Durability, WriteBatch, changes::ChangeKind};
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
        let core = self.core();
        let position = since;
        let since = seqno_at(position).max(1);
        let mut retention = lock_open(core)?;
        // After a repair or a restore, `since` may refer to a different write than the reader expects.
        if !retention.ledger.anchors().any(|anchor| anchor.since <= since) {
            for (name, (anchor, standing)) in &retention.ledger.subscriptions {
                intact(core, name, (Anchor { since, ..*anchor }, *standing))?;
            }
        }
        let anchor = retention.locate(&core.committer, since)?;
        check_own(core, &retention, position)?;
        Ok(Changes::new(core, &mut retention, anchor))
    }

    /// Like [`changes`](Db::changes), for a `position` that the reader of the subscription `name` has stored.
    /// It creates no subscription. So it fails unless the store has the very writes that precede the
    /// position, and all after it. A new or restored store does not, nor does a copy that was made before
    /// them. Releases up to 0.1.4 gave out plain sequence numbers. Those hold up to the last write that such
    /// a release has made to this store.
    ///
    /// # Errors
    /// `ChangesGone` if the subscription is missing, has lost its changes, or is beyond the position. Those
    /// of [`changes`](Db::changes).
    ///
    /// ```
    /// # let dir = tempfile::tempdir()?;
    /// let db = esker::Db::open(dir.path())?;
    /// let position = db.keep_changes("mirror")?;
    /// db.put("k", "v")?;
    /// assert!(db.resume_changes("mirror", position)?.try_next()?.is_some());
    /// db.release_changes("mirror")?;
    /// assert!(db.resume_changes("mirror", position).is_err());
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    pub fn resume_changes(&self, name: &str, position: u64) -> Result<Changes> {
        let core = self.core();
        let since = seqno_at(position);
        let retention = lock_open(core)?;
        let found = retention.ledger.subscriptions.get(name).copied();
        let lacks_name = position == since && retention.ledger.epochs.cover(since);
        drop(retention);
        let why = match found.map(|found| intact(core, name, found)).transpose()? {
            Some(anchor) if anchor.since < since && lacks_name => {
                "has not given out this position, which is another store's or a plain sequence number"
            }
            Some(anchor) if anchor.since <= since => return self.changes(position),
            Some(_) => "was confirmed beyond them, or was released and made again",
            None => "was released, or this store is new or restored from before it",
        };
        let what = format!(
            "the subscription `{name}` {why}; subscribe with `keep_changes`, and read the store anew"
        );
        Err(Error::ChangesGone { path: core.store.dir.clone(), since, what })
    }
}

impl Changes {
    pub(super) fn new(core: &Arc<Core>, retention: &mut Retention, anchor: Anchor) -> Changes {
        Changes {
            core: core.clone(),
            id: retention.add_feed(anchor),
            log: follower_at(core, anchor),
            log_until: SeqNo::MAX,
            held: Some(anchor.segment),
            frontier: Frontier::default(),
            next: anchor.since,
            position: anchor.since,
            epochs: retention.ledger.epochs.clone(),
            durability: Durability::Synced,
            watch: None,
            bypassed: 0,
            reported: 0,
            names: BTreeMap::new(),
            has_begun: false,
            has_failed: false,
        }
    }

    /// Sets how durable a write must be before the feed returns it. The default is `Synced`.
    ///
    /// With `Buffered`, the feed waits for the device only for synced writes. But a crash may undo writes
    /// that the reader has seen, and the store then uses their sequence numbers again. This is safe only if
    /// the crash also undoes the reader's state. So keep that state in memory, or in logged keyspaces of the
    /// same store.
    #[must_use]
    pub fn durability(mut self, durability: Durability) -> Changes {
        (self.durability, self.frontier) = (durability, Frontier::default());
        self
    }

    /// Returns the position after the last change that the feed has returned or filtered out. Pass it to
    /// [`Db::confirm_changes`], or to [`Db::resume_changes`] or [`Db::changes`] to continue here.
    ///
    /// Later positions are greater, and all fit into an `i64`. If the store has a subscription, a position
    /// also names the store, and [`seqno_at`] gives its sequence number. Otherwise it is that number.
    pub fn position(&self) -> u64 {
        self.epochs.position(self.position)
    }

    /// The next batch, or `None` if the feed has returned all writes so far. Does not wait for writes, but
    /// may wait for the device.
    ///
    /// # Errors
    /// `Closed`. `Corruption` or `MissingFile` if the log is damaged. `ReadOnly` or `Io` if the next write
    /// cannot be made durable. `Io` if the log cannot be read. The feed stays where it is, so the call can be
    /// repeated. `ChangesGone` if the feed has fallen too far behind a store with a size limit.
    pub fn try_next(&mut self) -> Result<Option<ChangeBatch>> {
        self.read(self.core.committer.visible(), true)
    }

    /// Like [`try_next`](Changes::try_next), but waits up to `timeout` for a write. A store that was opened
    /// read-only gets no writes, so there it does not wait.
    ///
    /// # Errors
    /// Those of [`try_next`](Changes::try_next).
    pub fn next_timeout(&mut self, timeout: Duration) -> Result<Option<ChangeBatch>> {
        self.wait(Instant::now().checked_add(timeout))
    }

    /// Awaits the next batch, with any runtime. The result is that of [`next`](Iterator::next). The store's
    /// sync thread waits for the device, but the task itself reads the log, usually from the page cache.
    /// Dropping the future loses no batch.
    ///
    /// ```
    /// async fn print(mut feed: esker::changes::Changes) -> esker::Result<()> {
    ///     while let Some(batch) = feed.next_async().await {
    ///         println!("{:?}", batch?.changes);
    ///     }
    ///     Ok(())
    /// }
    /// ```
    pub async fn next_async(&mut self) -> Option<Result<ChangeBatch>> {
        if self.has_failed || self.core.read_only {
            return self.next();
        }
        let read = self.wait_async().await;
        self.item(read)
    }

    async fn wait_async(&mut self) -> Result<Option<ChangeBatch>> {
        let (core, id) = (self.core.clone(), self.id);
        let committer = &core.committer;
        let until_visible = |seqno, segment| {
            poll_fn(move |task| {
                committer.store.health.origin.check()?;
                let is_over = || must_wake(committer, segment);
                committer.publish.poll_for(seqno, (id, task.waker()), is_over).map(Ok::<(), Error>)
            })
        };
        loop {
            let (segment, visible) = (committer.current_segment(), committer.visible());
            if let Some(batch) = self.read(visible, false)? {
                return Ok(Some(batch));
            }
            if !self.has_unread() {
                until_visible(visible + 1, Some(segment)).await?;
                continue;
            }
            let (_, end, seqno, logged) = committer.log_end_and_seqnos();
            if Commit::barrier(committer, committer.needed_to_show(seqno, self.durability)).await.is_err() {
                // The store has failed, so this does not wait. It returns what has reached the log, and then
                // the error.
                return self.try_next();
            }
            until_visible(seqno, None).await?;
            self.frontier = Frontier { end, seqno, logged };
        }
    }

    /// Makes an item of the iterator from the result of a wait.
    fn item(&mut self, read: Result<Option<ChangeBatch>>) -> Option<Result<ChangeBatch>> {
        match read {
            Err(Error::Closed) if !self.has_unread() => None,
            read => read.inspect_err(|_| self.has_failed = true).transpose(),
        }
    }

    fn wait(&mut self, deadline: Option<Instant>) -> Result<Option<ChangeBatch>> {
        loop {
            let segment = self.core.committer.current_segment();
            let batch = self.try_next()?;
            if batch.is_some()
                || self.core.read_only
                || deadline.is_some_and(|deadline| Instant::now() >= deadline)
            {
                return Ok(batch);
            }
            let committer = &self.core.committer;
            let awaited = match self.caught_up_watch() {
                Some(watch) => committer.wait_for_match(watch, deadline),
                None => Some(self.next),
            };
            if let Some(seqno) = awaited {
                committer.publish.wait_for(seqno, deadline, || must_wake(committer, Some(segment)));
            }
        }
    }

    /// The feed's watch, unless the feed must read the log first.
    fn caught_up_watch(&self) -> Option<&Arc<Watch>> {
        self.watch.as_ref().filter(|_| self.next >= self.log_until)
    }

    /// Whether a visible write that the feed has not passed may concern it.
    fn has_unread(&self) -> bool {
        let committer = &self.core.committer;
        if self.reported < self.bypassed {
            return true;
        }
        let first = self
            .caught_up_watch()
            .map_or(Some(self.next), |watch| committer.wait_for_match(watch, Some(Instant::now())));
        first.is_some_and(|first| first <= committer.visible())
    }

    /// Returns the next batch, or `None` once the feed has passed all sequence numbers up to `last`. Unless
    /// `may_sync` is set, it ends at the frontier.
    fn read(&mut self, last: SeqNo, may_sync: bool) -> Result<Option<ChangeBatch>> {
        self.core.store.health.check_open()?;
        if self.epochs.is_empty() && self.core.committer.log.keeps_changes.load(Ordering::SeqCst) {
            // The feed is older than the first subscription.
            self.copy_epochs();
        }
        loop {
            self.core.store.health.check_open()?;
            if let Some(batch) = self.report_bypass() {
                return Ok(Some(batch));
            }
            if self.next > last {
                self.leave_closed_segment();
                return Ok(None);
            }
            let progress = match self.caught_up_watch().cloned() {
                Some(watch) => self.read_watch(&watch)?,
                None => self.read_log()?,
            };
            self.release_log();
            match progress {
                Progress::Batch(batch) => return Ok(Some(batch)),
                Progress::Skipped => {}
                Progress::AtFrontier if !may_sync => return Ok(None),
                Progress::AtFrontier => {
                    let frontier = advance(&self.core, self.durability, self.frontier.end)?;
                    if self.core.reader.is_some() {
                        // The writer may have been opened again.
                        self.copy_epochs();
                    }
                    if std::mem::replace(&mut self.frontier, frontier) == frontier {
                        return Ok(None);
                    }
                }
            }
        }
    }

    fn copy_epochs(&mut self) {
        self.epochs.clone_from(&self.core.retention.lock().ledger.epochs);
    }

    fn read_log(&mut self) -> Result<Progress> {
        let record = self.log.next(self.frontier.end);
        // After the store was closed, another process may have changed the files.
        self.core.store.health.check_open()?;
        let batch = match record {
            Ok(Some(record)) => self.take(&record).inspect_err(|_| self.log.put_back(&record))?,
            Ok(None) if self.next <= self.frontier.seqno => self.pass_gap(self.frontier.seqno, false)?,
            Ok(None) => return Ok(Progress::AtFrontier),
            Err(Error::MissingFile { path, .. }) if self.core.reader.is_some() => {
                let what = format!(
                    "the writer has removed {}; it keeps the log only for a subscription",
                    path.display()
                );
                return Err(Error::ChangesGone {
                    path: self.core.store.dir.clone(),
                    since: self.position,
                    what,
                });
            }
            Err(error) => return self.lock_kept(&self.core).and(Err(error)),
        };
        Ok(batch.map_or(Progress::Skipped, Progress::Batch))
    }

    /// Locks the retention of `core`, the feed's store. Fails if the store has stopped keeping the log for
    /// this feed.
    pub(super) fn lock_kept<'a>(&self, core: &'a Core) -> Result<Guard<'a, Retention>> {
        let retention = core.retention.lock();
        if retention.feeds.contains_key(&self.id) {
            return Ok(retention);
        }
        let what = "the feed was not read, and its changes did not fit beside the store's size limit; \
                    begin a new feed, then read the store anew";
        Err(Error::ChangesGone { path: core.store.dir.clone(), since: self.position, what: what.to_owned() })
    }

    /// Turns a record into a batch. If there is a gap in the sequence numbers before the record, puts the
    /// record back and calls `pass_gap` instead.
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
        let changes = self.changes_of(first, &ops).ok_or_else(|| self.no_changes(record))?;
        if !std::mem::replace(&mut self.has_begun, true) {
            self.core.committer.add_to_log_index(first, (self.log.segment(), record.offset));
        }
        (self.next, self.position) = (next, next);
        Ok((!changes.is_empty()).then_some(ChangeBatch { changes, next: Changes::position(self) }))
    }

    fn changes_of(&mut self, first: SeqNo, ops: &Ops<'_>) -> Option<Vec<Change>> {
        let mut changes = Vec::new();
        for (op, seqno) in ops.iter().zip(first..) {
            let is_wanted = |only: &Arc<Watch>| op.keyspace == only.keyspace && touches(&op, &only.prefix);
            if self.watch.as_ref().is_none_or(is_wanted) {
                let keyspace = self.name_of(op.keyspace)?;
                changes.push(Change { seqno, keyspace, kind: ChangeKind::of(&op)? });
            }
        }
        Some(changes)
    }

    fn name_of(&mut self, id: KeyspaceId) -> Option<Arc<str>> {
        if let Some(name) = self.names.get(&id) {
            return Some(name.clone());
        }
        // The ledger records a drop before the keyspace is removed. So the MANIFEST or the ledger has the
        // name. Marks from before a renaming have the old one.
        let live = self
            .core
            .store
            .versions
            .with_state(|state| Some(state.keyspaces.get(&id)?.record.name.as_str().into()));
        let name = live.or_else(|| {
            let retention = self.core.retention.lock();
            retention.ledger.marks.values().rfind(|mark| mark.keyspace == id).map(|mark| mark.name.clone())
        })?;
        Some(self.names.entry(id).or_insert(name).clone())
    }

    /// The error for a batch whose changes cannot be named. Only the writer knows the names of all dropped
    /// keyspaces.
    fn no_changes(&self, record: &Record) -> Error {
        if self.core.reader.is_none() {
            return self.no_batch(record);
        }
        let what = "the writer has dropped a keyspace, and keeps its name only for a subscription".to_owned();
        Error::ChangesGone { path: self.core.store.dir.clone(), since: self.position, what }
    }

    fn no_batch(&self, record: &Record) -> Error {
        let what = "a record's checksum is right, but it is no batch of this store";
        match self.log.open_file(self.log.segment()) {
            Ok((_, path)) => Error::corruption(&path, record.offset, what),
            Err(error) => error,
        }
    }

    /// Advances over sequence numbers up to `last`, which have no records in the log. One call covers either
    /// one mark (an ingest or a drop), or all numbers before the next mark. `has_successor` says that a
    /// record follows `last`, so the store cannot reuse these numbers.
    fn pass_gap(&mut self, last: SeqNo, has_successor: bool) -> Result<Option<ChangeBatch>> {
        let (seqno, last) = (self.next, last.min(self.log_until - 1));
        let mark = self.lock_kept(&self.core)?.first_mark(seqno..=last);
        let (change, next) = match mark {
            Some((at, mark)) if at == seqno => {
                let kind = ChangeKind::of_mark(mark.kind == Marked::Drop);
                let counts = self.watch.as_ref().is_none_or(|only| only.keyspace == mark.keyspace);
                if counts {
                    self.reported = if mark.kind == Marked::Drop { SeqNo::MAX } else { seqno };
                }
                let keyspace = self.name_of(mark.keyspace).unwrap_or(mark.name);
                (counts.then_some(Change { seqno, keyspace, kind }), seqno + 1)
            }
            later => {
                let next = later.map_or(last + 1, |(at, _)| at);
                if self.watch.is_some() {
                    self.next = next;
                    return Ok(None);
                }
                if self.durability == Durability::Synced && !has_successor {
                    reserve_numbers(&self.core, next - 1)?;
                }
                let kind = ChangeKind::Unlogged { count: next - seqno };
                (Some(Change { seqno, keyspace: "".into(), kind }), next)
            }
        };
        (self.next, self.position) = (next, next);
        Ok(change.map(|change| ChangeBatch { changes: vec![change], next: Changes::position(self) }))
    }

    /// Moves to the current segment, if the feed has read everything. Otherwise only a later commit would
    /// take it there, and on a full disk none may come until it has left.
    fn leave_closed_segment(&mut self) {
        if self.core.read_only || self.held.is_none_or(|held| held >= self.core.committer.current_segment()) {
            return;
        }
        let core = self.core.clone();
        let Ok(now) = self.lock_kept(&core).map(|retention| retention.now(&core.committer)) else { return };
        if self.next == now.since {
            self.log = follower_at(&core, now);
            self.release_log();
        }
    }

    /// Lets the store remove the segments that this feed has finished reading.
    pub(super) fn release_log(&mut self) {
        let needed = (self.next < self.log_until).then(|| self.log.segment());
        if needed == self.held {
            return;
        }
        let core = self.core.clone();
        let Ok(mut retention) = self.lock_kept(&core) else { return };
        self.hold(&mut retention, needed);
        retention.prune(&core.store);
    }

    /// Makes the store keep the log from `segment` on, and the backlog of the feed's watch.
    pub(super) fn hold(&mut self, retention: &mut Retention, segment: Option<u64>) {
        // A mark (an ingest or a drop) from an earlier segment may still be pending, because the feed returns
        // it just before the first record of the current segment. Keep holding the mark's segment until then.
        let ahead =
            retention.ledger.marks.range(self.next..).next().map_or(u64::MAX, |(_, mark)| mark.segment);
        self.held = segment.map(|segment| segment.min(ahead));
        let anchor = self.held.map(|segment| Anchor { since: self.next, segment });
        retention.feeds.insert(self.id, FeedHold { anchor, watch: self.watch.clone(), backup_bytes: None });
    }
}

/// The result of one step of a feed.
pub(super) enum Progress {
    Batch(ChangeBatch),
    Skipped,
    /// Nothing is left before the feed's frontier.
    AtFrontier,
}

/// Whether a feed stops waiting although it has no write: the store is closed, or the log has left `segment`,
/// which the feed may hold.
fn must_wake(committer: &Committer, segment: Option<u64>) -> bool {
    committer.store.health.check_open().is_err()
        || segment.is_some_and(|segment| segment != committer.current_segment())
}

/// Returns a reader that begins at `anchor`, or shortly before it.
pub(super) fn follower_at(core: &Core, anchor: Anchor) -> Follower {
    let mut log = core.store.follow_log(anchor.segment);
    if let Some(offset) = core.committer.indexed_offset(anchor.since, anchor.segment) {
        log.skip_to(offset);
    }
    log
}

impl Iterator for Changes {
    type Item = Result<ChangeBatch>;

    fn next(&mut self) -> Option<Result<ChangeBatch>> {
        if self.has_failed {
            return None;
        }
        let read = self.wait(None);
        self.item(read)
    }
}

impl Drop for Changes {
    fn drop(&mut self) {
        // In a forked child, the files belong to the parent.
        if !self.core.is_inherited() {
            if self.has_begun {
                self.core.committer.add_to_log_index(self.next, self.log.place());
            }
            self.core.committer.publish.forget(self.id);
            self.watch.iter().for_each(|watch| self.core.committer.unwatch(watch));
            let mut retention = self.core.retention.lock();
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
