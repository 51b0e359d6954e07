//! Frees dead space when the disk is nearly full, the cheapest first. It writes only where that
//! [pays](ForSpace), so an attempt that finds nothing costs next to nothing.

use super::estimates::{dead_by_memtable, estimate_all};
use super::fifo;
use super::flush::{flush_keyspace, release_log};
use super::interrupts::tolerate;
use super::keepers::{Keepers, collect_freed};
use super::pick_context::with_pick_context;
use super::rebundle::rebundle_due;
use super::room::run_within_space;
use super::scheduler::keep_limit;
use crate::compaction::picker::{Compaction, ForSpace};
use crate::compaction::{self, Choice, Pick, PickContext};
use crate::error::Result;
use crate::keyspaces::KeyspaceState;
use crate::space::{Need, Work};
use crate::store::Core;
use std::cell::Cell;
use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

/// For a write that adds, at most this many bytes are rewritten to free one.
const WORTH: u64 = 32;

/// Deletes must go on whatever that costs. They have a margin to themselves, so 1/`DELETED_SHARE` of one must
/// be worth a rewrite of all tables.
const DELETED_SHARE: u64 = 8;

/// How often the disk is looked at while another thread compacts.
const LOOK_EVERY: Duration = Duration::from_millis(2);

/// Lets background work make an attempt.
pub(super) fn ask_for_space(core: &Core, need: Need) {
    if core.store.disk.ask(need) {
        core.committer.workers.wake();
    }
}

/// Frees space if a writer has asked for it. The other threads of a pool do not queue up behind one that
/// does.
pub(super) fn reclaim_wanted(core: &Core) -> Result<()> {
    core.store.disk.take_asked().map_or(Ok(()), |need| reclaim(core, need).map(drop))
}

/// Drops the tables that are wholly dead. That needs no space, so it goes on while compactions pause.
pub(super) fn drop_dead_tables(core: &Core) -> Result<()> {
    let need = Need { bytes: 1, deletes: false };
    let has_range_delete = |keyspace: &Arc<KeyspaceState>| keyspace.memtable().range_delete_count() > 0;
    // Only a flush shows what such a delete covers.
    if core.all_keyspaces().iter().any(has_range_delete) && !has_seen_all_writes(core, need) {
        core.store.disk.ask(need);
        reclaim_wanted(core)?;
    }
    let Some(_running) = core.store.disk.try_turn(Work::Freeing) else { return Ok(()) };
    let attempt = Attempt::new(core, need);
    for keyspace in &attempt.keyspaces {
        if let Some(_all) = keyspace.claims.try_claim_all() {
            while unless_full(tolerate(keyspace, || attempt.compact_once(keyspace, Effort::Drops)))? {}
        }
    }
    core.remove_replaced();
    core.store.disk.look_for_space();
    Ok(())
}

/// Whether nothing was written since the last attempt that tried as hard as `need` deserves.
pub(super) fn has_seen_all_writes(core: &Core, need: Need) -> bool {
    core.store.disk.has_tried(need, core.committer.visible())
}

/// Frees space until there is enough for a write, or nothing pays. Returns whether there is enough.
pub(super) fn reclaim(core: &Core, need: Need) -> Result<bool> {
    let disk = &core.store.disk;
    let turn = disk.take_turn(Work::Freeing);
    let seen = core.committer.visible();
    let is_enough = Attempt::new(core, need).run()?;
    disk.note_attempt(need, seen, is_enough);
    let is_news =
        !is_enough && !disk.is_full() && core.space().is_some_and(|space| core.still_refuses(&space));
    let news = is_news.then(|| core.refusal("more data"));
    news.iter().for_each(|error| disk.note_full(error));
    drop(turn);
    news.inspect(|error| core.store.events.report(error));
    // Its claims may have kept background work from a compaction.
    if is_enough {
        core.committer.workers.wake();
    }
    Ok(is_enough)
}

/// How much work the freeing of space may cost.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Effort {
    /// Tables are only dropped, which needs no space.
    Drops,
    /// At most this many bytes are rewritten to free one.
    Rewrites(u64),
}

struct Attempt<'a> {
    core: &'a Core,
    need: Need,
    keyspaces: Vec<Arc<KeyspaceState>>,
    /// Tables with higher numbers come from its own compactions. They are not rewritten, so it ends even if
    /// estimates are wrong.
    newest: Cell<u64>,
}

/// Lets an attempt go on with other work if a table does not fit. Listeners have learnt of that.
fn unless_full<T: Default>(result: Result<T>) -> Result<T> {
    result.or_else(|error| if error.is_out_of_space() { Ok(T::default()) } else { Err(error) })
}

impl Attempt<'_> {
    fn new(core: &Core, need: Need) -> Attempt<'_> {
        Attempt { core, need, keyspaces: core.all_keyspaces(), newest: Cell::new(u64::MAX) }
    }

    fn run(&self) -> Result<bool> {
        let core = self.core;
        core.committer.trim_closed_segments();
        core.store.disk.look_for_freed(core.committer.backpressure.taken_bytes());
        if self.compact(Effort::Drops)? {
            return Ok(true);
        }
        let Some(space) = core.space() else { return Ok(true) };
        core.store.disk.look_for_space();
        let is_paused = || core.store.disk.is_paused();
        // New deletes may let a flush fit that did not.
        if !(is_paused() && has_seen_all_writes(core, self.need)) && self.flush_pays(space.margin / 2) {
            self.keyspaces.iter().try_for_each(|keyspace| unless_full(flush_keyspace(core, keyspace)))?;
        }
        release_log(core)?;
        if self.compact(Effort::Drops)? {
            return Ok(true);
        }
        if is_paused() {
            return Ok(false);
        }
        while unless_full(rebundle_due(core))? {}
        let newest =
            |keyspace: &Arc<KeyspaceState>| keyspace.version().tables().map(|table| table.number).max();
        self.newest.set(self.keyspaces.iter().filter_map(newest).max().unwrap_or(0));
        let is_enough = self.compact(Effort::Rewrites(WORTH))?;
        // Once deletes have room again, more of them make the compaction cheaper.
        let has_room = core
            .space()
            .is_none_or(|space| space.spare > space.margin / 2 + self.need.bytes.min(space.margin));
        if is_enough || !self.need.deletes || has_room || is_paused() {
            return Ok(is_enough);
        }
        self.compact(Effort::Rewrites(
            WORTH.max(core.store.disk.table_bytes() / (space.margin / DELETED_SHARE)),
        ))
    }

    /// A flush frees the log, and lets compactions see the latest deletes. It pays if either is worth `least`
    /// bytes.
    fn flush_pays(&self, least: u64) -> bool {
        let committer = &self.core.committer;
        let dead = self.keyspaces.iter().map(|keyspace| dead_by_memtable(self.core, keyspace));
        self.need.deletes
            || committer.backpressure.sealed_bytes() > 0
            || committer.log_bytes().max(committer.backpressure.active_bytes() as u64) >= least
            || dead.map(|dead| dead.hidden + dead.hidden_values + dead.covered).sum::<u64>() >= least
    }

    /// Runs compactions of this effort until there is enough space, or none is left. Returns whether there is
    /// enough.
    fn compact(&self, effort: Effort) -> Result<bool> {
        let (core, bytes) = (self.core, self.need.bytes);
        let mut waiting: VecDeque<_> = self.keyspaces.iter().collect();
        let mut may_have_freed = true;
        loop {
            core.store.health.check_writable()?;
            if (may_have_freed || waiting.is_empty())
                && collect_freed(core, bytes).is_none_or(|space| space.is_enough_for(bytes))
            {
                return Ok(true);
            }
            let Some(keyspace) = waiting.pop_front() else { return Ok(false) };
            if let Some(_one) = keyspace.claims.try_claim_all() {
                may_have_freed = unless_full(tolerate(keyspace, || self.compact_once(keyspace, effort)))?;
                if may_have_freed {
                    waiting.push_front(keyspace);
                }
            } else if effort != Effort::Drops {
                // Its running compaction may free enough long before it ends, and so may the other keyspaces.
                waiting.push_back(keyspace);
                std::thread::sleep(LOOK_EVERY);
                may_have_freed = true;
            }
        }
    }

    /// Returns whether there was a compaction. The caller must have claimed the keyspace.
    fn compact_once(&self, keyspace: &Arc<KeyspaceState>, effort: Effort) -> Result<bool> {
        if effort != Effort::Drops && keep_limit(self.core, keyspace)? {
            return Ok(true);
        }
        if keyspace.is_dropped() || keyspace.is_paused() {
            return Ok(false);
        }
        if effort != Effort::Drops {
            estimate_all(self.core, keyspace);
        }
        fifo::measure(self.core, keyspace)?;
        let Some(pick) = self.pick(keyspace, effort) else { return Ok(false) };
        run_within_space(self.core, keyspace, pick, 1).map(|()| true)
    }

    fn pick(&self, keyspace: &KeyspaceState, effort: Effort) -> Option<Pick> {
        let (space, keepers) = (self.core.space(), Keepers::of(self.core, keyspace));
        let has_room_for = &|compaction: &Compaction| {
            space.is_some_and(|space| keepers.leave_room_for(compaction, &space, true))
        };
        with_pick_context(self.core, keyspace, |version, context| {
            let context =
                &PickContext { is_disk_full: true, expects_runs: false, has_room_for, ..context.clone() };
            let drop = compaction::picker::only_drops(version, context);
            debug_assert!(drop.iter().all(|pick| matches!(pick.choice, Choice::Drop { .. })));
            let Effort::Rewrites(worth) = effort else { return drop };
            let for_space = ForSpace {
                version,
                context,
                worth,
                is_kept: &|table| keepers.keep(table),
                may_rewrite: &|table| table.number <= self.newest.get(),
            };
            drop.or_else(|| for_space.pick())
        })
    }
}

#[cfg(all(test, not(loom)))]
mod tests {
    use crate::Db;
    use crate::env::Background;
    use crate::fs::Env;
    use crate::fs::simulated::SimEnv;
    use esker_table::random::Random;
    use std::sync::Arc;
    use std::time::Duration;

    #[test]
    fn no_write_is_refused_for_a_removed_segment_that_a_thread_is_about_to_close() {
        const DISK: usize = 12 << 20;
        const VALUE: usize = 4000;
        for is_reported_late in [false, true] {
            let env = SimEnv::new().with_background(Background::Stepped);
            env.set_capacity(Some(DISK as u64));
            if is_reported_late {
                env.report_space_late();
            }
            let db = Db::builder().env(Arc::new(env.clone())).open("/store").unwrap();
            let segment = db.core().committer.log.writer.as_ref().unwrap().lock().segment.clone();
            // Like a thread that loses its core while it trims the segment.
            let holder = std::thread::spawn(move || {
                let path = crate::fs::filename::FileName::Wal(segment.number()).path("/store".as_ref());
                while env.file_len(&path).is_ok() {
                    std::thread::sleep(Duration::from_millis(1));
                }
                std::thread::sleep(Duration::from_millis(300));
            });
            let mut random = Random::new(1);
            let accepted = (0u32..).take_while(|row| db.put(row.to_be_bytes(), random.bytes(VALUE)).is_ok());
            let bytes = accepted.count() * VALUE;
            assert!(bytes > DISK / 3 * 2, "only {bytes} bytes fit (late: {is_reported_late})");
            holder.join().unwrap();
        }
    }
}
