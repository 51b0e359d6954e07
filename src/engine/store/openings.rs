//! [`Openings`]: lets a store tell its own backups from those of a past that a rollback of its disk has
//! undone.
//!
//! Each writable opening records the last write, and makes the count of backups skip a random distance. So a
//! backup of a lost past has a count that the store has not used, or a write that its next opening lacked.
//! That stays true wherever the store is backed up meanwhile.

use super::store_id::{Identity, random};
use crate::record::text::numbers;

/// An opening skips more counts than this.
const MIN_SKIP: u64 = 1_000_000_000;

/// The first count of an id is 1, or a random multiple of this.
const FIRST_COUNT_UNIT: u64 = MIN_SKIP.next_power_of_two();

/// Whether this is the count of the first backup under an id.
pub(crate) fn is_first_count(count: u64) -> bool {
    count == 1 || count.is_multiple_of(FIRST_COUNT_UNIT)
}

/// A store disowns its backups from before so many openings with backups.
const MAX_OPENINGS: usize = 1000;

/// An opening, or several without a backup between them.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) struct Opening {
    /// The last write that the store had.
    seqno: u64,
    /// That of the last backup before it.
    before: Identity,
    /// The count of the first backup after it.
    next_count: u64,
}

impl Opening {
    /// The count of backups that follow it and cannot save one.
    fn spare_count(&self) -> u64 {
        self.before.count.saturating_add(MIN_SKIP)
    }

    fn skips(&self, count: u64) -> bool {
        self.before.count < count && count < self.next_count
    }

    pub(super) fn encode(self) -> String {
        format!("{} {} {}", self.seqno, self.next_count, self.before.encode())
    }

    pub(super) fn decode(text: &str) -> Option<Opening> {
        let ([seqno, next_count], before) = numbers(text)?;
        Some(Opening { seqno, before: Identity::decode(before)?, next_count })
    }
}

/// The oldest is first.
#[derive(Clone, Default, PartialEq, Eq)]
pub(crate) struct Openings(pub(super) Vec<Opening>);

impl Openings {
    /// Those that lead to `own`. Releases before 0.1.4 count on without a skip.
    fn of(&self, own: Identity) -> impl Iterator<Item = &Opening> {
        self.0.iter().filter(move |opening| {
            opening.before == own || (opening.before.id == own.id && opening.next_count <= own.count)
        })
    }

    /// Adds an opening of the store `own`, whose last write is `seqno`.
    pub(crate) fn add(&mut self, own: Identity, seqno: u64) {
        self.0 = self.of(own).copied().collect();
        // Its count is drawn anew, because a lost past may have used it.
        let unused = self.0.pop_if(|last| last.before == own);
        let seqno = unused.map_or(seqno, |unused| unused.seqno.min(seqno));
        let drawn = 1 + random() as u64 % MIN_SKIP;
        let skip = if own.count == 0 { drawn * FIRST_COUNT_UNIT } else { drawn + MIN_SKIP };
        self.0.push(Opening { seqno, before: own, next_count: own.count.saturating_add(skip) });
        if self.0.len() > MAX_OPENINGS {
            self.0.remove(0);
            (self.0[0].seqno, self.0[0].before.count) = (0, 0);
        }
    }

    /// The identity of the backup after `own` if it can be saved, and if it cannot.
    pub(crate) fn next(&self, own: Identity) -> [Identity; 2] {
        let counts = match self.of(own).find(|opening| opening.before == own) {
            Some(opening) => [opening.next_count, opening.spare_count()],
            None => [own.count.saturating_add(1), own.count],
        };
        counts.map(|count| Identity { count, ..own })
    }

    /// Whether this count is from before the oldest opening that is still recorded.
    pub(crate) fn has_forgotten(&self, count: u64) -> bool {
        self.0.len() == MAX_OPENINGS && count < self.0[0].next_count
    }

    /// Whether the store `own` has given this count to a backup.
    pub(crate) fn has_used(&self, own: Identity, count: u64) -> bool {
        let skipping = self.of(own).find(|opening| opening.skips(count));
        skipping.map_or(count <= own.count, |opening| count == opening.spare_count())
    }

    /// The writes up to this one have outlasted all openings since the backup with this count.
    pub(crate) fn kept_since(&self, own: Identity, count: u64) -> u64 {
        let later = self.of(own).filter(|opening| opening.before.count >= count);
        later.map(|opening| opening.seqno).min().unwrap_or(u64::MAX)
    }
}

#[cfg(all(test, not(loom)))]
mod tests {
    use super::*;

    #[test]
    fn the_first_count_is_known_as_such_and_is_forgotten_first() {
        let (mut openings, mut own, mut counts) =
            (Openings::default(), Identity { id: 1, count: 0 }, Vec::new());
        for seqno in 0..=MAX_OPENINGS as u64 {
            openings.add(own, seqno);
            [own, _] = openings.next(own);
            counts.push(own.count);
        }
        assert!(is_first_count(counts[0]) && !is_first_count(counts[0] + 1) && !is_first_count(counts[1]));
        assert!(openings.has_forgotten(counts[0]) && !openings.has_forgotten(counts[1]));
        assert!(counts[1..].iter().all(|count| openings.has_used(own, *count)));
    }
}
