//! [`Sweep`]: visits many keyspaces or stores in turn, a few at a time.
//!
//! Nothing announces some work, such as that for entries which expire. A look at all members in each round
//! would make the cost of every flush grow with their number.

use std::collections::BTreeMap;
use std::time::Duration;

/// The position of a sweep, and the time of its last round.
#[derive(Debug, Default)]
pub(crate) struct Sweep<K> {
    next: K,
    at: Option<Duration>,
}

/// A round takes so many members, besides those that time has made due. So it takes all of a few.
pub(crate) const FEW: usize = 16;

impl<K: Ord + Copy> Sweep<K> {
    pub(crate) fn starting_at(next: K) -> Sweep<K> {
        Sweep { next, at: None }
    }

    /// The members for a round at the time `now`. One more becomes due with each `period`.
    pub(crate) fn advance<'a, V>(
        &mut self,
        all: &'a BTreeMap<K, V>,
        now: Duration,
        period: Duration,
    ) -> Vec<&'a V> {
        let passed = now.saturating_sub(self.at.replace(now).unwrap_or(now));
        let count = FEW.saturating_add(passed.div_duration_f64(period) as usize);
        let mut in_turn = all.range(self.next..).chain(all.range(..self.next));
        let members = in_turn.by_ref().take(count).map(|(_, member)| member).collect();
        self.next = in_turn.next().map_or(self.next, |(&key, _)| key);
        members
    }
}

#[cfg(all(test, not(loom)))]
mod tests {
    use super::*;

    #[test]
    fn rounds_go_on_where_the_last_has_ended_and_grow_with_the_time_between_them() {
        let (mut sweep, all) = (Sweep::default(), BTreeMap::from_iter((0..40).map(|key| (key, key))));
        let mut round = |seconds| {
            let members = sweep.advance(&all, Duration::from_secs(seconds), Duration::from_secs(1));
            (*members[0], members.len())
        };
        assert_eq!([round(5), round(5), round(9), round(900)], [(0, 16), (16, 16), (32, 20), (12, 40)]);
    }
}
