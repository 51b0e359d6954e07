//! [`VectorClock`]: the highest known counter of each actor.

use super::dot::{Actor, Dot};
use std::fmt;

/// The reserved actor whose clock entry holds the [watermark](VectorClock::watermark). No store has this
/// actor.
const EVERY_ACTOR: Actor = Actor(0);

/// A version vector: the highest known counter of each actor. It covers every dot of the actor up to that
/// counter.
///
/// A *watermark* covers the dots of all actors up to one counter. The clock holds it as an ordinary entry for
/// actor 0, which no write has.
#[derive(Clone, Default, PartialEq, Eq, Hash)]
pub struct VectorClock {
    /// Sorted by actor, one entry each.
    entries: Vec<Dot>,
}

impl VectorClock {
    /// A clock that covers nothing.
    pub fn new() -> VectorClock {
        VectorClock::default()
    }

    /// Whether the clock covers nothing.
    pub fn is_empty(&self) -> bool {
        self.entries.is_empty()
    }

    /// The number of entries, including the watermark.
    pub fn len(&self) -> usize {
        self.entries.len()
    }

    /// The entries, by actor.
    pub fn entries(&self) -> &[Dot] {
        &self.entries
    }

    /// The last known write of each actor. These are the entries without the watermark.
    pub(crate) fn writes(&self) -> impl Iterator<Item = Dot> {
        self.entries.iter().copied().filter(|dot| dot.actor != EVERY_ACTOR)
    }

    /// The highest counter of this actor that the clock covers, or 0.
    pub(crate) fn counter(&self, actor: Actor) -> u64 {
        self.entry(actor).max(self.watermark())
    }

    /// Returns the counter in the entry of `actor`, or 0 if there is no such entry. Ignores the watermark.
    pub(crate) fn entry(&self, actor: Actor) -> u64 {
        self.position(actor).map_or(0, |at| self.entries[at].counter)
    }

    /// The counter up to which the clock covers the dots of all actors, or 0.
    pub fn watermark(&self) -> u64 {
        self.entries.first().filter(|entry| entry.actor == EVERY_ACTOR).map_or(0, |entry| entry.counter)
    }

    /// Raises the watermark, so that the clock covers the dots of all actors up to `counter`.
    pub fn raise_watermark(&mut self, counter: u64) {
        if counter > 0 {
            self.insert(Dot { actor: EVERY_ACTOR, counter });
        }
    }

    /// Drops all entries that are at or below `counter`, including the watermark. Returns whether it dropped
    /// any entry other than the watermark.
    pub(crate) fn drop_up_to(&mut self, counter: u64) -> bool {
        let has_any = self.entries.iter().any(|dot| dot.actor != EVERY_ACTOR && dot.counter <= counter);
        self.entries.retain(|entry| entry.counter > counter);
        has_any
    }

    /// Drops the watermark.
    pub(crate) fn drop_watermark(&mut self) {
        self.entries.retain(|entry| entry.actor != EVERY_ACTOR);
    }

    fn position(&self, actor: Actor) -> Result<usize, usize> {
        self.entries.binary_search_by_key(&actor, |dot| dot.actor)
    }

    /// Whether the clock covers this write.
    pub fn covers(&self, dot: Dot) -> bool {
        self.counter(dot.actor) >= dot.counter
    }

    /// Whether the clock covers every entry of `other`. The watermark of `other` is ignored, because it names
    /// no write.
    pub fn covers_all(&self, other: &VectorClock) -> bool {
        other.writes().all(|dot| self.covers(dot))
    }

    /// Extends the clock to cover `dot` and all earlier writes of the same actor.
    pub fn insert(&mut self, dot: Dot) {
        match self.position(dot.actor) {
            Ok(at) => self.entries[at].counter = self.entries[at].counter.max(dot.counter),
            Err(at) => self.entries.insert(at, dot),
        }
    }

    /// Extends the clock to cover everything that `other` covers.
    pub fn join(&mut self, other: &VectorClock) {
        if self.entries.is_empty() {
            return self.entries.clone_from(&other.entries);
        }
        for &dot in &other.entries {
            self.insert(dot);
        }
    }

    /// The highest counter of any actor, or 0.
    pub fn max_counter(&self) -> u64 {
        self.entries.iter().map(|dot| dot.counter).max().unwrap_or(0)
    }

    /// Drops the oldest entries until `limit` are left, except the watermark and those of actors for which
    /// `keep` is true. Returns how many were dropped.
    ///
    /// Unknown writes never count as known afterwards. But replaced writes of a dropped actor may count as
    /// concurrent, and so come back.
    pub(crate) fn truncate(&mut self, limit: usize, keep: impl Fn(Actor) -> bool) -> usize {
        let before = self.entries.len();
        while self.entries.len() > limit {
            let may_go = |dot: &&Dot| dot.actor != EVERY_ACTOR && !keep(dot.actor);
            let oldest = self.entries.iter().filter(may_go).min_by_key(|dot| dot.age()).copied();
            let Some(oldest) = oldest else { break };
            self.entries.retain(|dot| dot.actor != oldest.actor);
        }
        before - self.entries.len()
    }
}

impl FromIterator<Dot> for VectorClock {
    fn from_iter<T: IntoIterator<Item = Dot>>(dots: T) -> VectorClock {
        let dots: Vec<Dot> = dots.into_iter().collect();
        // Stored and received clocks are sorted already.
        if dots.is_sorted_by(|a, b| a.actor < b.actor) {
            return VectorClock { entries: dots };
        }
        let mut clock = VectorClock::new();
        dots.into_iter().for_each(|dot| clock.insert(dot));
        clock
    }
}

impl fmt::Debug for VectorClock {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_set().entries(&self.entries).finish()
    }
}
