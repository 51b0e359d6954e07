//! Keeps the writes of a transaction, and their index, within the memory budget.
//!
//! The block cache makes room for them. Beyond a limit, they are [spilled](crate::api::Spilled).

use super::own_writes::{OwnView, OwnWrites};
use super::{Transaction, TransactionState};
use crate::error::{Error, Result};
use crate::store::Core;
use std::sync::atomic::Ordering;

impl Transaction {
    /// Spills the writes or their index if they take too much memory.
    ///
    /// # Errors
    /// Those of the spill. `BatchTooLarge` in a store with a size limit. Nothing has changed then.
    #[inline]
    pub(super) fn keep_budget(&self, state: &mut TransactionState) -> Result<()> {
        if self.counts_in_budget(state, false) {
            self.spill_if_large(&mut state.writes)?;
            charge(self.default.core(), &mut state.charged, state.writes.memory(false));
        }
        Ok(())
    }

    /// Spills the index, if it would take too much memory with all writes.
    #[inline]
    pub(super) fn prepare_index(&self, state: &mut TransactionState) {
        if !self.counts_in_budget(state, true) {
            return;
        }
        let (core, writes) = (self.default.core(), &mut state.writes);
        let is_too_large = writes.index_bytes(true) > core.committer.limits.batch_bytes / 2;
        if is_too_large && !writes.cannot_spill_index && !self.default.handle.has_limit() {
            // A read does not fail for a full disk. The index stays in memory then.
            writes.cannot_spill_index = writes.spill_index(core).is_err();
        }
        charge(core, &mut state.charged, writes.memory(true));
    }

    #[inline]
    fn counts_in_budget(&self, state: &TransactionState, is_read: bool) -> bool {
        state.charged > 0 || state.writes.memory(is_read) >= self.default.core().memory_step()
    }

    fn spill_if_large(&self, writes: &mut OwnWrites) -> Result<()> {
        let core = self.default.core();
        let (len, max) = (writes.batch.byte_len(), core.committer.limits.batch_bytes);
        // Once it is too large for one batch, there is no reason to hold that much.
        let most = if writes.is_large() { max / 2 } else { max };
        if len <= most || writes.batch.len() <= 1 {
            Ok(())
        } else if self.default.handle.has_limit() {
            Err(Error::BatchTooLarge { len, max })
        } else {
            writes.spill(core)
        }
    }

    /// Indexes the writes for a range or a cursor.
    pub(super) fn own_view(&self) -> OwnView {
        let state = &mut *self.state();
        self.prepare_index(state);
        state.writes.view()
    }
}

/// Lets a transaction count in the budget with so many bytes, in place of those that it is `charged` with.
pub(super) fn charge(core: &Core, charged: &mut usize, bytes: usize) {
    let bytes = bytes / core.memory_step() * core.memory_step();
    let before = std::mem::replace(charged, bytes);
    if bytes != before {
        core.caches.transaction_bytes.fetch_add(bytes.wrapping_sub(before), Ordering::Relaxed);
        core.share_memory(false);
    }
}
