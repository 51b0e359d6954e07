//! A key never has more siblings than concurrent writers.
//!
//! Two siblings in a store, in an answer or at the end were written without knowledge of each other. One of
//! these conditions must hold:
//! - their writes overlapped in time, and neither writer had seen the other write (a write with an unknown
//!   outcome never ends), or
//! - the later write had a context that does not cover the earlier one, or
//! - the later write had no context, and its store did not have the earlier one yet.
//!
//! `replaced_writes` says when the last case must end. A store replaces every value that it has when a write
//! without a context arrives, and in a second round those that were reported. In last-write-wins mode a key
//! never has more than one sibling.

use crate::history::{CreatedVersion, History, KeyIndex, Write};
use esker_cluster::causality::{ConflictMode, Dot};
use std::collections::BTreeSet;

pub(super) fn check(history: &History) -> Vec<String> {
    let mut found = BTreeSet::new();
    for created in &history.created_versions {
        let dots: Vec<Dot> = created.after.siblings.iter().map(|(dot, _)| *dot).collect();
        let place = || format!("the store of machine {} at {:?}", created.machine, created.at);
        judge(history, created.key, &dots, &place, &mut found);
    }
    for read in &history.reads {
        let Some(shown) = read.found() else { continue };
        let dots: Vec<Dot> = shown.versions.iter().map(|(dot, _)| *dot).collect();
        judge(history, read.key, &dots, &|| format!("read {}", read.id), &mut found);
    }
    for copy in &history.copies {
        let Ok(known) = &copy.known else { continue };
        let dots: Vec<Dot> = known.siblings.iter().map(|(dot, _)| *dot).collect();
        judge(history, copy.key, &dots, &|| format!("machine {} at the end", copy.machine), &mut found);
    }
    found.into_iter().collect()
}

fn judge(
    history: &History,
    key: KeyIndex,
    dots: &[Dot],
    place: &dyn Fn() -> String,
    found: &mut BTreeSet<String>,
) {
    if dots.len() > 1 && history.keys[key].mode == ConflictMode::LastWriteWins {
        found.insert(format!("{}: {} siblings where the last write wins", place(), dots.len()));
        return;
    }
    for (at, one) in dots.iter().enumerate() {
        for other in &dots[at + 1..] {
            let created = |dot: Dot| history.created_versions_of(key).find(|created| created.dot == dot);
            let (Some(a), Some(b)) = (created(*one), created(*other)) else {
                found.insert(format!("{}: {one:?} or {other:?} was never written", place()));
                continue;
            };
            if !may_be_siblings(history, a, b) {
                let (a, b, name) = (&a.writes, &b.writes, &history.keys[key].name);
                found.insert(format!(
                    "{}: writes {a:?} and {b:?} of {name} are siblings, and one had seen the other",
                    place()
                ));
            }
        }
    }
}

fn may_be_siblings(history: &History, a: &CreatedVersion, b: &CreatedVersion) -> bool {
    let writes = |created: &CreatedVersion| -> Vec<&Write> {
        created.writes.iter().filter_map(|id| history.writes.get(id)).collect()
    };
    writes(a).iter().any(|of_a| {
        writes(b).iter().any(|of_b| match (of_a.is_over_before(of_b), of_b.is_over_before(of_a)) {
            (true, _) => did_not_see(of_b, b, a.dot),
            (_, true) => did_not_see(of_a, a, b.dot),
            // The writes overlapped. But if one of them had seen the other, it replaced the other.
            _ => did_not_see(of_b, b, a.dot) && did_not_see(of_a, a, b.dot),
        })
    })
}

fn did_not_see(write: &Write, created: &CreatedVersion, dot: Dot) -> bool {
    match created.context_of(write) {
        Some(context) => !context.covers(dot),
        None => !created.before.holds(dot),
    }
}

#[cfg(test)]
mod tests {
    use super::super::history_builder::{HistoryBuilder, dot};
    use super::*;

    #[test]
    fn a_write_without_context_beside_a_value_of_its_store_is_found() {
        let mut history_builder = HistoryBuilder::new();
        history_builder.put(1, 10, dot(1, 5), None, &[]);
        history_builder.put(2, 20, dot(1, 9), None, &[(1, 5)]);
        assert!(check(&history_builder.history).is_empty());
        history_builder.history.created_versions[1].after.siblings.insert(0, (dot(1, 5), Some(1)));
        assert_eq!(check(&history_builder.history).len(), 1);
    }

    #[test]
    fn a_sibling_that_the_other_writer_had_seen_is_found() {
        let mut history_builder = HistoryBuilder::new();
        history_builder.put(1, 10, dot(1, 5), None, &[]);
        history_builder.put(2, 20, dot(2, 9), Some(&[(1, 5)]), &[]);
        history_builder.read(3, 30, &[(1, 5), (2, 9)], &[(dot(1, 5), 1), (dot(2, 9), 2)]);
        assert_eq!(check(&history_builder.history).len(), 1);
    }

    #[test]
    fn concurrent_writers_leave_siblings() {
        let mut history_builder = HistoryBuilder::new();
        history_builder.put(1, 10, dot(1, 5), None, &[]);
        history_builder.put(2, 20, dot(2, 9), Some(&[]), &[]);
        history_builder.put(3, 30, dot(3, 9), None, &[]);
        let all = [(dot(1, 5), 1), (dot(2, 9), 2), (dot(3, 9), 3)];
        history_builder.copy(0, &[(1, 5), (2, 9), (3, 9)], &all);
        assert!(check(&history_builder.history).is_empty());
        history_builder.history.keys[0].mode = ConflictMode::LastWriteWins;
        assert_eq!(check(&history_builder.history).len(), 1);
    }

    #[test]
    fn a_value_without_a_write_is_found() {
        let mut history_builder = HistoryBuilder::new();
        history_builder.put(1, 10, dot(1, 5), None, &[]);
        history_builder.read(3, 30, &[(1, 5), (2, 9)], &[(dot(1, 5), 1), (dot(2, 9), 2)]);
        assert_eq!(check(&history_builder.history).len(), 1);
    }
}
