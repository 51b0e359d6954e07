//! [`DamagedBodies`]: the steps after which a damaged table of separate values is given up.
//!
//! The store reads the values of all records in the table's key range. If a value is damaged, its record is
//! healed from other replicas. Once all values can be read, the store gives up the table. It reads the values
//! once more when the table is gone, because a cache may have hidden the damage. A value that is gone with
//! the table never counts as absent, because its record names it.

use super::pass::{Mended, Pause, StepBudget};
use crate::causality::Content;
use crate::store::layout::{self, TOKEN_LEN, leaf_of};
use crate::store::operation::Gaps;
use crate::store::record::each_record;
use crate::store::replicated::ReplicatedKeyspace;
use esker::stats::UnreadableTable;
use esker::{Slice, Snapshot};
use std::collections::BTreeSet;

/// A damaged table of separate values.
#[derive(Debug)]
pub(super) struct DamagedBodies {
    table: UnreadableTable,
    /// Whether the engine had replaced the table before the current pass began.
    is_replaced: bool,
    /// Whether such a pass has found no damage.
    pub(super) is_mended: bool,
    /// The leaves in which the last complete pass has found damaged values.
    pub(super) gaps: BTreeSet<u16>,
    pass: Pass,
}

#[derive(Debug)]
struct Pass {
    /// The storage key of the next record to read.
    from: Vec<u8>,
    pause: Pause,
    /// The leaves in which it has found damaged values.
    found: BTreeSet<u16>,
}

impl Pass {
    fn over(table: &UnreadableTable, pause: Pause) -> Pass {
        // The key of a value begins with the storage key of its record, which begins with the token.
        let token = &table.first_key[..table.first_key.len().min(TOKEN_LEN)];
        Pass { from: token.to_vec(), pause, found: BTreeSet::new() }
    }
}

impl DamagedBodies {
    pub(super) fn new(table: UnreadableTable) -> DamagedBodies {
        let pass = Pass::over(&table, Pause::default());
        DamagedBodies { table, is_replaced: false, is_mended: false, gaps: BTreeSet::new(), pass }
    }

    pub(super) fn note_replaced(&mut self) {
        if !self.is_replaced {
            self.is_replaced = true;
            self.pass = Pass::over(&self.table, Pause::default());
        }
    }

    /// Runs the next step, and reports the leaves with damaged values. Gives up the table after a full pass
    /// that finds none.
    pub(super) fn step(
        &mut self,
        replicated: &ReplicatedKeyspace,
        snapshot: &Snapshot,
        wall_millis: u64,
        mended: &mut Mended,
    ) {
        if !self.pass.pause.lasts(wall_millis) {
            match self.read_values(replicated, snapshot, mended) {
                Some(next) => {
                    self.pass.from = next;
                    mended.more = true;
                }
                None => self.end_pass(replicated, wall_millis),
            }
        }
        let leaves = self.gaps.iter().copied().collect();
        let (keyspace, table) = (replicated.definition.id, self.table.number);
        mended.gaps.push(Gaps { keyspace, table, leaves, is_healed: false });
    }

    /// Reads the values of the next records, and adds the keys with damaged ones to `mended`. Returns where
    /// the pass continues.
    fn read_values(
        &mut self,
        replicated: &ReplicatedKeyspace,
        snapshot: &Snapshot,
        mended: &mut Mended,
    ) -> Option<Vec<u8>> {
        let (last_key, mut budget) = (&self.table.last_key[..], StepBudget::default());
        let next = each_record(&replicated.heads, snapshot, self.pass.from.clone(), |storage_key, head| {
            if budget.is_spent() || storage_key[..] > *last_key {
                return false;
            }
            // A record that cannot be read is healed together with its values, so it is skipped here.
            let is_damaged =
                head.is_some_and(|head| lacks_values(replicated, storage_key, head, &mut budget.bytes));
            budget.count_record(is_damaged);
            if is_damaged && let Some(key) = layout::user_key(storage_key) {
                self.pass.found.insert(leaf_of(storage_key));
                mended.unreadable.push((replicated.definition.id, key));
            }
            true
        });
        next.filter(|next| next[..] <= *last_key)
    }

    fn end_pass(&mut self, replicated: &ReplicatedKeyspace, wall_millis: u64) {
        let next = Pass::over(&self.table, Pause::beginning_at(wall_millis));
        self.gaps = std::mem::replace(&mut self.pass, next).found;
        if self.gaps.is_empty() {
            self.is_mended = self.is_replaced;
            replicated.bodies.give_up_unreadable(self.table.number);
        }
    }
}

/// Whether an intact record has damaged separate values. Adds the size of its values to `bytes`.
fn lacks_values(
    replicated: &ReplicatedKeyspace,
    storage_key: &Slice,
    head: &Slice,
    bytes: &mut usize,
) -> bool {
    // This drops the values that were cleared or that expired before the watermark. Damage to them does not
    // matter.
    let Ok(set) = replicated.decode(storage_key, head) else { return false };
    set.siblings().iter().any(|sibling| {
        if let Content::Value { len, .. } = &sibling.content {
            *bytes += *len as usize;
        }
        replicated.is_damaged(storage_key, &set, sibling.dot)
    })
}
