//! [`Store::execute`]: passes each [`StoreOperation`] to the part of the store that runs it.

use super::damage::{Mended, gaps_among, heal};
use super::failure::{self, StoreFailure};
use super::identity::{Identity, left};
use super::keyspace::KeyspaceId;
use super::layout::leaf_of;
use super::operation::{
    CopiedLeaves, CopiedRecords, Copy, Executed, HintKey, Page, StoreOperation, StoreOutcome,
};
use super::store::Store;
use super::watermark::LoneWrites;
use crate::consensus::Ballot;
use esker::Commit;

impl Store {
    /// Executes `operation`. If the result has a [`Commit`], the driver must [begin](Commit::begin) that
    /// commit, or a later one of the same durability. The driver must then wait for the returned commit, and
    /// report its result to the node. Without a commit there is nothing to wait for.
    ///
    /// Callbacks of commits may run during this call, while locks are held. They must not call the store.
    pub fn execute(&self, operation: StoreOperation) -> (StoreOutcome, Option<Commit>) {
        self.run(operation).unwrap_or_else(|failure| (StoreOutcome::Failed(failure), None))
    }

    /// Does a [`Join`](StoreOperation::Join) for each of the records, but writes them together, as tables if
    /// they are enough, all or none. Skips the keys whose own records are damaged. The outcome is
    /// [`StoreOutcome::Done`], once they are durable.
    ///
    /// It takes no locks of keys: nothing else may write to their [slots](CopiedRecords::slots) meanwhile.
    /// Operations on all keys wait for it. Other writes go on until it calls `before_pause`. From then on
    /// they may wait, or fail as busy.
    pub fn ingest(&self, copied: CopiedRecords, before_pause: impl FnOnce()) -> StoreOutcome {
        self.records.ingest(copied, before_pause).map_or_else(StoreOutcome::Failed, |()| StoreOutcome::Done)
    }

    fn run(&self, operation: StoreOperation) -> Executed {
        let Store { records, hints, progress, placement, .. } = self;
        let done = |()| StoreOutcome::Done;
        // Operations with a commit return from their arm.
        let outcome = match operation {
            StoreOperation::Read { keyspace, key, bodies } => {
                StoreOutcome::Set { set: records.read(keyspace, &key, bodies)? }
            }
            StoreOperation::Mint { keyspace, key, change, seen, copy, durability, wall_millis } => {
                let seen = seen.as_ref();
                return match copy {
                    Copy::Own => {
                        records.create_version(keyspace, &key, change, seen, durability, wall_millis)
                    }
                    Copy::For(target) => {
                        let id = HintKey { target, keyspace, key };
                        hints.create_version(&id, change, seen, durability, wall_millis)
                    }
                };
            }
            StoreOperation::Join { keyspace, key, set, copy, durability, wall_millis } => {
                return match copy {
                    Copy::Own => records.join(keyspace, &key, &set, durability, wall_millis),
                    Copy::For(target) => {
                        hints.join(&HintKey { target, keyspace, key }, &set, durability, wall_millis)
                    }
                };
            }
            StoreOperation::Heal { keyspace, key, set, wall_millis } => {
                return heal(records, keyspace, &key, &set, wall_millis);
            }
            StoreOperation::Page { keyspace, from, records, bytes, bodies } => {
                StoreOutcome::Page(self.page(keyspace, &from, records, bytes, bodies)?)
            }
            StoreOperation::PageOf { keyspace, leaves, from, records, bytes } => {
                let page = self.page_of(keyspace, &leaves, &from, (records, bytes), true)?;
                StoreOutcome::Page(self.with_gap_leaves(page, keyspace, &leaves, &from)?)
            }
            StoreOperation::Known { keyspace, from, records: most } => {
                records.known_clock(keyspace, &from, most)?
            }
            StoreOperation::Clear { keyspace, clock, wall_millis } => {
                return records.clear(keyspace, &clock, wall_millis);
            }
            StoreOperation::Tidy { keyspace, from, records: most } => {
                StoreOutcome::Tidied { next: records.tidy(keyspace, &from, most)? }
            }
            StoreOperation::Cleared => StoreOutcome::Cleared(records.keyspaces.cleared()),
            StoreOperation::Digests { .. } if self.db().recovery().repaired > 0 && self.identity().empty => {
                // A copy would skip the records whose separate values the repair has lost.
                return Err(StoreFailure::Busy("the store was repaired, and is not rebuilt yet".to_owned()));
            }
            StoreOperation::Digests { keyspace, ranges, shared, settled } => {
                StoreOutcome::Digests(records.keyspaces.get(keyspace)?.digests_of(&ranges, &shared, settled)?)
            }
            StoreOperation::ListGaps { keyspace, leaves } => {
                StoreOutcome::Gaps(self.mender.gaps_among(keyspace, &leaves)?)
            }
            StoreOperation::GiveUpTable { keyspace, table } => {
                self.mender.give_up(keyspace, table).map(done)?
            }
            StoreOperation::ListKeys { keyspace, leaves, from, limit } => StoreOutcome::Keys(
                records.keyspaces.get(keyspace)?.list_keys(self.db(), &leaves, from, limit),
            ),
            StoreOperation::Recount { keyspace, leaf } => {
                StoreOutcome::Recounted { complete: records.recount(keyspace, leaf)? }
            }
            StoreOperation::Settle { settlement, wall_millis } => {
                progress.settle(settlement, hints, wall_millis)?
            }
            StoreOperation::RemoveEnded { wall_millis } => self.remove_ended(wall_millis)?,
            StoreOperation::RemoveLeaves { keyspace, leaves, from } => {
                StoreOutcome::Tidied { next: placement.remove_leaves(keyspace, &leaves, &from)? }
            }
            StoreOperation::Vote { keyspace, vote } => return self.acceptor.vote(keyspace, vote),
            StoreOperation::PromiseAll(ballot) => StoreOutcome::Promised(self.promise_all(ballot)?),
            StoreOperation::KeepMarker { target, keyspace, key, wall_millis } => {
                hints.keep_marker(&HintKey { target, keyspace, key }, wall_millis)?
            }
            StoreOperation::Hints { target, after, limit } => hints.list(target, after.as_ref(), limit)?,
            StoreOperation::DropHint { hint, stamp } => hints.delete(&hint, stamp)?,
            StoreOperation::ForgetOverflows(target) => hints.forget_overflows(target).map(done)?,
            StoreOperation::KeepClusterState { bytes, keyspaces, gained } => {
                placement.keep_cluster_state(bytes, keyspaces, gained).map(done)?
            }
            StoreOperation::KeepLeft => left::keep(&records.engine.node).map(done)?,
            StoreOperation::KeepShift(shift) => progress.adopt_shift(shift).map(done)?,
            StoreOperation::KeepMarks(marks) => {
                let (number, commit) = self.marks.keep(marks, self.identity().base)?;
                return Ok((StoreOutcome::Mark(number), Some(commit)));
            }
            StoreOperation::Inherit(lone) => {
                progress.outcome(progress.raise_lone(LoneWrites { promised: lone, verified: lone })?, hints)
            }
            StoreOperation::Adopt(identity) => self.adopt(identity).map(done)?,
        };
        Ok((outcome, None))
    }

    /// Promises `ballot` for all keys. Returns the highest ballot or counter that the store has met.
    fn promise_all(&self, ballot: Ballot) -> Result<Ballot, StoreFailure> {
        let written = Ballot(self.progress.watermark.newest_counter());
        Ok(self.acceptor.promise_all(ballot)?.max(written))
    }

    /// Replaces the identity. If the store was the only member and now has others, all its writes so far
    /// become [`LoneWrites`]. An older copy of such a store is not ready by then.
    fn adopt(&self, identity: Identity) -> Result<(), StoreFailure> {
        let before = self.identity();
        let stays_whole = before.ready && identity.ready && before.cluster == identity.cluster;
        if before.alone && !identity.alone && stays_whole {
            let Ballot(highest) = self.promise_all(Ballot::default())?;
            // The newest counter is known only to the millisecond.
            let last = self.records.author.last_dot().map_or(highest, |dot| dot.counter.max(highest));
            // A hint may hold the only copy of a write, which is not among the records yet.
            let verified = if self.hints.waiting().is_empty() { last } else { 0 };
            self.progress.raise_lone(LoneWrites { promised: last, verified })?;
        }
        self.progress.adopt(identity)
    }

    /// Names the gaps of a page of the leaves `asked`, which begins at the storage key `from`.
    fn with_gap_leaves(
        &self,
        mut page: Page,
        keyspace: KeyspaceId,
        asked: &[CopiedLeaves],
        from: &[u8],
    ) -> Result<Page, StoreFailure> {
        if !page.gap {
            return Ok(page);
        }
        let (replicated, snapshot) = (self.records.keyspaces.get(keyspace)?, self.db().snapshot());
        let span = leaf_of(from)..=page.next.as_deref().map_or(u16::MAX, leaf_of);
        let is_asked = |leaf: &u16| {
            let next = asked.partition_point(|copied| copied.leaves.end <= u32::from(*leaf));
            asked.get(next).is_some_and(|copied| copied.leaves.contains(&u32::from(*leaf)))
        };
        let mut leaves = Vec::from_iter(span.filter(is_asked));
        while !leaves.is_empty() {
            let list = gaps_among(&replicated.heads, &snapshot, &leaves);
            page.gap_leaves.extend(list.gaps);
            leaves.retain(|leaf| list.next.is_some_and(|next| *leaf >= next));
        }
        Ok(page)
    }

    /// Removes a batch of records whose separate values expired before the watermark. Then deals with damaged
    /// hints and tables.
    fn remove_ended(&self, wall_millis: u64) -> Result<StoreOutcome, StoreFailure> {
        self.progress.remove_ended()?;
        self.hints.drop_damaged().map_err(failure::of_write)?;
        let Mended { unreadable, gaps, more } = self.mender.mend(wall_millis)?;
        let more = more || self.progress.has_ended();
        Ok(StoreOutcome::Removed { oldest: self.progress.oldest_ended(wall_millis), unreadable, gaps, more })
    }
}
