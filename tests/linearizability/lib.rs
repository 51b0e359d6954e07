//! A linearizability checker for atomic reads and writes of several keys.
//!
//! It searches for an order of the calls that respects real time, and in which each call finds the values
//! that it reported. This is the search of Wing and Gong (1993), with Lowe's cache of visited states (2017).

use std::collections::{BTreeMap, BTreeSet, HashSet};
use std::time::Duration;

/// Keys by number, each with a value or none. No two calls write the same value.
pub type Pairs = Vec<(usize, Option<u64>)>;

/// A call that took effect, or may have.
#[derive(Clone, Debug)]
pub struct Call {
    /// When the client sent it.
    pub began: Duration,
    /// When the client had the answer. `None` if the outcome is unknown: the call takes effect at any later
    /// time, or never.
    pub ended: Option<Duration>,
    /// What keys held just before it.
    pub found: Pairs,
    /// What it wrote.
    pub wrote: Pairs,
}

/// The search gives up after this many states. Histories that have an order need far fewer.
const MAX_STATES: usize = 300_000;

/// A point of the search.
#[derive(Clone, Default, PartialEq, Eq, Hash)]
struct Point {
    values: BTreeMap<usize, u64>,
    /// The calls from this index on began after an open one ended.
    next: usize,
    /// The calls before `next` that are not in the order yet.
    open: BTreeSet<usize>,
}

impl Point {
    fn holds(&self, pairs: &Pairs) -> bool {
        pairs.iter().all(|(key, value)| self.values.get(key) == value.as_ref())
    }

    /// Opens the calls that can come next, and takes the reads that fit: taking them early never hurts.
    /// Returns the open call that ended first.
    fn advance(&mut self, calls: &[Call]) -> Option<usize> {
        loop {
            let is_read = |call: &usize| calls[*call].wrote.is_empty() && self.holds(&calls[*call].found);
            self.open = self.open.iter().copied().filter(|call| !is_read(call)).collect();
            let first = self.open.iter().filter_map(|&call| Some((calls[call].ended?, call))).min();
            if calls.get(self.next).is_none_or(|next| first.is_some_and(|(ended, _)| ended < next.began)) {
                return first.map(|(_, call)| call);
            }
            self.open.insert(self.next);
            self.next += 1;
        }
    }

    fn after(&self, index: usize, call: &Call) -> Point {
        let mut next = self.clone();
        next.open.remove(&index);
        for (key, value) in &call.wrote {
            match value {
                Some(value) => next.values.insert(*key, *value),
                None => next.values.remove(key),
            };
        }
        next
    }
}

/// Checks the calls on keys that had no values at first.
///
/// # Errors
/// The call at which the longest order ended, if the search finds none for all calls.
pub fn check(mut calls: Vec<Call>) -> Result<(), String> {
    // A call with an unknown outcome is needed only if somebody saw what it wrote.
    let seen: HashSet<_> = calls.iter().flat_map(|call| call.found.clone()).collect();
    calls.retain(|call| call.ended.is_some() || call.wrote.iter().any(|pair| seen.contains(pair)));
    calls.sort_by_key(|call| call.began);
    let (mut stack, mut visited, mut furthest) = (vec![Point::default()], HashSet::new(), (0, 0));
    while let Some(mut point) = stack.pop()
        && visited.len() < MAX_STATES
    {
        let Some(due) = point.advance(&calls) else { return Ok(()) };
        furthest = furthest.max((point.next, due));
        if !visited.insert(point.clone()) {
            continue;
        }
        // A call with an unknown outcome can wait until another call needs one of its changes.
        let is_wanted = |pair: &(usize, Option<u64>)| {
            !point.holds(&vec![*pair]) && point.open.iter().any(|other| calls[*other].found.contains(pair))
        };
        let is_useful = |call: &Call| {
            call.ended.is_some()
                || !call.found.is_empty()
                || call.wrote.len() > 1
                || call.wrote.iter().any(is_wanted)
        };
        let mut possible: Vec<usize> = point.open.iter().copied().collect();
        possible.retain(|&call| point.holds(&calls[call].found) && is_useful(&calls[call]));
        // The stack returns the call that ended first.
        possible.sort_by_key(|&call| std::cmp::Reverse((calls[call].ended.unwrap_or(Duration::MAX), call)));
        stack.extend(possible.into_iter().map(|call| point.after(call, &calls[call])));
    }
    Err(format!(
        "no order of {} calls has a place for {:?} ({} states)",
        calls.len(),
        calls[furthest.1],
        visited.len()
    ))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A call from `began` to `ended`. 0 stands for an unknown outcome, and for no value.
    fn call(began: u64, ended: u64, found: &[(usize, u64)], wrote: &[(usize, u64)]) -> Call {
        let pairs =
            |pairs: &[(usize, u64)]| pairs.iter().map(|&(key, n)| (key, (n > 0).then_some(n))).collect();
        let (began, ended) = (Duration::from_secs(began), (ended > 0).then(|| Duration::from_secs(ended)));
        Call { began, ended, found: pairs(found), wrote: pairs(wrote) }
    }

    #[test]
    fn the_checker_knows_the_anomalies() {
        let write = |ended| call(1, ended, &[], &[(0, 7), (1, 8)]);
        let read = |at, value| call(at, at + 1, &[(0, value)], &[]);
        assert!(check(vec![write(9), read(3, 0), read(5, 7)]).is_ok());
        assert!(check(vec![write(0), read(3, 0), read(50, 7)]).is_ok());
        assert!(check(vec![write(2), read(3, 0)]).is_err(), "a stale read");
        assert!(check(vec![write(0), read(3, 7), read(5, 0)]).is_err(), "a write that disappears");
        assert!(check(vec![write(9), call(2, 3, &[(0, 7), (1, 0)], &[])]).is_err(), "half of a write");
        let lock = |owner| call(1, 9, &[(0, 0)], &[(0, owner)]);
        assert!(check(vec![lock(1), lock(2)]).is_err(), "two owners of a lock");
    }
}
