//! [`Store::execute`]: passes each [`StoreOperation`] to the part of the store that runs it.

use super::damage::{Gaps, Mended, heal};
use super::failure::{self, StoreFailure};
use super::identity::left;
use super::operation::{CopiedRecords, Copy, Executed, HintKey, StoreOperation, StoreOutcome};
use super::store::Store;
use crate::causality::Shift;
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
                StoreOutcome::Page(self.page_of(keyspace, &leaves, &from, (records, bytes), true)?)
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
            StoreOperation::ListKeys { keyspace, leaves, from: Gaps::QUESTION, .. } => {
                StoreOutcome::Keys(self.mender.gaps_among(keyspace, leaves)?)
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
            StoreOperation::PromiseAll(ballot) => {
                let written = Ballot(progress.watermark.newest_counter());
                StoreOutcome::Promised(self.acceptor.promise_all(ballot)?.max(written))
            }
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
            StoreOperation::KeepMarks(marks) => {
                if let [(Gaps::GIVE_UP, table)] = marks[..] {
                    return self.mender.give_up(table).map(|()| (StoreOutcome::Done, None));
                }
                if let [mark] = &marks[..]
                    && let Some(shift) = Shift::of_mark(mark)
                {
                    return progress.adopt_shift(shift).map(|()| (StoreOutcome::Done, None));
                }
                let (number, commit) = self.marks.keep(marks, self.identity().base)?;
                return Ok((StoreOutcome::Mark(number), Some(commit)));
            }
            StoreOperation::Adopt(identity) => progress.adopt(identity).map(done)?,
        };
        Ok((outcome, None))
    }

    /// Removes a batch of records whose separate values expired before the watermark. Then deals with damaged
    /// hints and tables.
    fn remove_ended(&self, wall_millis: u64) -> Result<StoreOutcome, StoreFailure> {
        let wants_gaps = wall_millis & Gaps::WANTED != 0;
        let wall_millis = wall_millis & !Gaps::WANTED;
        self.progress.remove_ended()?;
        self.hints.drop_damaged().map_err(failure::of_write)?;
        let Mended { mut unreadable, gaps, more } = self.mender.mend(wall_millis)?;
        for gaps in gaps {
            if wants_gaps {
                unreadable.push(gaps.to_report());
            } else if gaps.is_verified {
                self.mender.give_up(gaps.table)?;
            }
        }
        let more = more || self.progress.has_ended();
        Ok(StoreOutcome::Removed { oldest: self.progress.oldest_ended(wall_millis), unreadable, more })
    }
}
