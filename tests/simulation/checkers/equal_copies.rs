//! After healing and reading, the replicas of a key have the same siblings with the same values. Their clocks
//! may differ, because clocks are truncated. Tombstones may be missing where a watermark covers them.

use crate::history::{FinalCopy, KeyFacts, Known};
use esker_cluster::causality::{Dot, VectorClock};

pub(crate) fn check(keys: &[KeyFacts], copies: &[FinalCopy]) -> Vec<String> {
    let mut found = Vec::new();
    for (key, facts) in keys.iter().enumerate() {
        let copies: Vec<&FinalCopy> = copies.iter().filter(|copy| copy.key == key).collect();
        let mut first: Option<(usize, &Known)> = None;
        for copy in copies {
            let known = match &copy.known {
                Ok(known) => known,
                Err(why) => {
                    found.push(format!("machine {} cannot read {}: {why}", copy.machine, facts.name));
                    continue;
                }
            };
            match first {
                None => first = Some((copy.machine, known)),
                Some((machine, other)) if lasting(other, known) != lasting(known, other) => {
                    found.push(format!(
                        "{}: machine {machine} has {}, machine {} has {}",
                        facts.name,
                        shown(other),
                        copy.machine,
                        shown(known)
                    ))
                }
                Some(_) => {}
            }
        }
    }
    found
}

/// The siblings, except tombstones that the other copy need not have any more because its watermark covers
/// them.
fn lasting(known: &Known, other: &Known) -> Vec<(Dot, Option<u64>)> {
    let has_ended = |dot: Dot, value: Option<u64>| {
        value.is_none() && !other.holds(dot) && dot.counter <= other.clock.watermark()
    };
    known.siblings.iter().copied().filter(|(dot, value)| !has_ended(*dot, *value)).collect()
}

fn shown(known: &Known) -> String {
    let clock: &VectorClock = &known.clock;
    let dots: Vec<String> = known.siblings.iter().map(|(dot, _)| format!("{dot:?}")).collect();
    format!("[{}] under {clock:?}", dots.join(" "))
}

#[cfg(test)]
mod tests {
    use super::super::history_builder::{HistoryBuilder, dot};
    use super::*;
    use crate::history::History;

    #[test]
    fn copies_that_differ_are_found() {
        let mut history_builder = HistoryBuilder::new();
        history_builder.copy(0, &[(1, 5)], &[(dot(1, 5), 1)]);
        history_builder.copy(1, &[(1, 5), (2, 1)], &[(dot(1, 5), 1)]);
        let found = |history: &History| check(&history.keys, &history.copies).len();
        assert_eq!(found(&history_builder.history), 0);
        history_builder.copy(2, &[(1, 5)], &[(dot(1, 5), 2)]);
        assert_eq!(found(&history_builder.history), 1);
        history_builder.history.copies.push(FinalCopy { machine: 3, key: 0, known: Err("damaged".into()) });
        assert_eq!(found(&history_builder.history), 2);
    }
}
