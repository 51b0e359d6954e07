//! Quorum reads see acknowledged writes. If the replicas of a read must overlap with those that acknowledged
//! a write, and the read began after the acknowledgement, it has seen the write.
//!
//! Exceptions: a buffered write, if a replica of the key lost power or its directory since; any write, if
//! bits of a replica were flipped; and a write with one acknowledgement, if a replica lost its directory.

use super::lost_writes::name;
use crate::history::{History, Loss};
use esker_cluster::request::Level;
use std::time::Duration;

/// The number of replicas, of `n`, that have answered a successful read at this level. `None` for ANY and
/// ONE, which promise nothing here, and for levels that count by data centre.
pub(super) fn read_quota(level: Level, n: usize) -> Option<usize> {
    match level {
        Level::Two => Some(2),
        Level::Three => Some(3),
        Level::All => Some(n),
        Level::Quorum => Some(n / 2 + 1),
        Level::Count(count) => Some(usize::from(count)),
        _ => None,
    }
}

pub(super) fn check(history: &History) -> Vec<String> {
    let mut found = Vec::new();
    for write in history.writes.values() {
        let (Some(told), Some(ret)) = (write.acknowledged(), write.ret) else { continue };
        let n = history.keys[write.key].replicas.len();
        let dots = history.dots_of(write);
        for read in history.reads.iter().filter(|read| read.key == write.key && read.call > ret) {
            let (Some(shown), Some(r)) = (read.found(), read_quota(read.level, n)) else { continue };
            // In a growing cluster there were fewer replicas before, but two quorums still overlap.
            let overlap = told.acks + r > n
                || write.level == Level::All
                || (write.level == Level::Quorum && read.level == Level::Quorum);
            if !overlap || dots.is_empty() || dots.iter().any(|dot| shown.context.covers(*dot)) {
                continue;
            }
            let until = read.ret.unwrap_or(Duration::MAX);
            let excuses = |loss| match loss {
                Loss::Bits => true,
                Loss::Directory => told.acks < 2 || !write.synced,
                Loss::Power => !write.synced,
                Loss::Process => false,
            };
            if history.lost_between(write.key, write.call, until, excuses) == 0 {
                let write = name(history, write);
                found.push(format!(
                    "read {} began after {write} was acknowledged, and does not know of it",
                    read.id
                ));
            }
        }
    }
    found
}

#[cfg(test)]
mod tests {
    use super::super::history_builder::{HistoryBuilder, dot};
    use super::*;

    #[test]
    fn a_read_that_missed_an_acknowledged_write_is_found() {
        let mut history_builder = HistoryBuilder::new();
        history_builder.put(1, 10, dot(1, 5), None, &[]);
        history_builder.read(2, 9, &[], &[]);
        assert!(check(&history_builder.history).is_empty());
        history_builder.read(3, 12, &[], &[]);
        assert_eq!(check(&history_builder.history).len(), 1);
        history_builder.acks(1, 1);
        history_builder.history.writes.get_mut(&1).unwrap().level = Level::One;
        assert!(check(&history_builder.history).is_empty(), "one and two of three need not overlap");
    }
}
