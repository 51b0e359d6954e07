//! Keeps the tree of a program in shape that opens a store, writes a little and closes it, again and again.
//!
//! A close abandons the running compactions. If every run is shorter than they are, none would ever end. So a
//! brief run that has written does a share of the work that earlier runs have left, before it closes.

use super::interrupts::tolerate;
use super::pick_context::with_pick_context;
use super::room::run_within_space;
use crate::compaction::picker::Compaction;
use crate::compaction::{self, PickContext};
use crate::keyspaces::KeyspaceState;
use crate::sorted::sort_by;
use crate::store::Core;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

/// A longer run has had the time for compactions.
const BRIEF: Duration = Duration::from_secs(30);

/// A close begins no further compaction after those of this many bytes. One may be larger.
const MAX_BYTES: u64 = 64 << 20;

/// But it begins none that is larger than this.
const LARGEST: u64 = 2 << 30;

/// See the head of this file. Listeners learn of a failure, and the close goes on.
pub(crate) fn catch_up_before_close(core: &Core) {
    let (opened_at, last_seqno) = core.opened;
    let is_brief = core.store.env.monotonic().saturating_sub(opened_at) < BRIEF;
    // A close must not wait for a rate limit, and a program that steps decides by itself when to compact.
    let may_compact = core.compaction_rate.get().is_none() && !core.committer.workers.stepped;
    if !is_brief || !may_compact || core.committer.visible() == last_seqno {
        return;
    }
    core.locks.is_catching_up.store(true, Ordering::Relaxed);
    let mut keyspaces = Vec::from_iter(
        core.all_keyspaces().into_iter().filter_map(|one| Some((due(core, &one)?.score, one))),
    );
    sort_by(&mut keyspaces, |a, b| b.0.total_cmp(&a.0));
    let mut bytes = 0;
    for (_, keyspace) in &keyspaces {
        if bytes >= MAX_BYTES {
            return;
        }
        // The running ones may be of any size.
        keyspace.stop.store(true, Ordering::Release);
        let _all = keyspace.claims.claim_all();
        keyspace.stop.store(keyspace.is_dropped(), Ordering::Release);
        while let Some(pick) = due(core, keyspace)
            && bytes < MAX_BYTES
        {
            bytes += pick.choice.tables().map(|table| table.size_with_values()).sum::<u64>();
            let threads = pick.choice.max_threads().min(core.committer.workers.load().compaction_threads());
            let done = tolerate(keyspace, || run_within_space(core, keyspace, pick, threads).map(|()| true));
            if !matches!(done, Ok(true)) {
                return;
            }
        }
    }
}

/// The next compaction of a keyspace, if it has entries of an earlier run.
fn due(core: &Core, keyspace: &Arc<KeyspaceState>) -> Option<compaction::Pick> {
    if keyspace.is_paused()
        || keyspace.is_dropped()
        || core.store.health.check_writable().is_err()
        || core.store.disk.is_full()
    {
        return None;
    }
    let space = core.space();
    let pick = with_pick_context(core, keyspace, |version, context| {
        let has_room_for = &|compaction: &Compaction| {
            // In slices, it would take many times as long.
            let bytes = compaction.bytes() + compaction.moved_bytes();
            bytes <= LARGEST
                && space.is_none_or(|space| space.is_enough_for(bytes))
                && (context.has_room_for)(compaction)
        };
        compaction::pick(version, &PickContext { expects_runs: false, has_room_for, ..context.clone() })
    });
    let (_, last_seqno) = core.opened;
    pick.filter(|pick| last_seqno > 0 && pick.choice.tables().any(|table| table.min_seqno <= last_seqno))
}
