//! Keeps the writes of a transaction, and their index, within the memory budget.
//!
//! The block cache makes room for them. Beyond a limit, they are [spilled](crate::api::Spilled).

use super::{Transaction, TransactionState};
use crate::error::{Error, Result};
use crate::store::Core;
use std::sync::atomic::Ordering;

impl Transaction {
    /// Spills the writes if they take too much memory. With `is_read`, they are about to be indexed.
    ///
    /// # Errors
    /// Those of the spill. `BatchTooLarge` in a store with a size limit. Nothing has changed then.
    #[inline]
    pub(super) fn keep_budget(&self, state: &mut TransactionState, is_read: bool) -> Result<()> {
        let (core, bytes) = (self.default.core(), state.writes.memory(is_read));
        if bytes < core.memory_step() && state.charged == 0 {
            return Ok(());
        }
        self.spill_if_large(state, is_read)?;
        charge(core, &mut state.charged, state.writes.memory(is_read));
        Ok(())
    }

    fn spill_if_large(&self, state: &mut TransactionState, is_read: bool) -> Result<()> {
        let (core, writes) = (self.default.core(), &mut state.writes);
        let (len, max) = (writes.batch.byte_len(), core.committer.limits.batch_bytes);
        if writes.batch.len() <= 1 {
            return Ok(());
        }
        if self.default.handle.has_limit() {
            return if len > max { Err(Error::BatchTooLarge { len, max }) } else { Ok(()) };
        }
        // Once it is too large for one batch, there is no reason to hold that much.
        let (most_len, most_memory) =
            if writes.spilled.is_empty() { (max, max / 2 * 3) } else { (max / 2, max) };
        if len > most_len || writes.memory(is_read) > most_memory { writes.spill(core) } else { Ok(()) }
    }

    /// Indexes the writes for a range or a cursor.
    pub(super) fn own_view(&self) -> super::own_writes::OwnView {
        let state = &mut *self.state();
        // Then they are indexed in memory, and the next write reports the error.
        let _ = self.keep_budget(state, true);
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
