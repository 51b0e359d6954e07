//! Leveled compaction: chooses the stack that is most overdue, or else one that holds dead entries.

use super::leveled::{LAST, Leveled, full_depth, is_dense};
use super::stack::Stack;
use super::{Choice, MIN_COVERED, Pick, Reason, TableSpan, l0};
use crate::manifest::Totals;
use crate::sorted::sort_by;

/// The score of a stack that has `l0_trigger` runs while no more are expected. Readers gain from its
/// compaction, but no writer waits for it.
const FOR_READERS: f64 = 0.9;

/// Dead entries alone make a stack no more urgent than this.
const MAX_FOR_SPACE: f64 = 1.5;

/// A stack is compacted for space only if it has this share of the allowed dead bytes by itself.
const MIN_OWN_SHARE: f64 = 0.25;

/// Deletes go down once they may delete 1/`WORTH` of the entries that they meet.
const WORTH: u64 = 10;

impl Leveled<'_> {
    /// See [`super::pick`].
    pub(super) fn pick(&self) -> Option<Pick> {
        let from_l0 = l0::pick(self).filter(|pick| self.context.can_start(pick));
        let least = from_l0.as_ref().map_or(0.0, |pick| pick.score);
        let stacks = if self.may_get_thread() { self.stacks() } else { &[] };
        let mut due: Vec<_> = stacks.iter().filter_map(|stack| Some((self.score(stack)?, stack))).collect();
        due.retain(|&((score, _), _)| score > least && self.context.has_thread_for(score));
        // Among equals the upper stack goes first, because its compaction may take the lower ones along.
        sort_by(&mut due, |((a, _), _), ((b, _), _)| b.total_cmp(a));
        let from_below = due.into_iter().find_map(|((score, reason), stack)| {
            Some(Pick { choice: self.relieve(stack, reason)?, reason, score })
        });
        from_below.or(from_l0).or_else(|| self.pick_expired()).or_else(|| self.pick_dense())
    }

    /// How urgent the compaction of a stack is, and why. `None` if it is not due.
    fn score(&self, stack: &Stack) -> Option<(f64, Reason)> {
        if stack.level() == LAST {
            return Some((1.0, Reason::Reshape));
        }
        let context = self.context;
        let by_depth = stack.depth() as f64 / full_depth(self.ratio) as f64;
        // The last level alone shows that most stacks are not due, and it has only one run to search.
        let last = stack.span.totals_in(&self.version.levels[LAST]);
        let mut by_space = self.score_by_space(stack, last);
        if by_space >= MIN_OWN_SHARE {
            let below = stack.below(self.version);
            by_space =
                self.score_by_space(stack, below).max(self.score_with_those_between(stack, below, last));
        }
        let calm_depth = if context.is_idle { 2 } else { self.l0_trigger.max(2) };
        if by_space >= 1.0 {
            let most = if context.expects_runs { MAX_FOR_SPACE } else { 1.0 };
            Some((by_space.min(most).max(by_depth), Reason::Size))
        } else if by_depth >= 1.0 {
            Some((by_depth, Reason::Runs))
        } else if !context.expects_runs && stack.depth() >= calm_depth {
            Some((FOR_READERS, Reason::Runs))
        } else {
            None
        }
    }

    /// At least 1 if the stack may hide too much of the tables `below` it, or if there are none.
    fn score_by_space(&self, stack: &Stack, below: Totals) -> f64 {
        if below.bytes == 0 {
            return 1.0;
        }
        // At rest there is time to compact for the sake of readers too, so all entries count.
        let overwrites = self.context.overwrites.filter(|_| !self.context.is_idle).unwrap_or(1.0);
        let overwritten = overwrites * stack.totals.bytes as f64 / below.bytes as f64;
        let deleted = stack.totals.deletes as f64 / below.entries.max(1) as f64;
        let covered = self.context.covered(stack.tables()) as f64 / below.bytes_with_values() as f64;
        overwritten.max(deleted).max(covered) * self.space_per_dead_byte()
    }

    /// At least 1 if a stack and the levels between hide too much of the `last` one together. Otherwise each
    /// level could hide its share of the dead data of the next.
    fn score_with_those_between(&self, stack: &Stack, below: Totals, last: Totals) -> f64 {
        let Some(overwrites) =
            self.context.overwrites.filter(|_| self.context.expects_runs && last.bytes > 0)
        else {
            return 0.0;
        };
        let upper = stack.totals.bytes + below.bytes - last.bytes;
        overwrites * upper as f64 / last.bytes as f64 * self.space_per_dead_byte()
    }

    /// The compaction for a stack that is due, if one can run now.
    fn relieve(&self, stack: &Stack, reason: Reason) -> Option<Choice> {
        let context = self.context;
        if !stack.inputs.iter().all(|input| context.is_free(input)) {
            return None;
        }
        let choice = if stack.tables().any(|table| (context.is_unreadable)(table)) {
            self.join(stack.inputs.iter().cloned(), 2)?
        } else if reason == Reason::Runs {
            self.place(stack)?
        } else {
            let down = self.towards_last(stack)?;
            if context.is_possible(&down) { down } else { self.join(stack.inputs.iter().cloned(), 2)? }
        };
        context.can_run(&choice).then_some(choice)
    }

    /// Takes a fully expired table down. It could not be dropped because it overlaps older tables.
    fn pick_expired(&self) -> Option<Pick> {
        l0::first_of_stacks(self, Reason::Expired, 0.5, |stack| {
            stack.tables().any(|table| self.context.is_expired(table)).then(|| self.push_down(stack))?
        })
    }

    /// Takes many deletes down, and range deletes that cover much. In the last level, their table is
    /// rewritten once no snapshot needs them.
    fn pick_dense(&self) -> Option<Pick> {
        let (context, reason, score) = (self.context, Reason::Tombstones, 0.5);
        let above = l0::first_of_stacks(self, reason, score, |stack| {
            if stack.level() == 0 && context.expects_runs {
                return None;
            }
            (self.covers_much(stack) || self.deletes_much(stack)).then(|| self.push_down(stack))?
        });
        // A fold may keep deletes, and the table would then be picked forever.
        if above.is_some() || context.options.fold.is_some() {
            return above;
        }
        let run = self.version.levels[LAST].runs.last()?;
        let totals = run.tables.totals();
        if totals.deletes + totals.range_tombstones == 0 {
            return None;
        }
        let dense = run.tables.iter().filter(|table| {
            let covers_much = || {
                table.range_tombstones.saturating_mul(WORTH) >= table.entries
                    || (context.dead)(table).covered_own.saturating_mul(WORTH) >= table.size
            };
            (is_dense(table) || (table.range_tombstones > 0 && covers_much()))
                && context.older_than_snapshots(table.max_seqno)
        });
        dense
            .map(|table| Pick { choice: self.rewrite(LAST, run.id, table), reason, score })
            .find(|pick| context.can_start(pick))
    }

    /// Whether the range deletes of a stack free much for what its way to the last level rewrites.
    fn covers_much(&self, stack: &Stack) -> bool {
        let covered = self.context.covered(stack.tables());
        let least = if stack.level() == 0 && !self.context.is_idle { MIN_COVERED } else { 0 };
        covered > least
            && covered.saturating_mul(WORTH) >= stack.totals.bytes + stack.below(self.version).bytes
    }

    /// Whether the tables of a stack that consist mostly of deletes may delete much of the next level.
    fn deletes_much(&self, stack: &Stack) -> bool {
        let dense = || stack.tables().filter(|table| is_dense(table));
        let Some(span) = TableSpan::of(dense()) else { return false };
        let met = span
            .next_level(self.version, stack.level())
            .map_or(0, |next| span.totals_in(&self.version.levels[next]).entries);
        dense().map(|table| table.deletes).sum::<u64>().saturating_mul(WORTH) >= met
    }
}
