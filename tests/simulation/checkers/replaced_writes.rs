//! A write without a context replaces every write that was acknowledged before it began, if a majority of the
//! replicas acknowledged each of the two. No read of a majority that begins after its answer shows the
//! earlier write, and no replica has that at the end. So neither an expiry nor a delete can uncover it.
//!
//! In causal mode, its second round replaces no write that has replaced its first version.
//!
//! Exceptions to the first promise:
//! - Bits of a replica were flipped, or a replica lost what it had acknowledged: with its power if one of the
//!   writes was buffered, and with its directory if one was buffered or had a single acknowledgement.
//! - In causal mode, a third write replaced the write before its answer, and all replicas acknowledged it.
//!   The third write may have reached them first, and then decides what stays.

use super::fresh_reads::read_quota;
use super::lost_writes::name;
use crate::history::{CreatedVersion, History, Loss, Write};
use esker_cluster::causality::{ConflictMode, Dot};
use esker_cluster::request::Level;
use std::time::Duration;

pub(crate) const REPLACES: &str = "a write without a context replaces acknowledged writes";

pub(super) fn check(history: &History) -> Vec<String> {
    let at_majority =
        |write: &&Write| write.acknowledged().is_some() && is_majority(history, write.key, write.level);
    let writes: Vec<&Write> = history.writes.values().filter(at_majority).collect();
    let overwrites: Vec<&Write> = writes
        .iter()
        .copied()
        .filter(|write| write.context.is_none() && !may_be_overtaken(history, write))
        .collect();
    let mut found = Vec::new();
    for earlier in writes {
        let dots = dots_until_answer(history, earlier);
        let follows = |later: &&&Write| later.key == earlier.key && earlier.is_over_before(later);
        let sightings = sightings(history, earlier, &dots);
        let violation = overwrites.iter().filter(follows).find_map(|later| {
            let is_too_late = |seen: &&Sighting| {
                later.ret < Some(seen.from) && !is_excused(history, earlier, later, seen.until)
            };
            let seen = sightings.iter().find(is_too_late)?;
            let (earlier, later) = (name(history, earlier), name(history, later));
            Some(format!("{later} began after {earlier} was acknowledged, and {} still has that", seen.place))
        });
        found.extend(violation);
    }
    found.extend(history.created_versions.iter().filter_map(|second| undone_successor(history, second)));
    found
}

/// Reports a write that has replaced the first version of another, if `second` has replaced it in turn.
fn undone_successor(history: &History, second: &CreatedVersion) -> Option<String> {
    let reported = second.reported.as_ref()?;
    let [id] = second.writes[..] else { return None };
    // The clock of a clear covers writes that its replica has never had.
    if history.keys[second.key].mode != ConflictMode::Causal || !history.clears.is_empty() {
        return None;
    }
    let versions = || history.created_versions_of(second.key);
    let first = versions().find(|first| first.writes == [id] && first.reported.is_none())?;
    let successor = versions().find(|other| {
        other.before.holds(first.dot) && !other.after.holds(first.dot) && reported.covers(other.dot)
    })?;
    Some(format!("write {id} has replaced {:?}, which had replaced it", successor.dot))
}

/// A read that showed a write, or a replica that had it at the end.
struct Sighting {
    place: String,
    from: Duration,
    until: Duration,
}

fn sightings(history: &History, write: &Write, dots: &[Dot]) -> Vec<Sighting> {
    let mut sightings = Vec::new();
    for read in history.reads.iter().filter(|read| read.key == write.key) {
        let shows =
            read.found().is_some_and(|found| found.versions.iter().any(|(dot, _)| dots.contains(dot)));
        if shows && is_majority(history, read.key, read.level) {
            let until = read.ret.unwrap_or(Duration::MAX);
            sightings.push(Sighting { place: format!("read {}", read.id), from: read.call, until });
        }
    }
    for copy in history.copies.iter().filter(|copy| copy.key == write.key) {
        if copy.known.as_ref().is_ok_and(|known| dots.iter().any(|dot| known.holds(*dot))) {
            let place = format!("machine {} at the end", copy.machine);
            sightings.push(Sighting { place, from: Duration::MAX, until: Duration::MAX });
        }
    }
    sightings
}

fn is_majority(history: &History, key: usize, level: Level) -> bool {
    let replicas = history.keys[key].replicas.len();
    level == Level::EachQuorum || read_quota(level, replicas).is_some_and(|quota| 2 * quota > replicas)
}

/// The dots that are certainly those of `write`. A request that is executed again later is another write.
fn dots_until_answer(history: &History, write: &Write) -> Vec<Dot> {
    history
        .created_versions_of(write.key)
        .filter(|created| created.writes == [write.id] && Some(created.at) <= write.ret)
        .map(|created| created.dot)
        .collect()
}

fn may_be_overtaken(history: &History, write: &Write) -> bool {
    let key = &history.keys[write.key];
    let is_at_all = write.acknowledged().is_some_and(|told| told.acks >= key.replicas.len());
    if key.mode != ConflictMode::Causal || !is_at_all {
        return false;
    }
    let dots = history.dots_of(write);
    history
        .created_versions_of(write.key)
        .filter(|created| created.writes != [write.id] && Some(created.at) <= write.ret)
        .any(|created| dots.iter().any(|dot| created.after.clock.covers(*dot) && !created.after.holds(*dot)))
}

fn is_excused(history: &History, earlier: &Write, later: &Write, until: Duration) -> bool {
    [earlier, later].iter().any(|write| {
        let is_single = write.acknowledged().is_some_and(|told| told.acks < 2);
        let excuses = |loss| match loss {
            Loss::Bits => true,
            Loss::Directory => is_single || !write.synced,
            Loss::Power => !write.synced,
            Loss::Process => false,
        };
        history.lost_between(write.key, write.call, until, excuses) > 0
    })
}

#[cfg(test)]
mod tests {
    use super::super::history_builder::{HistoryBuilder, clock, dot};
    use super::*;

    /// Two writes in a row through different stores, and a read that shows both.
    fn both_stay() -> HistoryBuilder {
        let mut history_builder = HistoryBuilder::new();
        history_builder.put(1, 10, dot(1, 5), None, &[]);
        history_builder.put(2, 20, dot(2, 9), None, &[]);
        history_builder.read(3, 30, &[(1, 5), (2, 9)], &[(dot(1, 5), 1), (dot(2, 9), 2)]);
        history_builder
    }

    #[test]
    fn an_acknowledged_value_beside_a_later_write_is_found() {
        let mut history_builder = both_stay();
        assert_eq!(check(&history_builder.history).len(), 1);
        history_builder.history.reads[0].call = Duration::from_secs(20);
        assert!(check(&history_builder.history).is_empty(), "the read overlaps the later write");
        history_builder.copy(0, &[(1, 5), (2, 9)], &[(dot(1, 5), 1)]);
        assert_eq!(check(&history_builder.history).len(), 1);
    }

    #[test]
    fn a_second_round_that_replaces_its_own_successor_is_found() {
        let mut history_builder = HistoryBuilder::new();
        history_builder.put(1, 10, dot(1, 5), None, &[]);
        history_builder.put(2, 10, dot(2, 9), Some(&[(1, 5)]), &[(1, 5)]);
        history_builder.created(1, 11, dot(1, 12), &[(1, 5)]);
        for (reported, violations) in [([(1, 5), (3, 2)], 0), ([(1, 5), (2, 9)], 1)] {
            history_builder.history.created_versions[2].reported = Some(clock(&reported).into());
            assert_eq!(check(&history_builder.history).len(), violations);
        }
    }

    #[test]
    fn contexts_overlaps_and_weak_levels_leave_siblings() {
        let changes: [fn(&mut Write); 3] = [
            |write| write.context = Some(Default::default()),
            |write| write.call = Duration::from_secs(10),
            |write| write.level = Level::One,
        ];
        for change in changes {
            let mut history = both_stay().history;
            change(history.writes.get_mut(&2).unwrap());
            assert!(check(&history).is_empty());
        }
    }
}
