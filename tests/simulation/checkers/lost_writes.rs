//! No acknowledged write is lost.
//!
//! An acknowledged write exists at the end on some replica, or was replaced by a write that had seen it. A
//! write has seen another one if its context covers the other's dot, or if it has no context and its store
//! had the other or was told of it by a replica. The replacing write must satisfy three conditions:
//!
//! - It exists or was replaced in turn, so the replicas' clocks cover its dot.
//! - It was not rejected.
//! - It did not end before the replaced write began, because the late repetition of an old write must not
//!   undo a new one.
//!
//! The same holds for reads: a read that knows of the write shows it, or what replaced it.
//!
//! In last-write-wins mode, write B may also replace write A if B has the later dot and the store of A did
//! not have B. B may even have ended before A began, unless `replaced_writes` forbids that.
//!
//! A clear may remove any write that began before the clear ended. A tombstone or an expired value may be
//! gone if nothing that it replaced is left. A value has expired only if two clocks have shown its time.
//!
//! Exceptions: what happened after a write was sent may excuse its loss.
//! - A replica of the key was destroyed, and the write had fewer than two acknowledgements.
//! - Any machine had a loss, and only fallbacks acknowledged the write.
//! - The write was buffered, and the replicas that lost power or were destroyed are at least as many as its
//!   acknowledgements.
//!
//! Reads do not show expired values.

use crate::history::{CreatedVersion, History, KeyIndex, Known, Loss, Write};
use esker_cluster::causality::{ConflictMode, Dot, VectorClock};
use std::time::Duration;

pub(super) fn check(history: &History) -> Vec<String> {
    let mut found = Vec::new();
    for write in history.writes.values() {
        if write.acknowledged().is_none() {
            continue;
        }
        let dots = history.dots_of(write);
        if dots.is_empty() {
            found.push(format!("{} was acknowledged, and no store took it", name(history, write)));
            continue;
        }
        if !must_exist(history, write) {
            continue;
        }
        // A second version stands for the first, so two writes that replace each other do not both pass.
        let is_second =
            |created: &&CreatedVersion| created.writes == [write.id] && created.reported.is_some();
        match history.created_versions_of(write.key).find(is_second) {
            Some(second) => in_copies(history, write, &[second.dot], &mut found),
            None => in_copies(history, write, &dots, &mut found),
        }
        in_reads(history, write, &dots, &mut found);
    }
    found
}

/// Reports the write if it is lost at the end.
fn in_copies(history: &History, write: &Write, dots: &[Dot], found: &mut Vec<String>) {
    let copies: Vec<&Known> = history
        .copies
        .iter()
        .filter(|copy| copy.key == write.key)
        .filter_map(|copy| copy.known.as_ref().ok())
        .collect();
    if copies.is_empty() {
        return;
    }
    let mut clock = VectorClock::new();
    copies.iter().for_each(|copy| clock.join(&copy.clock));
    let may_end =
        write.value.is_none() || expiry(history, write, dots).is_some_and(|at| at <= history.shown_millis);
    let has_returned = |created: &CreatedVersion| {
        let mut held = copies.iter().flat_map(|copy| &copy.siblings);
        // If a delete cannot be distinguished from other deletes, it is unknown what its writer had seen.
        created.writes.len() == 1 && held.any(|(other, _)| history.replaces(created, *other))
    };
    let is_done = |dot: Dot| {
        let mut created = history.created_versions_of(write.key).filter(|created| created.dot == dot);
        may_end && !created.any(has_returned)
    };
    let there = |dot: Dot| copies.iter().any(|copy| copy.holds(dot)) || is_done(dot);
    if !dots.iter().any(|dot| there(*dot) || was_replaced(history, write, *dot, &clock)) {
        let copies = crate::trace::short(&copies);
        found.push(format!("{} with dot {dots:?} is gone; left are {copies}", name(history, write)));
    }
}

/// Reports reads that know of the write and show neither it nor what replaced it.
fn in_reads(history: &History, write: &Write, dots: &[Dot], found: &mut Vec<String>) {
    let Some((hash, _)) = write.value else { return };
    if expiry(history, write, dots).is_some() {
        return;
    }
    for read in history.reads.iter().filter(|read| read.key == write.key) {
        let Some(shown) = read.found() else { continue };
        let known: Vec<Dot> = dots.iter().copied().filter(|dot| shown.context.covers(*dot)).collect();
        let there = known.is_empty()
            || shown.versions.iter().any(|(dot, shown)| dots.contains(dot) && *shown == hash)
            || known.iter().any(|dot| was_replaced(history, write, *dot, &shown.context));
        if !there {
            let shown = crate::trace::short(shown);
            let (id, write) = (read.id, name(history, write));
            found.push(format!("read {id} knows of {write} with dot {dots:?} and does not show it: {shown}"));
        }
    }
}

fn expiry(history: &History, write: &Write, dots: &[Dot]) -> Option<u64> {
    history.created_versions_of(write.key).find(|created| dots.contains(&created.dot))?.expires
}

/// Whether a write that `clock` covers validly replaced this one.
fn was_replaced(history: &History, write: &Write, dot: Dot, clock: &VectorClock) -> bool {
    let last_wins = history.keys[write.key].mode == ConflictMode::LastWriteWins;
    let replaced =
        |created: &CreatedVersion| history.replaces(created, dot) && history.may_follow(created, write);
    // If the write's store had had the other version, it would have given the write a higher dot.
    let had = |other: Dot| {
        history
            .created_versions_of(write.key)
            .any(|created| created.dot == dot && created.before.clock.covers(other))
    };
    let won = |created: &CreatedVersion| last_wins && created.dot.age() > dot.age() && !had(created.dot);
    let replaced_or_won =
        |created: &CreatedVersion| clock.covers(created.dot) && (replaced(created) || won(created));
    // The version that replaced this one usually follows it soon. So search there first.
    let versions = || history.created_versions_of(write.key);
    versions().skip_while(|created| created.dot != dot).any(replaced_or_won)
        || versions().any(replaced_or_won)
}

/// Whether no fault excuses the loss.
pub(super) fn must_exist(history: &History, write: &Write) -> bool {
    let Some(told) = write.acknowledged().filter(|_| !history.may_be_cleared(write)) else { return false };
    let lost = |key: KeyIndex, counts: fn(Loss) -> bool| {
        history.lost_between(key, write.call, Duration::MAX, counts)
    };
    let destroyed = lost(write.key, |loss| matches!(loss, Loss::Directory | Loss::Bits));
    if told.acks < 2 && (destroyed > 0 || told.acks == 0) {
        // A write that only a fallback acknowledged is lost with the fallback, and any machine can be one.
        return told.acks == 0 && history.lost.iter().all(|lost| lost.at < write.call);
    }
    write.synced || lost(write.key, |loss| loss != Loss::Process) < told.acks
}

pub(super) fn name(history: &History, write: &Write) -> String {
    let kind = if write.value.is_some() { "put" } else { "delete" };
    format!("{kind} {} of {}", write.id, history.keys[write.key].name)
}

#[cfg(test)]
mod tests {
    use super::super::history_builder::{HistoryBuilder, dot};
    use super::*;

    #[test]
    fn a_missing_value_that_no_write_replaced_is_lost() {
        let mut history_builder = HistoryBuilder::new();
        history_builder.put(1, 10, dot(1, 5), None, &[]);
        history_builder.copy(0, &[(1, 5)], &[(dot(1, 5), 1)]);
        assert!(check(&history_builder.history).is_empty());
        history_builder.history.copies.clear();
        history_builder.copy(0, &[(1, 5)], &[]);
        assert_eq!(check(&history_builder.history).len(), 1);
    }

    #[test]
    fn a_value_replaced_by_a_write_that_had_not_seen_it_is_lost() {
        let mut history_builder = HistoryBuilder::new();
        history_builder.put(1, 10, dot(1, 5), None, &[]);
        history_builder.put(2, 20, dot(2, 9), None, &[]);
        history_builder.copy(0, &[(1, 5), (2, 9)], &[(dot(2, 9), 2)]);
        assert_eq!(check(&history_builder.history).len(), 1);
        history_builder.history.created_versions[1].before.siblings.push((dot(1, 5), Some(1)));
        assert!(check(&history_builder.history).is_empty());
    }

    #[test]
    fn an_old_write_that_is_repeated_must_not_replace_a_new_one() {
        let mut history_builder = HistoryBuilder::new();
        history_builder.put(1, 10, dot(1, 5), None, &[]);
        history_builder.put(2, 20, dot(2, 9), None, &[(1, 5)]);
        history_builder.created(1, 30, dot(1, 30), &[(2, 9)]);
        history_builder.copy(0, &[(1, 30), (2, 9)], &[(dot(1, 30), 1)]);
        assert_eq!(check(&history_builder.history).len(), 1);
    }

    #[test]
    fn a_read_that_hides_a_known_value_is_found() {
        let mut history_builder = HistoryBuilder::new();
        history_builder.put(1, 10, dot(1, 5), None, &[]);
        history_builder.copy(0, &[(1, 5)], &[(dot(1, 5), 1)]);
        history_builder.read(7, 40, &[(1, 5)], &[]);
        assert_eq!(check(&history_builder.history).len(), 1);
    }

    #[test]
    fn a_clear_excuses_only_writes_that_began_before_it() {
        let mut history_builder = HistoryBuilder::new();
        history_builder.put(1, 10, dot(1, 5), None, &[]);
        history_builder.copy(0, &[(1, 9)], &[]);
        assert_eq!(check(&history_builder.history).len(), 1);
        history_builder.clear(2, 20);
        assert!(check(&history_builder.history).is_empty());
        history_builder.put(3, 30, dot(1, 9), None, &[]);
        assert_eq!(check(&history_builder.history).len(), 1);
    }

    #[test]
    fn a_write_with_one_acknowledgement_may_be_lost_with_its_replica() {
        let mut history_builder = HistoryBuilder::new();
        history_builder.put(1, 10, dot(1, 5), None, &[]);
        history_builder.acks(1, 1);
        history_builder.copy(0, &[(1, 5)], &[]);
        assert_eq!(check(&history_builder.history).len(), 1);
        history_builder.lose(0, 30, Loss::Directory);
        assert!(check(&history_builder.history).is_empty());
        history_builder.acks(1, 2);
        assert_eq!(check(&history_builder.history).len(), 1, "two replicas had it");
    }
}
