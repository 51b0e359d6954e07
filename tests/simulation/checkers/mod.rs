//! The checkers. Each checks one promise on a [`History`] and reports violations.
//!
//! The exceptions are part of a checker's definition. They are listed at the top of its file.

mod cleared_writes;
mod covered_siblings;
pub(crate) mod endings;
pub(crate) mod equal_copies;
mod fresh_reads;
mod hints_drained;
mod history_builder;
mod lost_writes;
mod monotonic_reads;
mod rejected_writes;
pub(crate) mod replaced_writes;
mod seen_contexts;
mod siblings;

use crate::atomic::{AtomicClients, LINEARIZABLE};
use crate::history::{History, Violation};

/// A checker with its name.
pub(crate) type Checker = (&'static str, fn(&History) -> Vec<String>);

/// The checkers of a linearizable keyspace.
const OF_LINEARIZABLE: &[Checker] = &[
    (LINEARIZABLE, |history| history.atomic.iter().flat_map(AtomicClients::check).collect()),
    (LINEARIZABLE, |history| history.transcript.check()),
    ("a value keeps its context", |history| {
        history.atomic.iter().flat_map(AtomicClients::check_contexts).collect()
    }),
    ("hints drain", hints_drained::check),
];

/// The checkers of other keyspaces.
pub(crate) const ALL: &[Checker] = &[
    ("no acknowledged write lost", lost_writes::check),
    ("what was deleted with everything stays deleted", cleared_writes::check),
    ("rejected writes have no effect", rejected_writes::check),
    (replaced_writes::REPLACES, replaced_writes::check),
    ("siblings never exceed concurrent writers", siblings::check),
    ("a put leaves no sibling that its context covers", covered_siblings::check),
    ("a put's context covers only what its client has seen", seen_contexts::check),
    ("monotonic quorum reads", monotonic_reads::check),
    ("quorum reads see acknowledged writes", fresh_reads::check),
    ("replicas equal after healing and reading", |history| {
        equal_copies::check(&history.keys, &history.copies)
    }),
    ("each change ends in one way", endings::check),
    ("hints drain", hints_drained::check),
];

/// The checkers that hold even after an operator has accepted a loss.
const AFTER_A_LOSS: &[Checker] = &[
    ("replicas equal after healing and reading", |history| {
        equal_copies::check(&history.keys, &history.copies)
    }),
    ("hints drain", hints_drained::check),
];

/// The violations that all checkers find, and those that were found during the run.
pub(crate) fn check(history: &History) -> Vec<Violation> {
    let checkers = match (history.was_warned, &history.atomic) {
        (true, None) => AFTER_A_LOSS,
        // The last read may store the same value again, under a ballot that only a majority takes.
        (true, Some(_)) => &[("hints drain", hints_drained::check as fn(&History) -> _)],
        (false, Some(_)) => OF_LINEARIZABLE,
        (false, None) => ALL,
    };
    let found = checkers
        .iter()
        .flat_map(|(checker, check)| check(history).into_iter().map(|what| Violation { checker, what }));
    history.seen.iter().cloned().chain(found).collect()
}
