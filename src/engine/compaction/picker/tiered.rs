//! Tiered: compacts runs of similar size. If `runs` similar runs trigger a compaction, each entry is
//! rewritten about log(store size / memtable size) / log(`runs`) times.
//!
//! Runs are ordered by age, whatever their level, and only neighbours are compacted. The output goes to the
//! deepest level at which it is still above the next older run:
//!
//! ```text
//!   L0   run 14  ▪          newest
//!        run 13  ▪          ┐ compact 13..10 ──► no older run at L1..L4, so the output is run 13 of L4
//!        ..                 │
//!        run 10  ▪          ┘
//!   L5   run 9   ▪▪▪▪
//!   L6   run 5   ▪▪▪▪▪▪▪▪▪▪▪▪   oldest
//! ```
//!
//! The output gets the largest id of its inputs. So newer runs of its level stay above it and older runs
//! below.

use super::{
    Choice, Compaction, InputRun, MIN_COVERED, Pick, PickContext, Reason, by_age, must_rewrite_at_bottom,
    same_layout, similar, sizes,
};
use crate::manifest::{FileMeta, MAX_LEVELS, Totals, Version};
use crate::options::CompactionStrategy;
use crate::sorted::sort_by;
use std::ops::Range;
use std::sync::Arc;

/// If the number of runs exceeds `MAX_RUNS` times the trigger, some adjacent runs are compacted even if their
/// sizes differ.
const MAX_RUNS: usize = 4;

/// See [`super::pick`].
pub(super) fn pick(version: &Version, context: &PickContext<'_>) -> Option<Pick> {
    let runs = inputs_by_age(version);
    // A running compaction keeps its runs and all older ones.
    let free =
        runs.iter().take_while(|run| context.running.iter().all(|region| region.lies_below(run.age())));
    let sizes: Vec<u64> = free.map(InputRun::bytes).collect();
    let pick = |(range, reason, score)| {
        Some(Pick { choice: combine(version, context, &runs, range)?, reason, score })
    };
    // If the older runs are damaged, or too large for the disk, the newer ones must not pile up.
    let windows = (0..=sizes.len())
        .rev()
        .map_while(|count| window(&sizes[..count], count == runs.len(), &context.options.compaction));
    (windows.filter_map(pick).find(|pick| context.is_possible(&pick.choice)))
        .or_else(|| pick((expired(&runs, context)?..runs.len(), Reason::Expired, 0.5)))
        .or_else(|| deletes_much(version, context).then(|| pick((0..runs.len(), Reason::Tombstones, 0.5)))?)
}

/// Compacts everything into one run at the bottom.
pub(super) fn everything(version: &Version, context: &PickContext<'_>) -> Option<Choice> {
    down_from(version, context, 0)
}

/// The same, without the `newer` newest runs.
pub(super) fn down_from(version: &Version, context: &PickContext<'_>, newer: usize) -> Option<Choice> {
    let runs = inputs_by_age(version);
    (newer < runs.len()).then(|| compaction(version, context, &runs, newer..runs.len()))
}

fn inputs_by_age(version: &Version) -> Vec<InputRun> {
    by_age(version).map(|(level, r)| InputRun::whole(level, r)).collect()
}

/// Whether there is at least one delete for every two puts, or range deletes cover half of the data.
/// Requires several runs, so that deletes needed by a snapshot are not rewritten again and again.
fn deletes_much(version: &Version, context: &PickContext<'_>) -> bool {
    let Totals { deletes, entries, bytes, range_tombstones, .. } = version.totals();
    let by_keys = deletes > 0 && deletes.saturating_mul(3) >= entries;
    let by_ranges = range_tombstones > 0 && context.covered(version.tables()) > MIN_COVERED.max(bytes / 2);
    version.runs().count() > 1 && (by_keys || by_ranges)
}

/// Returns the index of the newest run that has a fully expired table. Such a table could not be dropped
/// because it overlaps older tables. Compacting its run with all older runs takes it to the bottom.
fn expired(runs: &[InputRun], context: &PickContext<'_>) -> Option<usize> {
    runs.iter().position(|run| run.tables.iter().any(|t| context.is_expired(t)))
}

/// Chooses adjacent runs to compact. Returns their indexes, the reason and the score. `sizes` goes from the
/// newest run to the oldest. `are_all` says that no run lies below them.
fn window(
    sizes: &[u64],
    are_all: bool,
    strategy: &CompactionStrategy,
) -> Option<(Range<usize>, Reason, f64)> {
    let CompactionStrategy::Tiered { runs, max_space_amp_percent } = *strategy else { return None };
    let (count, trigger, max_amplification) = (sizes.len(), runs.max(2), max_space_amp_percent.max(1));
    if count < trigger {
        return None;
    }
    let (oldest, newer) = sizes.split_last()?;
    let extra: u64 = newer.iter().sum();
    let amplification = extra.saturating_mul(100) / (*oldest).max(1);
    if are_all && amplification >= max_amplification {
        let score = amplification as f64 / max_amplification as f64;
        return Some((0..count, Reason::SpaceAmplification, score.min(1000.0)));
    }
    for start in 0..count {
        let similar = similar(&sizes[start..]);
        if similar >= trigger {
            return Some((start..start + similar, Reason::Runs, similar as f64 / trigger as f64));
        }
    }
    // No group of similar runs is large enough. But a read searches every run, so their number needs a limit
    // too. Above it, compact just enough neighbours to get back to the limit, and choose those with the
    // fewest bytes.
    let most = trigger * MAX_RUNS;
    if count <= most {
        return None;
    }
    let width = count - most + 1;
    let start = (0..=count - width).min_by_key(|&s| sizes[s..s + width].iter().sum::<u64>())?;
    Some((start..start + width, Reason::Runs, count as f64 / most as f64))
}

fn combine(
    version: &Version,
    context: &PickContext<'_>,
    runs: &[InputRun],
    range: Range<usize>,
) -> Option<Choice> {
    let (to_level, to_run) = place(runs, &range);
    let inputs = &runs[range.clone()];
    let mut tables: Vec<&Arc<FileMeta>> = inputs.iter().flat_map(|r| &r.tables).collect();
    sort_by(&mut tables, |a, b| a.smallest.cmp(&b.smallest));
    let apart = tables.windows(2).all(|pair| pair[0].ends_before(&pair[1].smallest));
    let is_movable = |input: &InputRun| {
        same_layout(context.options, input.level, to_level) && !must_rewrite_at_bottom(context, &input.tables)
    };
    if apart && inputs.iter().all(is_movable) {
        return Some(Choice::Move { inputs: inputs.to_vec(), to_level, to_runs: vec![to_run; inputs.len()] });
    }
    Some(compaction(version, context, runs, range))
}

fn compaction(
    version: &Version,
    context: &PickContext<'_>,
    runs: &[InputRun],
    range: Range<usize>,
) -> Choice {
    let to = place(runs, &range);
    Choice::Compact(Compaction::new(
        runs[range].to_vec(),
        to,
        sizes::table_bytes(version.totals().bytes, version, context),
    ))
}

/// The level and run id of the output. See the head of this file.
fn place(runs: &[InputRun], range: &Range<usize>) -> (usize, u64) {
    let oldest = runs[range.end - 1].level;
    let level = match runs.get(range.end) {
        Some(older) => oldest.max(older.level.saturating_sub(1)),
        None => MAX_LEVELS - 1,
    };
    (level, runs[range.clone()].iter().map(|r| r.run).max().unwrap_or(0))
}

#[cfg(test)]
#[cfg(not(loom))]
mod tests {
    use super::super::sketch::{Sketch, table};
    use super::*;
    use crate::options::{ByLevel, KeyspaceOptions};
    use esker_table::codec::Compression;

    fn sketch() -> Sketch {
        Sketch::with_options(
            KeyspaceOptions::new()
                .compaction(CompactionStrategy::tiered())
                .compression(ByLevel::all(Compression::None)),
        )
    }

    #[test]
    fn similar_neighbours_are_compacted_above_the_next_older_run() {
        let mut sketch = sketch();
        for run in 10..13 {
            sketch.put(0, run, table(run, "a", "z"));
        }
        sketch.put(5, 9, table(9, "a", "z").bytes(500));
        sketch.put(6, 5, table(5, "a", "z").bytes(10_000));
        assert!(sketch.pick().is_none());
        sketch.put(0, 13, table(13, "a", "z"));
        let Some(Pick { choice: Choice::Compact(compaction), reason: Reason::Runs, .. }) = sketch.pick()
        else {
            panic!("a compaction is due")
        };
        assert_eq!(compaction.inputs.iter().map(|i| i.run).collect::<Vec<_>>(), [13, 12, 11, 10]);
        assert_eq!(
            (compaction.output_level, compaction.output_run, compaction.below(&sketch.version).is_empty()),
            (4, 13, false)
        );
    }

    #[test]
    fn too_much_space_compacts_everything_to_the_bottom() {
        let mut sketch = sketch();
        sketch.put(0, 13, table(13, "a", "z").bytes(10));
        sketch.put(0, 12, table(12, "a", "z").bytes(100));
        sketch.put(4, 11, table(11, "a", "z").bytes(1000));
        sketch.put(5, 10, table(10, "a", "z").bytes(500));
        let Some(Pick { choice: Choice::Compact(compaction), reason: Reason::SpaceAmplification, .. }) =
            sketch.pick()
        else {
            panic!("a compaction is due")
        };
        assert_eq!((compaction.inputs.len(), compaction.output_level, compaction.output_run), (4, 6, 13));
        assert!(compaction.below(&sketch.version).is_empty());
    }

    #[test]
    fn runs_that_lie_apart_are_joined_without_reading() {
        let mut sketch = sketch();
        for (run, (from, to)) in [("a", "b"), ("g", "h"), ("c", "d"), ("e", "f")].into_iter().enumerate() {
            sketch.put(0, run as u64, table(run as u64, from, to));
        }
        let pick = sketch.pick().unwrap();
        assert!(
            matches!(&pick.choice, Choice::Move { to_level: 6, to_runs, .. } if to_runs.iter().all(|&run| run == 3)),
            "{pick:?}"
        );
        sketch.apply_without_bytes(&pick.choice);
        assert_eq!(sketch.version.levels[6].runs[0].tables.len(), 4);
    }

    #[test]
    fn the_number_of_runs_is_bounded_and_work_is_logarithmic() {
        let mut sketch = sketch();
        let mut written = 0;
        for number in 1..=2000u64 {
            sketch.put(0, number, table(number, "a", "z"));
            let mut steps = 0;
            while let Some(pick) = sketch.pick() {
                let Choice::Compact(compaction) = &pick.choice else { panic!("runs overlap") };
                sketch.remove(&compaction.inputs);
                // Nothing is overwritten: sizes add up.
                let number = compaction.output_run;
                sketch.put(
                    compaction.output_level,
                    number,
                    table(number, "a", "z").bytes(compaction.bytes()),
                );
                written += compaction.bytes();
                steps += 1;
                assert!(steps < 20, "picking does not come to rest");
            }
            assert!(super::by_age(&sketch.version).count() <= 16);
            let ids: Vec<_> = super::by_age(&sketch.version).map(|(_, r)| r.id).collect();
            assert!(ids.windows(2).all(|w| w[0] > w[1]), "{ids:?}");
        }
        let amplification = written as f64 / 200_000.0;
        assert!(amplification < 12.0, "{amplification}");
    }
}
