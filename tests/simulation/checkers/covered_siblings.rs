//! A put never leaves a sibling that its context covers, neither at the replica that took it nor at any store
//! that knows of it.
//!
//! A store or an answer knows of a write if its clock has an entry for the write's actor that covers the
//! write's dot. The clock's watermark does not count, because it also covers lost writes, which nobody knows.

use crate::history::{History, KeyIndex};
use esker_cluster::causality::{Dot, VectorClock};
use std::collections::BTreeSet;

pub(super) fn check(history: &History) -> Vec<String> {
    let mut found = BTreeSet::new();
    for created in &history.created_versions {
        let dots: Vec<Dot> = created.after.siblings.iter().map(|(dot, _)| *dot).collect();
        let place = || format!("the store of machine {} at {:?}", created.machine, created.at);
        judge(history, created.key, &created.after.clock, &dots, &place, &mut found);
    }
    for read in &history.reads {
        let Some(shown) = read.found() else { continue };
        let dots: Vec<Dot> = shown.versions.iter().map(|(dot, _)| *dot).collect();
        judge(history, read.key, &shown.context, &dots, &|| format!("read {}", read.id), &mut found);
    }
    for copy in &history.copies {
        let Ok(known) = &copy.known else { continue };
        let dots: Vec<Dot> = known.siblings.iter().map(|(dot, _)| *dot).collect();
        let place = || format!("machine {} at the end", copy.machine);
        judge(history, copy.key, &known.clock, &dots, &place, &mut found);
    }
    found.into_iter().collect()
}

fn judge(
    history: &History,
    key: KeyIndex,
    clock: &VectorClock,
    dots: &[Dot],
    place: &dyn Fn() -> String,
    found: &mut BTreeSet<String>,
) {
    let knows = |dot: Dot| {
        clock.entries().iter().any(|entry| entry.actor == dot.actor && entry.counter >= dot.counter)
    };
    for created in history.created_versions_of(key).filter(|created| knows(created.dot)) {
        // If a delete cannot be distinguished from other deletes, it is unknown what its writer had seen.
        let [id] = created.writes[..] else { continue };
        let Some(context) = history.writes.get(&id).and_then(|write| created.context_of(write)) else {
            continue;
        };
        for dot in dots.iter().filter(|dot| **dot != created.dot && context.covers(**dot)) {
            found.insert(format!("{}: {dot:?} stayed, and write {id} had seen it", place()));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::super::history_builder::{HistoryBuilder, dot};
    use super::*;

    #[test]
    fn a_sibling_that_the_context_covers_is_found_in_store_and_answer() {
        let mut history_builder = HistoryBuilder::new();
        history_builder.put(1, 10, dot(1, 5), None, &[]);
        history_builder.put(2, 20, dot(2, 9), Some(&[(1, 5)]), &[(1, 5)]);
        assert!(check(&history_builder.history).is_empty());
        history_builder.read(3, 30, &[(1, 5), (2, 9)], &[(dot(1, 5), 1), (dot(2, 9), 2)]);
        assert_eq!(check(&history_builder.history).len(), 1);
        history_builder.history.created_versions[1].after.siblings.push((dot(1, 5), Some(1)));
        assert_eq!(check(&history_builder.history).len(), 2);
    }

    #[test]
    fn a_store_that_does_not_know_the_put_may_have_the_sibling() {
        let mut history_builder = HistoryBuilder::new();
        history_builder.put(1, 10, dot(1, 5), None, &[]);
        history_builder.put(2, 20, dot(2, 9), Some(&[(1, 5)]), &[(1, 5)]);
        history_builder.read(3, 20, &[(1, 5)], &[(dot(1, 5), 1)]);
        assert!(check(&history_builder.history).is_empty());
    }
}
