//! [`DamagedHeads`]: the steps after which a damaged table of records may be given up.
//!
//! Without the table, a key is absent or has an older record again. So by then, each key that the table has
//! lost must have a new record, if any replica can read one.
//!
//! 1. The store searches the table's [gaps](super::gaps).
//! 2. It passes over the keys that it still knows in the gaps. A record that only a cache has is written
//!    anew. A key that cannot be read is healed, so that an older table cannot bring back a deleted value.
//! 3. It recomputes the digests without the lost records. They then differ from those of other replicas, so
//!    anti-entropy finds the keys and heals them.
//! 4. It verifies a period that begins after that. This proves that the store has every write of the table
//!    that another replica can read.
//! 5. It repeats the first two steps, because more blocks may have rotted. If they find nothing new, the
//!    table is *healed*. Otherwise it goes on from there.

use super::gaps::{GapSearch, from_device, leaves_of};
use super::pass::{Mended, Pause, StepBudget};
use crate::causality::Period;
use crate::store::engine::no_stall;
use crate::store::failure::Result;
use crate::store::keys::Records;
use crate::store::layout::{self, first_key, leaf_of};
use crate::store::operation::Gaps;
use crate::store::progress::Progress;
use crate::store::record::each_record;
use crate::store::replicated::ReplicatedKeyspace;
use esker::stats::UnreadableTable;
use esker::{Durability, Readable, Slice};
use std::ops::RangeInclusive;
use std::sync::atomic::Ordering;

/// What the steps work with.
pub(super) struct Surroundings<'a> {
    pub(super) records: &'a Records,
    pub(super) progress: &'a Progress,
    pub(super) replicated: &'a ReplicatedKeyspace,
    /// The latest period from which a table can have writes.
    pub(super) latest: Period,
    pub(super) wall_millis: u64,
}

/// A damaged table of records.
#[derive(Debug)]
pub(super) struct DamagedHeads {
    table: UnreadableTable,
    /// The result of the last search, in ascending order.
    gaps: Vec<u16>,
    /// Only the verification of a later period counts. All writes in the table are from this one or earlier.
    pub(super) since: Period,
    stage: Stage,
}

#[derive(Debug)]
enum Stage {
    Searching { search: GapSearch, is_verified: bool },
    Passing(Pass),
    Verifying,
    Healed,
    GivenUp,
}

/// A pass over the keys in the gaps.
#[derive(Debug, Default)]
struct Pass {
    /// The storage key of the next record to read.
    from: Vec<u8>,
    pause: Pause,
    /// Whether the search before it has found new gaps.
    has_new_gaps: bool,
    /// Whether the store was verified before that search.
    is_verified: bool,
    has_unreadable: bool,
}

impl DamagedHeads {
    pub(super) fn new(table: UnreadableTable, around: &Surroundings<'_>) -> Result<DamagedHeads> {
        let search = GapSearch::new(&around.replicated.heads, &table);
        let stage = Stage::Searching { search, is_verified: false };
        Ok(DamagedHeads { table, gaps: Vec::new(), since: verify_again(around)?, stage })
    }

    pub(super) fn leaves(&self) -> RangeInclusive<u16> {
        leaves_of(&self.table)
    }

    pub(super) fn is_healed(&self) -> bool {
        matches!(self.stage, Stage::Healed)
    }

    pub(super) fn is_given_up(&self) -> bool {
        matches!(self.stage, Stage::GivenUp)
    }

    pub(super) fn note_given_up(&mut self) {
        self.stage = Stage::GivenUp;
    }

    /// Runs the next step, and reports the gaps.
    pub(super) fn step(&mut self, around: &Surroundings<'_>, mended: &mut Mended) -> Result<()> {
        let heads = &around.replicated.heads;
        let is_verified = around.progress.settlement().verified > self.since;
        match &mut self.stage {
            Stage::GivenUp => return Ok(()),
            Stage::Searching { search, is_verified } => {
                if let Some(gaps) = search.step(heads) {
                    let has_new_gaps = gaps.iter().any(|leaf| self.gaps.binary_search(leaf).is_err());
                    let pass = Pass { has_new_gaps, is_verified: *is_verified, ..Pass::default() };
                    (self.gaps, self.stage) = (gaps, Stage::Passing(pass));
                }
                mended.more = true;
            }
            Stage::Passing(pass) if pass.pause.lasts(around.wall_millis) => {}
            Stage::Passing(pass) => {
                if pass.step(&self.gaps, around, mended)? {
                    if pass.has_new_gaps {
                        self.since = verify_again(around)?;
                        around.replicated.digests.count_range_again(&leaves_of(&self.table));
                    }
                    self.stage = pass.next_stage(is_verified, around.wall_millis);
                } else {
                    mended.more = true;
                }
            }
            Stage::Verifying if is_verified => {
                self.stage = Stage::Searching { search: GapSearch::new(heads, &self.table), is_verified };
                mended.more = true;
            }
            // Another table has been found or given up since.
            Stage::Healed if !is_verified => self.stage = Stage::Verifying,
            Stage::Verifying | Stage::Healed => {}
        }
        mended.gaps.push(Gaps {
            keyspace: around.replicated.definition.id,
            table: self.table.number,
            leaves: self.gaps.clone(),
            is_healed: self.is_healed(),
        });
        Ok(())
    }
}

/// Withdraws the store's verification. Returns the last period whose verification does not count.
fn verify_again(around: &Surroundings<'_>) -> Result<Period> {
    around.progress.lost_since.fetch_max(around.latest.0, Ordering::AcqRel);
    around.progress.verify_again()?;
    Ok(around.latest)
}

impl Pass {
    /// Reads the next records in `gaps`, and adds the unreadable ones to `mended`. Returns `true` at the end.
    fn step(&mut self, gaps: &[u16], around: &Surroundings<'_>, mended: &mut Mended) -> Result<bool> {
        let Surroundings { records, replicated, .. } = *around;
        let (snapshot, mut budget) = (records.engine.db.snapshot(), StepBudget::default());
        while let Some(&gap) = gaps.get(gaps.partition_point(|gap| *gap < leaf_of(&self.from))) {
            if budget.is_spent() {
                return Ok(false);
            }
            let mut doubtful = Vec::new();
            let from = self.from.clone().max(first_key(gap.into()).to_vec());
            let next = each_record(&replicated.heads, &snapshot, from, |storage_key, _| {
                if budget.is_spent() || gaps.binary_search(&leaf_of(storage_key)).is_err() {
                    return false;
                }
                let is_doubtful = replicated.heads.with(from_device()).get(storage_key).is_err();
                budget.count_record(is_doubtful);
                doubtful.extend(layout::user_key(storage_key).filter(|_| is_doubtful));
                true
            });
            for key in doubtful {
                if !write_anew(records, replicated, &key)? {
                    self.has_unreadable = true;
                    mended.unreadable.push((replicated.definition.id, key));
                }
            }
            let Some(next) = next else { break };
            budget.count_record(false);
            self.from = next;
        }
        Ok(true)
    }

    fn next_stage(&self, is_still_verified: bool, wall_millis: u64) -> Stage {
        if self.has_unreadable {
            Stage::Passing(Pass { pause: Pause::beginning_at(wall_millis), ..Pass::default() })
        } else if self.is_verified && is_still_verified && !self.has_new_gaps {
            Stage::Healed
        } else {
            Stage::Verifying
        }
    }
}

/// Writes the record of a key again, as it is. Returns `false` if it cannot be read.
fn write_anew(records: &Records, replicated: &ReplicatedKeyspace, key: &Slice) -> Result<bool> {
    let mut stripe = records.stripes.lock_key(key);
    let Ok((before, set)) = replicated.read_previous(&stripe.storage_key) else { return Ok(false) };
    records.write(replicated, &mut stripe, &before, &set, no_stall(Durability::Buffered))?;
    Ok(true)
}
