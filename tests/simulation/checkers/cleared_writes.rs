//! Cleared writes do not return. If a quorum acknowledged a write before a clear began, no replica has the
//! write at the end. No read that began after the clear ended shows the write, if the replicas of the read
//! must overlap with those of the clear.
//!
//! Exceptions: any write, if a replica of the key lost its directory or had bits flipped; and a buffered
//! write, if a replica lost power. Then possibly no replica knew of the write when the keyspace was cleared.

use super::fresh_reads::read_quota;
use super::lost_writes::name;
use crate::history::{Clear, History, Loss, Outcome, Write};
use esker_cluster::causality::Dot;
use std::time::Duration;

pub(super) fn check(history: &History) -> Vec<String> {
    let mut found = Vec::new();
    for clear in history.clears.iter().filter(|clear| clear.outcome == Outcome::Done(())) {
        for write in history.writes.values().filter(|write| write.ret.is_some_and(|ret| ret < clear.call)) {
            if write.value.is_some() && is_known(history, write) {
                judge(history, clear, write, &mut found);
            }
        }
    }
    found
}

/// Whether a quorum must have known of the write.
fn is_known(history: &History, write: &Write) -> bool {
    let n = history.keys[write.key].replicas.len();
    let excuses = |loss| match loss {
        Loss::Directory | Loss::Bits => true,
        Loss::Power => !write.synced,
        Loss::Process => false,
    };
    write.acknowledged().is_some_and(|told| told.acks + n / 2 + 1 > n)
        && history.lost_between(write.key, Duration::ZERO, Duration::MAX, excuses) == 0
}

fn judge(history: &History, clear: &Clear, write: &Write, found: &mut Vec<String>) {
    let n = history.keys[write.key].replicas.len();
    // A request that is executed again later is another write.
    let created_versions = history
        .created_versions_of(write.key)
        .filter(|created| created.writes == [write.id] && created.at < clear.call);
    let dots: Vec<Dot> = created_versions.map(|created| created.dot).collect();
    let what = || format!("{} was deleted by {} with everything", name(history, write), clear.id);
    for read in history.reads.iter().filter(|read| read.key == write.key && Some(read.call) > clear.ret) {
        let overlaps = read_quota(read.level, n).is_some_and(|asked| asked + n / 2 + 1 > n);
        let shows =
            |dot: &Dot| read.found().is_some_and(|found| found.versions.iter().any(|(d, _)| d == dot));
        if overlaps && dots.iter().any(shows) {
            found.push(format!("{}, and read {} shows it", what(), read.id));
        }
    }
    for copy in history.copies.iter().filter(|copy| copy.key == write.key) {
        if copy.known.as_ref().is_ok_and(|known| dots.iter().any(|dot| known.holds(*dot))) {
            found.push(format!("{}, and machine {} has it at the end", what(), copy.machine));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::super::history_builder::{HistoryBuilder, dot};
    use super::*;

    #[test]
    fn a_cleared_write_that_returns_is_found() {
        let mut history_builder = HistoryBuilder::new();
        history_builder.put(1, 10, dot(1, 5), None, &[]);
        history_builder.clear(2, 20);
        history_builder.put(3, 30, dot(1, 9), None, &[]);
        history_builder.read(4, 40, &[(1, 9)], &[(dot(1, 9), 3)]);
        assert!(check(&history_builder.history).is_empty());
        history_builder.read(5, 50, &[(1, 9)], &[(dot(1, 5), 1)]);
        history_builder.copy(0, &[(1, 9)], &[(dot(1, 5), 1)]);
        assert_eq!(check(&history_builder.history).len(), 2);
        history_builder.acks(1, 1);
        assert!(check(&history_builder.history).is_empty(), "one replica had it, and nobody asked that");
    }
}
