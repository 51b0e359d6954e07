//! Chooses the next compaction. Each keyspace proposes its most urgent work that can run now, and the highest
//! score wins.

use super::estimates::expects_runs;
use super::interrupts::tolerate;
use super::pick_context::with_pick_context;
use super::replace_damaged::replace_damaged;
use super::room::run_within_space;
use super::space::is_fifo;
use super::together::run_together;
use super::{fifo, outdated};
use crate::compaction::{self, Choice, Pick, PickContext, Reason, Region};
use crate::error::Result;
use crate::keyspaces::KeyspaceState;
use crate::sorted::sort_by;
use crate::store::Core;
use crate::sync::std_lock;
use crate::workers::Lane;
use std::sync::Arc;

/// `compact_once` compacts one keyspace after another until the input tables total this many bytes. Only then
/// does it rank the keyspaces by urgency again.
const SMALL_JOBS: u64 = 1 << 20;

/// The compactions of keyspaces with at most `SMALL_KEYSPACE` bytes share their syncs, up to `MAX_TOGETHER`
/// of them.
const SMALL_KEYSPACE: u64 = 64 << 10;
const MAX_TOGETHER: usize = 64;

/// What a keyspace proposes.
enum Work {
    /// Replaces this damaged table, which the program has given up.
    ReplaceDamaged(u64),
    /// Takes the keyspace towards its FIFO limit.
    KeepLimit,
    Compact(Pick),
}

impl Work {
    /// See [`Pick::score`].
    fn score(&self) -> f64 {
        if let Work::Compact(pick) = self { pick.score } else { f64::INFINITY }
    }

    fn region(&self) -> Region {
        if let Work::Compact(pick) = self { Region::of(&pick.choice) } else { Region::ALL }
    }
}

/// Who runs a compaction.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Caller {
    /// A background thread, which shares the cores with the other compactions.
    Background,
    /// A thread of the program, which comes on top of those.
    Program,
}

/// One round of ranking.
struct Scheduler<'a> {
    core: &'a Core,
    caller: Caller,
    /// Whether any keyspace will probably get more runs.
    expects_runs: bool,
    /// Whether the disk has room for another compaction beside those that are running.
    has_room: bool,
    /// Whether the pause after the last rewrite of an outdated table is over.
    may_rewrite: bool,
}

/// Runs the most urgent compaction of these keyspaces. After a small one, also runs the next most urgent
/// ones, because ranking again would take longer. Returns whether there was any work.
pub(crate) fn compact_once(core: &Core, caller: Caller, keyspaces: &[Arc<KeyspaceState>]) -> Result<bool> {
    let scheduler = Scheduler {
        core,
        caller,
        expects_runs: keyspaces.iter().any(|keyspace| expects_runs(core, keyspace)),
        has_room: caller == Caller::Program || core.space().is_none_or(|space| !space.is_crowded()),
        may_rewrite: core.store.env.monotonic() >= *std_lock(&core.timing.rewrites_resume_at),
    };
    let mut ranked: Vec<_> =
        keyspaces.iter().filter_map(|keyspace| Some((scheduler.score(keyspace)?, keyspace))).collect();
    sort_by(&mut ranked, |a, b| b.0.total_cmp(&a.0));
    // A proposal stays on the agenda until a round finds it gone.
    ranked.iter().for_each(|(_, keyspace)| core.keyspaces.agenda.mark(keyspace.id));
    if scheduler.run_small(ranked.iter().map(|&(_, keyspace)| keyspace))? {
        return Ok(true);
    }
    let mut done = 0;
    for (score, keyspace) in ranked {
        if done >= SMALL_JOBS || (done > 0 && score == 0.0) {
            break;
        }
        done += scheduler.run(keyspace)?;
    }
    Ok(done > 0)
}

impl Scheduler<'_> {
    /// The score of a keyspace's proposal, if it has one.
    fn score(&self, keyspace: &KeyspaceState) -> Option<f64> {
        let _survey = self.core.survey();
        if keyspace.unreadable.count() == 0 {
            keyspace.backlog.note_stuck(false);
        } else if is_blocked_by_damage(self.core, keyspace) && keyspace.backlog.note_stuck(true) {
            // Wake the writers that wait for the blocked compaction.
            self.core.committer.backpressure.progress.signal();
        }
        let is_blocked = is_blocked_by_space(self.core, keyspace);
        let verdict = is_blocked.then(|| self.core.refusal("the compaction that writers wait for"));
        let before = std::mem::replace(&mut *std_lock(&keyspace.backlog.lack_of_room), verdict);
        if is_blocked && before.is_none() {
            self.core.committer.backpressure.progress.signal();
        }
        self.propose(keyspace, &keyspace.claims.running()).map(|work| work.score())
    }

    fn propose(&self, keyspace: &KeyspaceState, running: &[Region]) -> Option<Work> {
        if keyspace.is_dropped() || running.contains(&Region::ALL) {
            return None;
        }
        let given_up = keyspace.unreadable.given_up(self.core.store.env.monotonic());
        // These need the whole keyspace, so nothing else may begin while they wait for it.
        let alone = |work| running.is_empty().then_some(work);
        // While the disk is full, compactions go first, because they may free space.
        if let Some(number) = given_up
            && !self.core.store.disk.is_full()
        {
            return alone(Work::ReplaceDamaged(number));
        }
        if fifo::excess(keyspace).is_some() {
            return alone(Work::KeepLimit);
        }
        self.pick(keyspace, running).map(Work::Compact).or_else(|| alone(Work::ReplaceDamaged(given_up?)))
    }

    fn pick(&self, keyspace: &KeyspaceState, running: &[Region]) -> Option<Pick> {
        if keyspace.is_paused() {
            return None;
        }
        let has_spare_thread = self.caller == Caller::Program
            || (self.has_room
                && self.core.committer.workers.load().spare(Lane::Deeper, self.expects_runs) > 0);
        let pick_with = |has_spare_thread| {
            with_pick_context(self.core, keyspace, |version, context| {
                // A compaction for the sake of readers must not take their core.
                let has_core = self.core.committer.workers.has_spare_core();
                let credit = if has_core { context.credit } else { &|_: &_| 0 };
                let context = PickContext { running, has_spare_thread, credit, ..context.clone() };
                compaction::pick(version, &context)
            })
        };
        if !has_spare_thread && !keyspace.version().is_empty() {
            if pick_with(true).is_some() {
                self.core.keyspaces.agenda.mark(keyspace.id);
            }
            self.core.committer.workers.defer();
        }
        let pick = pick_with(has_spare_thread);
        if pick.is_none() && self.may_rewrite && has_spare_thread && running.is_empty() {
            return outdated::pick(self.core, keyspace);
        }
        pick
    }

    /// One compaction takes all cores only if writers wait for it.
    fn threads_for(&self, keyspace: &KeyspaceState, pick: &Pick) -> usize {
        let most = pick.choice.max_threads();
        if keyspace.backlog.debt().slows_writers() {
            most
        } else {
            most.min(self.core.committer.workers.cores_for_compactions())
        }
    }

    /// If the most urgent of the `ranked` keyspaces is small, compacts it together with other small ones.
    /// Returns whether it has.
    fn run_small<'k>(&self, ranked: impl Iterator<Item = &'k Arc<KeyspaceState>>) -> Result<bool> {
        let (core, mut ranked) = (self.core, ranked.peekable());
        let is_small = |keyspace: &&Arc<KeyspaceState>| {
            keyspace.version().bytes() <= SMALL_KEYSPACE && !is_fifo(keyspace)
        };
        let has_room = || {
            core.space().is_none_or(|space| {
                !space.is_full && space.is_enough_for(SMALL_KEYSPACE * MAX_TOGETHER as u64)
            })
        };
        // No claim may be held during a sleep for a rate limit.
        let may_bundle = core.settings.bundles(core.keyspaces.len()) && core.compaction_rate.get().is_none();
        let survey = core.survey();
        if !may_bundle || !ranked.peek().is_some_and(is_small) || !has_room() {
            return Ok(false);
        }
        let claim = |keyspace: &'k Arc<KeyspaceState>| {
            let (claim, pick) =
                keyspace.claims.try_claim(|running| match self.propose(keyspace, running)? {
                    Work::Compact(pick)
                        if running.is_empty() && is_small(&keyspace) && pick.reason != Reason::Outdated =>
                    {
                        Some((Region::ALL, pick))
                    }
                    _ => None,
                })?;
            Some((claim, (&**keyspace, pick)))
        };
        let Some(first) = ranked.next().and_then(claim) else { return Ok(false) };
        let others = ranked.filter(is_small).filter_map(claim);
        let (_claims, picks): (Vec<_>, Vec<_>) = [first].into_iter().chain(others).take(MAX_TOGETHER).unzip();
        drop(survey);
        let _taken = core.committer.workers.take(Lane::Deeper, 1, self.expects_runs);
        run_together(core, picks)
    }

    /// Claims and does what a keyspace proposes now. Returns the size of the work in bytes, which is 0 only
    /// if there was none.
    fn run(&self, keyspace: &Arc<KeyspaceState>) -> Result<u64> {
        let (core, workers) = (self.core, &self.core.committer.workers);
        let survey = core.survey();
        let claimed = keyspace.claims.try_claim(|running| {
            let work = self.propose(keyspace, running)?;
            let (lane, wanted) = match &work {
                Work::Compact(pick) => (pick.choice.lane(), self.threads_for(keyspace, pick)),
                _ => (Lane::Deeper, 1),
            };
            // Work that may sleep does not count as that of a pool. Its limit bounds the compactions instead.
            let (mut taken, mut turn) = (None, None);
            if !core.is_limited_in_pool() {
                taken = Some(workers.take(lane, wanted, self.expects_runs));
            } else if matches!(work, Work::Compact(Pick { choice: Choice::Compact(_), .. }))
                && self.caller == Caller::Background
            {
                // Writers would soon wait for L0, so long compactions below it cannot take all turns.
                let most = workers.load().compaction_threads() * if lane == Lane::L0 { 2 } else { 1 };
                turn = core.compaction_rate.take_turn(most);
                if turn.is_none() {
                    workers.defer();
                    return None;
                }
            }
            Some((work.region(), (work, taken, turn)))
        });
        drop(survey);
        let Some((_claim, (work, taken, _turn))) = claimed else { return Ok(0) };
        let threads = taken.as_ref().map_or(1, |taken| taken.threads);
        // Another thread may find other work.
        workers.wake();
        let mut bytes = 1;
        let has_worked = tolerate(keyspace, || match work {
            Work::ReplaceDamaged(number) => replace_damaged(core, keyspace, number),
            Work::KeepLimit => keep_limit(core, keyspace),
            Work::Compact(pick) if pick.reason == Reason::Outdated => {
                outdated::rewrite(core, keyspace, pick).map(|()| true)
            }
            Work::Compact(pick) => {
                bytes += pick.choice.tables().map(|table| table.size).sum::<u64>();
                run_within_space(core, keyspace, pick, threads).map(|()| true)
            }
        })?;
        // Another thread's round may have taken the mark, and found no work beside this one.
        core.keyspaces.agenda.mark(keyspace.id);
        Ok(if has_worked { bytes } else { 0 })
    }
}

/// Whether the keyspace needs a compaction, but none is possible without its damaged tables.
fn is_blocked_by_damage(core: &Core, keyspace: &KeyspaceState) -> bool {
    with_pick_context(core, keyspace, |version, context| {
        let without_damage = PickContext { is_unreadable: &|_| false, ..context.clone() };
        compaction::pick(version, context).is_none() && compaction::pick(version, &without_damage).is_some()
    })
}

/// Whether writers wait for a compaction of the keyspace, but the disk has room for none.
fn is_blocked_by_space(core: &Core, keyspace: &KeyspaceState) -> bool {
    keyspace.backlog.debt().slows_writers()
        && keyspace.claims.running().is_empty()
        && with_pick_context(core, keyspace, |version, context| {
            let with_room = PickContext { has_room_for: &|_| true, ..context.clone() };
            compaction::pick(version, context).is_none() && compaction::pick(version, &with_room).is_some()
        })
}

/// Returns whether any keyspace needs a compaction. A compaction that is still running counts as needed.
pub(crate) fn is_compaction_due(core: &Core) -> bool {
    core.all_keyspaces().iter().any(|keyspace| compaction_due(core, keyspace).is_some())
}

/// The bytes of the tables of a keyspace's next compaction, if it needs one.
pub(crate) fn compaction_due(core: &Core, keyspace: &Arc<KeyspaceState>) -> Option<u64> {
    let pick = with_pick_context(core, keyspace, compaction::pick);
    pick.map(|pick| pick.choice.tables().map(|table| table.size).sum()).or_else(|| fifo::excess(keyspace))
}

/// Takes a keyspace towards its FIFO limit, if it is above that. This also happens while its compactions are
/// paused. The caller must have claimed all of it. Returns whether there was any work.
pub(super) fn keep_limit(core: &Core, keyspace: &Arc<KeyspaceState>) -> Result<bool> {
    if keyspace.is_dropped() || fifo::excess(keyspace).is_none() {
        return Ok(false);
    }
    if core.store.disk.is_full() {
        fifo::measure(core, keyspace)?;
    }
    let next = || with_pick_context(core, keyspace, compaction::picker::fifo::towards_limit);
    if let Some(pick) = next() {
        fifo::shrink_before(core, keyspace, &pick)?;
    }
    match next() {
        Some(pick) => run_within_space(core, keyspace, pick, 1)?,
        None => fifo::trim(core, keyspace)?,
    }
    core.remove_obsolete();
    Ok(true)
}
