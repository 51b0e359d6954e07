//! [`RangeMap`]: ranges of keys that do not overlap, each with a value.

use crate::metrics::step;
use crate::read::Bounds;
use esker_table::Slice;
use std::collections::BTreeMap;
use std::ops::Bound::{Excluded, Included, Unbounded};

/// A lookup takes logarithmic time. A change also takes time for each range that it removes.
#[derive(Clone, Debug, Default)]
pub(crate) struct RangeMap<V> {
    /// By their first keys. No range is empty, and ranges that touch have different values.
    ranges: BTreeMap<Slice, (Bounds, V)>,
}

impl<V: Copy + PartialEq> RangeMap<V> {
    pub(crate) fn len(&self) -> usize {
        self.ranges.len()
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.ranges.is_empty()
    }

    /// The ranges, ascending.
    pub(crate) fn ranges(&self) -> impl DoubleEndedIterator<Item = &Bounds> {
        self.ranges.values().map(|(bounds, _)| bounds).inspect(|_| step())
    }

    /// The range that holds a key.
    pub(crate) fn get(&self, key: &[u8]) -> Option<&(Bounds, V)> {
        let (_, range) = self.ranges.range::<[u8], _>((Unbounded, Included(key))).next_back()?;
        Some(range).filter(|(bounds, _)| !bounds.is_above(key))
    }

    /// The last range that begins before `end`. `None` stands for the end of all keys.
    pub(crate) fn last_before(&self, end: Option<&[u8]>) -> Option<&(Bounds, V)> {
        step();
        Some(self.ranges.range::<[u8], _>((Unbounded, end.map_or(Unbounded, Excluded))).next_back()?.1)
    }

    /// Whether a range holds any key from `start` up to `end` (exclusive).
    pub(crate) fn meets(&self, start: &[u8], end: Option<&[u8]>) -> bool {
        end.is_none_or(|end| start < end)
            && self.last_before(end).is_some_and(|(last, _)| !last.is_above(start))
    }

    /// Removes the keys within `bounds`. Returns the removed parts, descending.
    pub(crate) fn remove(&mut self, bounds: &Bounds) -> Vec<(Bounds, V)> {
        let (start, mut removed) = (bounds.lower().unwrap_or_default(), Vec::new());
        while self.meets(start, bounds.upper())
            && let Some((mut part, value)) = self.last_before(bounds.upper()).cloned()
        {
            self.ranges.remove(part.lower().unwrap_or_default());
            if bounds.upper().is_some_and(|end| !part.is_above(end)) {
                let upper = std::mem::replace(&mut part.upper, bounds.upper.clone());
                self.put(Bounds { lower: bounds.upper.clone(), upper }, value);
            }
            if part.lower().unwrap_or_default() < start {
                let lower = std::mem::replace(&mut part.lower, bounds.lower.clone());
                self.put(Bounds { lower, upper: bounds.lower.clone() }, value);
            }
            removed.push((part, value));
        }
        removed
    }

    /// Gives the keys within `bounds` a value. Returns the parts that had a value before, descending.
    pub(crate) fn insert(&mut self, mut bounds: Bounds, value: V) -> Vec<(Bounds, V)> {
        if bounds.is_empty() {
            return Vec::new();
        }
        let replaced = self.remove(&bounds);
        if let Some(end) = bounds.upper()
            && self.ranges.get(end).is_some_and(|(_, next)| *next == value)
        {
            bounds.upper = self.ranges.remove(end).and_then(|(next, _)| next.upper);
        }
        if let Some((before, its_value)) = self.last_before(Some(bounds.lower().unwrap_or_default()))
            && (&before.upper, *its_value) == (&bounds.lower, value)
        {
            bounds.lower = before.lower.clone();
        }
        self.put(bounds, value);
        replaced
    }

    fn put(&mut self, bounds: Bounds, value: V) {
        self.ranges.insert(bounds.lower.clone().unwrap_or_default(), (bounds, value));
    }
}

#[cfg(all(test, not(loom)))]
mod tests {
    use super::*;

    #[test]
    fn every_three_changes_give_what_an_array_gives() {
        // The keys are [] and [1] to [3]. The end 4 stands for no end.
        let key = |n: u8| [n][..usize::from(n > 0)].to_vec();
        let changes = (0..60u8).map(|n| (n % 4, n / 4 % 5, (n / 20).checked_sub(1))).collect::<Vec<_>>();
        for n in 0..60 * 60 * 60 {
            let (mut map, mut array) = (RangeMap::default(), [None; 4]);
            for (start, end, value) in [n % 60, n / 60 % 60, n / 3600].map(|n| changes[n]) {
                let bounds =
                    Bounds { lower: Some(key(start).into()), upper: (end < 4).then(|| key(end).into()) };
                let had_any = (start..end).any(|n| array[usize::from(n)].is_some());
                assert_eq!(map.meets(&key(start), bounds.upper()), had_any);
                let removed = match value {
                    Some(value) => map.insert(bounds, value),
                    None => map.remove(&bounds),
                };
                for (n, slot) in (0..).zip(&mut array) {
                    let old = (start..end).contains(&n).then(|| std::mem::replace(slot, value)).flatten();
                    assert_eq!(
                        removed.iter().find(|(part, _)| part.contains(&key(n))).map(|part| part.1),
                        old
                    );
                    assert_eq!(map.get(&key(n)).map(|range| range.1), *slot);
                }
            }
            assert_eq!(map.len(), array.chunk_by(PartialEq::eq).filter(|run| run[0].is_some()).count());
        }
    }
}
