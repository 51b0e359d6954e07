//! Feeds that follow one prefix. Writers hand them their changes through a [watch](crate::watches).
//!
//! Such a feed reads the log only for the writes before its watch began, and for those that did not fit into
//! the watch's queue.

use super::change_batch::{Change, ChangeBatch, ChangeKind};
use super::feed::{Changes, Progress, follower_at};
use super::subscriptions::{lock_open, wait_for_earlier};
use crate::api::Keyspace;
use crate::batch::Op;
use crate::error::{Error, Result};
use crate::options::Durability;
use crate::retention::{Anchor, Retention};
use crate::watches::{Backlog, Matched, Watch, Watched};
use esker_table::SeqNo;
use std::sync::Arc;

/// # Watch keys
impl Keyspace {
    /// Returns a feed of future changes to this keyspace's keys that begin with `prefix`. It is meant for
    /// readers whose state does not outlive the process, such as caches. So the feed returns
    /// [`Buffered`](Durability::Buffered) writes without a sync. To continue after a restart, use
    /// [`Db::changes`](crate::Db::changes) and [`Changes::only`].
    ///
    /// To fill a cache, watch first and then read. The read sees every write that the feed does not return.
    /// If the feed cannot return a write because that is not in the log, it reports
    /// [`Ingested`](ChangeKind::Ingested): read again then.
    ///
    /// A watch costs each write one lookup, and wakes only when its own keys change. It holds about 256 KiB
    /// of unread changes in memory. Beyond that, the store keeps the log for it.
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
        self.check_logged()?;
        let mut feed = {
            let mut retention = lock_open(core)?;
            let watch = core.committer.watch(self.state.id, prefix.as_ref());
            let anchor = Anchor { since: watch.since, ..retention.now(&core.committer) };
            let mut feed = Changes::new(core, &mut retention, anchor);
            feed.set_watch(&mut retention, self, watch);
            feed
        };
        feed.release_log();
        wait_for_earlier(core, feed.position)?;
        // The watch gets a drop only if it began before that.
        self.check_open().map(|()| feed.durability(Durability::Buffered))
    }

    fn check_logged(&self) -> Result<()> {
        self.check_open()?;
        let what = || format!("`{}` has no log, so its changes cannot be read", self.name());
        if self.state.options.log { Ok(()) } else { Err(Error::invalid("keyspace", what())) }
    }
}

impl Changes {
    /// Restricts the feed to changes that may affect keys of `keyspace` that begin with `prefix`. The
    /// matching changes of a batch still arrive as one batch. Range deletes are not clipped to the prefix. An
    /// ingest and the drop of the keyspace always pass the filter. Replaces an earlier filter.
    ///
    /// # Errors
    /// `Invalid` if the keyspace has no log or belongs to another store. `NoSuchKeyspace`, `Closed`.
    /// `ChangesGone` if the feed has a filter already, and the store no longer has the changes that this
    /// filter left out.
    pub fn only(mut self, keyspace: &Keyspace, prefix: impl AsRef<[u8]>) -> Result<Changes> {
        let core = keyspace.core();
        keyspace.check_logged()?;
        if core.id != self.core.id {
            return Err(Error::invalid("keyspace", "it belongs to another store than the feed"));
        }
        {
            let mut retention = self.lock_kept(core)?;
            if self.held.is_none() {
                self.log = follower_at(core, retention.locate(&core.committer, self.next)?);
            }
            let watch = core.committer.watch(keyspace.state.id, prefix.as_ref());
            self.set_watch(&mut retention, keyspace, watch);
        }
        self.release_log();
        Ok(self)
    }

    fn set_watch(&mut self, retention: &mut Retention, keyspace: &Keyspace, watch: Arc<Watch>) {
        self.names.insert(watch.keyspace, keyspace.name().into());
        // The writer of a reader is elsewhere, and tells no watch.
        self.log_until = if self.core.reader.is_some() { u64::MAX } else { watch.since };
        let recorded = self.core.store.versions.bypassed_seqno(watch.keyspace).unwrap_or(0);
        self.bypassed = recorded.max(keyspace.state.last_unlogged()).min(watch.since - 1);
        self.reported = self.bypassed.min(self.next - 1);
        if let Some(earlier) = self.watch.replace(watch) {
            self.core.committer.unwatch(&earlier);
        }
        self.hold(retention, Some(self.log.segment()));
    }

    /// Tells the reader to read the keyspace again, if the feed has passed a change of it that it could not
    /// return.
    pub(super) fn report_bypass(&mut self) -> Option<ChangeBatch> {
        let id = self.watch.as_ref()?.keyspace;
        let mut is_dropped = false;
        if let Some(reader) = &self.core.reader {
            // Only the MANIFEST tells a reader. A flush may bring it unlogged writes long after the feed has
            // passed their numbers.
            let shown = reader.shown.load();
            match shown.bypassed.get(&id) {
                Some(&seqno) => self.bypassed = seqno,
                None => (self.bypassed, is_dropped) = (shown.seqno, true),
            }
        }
        if self.bypassed <= self.reported || self.next <= self.bypassed {
            return None;
        }
        self.reported = if is_dropped { SeqNo::MAX } else { self.bypassed };
        // After a crash, the store may use the number of an unlogged write again.
        if self.bypassed <= self.core.store.versions.with_state(|state| state.last_seqno) {
            self.position = self.position.max(self.bypassed + 1);
        }
        let keyspace = self.names.get(&id).cloned().unwrap_or_default();
        let change = Change {
            seqno: self.bypassed.max(self.position - 1),
            keyspace,
            kind: ChangeKind::of_mark(is_dropped),
        };
        Some(ChangeBatch { changes: vec![change], next: Changes::position(self) })
    }

    /// Takes the next write from the watch. Without one, skips to the frontier.
    pub(super) fn read_watch(&mut self, watch: &Watch) -> Result<Progress> {
        match self.core.committer.next_watched(watch, self.frontier.end) {
            // A crash could undo it, and this feed returns only durable writes.
            Some(Watched::Write(write)) if write.is_volatile() && self.durability == Durability::Synced => {
                (self.bypassed, self.next) = (write.seqnos.end - 1, write.seqnos.end);
            }
            Some(Watched::Write(write)) => return Ok(Progress::Batch(self.batch_of(watch, &write))),
            Some(Watched::Backlog) => self.begin_backlog(watch)?,
            None if self.next <= self.frontier.seqno => {
                self.next = self.frontier.seqno + 1;
                self.position = self.position.max(self.frontier.logged + 1);
            }
            None => return Ok(Progress::AtFrontier),
        }
        Ok(Progress::Skipped)
    }

    fn batch_of(&mut self, watch: &Watch, write: &Matched) -> ChangeBatch {
        let name = self.names.get(&watch.keyspace).cloned().unwrap_or_default();
        let ops = write.ops.iter().filter_map(|op| {
            let borrowed = Op { kind: op.kind, keyspace: watch.keyspace, key: &op.key, value: &op.value };
            Some((op.seqno, ChangeKind::of(&borrowed)?))
        });
        let mark = ChangeKind::of_mark(write.is_drop);
        let kinds = ops.chain(write.ops.is_empty().then_some((write.seqnos.start, mark)));
        let changes = kinds.map(|(seqno, kind)| Change { seqno, keyspace: name.clone(), kind }).collect();
        (self.next, self.position) = (write.seqnos.end, write.seqnos.end);
        ChangeBatch { changes, next: Changes::position(self) }
    }

    /// Continues in the log. The retention lock keeps the backlog's segments while the hold passes from the
    /// watch to the feed.
    fn begin_backlog(&mut self, watch: &Watch) -> Result<()> {
        let core = self.core.clone();
        let mut retention = self.lock_kept(&core)?;
        if let Some(Backlog { seqnos, start: (segment, offset), last_unlogged }) =
            core.committer.take_backlog(watch)
        {
            self.log = core.store.follow_log(segment);
            self.log.skip_to(offset);
            self.bypassed = self.bypassed.max(last_unlogged);
            (self.next, self.log_until) = (seqnos.start, seqnos.end);
            self.hold(&mut retention, Some(segment));
        }
        Ok(())
    }
}
