//! [`Steps`]: divides a compaction into short steps, each of which is installed at once.
//!
//! A step compacts the next range of keys. Its edit removes the inputs that its last output has passed, and
//! *clips* the others there: their files stay as they are, and their bounds begin later. So a compaction
//! frees its inputs as it goes, and needs room for one step and about one table of each run.
//!
//! ```text
//!   L0   [a────f][g────m][n────z]                  ░░[i─m][n────z]
//!   L0   [b──────j][k────────y]        ──►    ░░░░░░░[ij][k────────y]
//!   L6   [a──d][e──h][i──p][q──z]             [a─c][d─h][i──p][q──z]
//!                                              new  new
//! ```
//!
//! Each version on the way is valid, so a compaction may end after any step.

use super::borders::Pieces;
use super::picker::Compaction;
use crate::manifest::AddedFile;
use crate::tables::TableCache;

/// A step costs several syncs, so it writes at least `MIN_BYTES`, or `MAX_TABLES` if those are smaller.
const MIN_BYTES: u64 = 4 << 20;
const MAX_TABLES: u64 = 4;

/// A step aims at this share of its size, and may end `SLACK` of that sooner or later. A little more than
/// whole tables would leave a tiny one.
const AIM: f64 = 0.8;
const SLACK: f64 = 0.2;

/// However little survives, a step reads at most this many times its size.
const MAX_READ: f64 = 8.0;

/// The sizes of steps are known to about 1/`PRECISION`.
const PRECISION: u64 = 4;

/// See the head of this file.
pub(crate) struct Steps {
    /// What is left to do.
    rest: Compaction,
    /// Those of the whole compaction.
    pieces: Pieces,
    /// What a step should write.
    bytes: u64,
    /// How many bytes the last step has read for each that it has written.
    read_for_one: f64,
}

impl Steps {
    /// Whether a compaction on so many threads is worth more than one step.
    pub(crate) fn are_several(compaction: &Compaction, threads: usize) -> bool {
        compaction.bytes() / 2 > step_bytes(compaction, threads)
    }

    pub(crate) fn new(cache: &TableCache, compaction: Compaction, threads: usize) -> Steps {
        let bytes = step_bytes(&compaction, threads);
        let pieces = Pieces::of(cache, &compaction, bytes / PRECISION);
        Steps { rest: compaction, pieces, bytes, read_for_one: 1.0 }
    }

    /// The next step. The last one has no end.
    pub(crate) fn next(&self) -> Compaction {
        let Steps { rest, pieces, .. } = self;
        let (done, wanted) = (pieces.before(&rest.start), self.bytes as f64 * AIM * self.read_for_one);
        let (goal, slack) = (done + wanted as u64, (wanted * SLACK) as u64);
        if goal + slack >= pieces.bytes() {
            return rest.clone();
        }
        // A table of the oldest run is the largest to clip, so it is better to end where one begins.
        let oldest = rest.inputs.last().into_iter().flat_map(|input| &input.tables);
        let starts = Vec::from_iter(oldest.map(|table| table.smallest.clone()));
        let end = pieces.border_near(goal, slack, &[&rest.cuts.borders, &rest.cuts.hints, &starts]);
        let end = if pieces.before(end) > done { Some(end) } else { pieces.after_one(&rest.start) };
        end.map_or_else(|| rest.clone(), |end| rest.before(end))
    }

    /// About how many bytes of tables a step reads.
    pub(crate) fn bytes_of(&self, step: &Compaction) -> u64 {
        let end = step.end.as_ref().map_or(self.pieces.bytes(), |end| self.pieces.before(end));
        end - self.pieces.before(&step.start)
    }

    /// Takes note that a step with an end has installed these `outputs`.
    pub(crate) fn pass(&mut self, step: Compaction, outputs: &[AddedFile]) {
        let tables = outputs.iter().filter(|file| !file.meta.is_value_table());
        let written: u64 = tables.map(|file| file.meta.size).sum();
        self.read_for_one = (self.bytes_of(&step) as f64 / written.max(1) as f64).min(MAX_READ);
        if let Some(reached) = Compaction::reached_by(outputs) {
            self.rest.clip(&reached);
        }
        self.rest.start = step.end.unwrap_or_default();
    }

    /// What is left, as a compaction of its own.
    pub(crate) fn into_rest(self) -> Compaction {
        Compaction { start: Vec::new(), ..self.rest }
    }
}

fn step_bytes(compaction: &Compaction, threads: usize) -> u64 {
    let tables = (MIN_BYTES / compaction.table_bytes).clamp(1, MAX_TABLES);
    compaction.table_bytes.saturating_mul(tables * threads as u64)
}
