//! Quorum reads are monotonic. If the replicas of two reads of a key must overlap, and the second one began
//! after the first one returned, the second has seen everything that the first had.
//!
//! The second read may still miss these writes:
//! - A write that too few replicas had made durable when the first read returned, if a replica of the key
//!   lost its process or its power before the second read returned. After a power loss, only synced writes
//!   count as durable.
//! - A write that a single replica had, if a replica was destroyed.
//! - Any write, if bits of a replica were flipped.

use super::fresh_reads::read_quota;
use crate::history::{History, Loss, Read};
use esker_cluster::causality::{Actor, Dot};
use std::time::Duration;

pub(super) fn check(history: &History) -> Vec<String> {
    let mut found = Vec::new();
    for (key, facts) in history.keys.iter().enumerate() {
        let n = facts.replicas.len();
        let reads: Vec<(&Read, usize)> = history
            .reads
            .iter()
            .filter(|read| read.key == key && read.found().is_some())
            .filter_map(|read| Some((read, read_quota(read.level, n)?)))
            .collect();
        for (first, r1) in &reads {
            let (Some(shown), Some(ret)) = (first.found(), first.ret) else { continue };
            for (second, r2) in reads.iter().filter(|(second, _)| second.call > ret) {
                let Some(later) = second.found() else { continue };
                if r1 + r2 <= n {
                    continue;
                }
                // A watermark, the entry of the actor 0, is not a write.
                let writes = shown.context.entries().iter().filter(|dot| dot.actor != Actor(0));
                let missing = writes.copied().filter(|dot| !later.context.covers(*dot));
                let missing: Vec<Dot> =
                    missing.filter(|dot| !excused(history, first, second, *dot, n - r2)).collect();
                if !missing.is_empty() {
                    found.push(format!(
                        "read {} of {} saw {missing:?}, and read {} after it did not",
                        first.id, facts.name, second.id
                    ));
                }
            }
        }
    }
    found
}

/// Whether faults explain that `second` missed this write. `spare` is the number of replicas that `second`
/// did not need.
fn excused(history: &History, first: &Read, second: &Read, dot: Dot, spare: usize) -> bool {
    let until = second.ret.unwrap_or(Duration::MAX);
    if history.lost_between(first.key, Duration::ZERO, until, |loss| loss == Loss::Bits) > 0 {
        return true;
    }
    let crashed = |loss| matches!(loss, Loss::Process | Loss::Power | Loss::Directory);
    if history.lost_between(first.key, first.call, until, crashed) == 0 {
        return false;
    }
    let went = |counts: fn(Loss) -> bool| history.lost_between(first.key, Duration::ZERO, until, counts) > 0;
    let power_went = went(|loss| loss == Loss::Power);
    let mut had: Vec<usize> = history
        .durable
        .iter()
        .filter(|durable| durable.synced || !power_went)
        .filter(|durable| {
            durable.key == first.key && Some(durable.at) <= first.ret && durable.clock.covers(dot)
        })
        .map(|durable| durable.machine)
        .collect();
    had.sort_unstable();
    had.dedup();
    had.len() <= spare || (had.len() < 2 && went(|loss| loss == Loss::Directory))
}

#[cfg(test)]
mod tests {
    use super::super::history_builder::{HistoryBuilder, clock, dot};
    use super::*;
    use crate::history::Durable;

    #[test]
    fn a_read_that_returns_less_than_an_earlier_one_is_found() {
        let mut history_builder = HistoryBuilder::new();
        history_builder.read(1, 10, &[(1, 5)], &[(dot(1, 5), 1)]);
        history_builder.read(2, 20, &[(1, 5), (2, 3)], &[]);
        assert!(check(&history_builder.history).is_empty());
        history_builder.read(3, 30, &[(1, 5)], &[(dot(1, 5), 1)]);
        assert_eq!(check(&history_builder.history).len(), 1);
    }

    #[test]
    fn reads_that_overlap_may_see_either() {
        let mut history_builder = HistoryBuilder::new();
        history_builder.read(1, 10, &[(1, 5)], &[]);
        history_builder.read(2, 11, &[], &[]);
        assert!(check(&history_builder.history).is_empty());
    }

    #[test]
    fn a_crash_excuses_only_writes_that_were_not_durable() {
        let mut history_builder = HistoryBuilder::new();
        history_builder.read(1, 10, &[(1, 5)], &[]);
        history_builder.read(2, 20, &[], &[]);
        assert_eq!(check(&history_builder.history).len(), 1);
        history_builder.lose(0, 15, Loss::Power);
        assert!(check(&history_builder.history).is_empty());
        for machine in [1, 2] {
            let at = Duration::from_secs(9);
            history_builder.history.durable.push(Durable {
                at,
                machine,
                key: 0,
                clock: clock(&[(1, 5)]),
                synced: true,
            });
        }
        assert_eq!(check(&history_builder.history).len(), 1);
    }
}
