//! Commits that are too large for the log and the memtables. Their [spills](super::spilled) are compacted
//! into tables, which are [added](super::new_runs) by one edit of the MANIFEST.
//!
//! Other writers go on during the compaction. So the tables get sequence numbers from far ahead, and the
//! store skips to them:
//!
//! ```text
//!   ├── writes so far ──┼─── writes in the meantime ──┼── skipped ──┼── the entries ──┼ one mark for each keyspace
//!                                                                  base
//! ```

use super::new_runs::{NewRun, NewRuns};
use super::spilled::{Spilled, SpilledKeyspace};
use crate::MAX_KEY_LEN;
use crate::background;
use crate::batch::BatchPosition;
use crate::compaction::{Expired, JobContext, merge_spills};
use crate::conflicts::{RangeMap, ReadSet};
use crate::error::{Error, Result};
use crate::fs::filename::FileName;
use crate::keyspaces::len_after;
use crate::read::Bounds;
use crate::store::Core;
use crate::write::committer::Committed;
use esker_table::SeqNo;
use std::ops::Bound::{Excluded, Included, Unbounded};

/// Commits the `count` operations of `spilled`, durably. Fails with `Conflict` if `reads` have changed. With
/// `checks_writes`, the same holds for the keys of the operations since `reads.since`.
pub(crate) fn commit(
    core: &Core,
    spilled: &mut Spilled,
    count: u32,
    reads: &mut ReadSet,
    checks_writes: bool,
) -> Result<Committed> {
    core.committer.reservations.wait_for_keyspaces(|id| spilled.0.contains_key(&id))?;
    // Two such compactions at once would overtake each other.
    let _one = core.locks.large_commit.lock();
    let mut since = checks_writes.then_some(reads.since);
    // Other threads write less than one operation for each byte that is compacted, unless the compaction is
    // held up.
    let mut lead = spilled.bytes() + u64::from(count);
    loop {
        let (base, mut new) =
            (core.committer.visible() + lead, NewRuns { core, runs: Vec::new(), name: FileName::Spill });
        let ends: Vec<Vec<u8>> = spilled.0.values().map(SpilledKeyspace::open_end).collect::<Result<_>>()?;
        for (part, end) in spilled.0.values().zip(&ends) {
            new.runs.push(part.compact(core, end, base)?);
        }
        // The checks are long now, and short while writers wait.
        core.committer.check_reads(reads, false)?;
        spilled.check_unwritten(&mut since, core.committer.visible())?;
        let added = new.add(|last| {
            let is_after_all =
                |(part, end): (&SpilledKeyspace, &Vec<u8>)| part.open_end().is_ok_and(|now| now <= *end);
            if last >= base || !spilled.0.values().zip(&ends).all(is_after_all) {
                return Ok(None);
            }
            spilled.check_unwritten(&mut since, last)?;
            reads.earliest_instant = core.snapshots.earliest_millis().unwrap_or(u64::MAX);
            core.committer.commit_reads(reads).map(|()| Some(base + u64::from(count)))
        })?;
        if let Some(last_seqno) = added {
            core.store.metrics.write.writes.add(count.into());
            return Ok(Committed { lsn: 0, last_seqno });
        }
        lead = lead.max(core.committer.visible().saturating_sub(base)) * 4;
    }
}

impl SpilledKeyspace {
    /// The end for range deletes that have none: it lies after every key. Empty if there is no such range
    /// delete.
    fn open_end(&self) -> Result<Vec<u8>> {
        let open = self.range_deletes.iter().filter(|(_, end, _)| end.is_empty());
        let Some(starts) = open.map(|(start, ..)| len_after(start)).max() else { return Ok(Vec::new()) };
        let own = self.spills.iter().map(|spill| len_after(&spill.meta().largest));
        let stored = self.run.keyspace.min_end.note_stored(&self.run.keyspace.read_state());
        let len = own.fold(starts.max(stored), usize::max);
        if len > MAX_KEY_LEN {
            return Err(Error::invalid(
                "delete_range",
                "no end lies after the greatest possible key; give the range an end",
            ));
        }
        Ok(vec![0xff; len])
    }

    fn compact(&self, core: &Core, open_end: &[u8], base: SeqNo) -> Result<NewRun> {
        // What is stored, and what has expired, may change before the commit.
        let context = JobContext {
            lookup: Box::new(|_, _| None),
            expired: Expired::default(),
            ..background::job_context(core, &self.run.keyspace, None)
        };
        let ranges = self.range_deletes.iter();
        let ranges =
            ranges.map(|(start, end, at)| (&start[..], if end.is_empty() { open_end } else { end }, *at));
        let ranges = ranges.filter(|(start, end, _)| start < end);
        let files = merge_spills(&context, &self.spills, ranges, self.run.first_expiry.is_some(), base);
        if self.run.keyspace.is_dropped() && files.is_err() {
            return Err(Error::NoSuchKeyspace { name: self.run.keyspace.name().to_owned() });
        }
        Ok(NewRun { files: files?, ..self.run.clone() })
    }
}

impl Spilled {
    /// Fails with `Conflict` if somebody has written one of the keys after `since`, and otherwise moves
    /// `since` to `visible`. Reads the new writes instead of the own ones, because they are usually fewer.
    fn check_unwritten(&mut self, since: &mut Option<SeqNo>, visible: SeqNo) -> Result<()> {
        let Some(after) = since.filter(|&after| after < visible) else { return Ok(()) };
        for keyspace in self.keyspaces().cloned().collect::<Vec<_>>() {
            let (id, state, mut deleted) = (keyspace.id, keyspace.read_state(), RangeMap::default());
            for (start, end, _) in &self.0[&id].range_deletes {
                deleted.insert(
                    Bounds::new(Included(start), if end.is_empty() { Unbounded } else { Excluded(end) }),
                    (),
                );
            }
            let is_own = |key: &[u8]| {
                Ok(deleted.get(key).is_some()
                    || self.get(id, key, BatchPosition::spilled(u32::MAX))?.is_some())
            };
            let mut changed = state.written_within(&Bounds::all(), after, is_own)?;
            if changed.is_none() {
                changed = state.range_deleted(after, |start, end| {
                    let own = self.next_key(id, &Bounds::new(Included(start), Excluded(end)), true);
                    deleted.meets(start, Some(end)) || !matches!(own, Ok(None))
                })?;
            }
            if let Some(key) = changed {
                return Err(Error::Conflict { keyspace: keyspace.name().to_owned(), key });
            }
        }
        *since = Some(visible);
        Ok(())
    }
}
