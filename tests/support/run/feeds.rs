//! Feeds, watches and the subscription.
//!
//! One rule covers them all. The changes that a feed delivers for a commit must lead from the state before it
//! to the state after it. Only for a commit that is not in the log may the feed report instead that it cannot
//! deliver it.

use super::halt::{Check, ensure, ok, refused, wrong};
use super::routes::typed;
use super::{MAX_HELD, World};
use crate::data::{Edit, Key, Span, Value};
use crate::held::Moment;
use crate::history::Path;
use crate::model::{Gone, Map, State, Tree};
use crate::op::Variant;
use crate::settings::durability;
use crate::tally::{call, count, set};
use esker::changes::{self, Change, ChangeKind, Changes, seqno_at};
use esker::{Db, Error, Keyspace, Slice, Typed};
use std::ops::Bound::{Excluded, Included};
use std::ops::Range;

const SUBSCRIPTION: &str = "audit";

/// The commits that feeds may ask for.
#[derive(Default)]
pub(super) struct Journal {
    records: Vec<Record>,
    /// The position from which the subscription must have all changes.
    since: Option<u64>,
    /// Whether there may be a subscription, though none is promised.
    may_be_subscribed: bool,
    /// The latest positions that feeds have reached under the subscription, each with the order of the commit
    /// before it.
    reached: Vec<(u64, u64)>,
    /// Those whose commit a crash has undone.
    undone: Vec<u64>,
}

struct Record {
    order: u64,
    seqnos: Range<u64>,
    path: Path,
    before: State,
    after: State,
}

/// The store just before a commit.
pub(super) struct Before {
    pub(super) seqno: u64,
    /// `None` if no feed will ask.
    state: Option<State>,
}

pub(super) struct Feed {
    changes: Changes,
    /// The id of a tree, and a prefix.
    only: Option<(u32, Key)>,
    /// The first sequence number that was not checked yet.
    next: u64,
    is_synced: bool,
    is_on_reader: bool,
    /// The keyspace and the order of the first unlogged commit that this watch has yet to report.
    owed: Option<(usize, u64)>,
}

impl Journal {
    /// Forgets the commits that a crash has undone.
    pub(super) fn cut(&mut self, last: u64, seqno: u64) {
        self.records.retain(|record| record.order <= last && record.seqnos.end <= seqno + 1);
        let undone =
            self.reached.extract_if(.., |(position, order)| *order > last && seqno_at(*position) > seqno + 1);
        self.undone.extend(undone.map(|(position, _)| position));
    }

    /// Notes the position that a feed of the writer has reached.
    fn reach(&mut self, position: u64) {
        let seqno = seqno_at(position);
        if position != seqno
            && let Some(record) = self.records.iter().rfind(|record| record.seqnos.end == seqno)
        {
            self.reached.insert(0, (position, record.order));
            self.reached.truncate(MAX_HELD);
        }
    }

    pub(super) fn repaired(&mut self) {
        self.records.clear();
        self.since = None;
    }
}

impl World {
    pub(super) fn is_followed(&self) -> bool {
        self.journal.may_be_subscribed
            || !self.held.feeds.is_empty()
            || self.reader.as_ref().is_some_and(|reader| !reader.feeds.is_empty())
    }

    pub(super) fn before_commit(&self) -> Check<Before> {
        Ok(Before { seqno: self.db()?.seqno(), state: self.is_followed().then(|| self.state.clone()) })
    }

    /// Notes the commit that has led to the current state.
    pub(super) fn record(&mut self, before: Before, path: Path) -> Check {
        let seqnos = before.seqno + 1..self.db()?.seqno() + 1;
        match before.state {
            Some(before) => self.journal.records.push(Record {
                order: self.history.last,
                seqnos,
                path,
                before,
                after: self.state.clone(),
            }),
            None => self.journal.records.clear(),
        }
        Ok(())
    }

    pub(super) fn follow(
        &mut self,
        only: Option<&(usize, Key)>,
        is_on_reader: bool,
        variant: Variant,
    ) -> Check {
        if is_on_reader {
            self.catch_up()?;
        }
        let db = self.reader.as_ref().filter(|_| is_on_reader).map_or(self.db()?, |reader| &reader.db);
        let only = only.filter(|(keyspace, _)| self.choice(*keyspace).is_some_and(|choice| choice.log));
        let only = only.and_then(|(keyspace, prefix)| Some((self.state.trees[*keyspace].as_ref()?, prefix)));
        let next = db.seqno() + 1;
        let changes = match (only, variant % 3) {
            (None, _) => call!(Db::changes(db, next)),
            (Some((tree, prefix)), 0) => call!(Keyspace::watch(&db.keyspace(&tree.name)?, prefix)),
            (Some((tree, prefix)), 1) => call!(Typed::watch(&typed(db.keyspace(&tree.name)?), &prefix.0)),
            (Some((tree, prefix)), _) => db
                .changes(next)
                .and_then(|changes| call!(Changes::only(changes, &db.keyspace(&tree.name)?, prefix))),
        };
        let is_synced = !is_on_reader && variant.is_multiple_of(2);
        let changes = match changes {
            // A subscription that has lost its changes stands in the way until it is released.
            Err(Error::ChangesGone { .. })
                if self.journal.may_be_subscribed && self.journal.since.is_none() =>
            {
                return Ok(());
            }
            changes => set!(Changes, ok("begin a feed", changes)?, durability(durability(is_synced))),
        };
        let feed = Feed {
            changes,
            only: only.map(|(tree, prefix)| (tree.id, prefix.clone())),
            next,
            is_synced,
            is_on_reader,
            owed: None,
        };
        let feeds = self
            .reader
            .as_mut()
            .filter(|_| is_on_reader)
            .map_or(&mut self.held.feeds, |reader| &mut reader.feeds);
        feeds.insert(0, feed);
        feeds.truncate(MAX_HELD / 2);
        Ok(())
    }

    pub(super) fn read_feeds(&mut self) -> Check {
        let feeds = std::mem::take(&mut self.held.feeds);
        self.held.feeds = self.drain(feeds, self.db()?.seqno())?;
        Ok(())
    }

    /// Reads and checks the feeds of a store that has reached `seqno`. Returns those that go on.
    pub(super) fn drain(&mut self, feeds: Vec<Feed>, seqno: u64) -> Check<Vec<Feed>> {
        let mut going = Vec::new();
        for mut feed in feeds {
            let batches: esker::Result<Vec<_>> =
                std::iter::from_fn(|| call!(Changes::try_next(&mut feed.changes)).transpose()).collect();
            let is_kept = !feed.is_on_reader
                || self
                    .journal
                    .since
                    .is_some_and(|since| seqno_at(since) < seqno_at(feed.changes.position()));
            if !is_kept && matches!(batches, Err(Error::ChangesGone { .. })) {
                continue;
            }
            let changes: Vec<Change> =
                ok("a feed", batches)?.into_iter().flat_map(|batch| batch.changes).collect();
            count("changes from feeds", changes.len() as u64);
            ensure!(changes.is_sorted_by_key(|change| change.seqno), "a feed's changes are out of order");
            ensure!(
                changes.iter().all(|change| change.seqno >= feed.next || change.kind.key().is_none()),
                "a feed repeats a change"
            );
            // A commit that has failed has no record. A subscription or a reader may meet it after the next
            // opening.
            if !feed.is_synced && !feed.is_on_reader && !self.has_failed() {
                let is_known =
                    |change: &&Change| self.journal.records.iter().any(|record| record.covers(change));
                let invented = changes.iter().find(|change| change.kind.key().is_some() && !is_known(change));
                ensure!(invented.is_none(), "a feed delivers {invented:?}, which nobody wrote");
            }
            let last_notice =
                changes.iter().rfind(|change| edit(&change.kind, 0).is_none()).map(|change| change.seqno);
            feed.owed = feed.owed.filter(|_| last_notice.is_none());
            for record in self
                .journal
                .records
                .iter()
                .filter(|record| record.seqnos.start >= feed.next && record.seqnos.end <= seqno + 1)
            {
                let own: Vec<&Change> = changes.iter().filter(|change| record.covers(change)).collect();
                match feed.missed(record, &own, self.epoch_millis)? {
                    None => {}
                    // One notice to a watch may stand for several commits before it.
                    Some(_)
                        if feed.only.is_some()
                            && record.path != Path::Log
                            && last_notice >= Some(record.seqnos.start) => {}
                    Some(keyspace)
                        if feed.only.is_some() && feed.is_on_reader && record.path == Path::Unlogged =>
                    {
                        _ = feed.owed.get_or_insert((keyspace, record.order))
                    }
                    Some(keyspace) => {
                        return wrong!(
                            "a feed of {:?} misses a commit ({:?}) to keyspace {keyspace} at {:?}; it has {own:?}",
                            feed.only,
                            record.path,
                            record.seqnos
                        );
                    }
                }
                if feed.is_synced && record.path == Path::Log && !own.is_empty() {
                    self.history.log_synced_up_to(record.order);
                }
            }
            let is_flushed =
                |(keyspace, order): (usize, u64)| order <= self.history.in_files().unlogged[keyspace];
            ensure!(
                !feed.owed.is_some_and(is_flushed),
                "a watch misses an unlogged commit that its reader sees"
            );
            self.journal.reach(feed.changes.position());
            going.push(Feed { next: seqno + 1, ..feed });
        }
        Ok(going)
    }

    pub(super) fn subscription(&mut self, variant: Variant) -> Check {
        let db = &self.db()?.clone();
        if self.journal.since.is_none() {
            self.unsubscribe()?;
            self.journal.may_be_subscribed = true;
            self.journal.since = Some(ok("keep_changes", call!(Db::keep_changes(db, SUBSCRIPTION)))?);
            return Ok(());
        }
        let position = self.read_subscription()?;
        // Nothing is promised if the call fails, or under a limit that the log may exceed.
        let since = self.journal.since.take();
        match variant % 8 {
            0 => self.unsubscribe()?,
            1 => db.limit_changes(SUBSCRIPTION, Some(10_000))?,
            2 => {
                call!(Db::limit_changes(db, SUBSCRIPTION, Some(1 << 40)))?;
                self.journal.since = since;
            }
            _ => {
                ok("confirm_changes", call!(Db::confirm_changes(db, SUBSCRIPTION, position)))?;
                self.journal.since = Some(position);
            }
        }
        Ok(())
    }

    pub(super) fn unsubscribe(&mut self) -> Check {
        self.journal.since = None;
        ok("release_changes", call!(Db::release_changes(self.db()?, SUBSCRIPTION)))?;
        self.journal.may_be_subscribed = false;
        Ok(())
    }

    /// Checks all changes that the subscription keeps. Returns the position after them.
    pub(super) fn read_subscription(&mut self) -> Check<u64> {
        let (Some(since), db) = (self.journal.since, self.db()?) else { return Ok(0) };
        for &position in &self.journal.undone {
            count("positions after undone commits", 1);
            refused!(db.changes(position), Error::ChangesGone { .. })?;
        }
        let feed = Feed {
            changes: ok("the subscription", call!(Db::resume_changes(db, SUBSCRIPTION, since)))?,
            only: None,
            next: call!(changes::seqno_at(since)),
            is_synced: true,
            is_on_reader: false,
            owed: None,
        };
        let feeds = ok("the subscription", self.drain(vec![feed], db.seqno()))?;
        Ok(feeds[0].changes.position())
    }
}

impl Record {
    fn covers(&self, change: &Change) -> bool {
        let count = if let ChangeKind::Unlogged { count } = change.kind { count } else { 1 };
        change.seqno < self.seqnos.end && self.seqnos.start < change.seqno + count
    }
}

impl Feed {
    /// A keyspace whose part of a commit these changes neither deliver nor report.
    fn missed(&self, record: &Record, changes: &[&Change], epoch_millis: u64) -> Check<Option<usize>> {
        let path = &record.path;
        let prefix = self.only.as_ref().map_or(&[][..], |(_, prefix)| &prefix.0);
        ensure!(
            changes.iter().filter_map(|change| change.kind.key()).all(|key| key.starts_with(prefix)),
            "a watch gets a key without its prefix"
        );
        // A reader may only know that the log has a gap.
        let has_gap = changes.iter().any(|change| matches!(change.kind, ChangeKind::Unlogged { .. }))
            && (*path == Path::Unlogged || self.is_on_reader);
        for (keyspace, (before, after)) in record.before.trees.iter().zip(&record.after.trees).enumerate() {
            let Some(before) =
                before.as_ref().filter(|tree| self.only.as_ref().is_none_or(|(id, _)| *id == tree.id))
            else {
                continue;
            };
            let (mut tree, mut is_reported) = (Tree { fold: false, ..before.clone() }, has_gap);
            let at = Moment { order: record.order, now: record.before.now };
            for change in changes.iter().filter(|change| *change.keyspace == *before.name) {
                match edit(&change.kind, epoch_millis + at.now * 1000) {
                    Some(edit) => tree.apply(&edit, at, &Gone::new()),
                    None => is_reported = true,
                }
            }
            let is_delivered = after.as_ref().is_some_and(|after| agree(&tree.map, &after.map, prefix));
            if !is_delivered && (*path == Path::Log || !is_reported) {
                return Ok(Some(keyspace));
            }
        }
        Ok(None)
    }
}

/// Whether two maps have the same entries under a prefix.
fn agree(a: &Map, b: &Map, prefix: &[u8]) -> bool {
    if std::ptr::eq(a, b) {
        return true;
    }
    let [mut a, mut b] = [a, b].map(|map| map.iter().filter(|(key, _)| key.starts_with(prefix)));
    a.all(|(key, held)| {
        b.next().is_some_and(|(other_key, other)| key == other_key && held.was_written_like(other))
    }) && b.next().is_none()
}

/// `None` for a change that only reports something.
fn edit(kind: &ChangeKind, now_millis: u64) -> Option<Edit> {
    let key_of = |key: &Slice| Key(key.to_vec());
    let value_of = |value: &Slice| Value { number: 0, bytes: value[..].into() };
    Some(match kind {
        ChangeKind::Put { key, value } => Edit::Put(key_of(key), value_of(value)),
        ChangeKind::PutExpiring { key, value, expires_millis } => {
            Edit::PutExpiring(key_of(key), value_of(value), expires_millis.saturating_sub(now_millis) / 1000)
        }
        ChangeKind::Merge { key, operand } => Edit::Merge(key_of(key), value_of(operand)),
        ChangeKind::Delete { key } => Edit::Delete(key_of(key)),
        ChangeKind::DeleteRange { start, end } => {
            Edit::DeleteRange(Span { start: Included(key_of(start)), end: Excluded(key_of(end)) })
        }
        _ => return None,
    })
}
