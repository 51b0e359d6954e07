//! [`ExpiryConflicts`]: keeps transactions serializable although each judges expiry by its own instant.
//!
//! An expiry is no write, so it causes no conflict by itself: a long scan over values that expire all the
//! time can commit. But then this could happen:
//!
//! ```text
//!   worker    reads the lease ───────────────────────────────────────────────── writes the result
//!                                lease expires
//!   reaper                                       finds no lease and no result, writes "failed"
//! ```
//!
//! No order of the two explains it. So an expiry counts as a write of the first transaction that sees it and
//! commits. The reaper leaves a note of where it found no value, and of its instant. The worker conflicts
//! with that note, because a value that it read there had expired by then.
//!
//! Notes and reads are both summarised, to bound memory and the time under the commit lock. That can cause a
//! needless conflict, but only for a transaction during which something has expired in a keyspace that it
//! read.

use super::read_set::{KeyspaceReads, ReadSet};
use crate::error::Result;
use crate::fs::Env;
use crate::manifest::KeyspaceId;
use crate::read::Bounds;
use crate::sorted::sort_by;
use esker_table::SeqNo;
use std::collections::BTreeMap;
use std::ops::Bound::Included;

/// If a transaction has missed more keys in a keyspace than this, one note spans all of them. The same holds
/// for its ranges.
const EXACT: usize = 16;

/// When a keyspace has this many notes, neighbours are joined.
const MAX_NOTES: usize = 256;

/// Where committed transactions may have found values expired, and their instants.
#[derive(Debug, Default)]
pub(crate) struct ExpiryConflicts(BTreeMap<KeyspaceId, Vec<(Bounds, u64)>>);

impl ExpiryConflicts {
    /// Leaves the notes of a transaction that commits, if another one may have an earlier instant.
    pub(crate) fn add(&mut self, reads: &ReadSet) {
        if reads.earliest_instant >= reads.instant {
            return;
        }
        for KeyspaceReads { keyspace, missing, ranges, .. } in &reads.keyspaces {
            if !keyspace.may_expire() && !keyspace.ttl_buckets.can_expire() {
                continue;
            }
            let notes = self.0.entry(keyspace.id).or_default();
            let keys = missing.iter().map(|key| Bounds::new(Included(key), Included(key)));
            let spans = summary(keys, missing.len()).chain(summary(ranges.ranges().cloned(), ranges.len()));
            notes.extend(spans.map(|bounds| (bounds, reads.instant)));
            if notes.len() >= MAX_NOTES {
                notes.retain(|(_, instant)| *instant > reads.earliest_instant);
                join_neighbours(notes);
            }
        }
    }

    /// Fails with `Conflict` if a committed transaction may have found one of the values expired.
    pub(crate) fn check(&self, all: &ReadSet, env: &dyn Env) -> Result<()> {
        for reads in &all.keyspaces {
            let (Some(expiring), Some(notes)) = (&reads.expiring, self.0.get(&reads.keyspace.id)) else {
                continue;
            };
            // If the time to live has ended any entry since, it may have been one that was read.
            let horizon = |millis| reads.keyspace.ttl_buckets.point(|| (SeqNo::MAX, millis)).horizon;
            let has_aged = horizon(env.now_millis()) > horizon(all.instant);
            let first_expiry = if has_aged { all.instant + 1 } else { expiring.first.0 };
            let is_seen = |(bounds, instant): &(Bounds, u64)| {
                *instant >= first_expiry
                    && !bounds.is_below(&expiring.highest)
                    && !bounds.is_above(&expiring.lowest)
                    && reads.meets(bounds.lower().unwrap_or_default(), bounds.upper())
            };
            if notes.iter().any(is_seen) {
                return Err(reads.conflict(&expiring.first.1));
            }
        }
        Ok(())
    }

    pub(crate) fn forget(&mut self, keyspace: KeyspaceId) {
        self.0.remove(&keyspace);
    }
}

/// Returns `len` ascending ranges as they are if they are few, and otherwise one range that spans them.
fn summary(mut ranges: impl DoubleEndedIterator<Item = Bounds>, len: usize) -> impl Iterator<Item = Bounds> {
    let ends = (len > EXACT).then(|| ranges.next().zip(ranges.next_back())).flatten();
    let few = ranges.take(if ends.is_some() { 0 } else { len });
    few.chain(ends.map(|(first, last)| Bounds { lower: first.lower, upper: last.upper }))
}

/// Halves the number of notes, unless they are few. Joins those whose keys share the longest prefixes, so
/// that notes about one kind of key do not grow over another kind.
fn join_neighbours(notes: &mut Vec<(Bounds, u64)>) {
    if notes.len() < MAX_NOTES / 2 {
        return;
    }
    let shared = |a: &Bounds, b: &Bounds| {
        let (a, b) = (a.lower().unwrap_or_default(), b.lower().unwrap_or_default());
        a.iter().zip(b).take_while(|(a, b)| a == b).count()
    };
    sort_by(notes, |a, b| a.0.lower.cmp(&b.0.lower));
    let mut lengths: Vec<usize> = notes.windows(2).map(|pair| shared(&pair[0].0, &pair[1].0)).collect();
    let median = *lengths.select_nth_unstable(notes.len() / 2).1;
    notes.dedup_by(|(next, its_instant), (joined, instant)| {
        let is_near = shared(joined, next) >= median;
        if is_near {
            joined.upper = joined.upper.take().zip(next.upper.take()).map(|(a, b)| a.max(b));
            *instant = (*instant).max(*its_instant);
        }
        is_near
    });
}
