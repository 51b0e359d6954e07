//! [`Retention`]: tracks which log segments the subscriptions and feeds still need, and finds the segment
//! that holds a position. The [ledger] holds the part of that state that survives a restart.
//!
//! Without a subscription, the log can lose writes in a power loss although the tables keep them. So feeds
//! read segments from before the store was opened only if a subscription has kept them.

mod epochs;
mod frontier;
mod ledger;

pub(crate) use epochs::Epochs;
pub use epochs::seqno_at;
pub(crate) use frontier::Frontier;
pub(crate) use ledger::{Anchor, Marked, Standing};

use crate::batch::decode_payload;
use crate::context::StoreContext;
use crate::encryption::Keys;
use crate::error::{Error, Result};
use crate::event::Event;
use crate::fs::filename::{FileName, KEPT_LOG};
use crate::fs::{self, Env};
use crate::keyspaces::KeyspaceState;
use crate::manifest::StoreState;
use crate::wal;
use crate::watches::Watch;
use crate::write::committer::Committer;
use esker_table::SeqNo;
use ledger::{Ledger, Mark};
use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::ops::RangeInclusive;
use std::path::Path;
use std::sync::Arc;

/// The log that an open feed needs.
#[derive(Debug)]
pub(crate) struct FeedHold {
    /// Where it reads the log. `None` while its watch has all that it needs.
    pub(crate) anchor: Option<Anchor>,
    pub(crate) watch: Option<Arc<Watch>>,
    /// Set for a continuous backup: its own limit in place of [`Retention::feed_bytes`].
    pub(crate) backup_bytes: Option<u64>,
}

impl FeedHold {
    fn segment(&self) -> Option<u64> {
        self.anchor.map(|anchor| anchor.segment).or_else(|| self.watch.as_ref()?.backlog_segment())
    }
}

/// Tracks which log segments the subscriptions and open feeds still need.
#[derive(Debug)]
pub(crate) struct Retention {
    pub(crate) ledger: Ledger,
    /// Whether the ledger file must be rewritten. If set, the file may differ from `ledger` in a way that
    /// misleads the next recovery.
    is_stale: bool,
    /// The marks (ingests and drops) whose MANIFEST edits failed. Feeds do not return these marks. They stay
    /// in the ledger as long as the next recovery could still find the edit in the MANIFEST.
    in_doubt: BTreeSet<SeqNo>,
    /// The open feeds, by their ids. A feed that is missing here has exceeded `feed_bytes`.
    pub(crate) feeds: BTreeMap<u64, FeedHold>,
    next_feed: u64,
    /// The most bytes in [`KEPT_LOG`] that only feeds need, besides the newest segment. `None` for no limit.
    pub(crate) feed_bytes: Option<u64>,
    /// Whether the store was opened for writing.
    is_writing: bool,
    /// The position at which the store was opened.
    opening: Anchor,
    /// The oldest segment that a new feed may read. From this segment on, no logged write is missing.
    oldest: u64,
    /// No new feed gets the changes before this one. The oldest segment may have them from an earlier
    /// opening, but nothing tells what has bypassed the log then.
    earliest: SeqNo,
    /// The segments in [`KEPT_LOG`].
    set_aside: BTreeSet<u64>,
    /// The end of the log as recovery found it.
    pub(crate) recovered: Frontier,
    /// The recovered log is known to be synced up to here.
    pub(crate) recovered_durably: Frontier,
}

impl Retention {
    /// Reads the subscriptions of a recovered store, whose last sequence number is `last`. Changes nothing on
    /// disk.
    pub(crate) fn load(
        env: &dyn Env,
        dir: &Path,
        keys: &Keys,
        state: &StoreState,
        last: SeqNo,
        replay: &wal::Replay,
    ) -> Result<Retention> {
        let found = Ledger::read(env, dir, keys)?;
        let mut ledger = found.clone();
        ledger.reconcile(state, last);
        let (recovered, recovered_durably) = Frontier::recovered(replay, last);
        let opening = Anchor { since: last + 1, segment: recovered.end.0 };
        Ok(Retention {
            is_stale: ledger != found && !found.subscriptions.is_empty(),
            oldest: ledger.anchors().map(|anchor| anchor.segment).min().unwrap_or(u64::MAX),
            ledger,
            in_doubt: BTreeSet::new(),
            feeds: BTreeMap::new(),
            next_feed: 0,
            feed_bytes: None,
            is_writing: false,
            opening,
            earliest: 0,
            set_aside: BTreeSet::new(),
            recovered,
            recovered_durably,
        })
    }

    /// Prepares for writes, which begin in `segment` and belong to the [epoch](Epochs) with the random id
    /// `epoch`. Removes the segments that were set aside and are not needed any more.
    pub(crate) fn start_writing(
        &mut self,
        env: &dyn Env,
        dir: &Path,
        keys: &Keys,
        segment: u64,
        epoch: u64,
    ) -> Result<()> {
        self.is_writing = true;
        self.opening.segment = segment;
        self.oldest = self.oldest.min(segment);
        if !self.keeps_changes() {
            self.earliest = self.opening.since;
        }
        self.is_stale |= self.ledger.begin_epoch(self.opening.since - 1, epoch);
        if std::mem::take(&mut self.is_stale) {
            self.ledger.replace(env, dir, keys)?;
        }
        let kept = dir.join(KEPT_LOG);
        let numbers = match wal::list(env, &kept) {
            Err(Error::Io { source, .. }) if source.kind() == io::ErrorKind::NotFound => return Ok(()),
            listed => listed?,
        };
        if numbers.is_empty() && !self.keeps_changes() {
            // The last removals must be durable. Without the folder, later openings are spared this sync.
            env.sync_dir(&kept).map_err(|error| Error::io(&kept, "sync", error))?;
            let _ = env.remove_dir(&kept);
            return Ok(());
        }
        // After a repair, new segments may get the numbers of old ones. So this removal must not fail.
        for number in numbers {
            let path = FileName::Wal(number).path(&kept);
            if self.needs(FileName::Wal(number)) {
                self.set_aside.insert(number);
            } else {
                env.remove_file(&path).map_err(|error| Error::io(&path, "remove", error))?
            }
        }
        env.sync_dir(&kept).map_err(|error| Error::io(&kept, "sync", error))
    }

    /// Whether the store keeps changes for any subscription.
    pub(crate) fn keeps_changes(&self) -> bool {
        self.ledger.anchors().next().is_some()
    }

    /// Returns the ledger for a checkpoint or backup. The copy and the store will use the same sequence
    /// numbers for different writes. So the copy's subscriptions are marked as lost, which tells their
    /// readers to start over.
    pub(crate) fn for_a_copy(&self) -> Ledger {
        let mut ledger = self.ledger.clone();
        ledger.lose_changes(Standing::Copied);
        ledger
    }

    fn holds(&self) -> impl Iterator<Item = Anchor> {
        self.ledger.anchors().chain(self.feeds.values().filter_map(|feed| feed.anchor))
    }

    /// Whether a subscription or a feed needs this file.
    pub(crate) fn needs(&self, name: FileName) -> bool {
        let subscribed = self.ledger.anchors().map(|anchor| anchor.segment);
        let mut held = subscribed.chain(self.feeds.values().filter_map(FeedHold::segment));
        matches!(name, FileName::Wal(number) if held.any(|segment| segment <= number))
    }

    /// Keeps a segment for change feeds after recovery has stopped needing it. Returns `false` if no feed
    /// needs it either: the caller then removes it.
    pub(crate) fn retire(&mut self, store: &StoreContext, number: u64) -> bool {
        let name = FileName::Wal(number);
        if !self.needs(name) {
            self.forget(number);
            return false;
        }
        let (env, kept) = (&store.env, store.dir.join(KEPT_LOG));
        // The directory must be durable before a file moves there. The move need not be: readers look in both
        // places.
        let ready = if self.set_aside.is_empty() {
            env.create_dir_all(&kept).and_then(|()| env.sync_dir(&store.dir))
        } else {
            Ok(())
        };
        match ready.and_then(|()| env.rename(&name.path(&store.dir), &name.path(&kept))) {
            Ok(()) => drop(self.set_aside.insert(number)),
            // The segment stays where it is until the next opening.
            Err(error) => store.events.report(&Error::io(&name.path(&kept), "create", error)),
        }
        self.end_slow_feeds(store);
        self.apply_limits(store).unwrap_or_else(|error| store.events.report(&error));
        true
    }

    /// Gives up the subscriptions that need more of the segments in [`KEPT_LOG`] than their limits.
    pub(crate) fn apply_limits(&mut self, store: &StoreContext) -> Result<()> {
        let kept = store.dir.join(KEPT_LOG);
        let len = |&number: &u64| store.env.file_len(&FileName::Wal(number).path(&kept)).unwrap_or(0);
        let mut overrun = self.ledger.limits.clone();
        overrun.retain(|name, &mut most| match self.ledger.subscriptions.get(name) {
            Some((anchor, Standing::Kept)) => {
                self.set_aside.range(anchor.segment..).map(len).sum::<u64>() > most
            }
            _ => false,
        });
        for (name, most) in overrun {
            store.events.report(&format_args!(
                "the subscription `{name}` has lost its changes: they exceed {most} bytes"
            ));
            self.shrink(store, |ledger| {
                ledger
                    .subscriptions
                    .entry(name.clone())
                    .and_modify(|(_, standing)| *standing = Standing::Overrun);
            })?;
        }
        Ok(())
    }

    /// Takes what a reader has found by catching up, and keeps the open feeds.
    pub(crate) fn catch_up(&mut self, found: Retention) {
        *self = Retention { feeds: std::mem::take(&mut self.feeds), next_feed: self.next_feed, ..found };
    }

    /// Stops keeping the log for the feeds that need more of it than their limit.
    fn end_slow_feeds(&mut self, store: &StoreContext) {
        let feed_bytes = self.feed_bytes;
        let limit_of = |feed: &FeedHold| feed.backup_bytes.or(feed_bytes);
        for most in BTreeSet::from_iter(self.feeds.values().filter_map(limit_of)) {
            let Some(too_old) = self.first_beyond(store, most) else { continue };
            let is_recent = |feed: &FeedHold| feed.segment().is_none_or(|segment| segment > too_old);
            self.feeds.retain(|_, feed| limit_of(feed) != Some(most) || is_recent(feed));
            self.prune(store);
        }
    }

    /// The newest segment that only feeds need, and that does not fit into `most` bytes with the later ones.
    fn first_beyond(&self, store: &StoreContext, most: u64) -> Option<u64> {
        let subscribed = self.ledger.anchors().map(|anchor| anchor.segment).min().unwrap_or(u64::MAX);
        let (kept, mut bytes) = (store.dir.join(KEPT_LOG), 0);
        // The newest segment does not count, so that one large write ends no feed.
        self.set_aside.range(..subscribed).rev().skip(1).copied().find(|&number| {
            bytes += store.env.file_len(&FileName::Wal(number).path(&kept)).unwrap_or(0);
            bytes > most
        })
    }

    /// Notes that a segment is removed.
    fn forget(&mut self, number: u64) {
        self.oldest = self.oldest.max(number + 1);
        self.ledger.marks.retain(|_, mark| mark.segment > number);
    }

    /// Removes the segments that were set aside and are not needed any more.
    pub(crate) fn prune(&mut self, store: &StoreContext) {
        // After the store was closed, another process may use the directory.
        while store.health.check_open().is_ok()
            && let Some(&number) = self.set_aside.first()
            && !self.needs(FileName::Wal(number))
        {
            self.set_aside.remove(&number);
            self.forget(number);
            match fs::remove_if_there(&*store.env, &FileName::Wal(number).path(&store.dir.join(KEPT_LOG))) {
                Ok(true) => store.events.emit(&Event::LogSegmentRemoved { number }),
                Ok(false) => {}
                // The next opening tries again.
                Err(error) => store.events.report(&error),
            }
        }
    }

    /// Changes the ledger durably. After an error, the ledger in memory is unchanged.
    pub(crate) fn amend(&mut self, store: &StoreContext, change: impl FnOnce(&mut Ledger)) -> Result<()> {
        let mut ledger = self.ledger.clone();
        change(&mut ledger);
        self.store_ledger(store, ledger)
    }

    fn store_ledger(&mut self, store: &StoreContext, mut ledger: Ledger) -> Result<()> {
        if !self.in_doubt.is_empty() && !store.versions.has_failed() {
            ledger.marks.retain(|seqno, _| !self.in_doubt.contains(seqno));
        }
        if ledger != self.ledger || self.is_stale {
            self.is_stale = true;
            ledger.replace(&*store.env, &store.dir, store.keys())?;
            (self.ledger, self.is_stale) = (ledger, false);
        }
        Ok(())
    }

    /// Writes the ledger anew, under the current key.
    pub(crate) fn rewrite(&mut self, store: &StoreContext) -> Result<()> {
        self.is_stale = true;
        self.amend(store, |_| ())
    }

    /// Like [`amend`](Retention::amend), but also removes the segments that `change` makes unnecessary. If
    /// the disk is full, removes them first, to make space for the ledger file.
    pub(crate) fn shrink(&mut self, store: &StoreContext, change: impl Fn(&mut Ledger)) -> Result<()> {
        match self.amend(store, &change) {
            Err(error) if error.is_out_of_space() => change(&mut self.ledger),
            amended => amended.map_err(Error::with_unknown_outcome)?,
        }
        self.prune(store);
        self.amend(store, |_| ()).map_err(Error::with_unknown_outcome)
    }

    /// Like [`amend`](Retention::amend), for a `change` that adds an entry. After an error, tries to restore
    /// the old file, because the failed write may have left the entry there.
    pub(crate) fn add(&mut self, store: &StoreContext, change: impl FnOnce(&mut Ledger)) -> Result<()> {
        self.amend(store, change).map_err(|error| match self.amend(store, |_| ()) {
            Ok(()) => error,
            Err(_) => error.with_unknown_outcome(),
        })
    }

    /// Returns the first mark in `seqnos`, ignoring marks whose MANIFEST edit failed.
    pub(crate) fn first_mark(&self, seqnos: RangeInclusive<SeqNo>) -> Option<(SeqNo, Mark)> {
        let mut marks = self.ledger.marks.range(seqnos);
        marks.find(|(seqno, _)| !self.in_doubt.contains(seqno)).map(|(seqno, mark)| (*seqno, mark.clone()))
    }

    /// Registers a feed. Returns its id.
    pub(crate) fn add_feed(&mut self, anchor: Anchor) -> u64 {
        self.next_feed += 1;
        self.feeds.insert(self.next_feed, FeedHold { anchor: Some(anchor), watch: None, backup_bytes: None });
        self.next_feed
    }

    /// The position after all writes so far.
    pub(crate) fn now(&self, committer: &Committer) -> Anchor {
        if !self.is_writing {
            return self.opening;
        }
        let (_, (segment, _), last, _) = committer.log_end_and_seqnos();
        Anchor { since: last + 1, segment }
    }

    /// Finds the first segment that a feed must read to get the changes from `since` on.
    ///
    /// # Errors
    /// `ChangesGone`. `Corruption`, `MissingFile`, `Io`.
    pub(crate) fn locate(&self, committer: &Committer, since: SeqNo) -> Result<Anchor> {
        let gone = |what: String| Err(Error::ChangesGone { path: committer.store.dir.clone(), since, what });
        let now = self.now(committer);
        if since > now.since {
            let what =
                "the position is from another store, or from writes that were lost; read the store anew";
            return gone(format!("its last change has the number {}, so {what}", now.since - 1));
        }
        if since == now.since {
            return Ok(now);
        }
        let opening = Some(self.opening).filter(|opening| opening.segment >= self.oldest);
        let known = self
            .holds()
            .chain(opening)
            .filter(|anchor| anchor.since <= since)
            .map(|anchor| anchor.segment)
            .max();
        // Records that are still in the log's buffer are not searched.
        let end = committer.written_end().unwrap_or(self.recovered.end);
        let follow = |segment| committer.store.follow_log(segment);
        let mut later = follow(known.map_or(self.oldest, |known| known + 1)).segments()?;
        later.retain(|&segment| segment <= end.0);
        // A binary search for the last segment whose first commit is not after `since`.
        let (mut found, mut candidates) = (known, later.as_slice());
        while let Some(&segment) = candidates.get(candidates.len() / 2) {
            let first =
                follow(segment).next(end)?.and_then(|record| Some(decode_payload(&record.payload)?.0));
            let (before, after) = candidates.split_at(candidates.len() / 2);
            if first.is_some_and(|first| first <= since) {
                (found, candidates) = (Some(segment), &after[1..])
            } else {
                candidates = before;
            }
        }
        match found.filter(|_| since >= self.earliest) {
            Some(segment) => Ok(Anchor { since, segment }),
            None => {
                gone("they are not kept; subscribe with `keep_changes`, then read the store anew".to_owned())
            }
        }
    }

    /// Runs `apply`, which makes a change that bypasses the log, and marks the change for feeds. Each
    /// keyspace gets one mark, the first at `first`. Writers must be paused, the log must be synced, and
    /// `first` must not be visible yet.
    pub(crate) fn mark_change(
        &mut self,
        committer: &Committer,
        kind: Marked,
        keyspaces: &[Arc<KeyspaceState>],
        first: SeqNo,
        apply: impl FnOnce() -> Result<()>,
    ) -> Result<()> {
        let store = &committer.store;
        store.health.check_open()?;
        let (segment, marked) = (self.now(committer).segment, || (first..).zip(keyspaces));
        let marks = marked()
            .map(|(seqno, one)| (seqno, Mark { kind, segment, keyspace: one.id, name: one.name().into() }));
        if self.keeps_changes() {
            self.add(store, |ledger| ledger.marks.extend(marks))?
        } else {
            self.ledger.marks.extend(marks)
        }
        let tell = |()| {
            marked().for_each(|(seqno, one)| committer.tell_watches_of(one.id, seqno, kind == Marked::Drop))
        };
        apply().map(tell).inspect_err(|_| {
            self.in_doubt.extend(marked().map(|(seqno, _)| seqno));
            // If this fails too, a feed may later report an ingest that did not happen. That only makes its
            // reader reread the keyspace needlessly.
            let _ = self.amend(store, |_| ());
        })
    }
}
