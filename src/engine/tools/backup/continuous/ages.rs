//! [`Ages`]: how old generations are at least, even if the clock has jumped.
//!
//! The monotonic clock measures the time since the backup started. Before that there are only the dates of
//! the generations. A jump looks like a long pause between two of them, so the longest pauses do not count.

use crate::store::store_id::Identity;
use std::cmp::Reverse;
use std::collections::{BTreeMap, BinaryHeap};
use std::time::Duration;

/// So many jumps of the clock cannot make a generation look older than it is.
const DOUBTED_PAUSES: usize = 8;

/// See the head of this file.
#[derive(Clone, Debug)]
pub(super) struct Ages {
    /// The start of the backup, by the monotonic clock and in milliseconds since 1970.
    pub(super) started_at: Duration,
    started_millis: u64,
    /// When the generations since then were complete, by their numbers.
    pub(super) made_at: BTreeMap<u64, Duration>,
    /// The identity with which the store has started. Its count tells the generations of earlier runs.
    pub(super) started_as: Option<Identity>,
}

impl Ages {
    pub(super) fn new(started_at: Duration, started_millis: u64, started_as: Option<Identity>) -> Ages {
        Ages { started_at, started_millis, made_at: BTreeMap::new(), started_as }
    }

    /// Returns a function from the number, the identity and the date of a generation to its least age `now`.
    /// It must get the generations of the store from the newest to the oldest.
    pub(super) fn at(&self, now: Duration) -> impl FnMut(u64, Identity, u64) -> Duration {
        let mut longest = BinaryHeap::new();
        let mut later_millis = self.started_millis;
        move |number, identity, millis| {
            if let Some(at) = self.made_at.get(&number) {
                return now.saturating_sub(*at);
            }
            // One that is not known has just come, or has arrived after its attempt seemed to fail.
            if self.started_as.is_none_or(|first| first.id != identity.id || identity.count > first.count) {
                return Duration::ZERO;
            }
            longest.push(Reverse(later_millis.saturating_sub(millis)));
            if longest.len() > DOUBTED_PAUSES {
                longest.pop();
            }
            later_millis = millis;
            let dated = self.started_millis.saturating_sub(millis);
            let trusted = longest.iter().fold(dated, |rest, Reverse(pause)| rest.saturating_sub(*pause));
            now.saturating_sub(self.started_at) + Duration::from_millis(trusted)
        }
    }
}
