//! [`Timeline`]: the states of one store that its generations and log archives hold, in the order of its
//! writes.

use super::archive::{CLOCK_SLACK_MILLIS, Chunk, Chunks};
use super::catalog::Generation;
use super::reach::Reach;
use super::warning::RestoreWarning;
use crate::sorted::FlatMap;
use esker_table::SeqNo;
use std::collections::BTreeMap;

/// A generation without its files.
#[derive(Clone, Debug)]
pub(super) struct Entry {
    pub(super) generation: Generation,
    /// The [count](crate::store::store_id::Identity::count), which orders the backups of a store without a
    /// clock.
    pub(super) count: u64,
    pub(super) archive: Option<u128>,
    /// Whether a time to live or a FIFO limit was narrowed after its last write.
    pub(super) has_new_lifetimes: bool,
}

impl Entry {
    /// Whether it ends with the write `seqno`, and has a limit that did not apply at that write.
    pub(super) fn is_narrowed_after(&self, seqno: SeqNo) -> bool {
        self.has_new_lifetimes && self.generation.seqno == seqno
    }
}

/// A generation, or the commits of a chunk.
#[derive(Clone, Copy, Debug)]
pub(super) struct Point {
    /// It has the states after the writes from `first` to `last`.
    pub(super) first: SeqNo,
    pub(super) last: SeqNo,
    pub(super) millis: u64,
    pub(super) source: Source,
}

/// Of two states with the same last write, the greater is the later: a change of keyspaces has no sequence
/// number.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Source {
    Archive(u128),
    /// The index of its entry.
    Generation(usize),
}

impl Point {
    pub(super) fn is_chunk(&self) -> bool {
        matches!(self.source, Source::Archive(_))
    }
}

/// The highest sequence number and the latest time that a restore may have.
#[derive(Clone, Copy, Debug)]
pub(super) struct Limit {
    pub(super) seqno: SeqNo,
    pub(super) millis: u64,
    /// The time of this machine. A later one cannot be right.
    pub(super) now_millis: u64,
}

impl Limit {
    /// Whether it lies before a time that has passed.
    pub(super) fn is_before(self, millis: u64) -> bool {
        self.millis < millis && millis <= self.now_millis
    }

    fn is_future(self, point: &Point) -> bool {
        point.millis > self.now_millis.saturating_add(CLOCK_SLACK_MILLIS)
    }
}

/// See the head of this file. It has at least one generation.
#[derive(Debug, Default)]
pub(super) struct Timeline {
    /// In the order in which the store began them.
    pub(super) entries: Vec<Entry>,
    /// The chunks after the first generation of each archive.
    pub(super) archives: FlatMap<u128, Chunks>,
    /// How far those archives are known to have gone.
    pub(super) reaches: Vec<Reach>,
    /// By their last writes and their sources.
    pub(super) points: BTreeMap<(SeqNo, Source), Point>,
}

impl Timeline {
    /// Adds the next generation. The first one of an archive brings the `chunks` of that.
    pub(super) fn push(&mut self, entry: Entry, chunks: Option<Chunks>) {
        let Generation { seqno, created_millis: millis, .. } = entry.generation;
        self.insert(Point {
            first: seqno,
            last: seqno,
            millis,
            source: Source::Generation(self.entries.len()),
        });
        if let (Some(archive), Some(mut chunks)) = (entry.archive, chunks) {
            chunks.retain(|chunk, _| chunk.last > seqno);
            for &Chunk { first, last, millis, .. } in chunks.keys() {
                self.insert(Point {
                    first: first.max(seqno + 1),
                    last,
                    millis,
                    source: Source::Archive(archive),
                });
            }
            self.archives.insert(archive, chunks);
        }
        self.entries.push(entry);
    }

    fn insert(&mut self, point: Point) {
        self.points.insert((point.last, point.source), point);
    }

    /// Whether the store had lost writes when it made this generation, as after a repair or a rollback of its
    /// disk. A single backup beside a continuous one proves nothing, because its reader may be behind.
    pub(super) fn goes_back_to(&self, entry: &Entry) -> bool {
        entry.generation.seqno < self.last_seqno()
            && match entry.archive {
                Some(archive) => !self.archives.contains_key(&archive),
                None => self.archives.is_empty() && entry.generation.number > self.number(),
            }
    }

    pub(super) fn numbers(&self) -> impl Iterator<Item = u64> {
        self.entries.iter().map(|entry| entry.generation.number)
    }

    /// The highest number of its generations, which names it.
    pub(super) fn number(&self) -> u64 {
        self.numbers().max().unwrap_or(0)
    }

    pub(super) fn has(&self, generation: u64) -> bool {
        self.numbers().any(|number| number == generation)
    }

    pub(super) fn last_seqno(&self) -> SeqNo {
        self.points.last_key_value().map_or(0, |(_, point)| point.last)
    }

    /// The last write that it is known to have had, even if its log is lost.
    pub(super) fn known_seqno(&self) -> SeqNo {
        self.reaches.iter().map(|reach| reach.seqno).fold(self.last_seqno(), SeqNo::max)
    }

    /// The latest time at which its store is known to have been running.
    pub(super) fn known_millis(&self) -> u64 {
        let last = self.points.last_key_value().map_or(0, |(_, point)| point.millis);
        self.reaches.iter().map(|reach| reach.millis).fold(last, u64::max)
    }

    /// Names the writes after its last state that it has had.
    pub(super) fn lost_end(&self) -> Option<RestoreWarning> {
        let last = self.known_seqno();
        let first = self.last_seqno().checked_add(1)?;
        (first <= last).then(|| RestoreWarning::LostLog { history: self.number(), first, last })
    }

    /// The last state within the limit. Its `last` is within the limit too.
    pub(super) fn state_at(&self, limit: Limit) -> Option<Point> {
        let seqno = limit.seqno.min(self.last_by_clock(limit));
        let allowed =
            self.points.values().filter(|point| point.first <= seqno && point.millis <= limit.millis);
        let states = allowed.map(|point| Point { last: point.last.min(seqno), ..*point });
        states.max_by_key(|point| (point.last, point.source))
    }

    /// A restore ends where the store's clock first passed the limit, even if that clock was set back later.
    fn last_by_clock(&self, limit: Limit) -> SeqNo {
        let begun = self.points.values().skip_while(|point| point.millis > limit.millis);
        let mut chunks = begun.filter(|point| point.is_chunk() && !limit.is_future(point));
        let Some(late) = chunks.find(|point| point.millis > limit.millis) else { return SeqNo::MAX };
        // The chunks of one sync point share its time, and an earlier generation may lie among them.
        chunks.take_while(|point| point.millis == late.millis).last().unwrap_or(late).last
    }

    /// The generation from which a state is restored.
    pub(super) fn base_of(&self, state: &Point) -> Option<&Entry> {
        match state.source {
            Source::Generation(index) => self.entries.get(index),
            Source::Archive(archive) => self
                .entries
                .iter()
                .rfind(|entry| entry.archive == Some(archive) && entry.generation.seqno < state.last),
        }
    }

    /// Tells if a restore from the generation `number` to the write `seqno` has a limit that was narrowed
    /// after that write.
    pub(super) fn doubt_lifetimes(&self, number: u64, seqno: SeqNo) -> Option<RestoreWarning> {
        self.entries
            .iter()
            .find(|entry| entry.generation.number == number && entry.is_narrowed_after(seqno))?;
        let base = self.state_with_own_limits(seqno).and_then(|state| self.base_of(&state));
        Some(RestoreWarning::LifetimesChanged { seqno, generation: base.map(|base| base.generation.number) })
    }

    /// The last state that ends with the write `seqno`, and has no limit that was narrowed after it.
    pub(super) fn state_with_own_limits(&self, seqno: SeqNo) -> Option<Point> {
        let points = self.points.values().filter(|point| (point.first..=point.last).contains(&seqno));
        let states = points.map(|point| Point { last: seqno, ..*point });
        let is_fit = |state: &Point| self.base_of(state).is_some_and(|base| !base.is_narrowed_after(seqno));
        states.filter(is_fit).max_by_key(|state| state.source)
    }

    /// Says why `state` may not be what the store had at the time of the limit.
    pub(super) fn doubt_time(&self, state: &Point, limit: Limit) -> Option<RestoreWarning> {
        let points = || self.points.values();
        let is_much_later =
            |point: &Point, millis: u64| point.millis > millis.saturating_add(CLOCK_SLACK_MILLIS);
        let mut later = points().filter(|point| point.last > state.last);
        let next = later.clone().next();
        let took_late = points().any(|point| {
            point.last < state.last && is_much_later(point, limit.millis) && !limit.is_future(point)
        });
        let left_early = later.clone().any(|point| point.millis <= limit.millis && point.last <= limit.seqno);
        let is_next_ahead = next.is_some_and(|next| {
            limit.is_future(next) || later.clone().any(|point| is_much_later(next, point.millis))
        });
        if took_late || left_early || is_next_ahead {
            return Some(RestoreWarning::ClockJumped { last: self.last_seqno() });
        }
        let Some(next) = next else { return self.lost_end() };
        let gap = RestoreWarning::Gap { first: state.last.checked_add(1)?, last: next.first };
        let goes_on = later.any(|point| point.is_chunk() && point.first <= state.last + 1);
        let was_idle = self.reaches.iter().any(|reach| {
            reach.seqno == state.last && limit.millis < reach.millis && reach.millis <= next.millis
        });
        // A single backup outlives the log around it, which may have had more writes in the same millisecond.
        let is_beside_log =
            !self.archives.is_empty() && self.base_of(state).is_some_and(|base| base.archive.is_none());
        let is_exact = state.millis == limit.millis && !is_beside_log;
        (!goes_on && !was_idle && !is_exact).then_some(gap)
    }
}
