//! The context that a put returns covers what its client has seen and its own write, and nothing else.
//!
//! What the client has seen is what its context covers. The returned context may also cover writes that the
//! coordinating store knew to be replaced, because that removes nothing. A put without a context replaces
//! everything that its store has, so that counts as seen. So does what the replicas report for its second
//! round.

use crate::history::{CreatedVersion, History, Write};
use esker_cluster::causality::Context;

pub(super) fn check(history: &History) -> Vec<String> {
    let mut found = Vec::new();
    for write in history.writes.values() {
        let Some(told) = write.acknowledged() else { continue };
        let created_versions: Vec<&CreatedVersion> = history
            .created_versions_of(write.key)
            .filter(|created| created.writes.contains(&write.id))
            .collect();
        // If a delete cannot be distinguished from other deletes, it is unknown which version is its own.
        let [created] = created_versions[..] else { continue };
        if created.writes.len() == 1 && !history.second_rounds.contains(&write.id) {
            judge(history, write, created, &told.context, &mut found);
        }
    }
    found
}

fn judge(
    history: &History,
    write: &Write,
    created: &CreatedVersion,
    told: &Context,
    found: &mut Vec<String>,
) {
    let name = super::lost_writes::name(history, write);
    if !told.covers(created.dot) {
        found.push(format!("the context that {name} returned does not cover it"));
    }
    for other in
        history.created_versions_of(write.key).map(|other| other.dot).filter(|dot| *dot != created.dot)
    {
        let had_seen = write.context.as_ref().is_some_and(|context| context.covers(other));
        let stays = created.after.holds(other);
        if had_seen && !told.covers(other) {
            found.push(format!("the context that {name} returned has forgotten {other:?}"));
        }
        if !had_seen && told.covers(other) && (stays || !created.after.clock.covers(other)) {
            found.push(format!(
                "the context that {name} returned covers {other:?}, which its client has not seen"
            ));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::super::history_builder::{HistoryBuilder, dot};
    use super::*;

    #[test]
    fn a_context_that_covers_an_unseen_sibling_is_found() {
        let mut history_builder = HistoryBuilder::new();
        history_builder.put(1, 10, dot(1, 5), None, &[]);
        history_builder.put(2, 20, dot(1, 9), Some(&[]), &[(1, 5)]);
        history_builder.tell(2, &[(1, 9)], &[dot(1, 5)]);
        assert!(check(&history_builder.history).is_empty());
        history_builder.tell(2, &[(1, 9)], &[]);
        assert_eq!(check(&history_builder.history).len(), 1);
    }

    #[test]
    fn a_context_that_covers_an_unknown_write_is_found() {
        let mut history_builder = HistoryBuilder::new();
        history_builder.put(1, 10, dot(2, 5), None, &[]);
        history_builder.put(2, 20, dot(1, 9), Some(&[]), &[]);
        assert!(check(&history_builder.history).is_empty());
        history_builder.tell(2, &[(1, 9), (2, 5)], &[]);
        assert_eq!(check(&history_builder.history).len(), 1);
    }

    #[test]
    fn a_context_that_lacks_a_seen_write_is_found() {
        let mut history_builder = HistoryBuilder::new();
        history_builder.put(1, 10, dot(2, 5), None, &[]);
        history_builder.put(2, 20, dot(1, 9), Some(&[(2, 5)]), &[(2, 5)]);
        assert!(check(&history_builder.history).is_empty());
        history_builder.tell(2, &[(1, 9)], &[]);
        assert_eq!(check(&history_builder.history).len(), 1);
        history_builder.tell(2, &[(2, 5)], &[]);
        assert_eq!(check(&history_builder.history).len(), 1);
    }
}
