//! Builds the [prefix filters](PrefixFilter) that scans have paid for.

use crate::store::Core;
use crate::sync::std_try_lock;
use crate::tables::{PrefixFilter, PrefixFilterBuilder, TableSlot};
use esker_table::{ReadOptions, Run};

/// All filters together get 1/`SHARE` of the memory budget.
const SHARE: usize = 16;

/// One filter gets 1/`SHARE_OF_ONE`, because building it takes many times its size.
const SHARE_OF_ONE: usize = 128;

const ENTRIES_AT_ONCE: usize = 64;

/// So many filters are built before the thread looks for a compaction.
const FILTERS_AT_ONCE: usize = 16;

/// Builds some filters. Returns whether any was wanted.
pub(super) fn build_prefix_filters(core: &Core) -> bool {
    (0..FILTERS_AT_ONCE).take_while(|_| build_one(core)).count() > 0
}

fn build_one(core: &Core) -> bool {
    let Some(_one) = std_try_lock(&core.locks.counting) else { return false };
    let _survey = core.survey();
    let Some((slot, builder)) = core.caches.tables.take_wanted_filter() else { return false };
    if !core.committer.backpressure.is_stalling()
        && let Some(filter) = read_keys(core, &slot, builder)
    {
        slot.set_prefix_filter(filter);
    }
    true
}

/// `None` if the filter is too large, other work is urgent, or the table cannot be read.
/// Those who need its entries report that.
fn read_keys(core: &Core, slot: &TableSlot, mut builder: PrefixFilterBuilder) -> Option<PrefixFilter> {
    let budget = core.settings.memory_budget;
    let left = (budget / SHARE).saturating_sub(core.caches.tables.prefix_filter_bytes());
    // A sequential cursor would unmap the pages that the scans use.
    let mut cursor = slot.table().ok()?.runs(&ReadOptions::default().with_fill_cache(false));
    cursor.allow_coded_values();
    let mut run = Run::default();
    cursor.first(&mut run, ENTRIES_AT_ONCE).ok()?;
    while !run.is_empty() {
        (0..run.len()).for_each(|at| builder.add(run.key(at)));
        if builder.bytes() > left.min(budget / SHARE_OF_ONE) || must_give_way(core) {
            return None;
        }
        cursor.next(&mut run, ENTRIES_AT_ONCE).ok()?;
    }
    Some(builder.finish())
}

fn must_give_way(core: &Core) -> bool {
    let is_flush_due =
        !core.committer.workers.keep_one_for_flushes() && core.committer.backpressure.sealed_bytes() > 0;
    is_flush_due || core.store.health.check_open().is_err()
}
