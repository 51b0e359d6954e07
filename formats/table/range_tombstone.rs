//! Range tombstones. A range tombstone deletes every key from a start (inclusive) to an end (exclusive).
//!
//! Tombstones may overlap when they are written. For searching they are cut into *fragments*. Fragments do
//! not overlap, and each has all the sequence numbers that delete its range, newest first.
//!
//! ```text
//!   written      [a ─────────── m)@9          fragments   [a ── f)   9
//!                      [f ─────────── z)@4                [f ── m)   9 4
//!                                                         [m ── z)   4
//! ```

use crate::SeqNo;
use std::collections::BTreeMap;

/// A range tombstone.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct RangeTombstone {
    /// The first key that is deleted.
    pub start: Vec<u8>,
    /// The first key after the range.
    pub end: Vec<u8>,
    /// The tombstone deletes entries with smaller sequence numbers.
    pub seqno: SeqNo,
}

/// A range, and the sequence numbers of tombstones that cover all of it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Fragment {
    /// Inclusive.
    pub start: Vec<u8>,
    /// Exclusive.
    pub end: Vec<u8>,
    /// Never empty, strictly descending.
    pub seqnos: Vec<SeqNo>,
}

impl Fragment {
    /// The newest sequence number at or below `snapshot` that deletes this range.
    #[inline]
    pub fn newest(&self, snapshot: SeqNo) -> Option<SeqNo> {
        let i = self.seqnos.partition_point(|&s| s > snapshot);
        self.seqnos.get(i).copied()
    }
}

/// Range tombstones as fragments in ascending order.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Fragments {
    fragments: Vec<Fragment>,
}

/// The largest key range around a given key that lies either within one fragment or outside all fragments.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Span<'a> {
    /// Inclusive. `None`: the range begins before all keys.
    pub start: Option<&'a [u8]>,
    /// Exclusive. `None`: the range ends after all keys.
    pub end: Option<&'a [u8]>,
    /// The fragment that covers the range, if there is one.
    pub fragment: Option<&'a Fragment>,
}

impl Fragments {
    /// Cuts tombstones into fragments. The tombstones may come in any order. Empty and inverted ranges are
    /// ignored.
    ///
    /// Keeps every sequence number, so n tombstones that all overlap become fragments with up to n² numbers
    /// in total. If you know the readers' snapshots, [`seen_by`](Fragments::seen_by) keeps fewer numbers.
    pub fn new(tombstones: impl IntoIterator<Item = RangeTombstone>) -> Fragments {
        let tombstones: Vec<RangeTombstone> = tombstones.into_iter().collect();
        cut(tombstones.iter().map(|t| (t.start.as_slice(), t.end.as_slice(), t.seqno)), &[], false)
    }

    /// Cuts ranges (start, end, sequence number) into fragments, and drops the sequence numbers that no
    /// reader needs. The ranges may come in any order. Joins neighbouring fragments that have the same
    /// sequence numbers.
    ///
    /// `readers` lists the readers' snapshots in ascending order. For each snapshot, a fragment keeps the
    /// newest sequence number that the snapshot sees.
    ///
    /// Sequence numbers above the last snapshot are all kept, as by [`new`](Fragments::new), because any of
    /// them may be a reader's snapshot too. Takes O(n log n) time and O(n) memory for each reader.
    pub fn seen_by<'a>(
        ranges: impl IntoIterator<Item = (&'a [u8], &'a [u8], SeqNo)>,
        readers: &[SeqNo],
    ) -> Fragments {
        cut(ranges, readers, true)
    }

    /// Wraps fragments that are already sorted. Returns `None` if they overlap or are out of order, or if a
    /// fragment has an empty range, no sequence numbers, or sequence numbers that do not descend.
    pub fn from_sorted(fragments: Vec<Fragment>) -> Option<Fragments> {
        let whole =
            |f: &Fragment| f.start < f.end && !f.seqnos.is_empty() && f.seqnos.is_sorted_by(|a, b| a > b);
        let sorted = fragments.iter().all(whole) && fragments.is_sorted_by(|a, b| a.end <= b.start);
        sorted.then_some(Fragments { fragments })
    }

    /// Whether there are no fragments.
    #[inline]
    pub fn is_empty(&self) -> bool {
        self.fragments.is_empty()
    }

    /// The number of fragments.
    pub fn len(&self) -> usize {
        self.fragments.len()
    }

    /// The fragments, ascending.
    pub fn as_slice(&self) -> &[Fragment] {
        &self.fragments
    }

    /// Yields one tombstone for each sequence number of each fragment, ordered by start key and then newest
    /// first.
    pub fn iter(&self) -> impl Iterator<Item = RangeTombstone> + '_ {
        self.fragments.iter().flat_map(|f| {
            f.seqnos.iter().map(|&seqno| RangeTombstone { start: f.start.clone(), end: f.end.clone(), seqno })
        })
    }

    /// As [`iter`](Fragments::iter), but returns start, end and sequence number.
    pub fn ranges(&self) -> impl Iterator<Item = (&[u8], &[u8], SeqNo)> + '_ {
        self.fragments
            .iter()
            .flat_map(|f| f.seqnos.iter().map(|&seqno| (f.start.as_slice(), f.end.as_slice(), seqno)))
    }

    /// The newest sequence number at or below `snapshot` that deletes `user_key`.
    #[inline]
    pub fn covering(&self, user_key: &[u8], snapshot: SeqNo) -> Option<SeqNo> {
        if self.fragments.is_empty() {
            return None;
        }
        self.span_at(user_key).fragment?.newest(snapshot)
    }

    /// The largest range around `user_key` that lies within one fragment, or outside of all fragments.
    pub fn span_at(&self, user_key: &[u8]) -> Span<'_> {
        let i = self.fragments.partition_point(|f| crate::key::compare_bytes(&f.end, user_key).is_le());
        match self.fragments.get(i) {
            Some(f) if f.start.as_slice() <= user_key => {
                Span { start: Some(&f.start), end: Some(&f.end), fragment: Some(f) }
            }
            after => Span {
                start: i.checked_sub(1).map(|before| self.fragments[before].end.as_slice()),
                end: after.map(|f| f.start.as_slice()),
                fragment: None,
            },
        }
    }

    /// Returns a copy in which each fragment has only the sequence numbers that `keep` returns for it. `keep`
    /// must return them newest first. Omits a fragment if `keep` returns none.
    pub fn thinned(&self, mut keep: impl FnMut(&Fragment) -> Vec<SeqNo>) -> Fragments {
        let thin = |f: &Fragment| {
            let seqnos = keep(f);
            (!seqnos.is_empty()).then(|| Fragment { start: f.start.clone(), end: f.end.clone(), seqnos })
        };
        Fragments { fragments: self.fragments.iter().filter_map(thin).collect() }
    }

    /// The part of these fragments from `start` (inclusive) to `end` (exclusive). `None` means no bound.
    pub fn clip(&self, start: Option<&[u8]>, end: Option<&[u8]>) -> Fragments {
        let from = start.map_or(0, |start| self.fragments.partition_point(|f| f.end.as_slice() <= start));
        let meeting =
            self.fragments[from..].iter().take_while(|f| end.is_none_or(|end| f.start.as_slice() < end));
        let mut fragments: Vec<Fragment> = meeting.cloned().collect();
        if let (Some(start), Some(first)) = (start, fragments.first_mut())
            && first.start.as_slice() < start
        {
            first.start = start.to_vec();
        }
        if let (Some(end), Some(last)) = (end, fragments.last_mut())
            && last.end.as_slice() > end
        {
            last.end = end.to_vec();
        }
        // If `start` is not below `end`, clipping leaves an empty or inverted fragment. Drop it.
        fragments.retain(|f| f.start < f.end);
        Fragments { fragments }
    }
}

/// Cuts ranges into fragments from left to right: see [`Fragments::seen_by`]. With `join`, neighbouring
/// fragments with the same sequence numbers are joined.
fn cut<'a>(
    ranges: impl IntoIterator<Item = (&'a [u8], &'a [u8], SeqNo)>,
    readers: &[SeqNo],
    join: bool,
) -> Fragments {
    let mut sides: Vec<(&[u8], bool, SeqNo)> = Vec::new();
    for (start, end, seqno) in ranges.into_iter().filter(|(start, end, _)| start < end) {
        sides.extend([(start, true, seqno), (end, false, seqno)]);
    }
    sweep(sides, readers, join)
}

/// Does the work of [`cut`]. Each side is a key, whether a range begins there, and its sequence number.
fn sweep(mut sides: Vec<(&[u8], bool, SeqNo)>, readers: &[SeqNo], join: bool) -> Fragments {
    sides.sort_unstable_by_key(|side| side.0);
    let mut fragments: Vec<Fragment> = Vec::new();
    // The sequence numbers of the ranges that cover the current key, each with the count of ranges that have
    // it.
    let mut active: BTreeMap<SeqNo, usize> = BTreeMap::new();
    let mut at = 0;
    while let Some(&(start, ..)) = sides.get(at) {
        while let Some(&(_, begins, seqno)) = sides.get(at).filter(|side| side.0 == start) {
            at += 1;
            let count = active.entry(seqno).or_default();
            // The count is not zero when a range ends, since the range has begun before.
            *count = if begins { *count + 1 } else { count.saturating_sub(1) };
            if *count == 0 {
                active.remove(&seqno);
            }
        }
        let Some(&(end, ..)) = sides.get(at).filter(|_| !active.is_empty()) else { continue };
        let seqnos = told_apart(&active, readers);
        match fragments.last_mut().filter(|last| join && last.end == start && last.seqnos == seqnos) {
            Some(last) => {
                last.end.clear();
                last.end.extend_from_slice(end);
            }
            None => fragments.push(Fragment { start: start.to_vec(), end: end.to_vec(), seqnos }),
        }
    }
    Fragments { fragments }
}

/// Returns the sequence numbers in `active` that are the newest visible one for some reader, newest first.
fn told_apart(active: &BTreeMap<SeqNo, usize>, readers: &[SeqNo]) -> Vec<SeqNo> {
    let mut seqnos = Vec::new();
    let mut unseen = Some(SeqNo::MAX);
    while let Some((&seqno, _)) = unseen.and_then(|most| active.range(..=most).next_back()) {
        seqnos.push(seqno);
        // Continue with the newest snapshot that cannot see `seqno`. Above the last of `readers`, any number
        // may be a snapshot.
        unseen = if readers.last().is_none_or(|&last| last < seqno) {
            seqno.checked_sub(1)
        } else {
            readers[..readers.partition_point(|&reader| reader < seqno)].last().copied()
        };
    }
    seqnos
}

impl FromIterator<RangeTombstone> for Fragments {
    fn from_iter<I: IntoIterator<Item = RangeTombstone>>(tombstones: I) -> Fragments {
        Fragments::new(tombstones)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::random::Random;

    fn t(start: &str, end: &str, seqno: SeqNo) -> RangeTombstone {
        RangeTombstone { start: start.into(), end: end.into(), seqno }
    }

    #[test]
    fn overlaps_are_cut() {
        let f = Fragments::new([t("f", "z", 4), t("a", "m", 9), t("q", "q", 7), t("y", "b", 8)]);
        let cut: Vec<_> = f.iter().collect();
        assert_eq!(cut, [t("a", "f", 9), t("f", "m", 9), t("f", "m", 4), t("m", "z", 4)]);
        assert_eq!(f.covering(b"g", 8), Some(4));
        assert_eq!(f.covering(b"g", 9), Some(9));
        assert_eq!(f.covering(b"z", 9), None);
        assert_eq!(f.covering(b"a", 3), None);
    }

    #[test]
    fn nested_tombstones_keep_what_their_readers_tell_apart() {
        let n = 50_000u32;
        let keys: Vec<[u8; 4]> = (0..=n).map(u32::to_be_bytes).collect();
        let nested = || (1..=n as usize).map(|i| (&keys[0][..], &keys[i][..], i as SeqNo));
        let numbers = |readers: &[SeqNo]| Fragments::seen_by(nested(), readers).ranges().count();
        assert_eq!(numbers(&[u64::from(n)]), 1);
        // The first part keeps a sequence number for each of the three readers, the middle part for two of
        // them, and the last part for one.
        assert_eq!(numbers(&[1000, 30_000, u64::from(n)]), 3 + 2 + 1);
        let from_each = (1..=n as usize).map(|i| (&keys[i - 1][..], &keys[n as usize][..], i as SeqNo));
        assert_eq!(Fragments::seen_by(from_each, &[u64::from(n)]).ranges().count(), n as usize);
    }

    #[test]
    fn what_is_not_sorted_is_not_taken() {
        let f = |start: &str, end: &str, seqnos: &[SeqNo]| Fragment {
            start: start.into(),
            end: end.into(),
            seqnos: seqnos.to_vec(),
        };
        assert!(Fragments::from_sorted(vec![f("a", "c", &[4, 2]), f("c", "d", &[9])]).is_some());
        for wrong in [
            vec![f("a", "c", &[2, 4])],
            vec![f("a", "c", &[4, 4])],
            vec![f("a", "c", &[])],
            vec![f("c", "c", &[1])],
            vec![f("a", "c", &[1]), f("b", "d", &[2])],
            vec![f("c", "d", &[1]), f("a", "b", &[2])],
        ] {
            assert_eq!(Fragments::from_sorted(wrong), None);
        }
    }

    #[test]
    fn fragments_agree_with_the_tombstones() {
        let mut random = Random::new(1);
        for _ in 0..200 {
            let tombstones: Vec<_> = (0..random.below(12))
                .map(|_| RangeTombstone {
                    start: vec![random.below(20) as u8],
                    end: vec![random.below(20) as u8],
                    seqno: random.below(8),
                })
                .collect();
            let f = Fragments::new(tombstones.clone());
            for pair in f.as_slice().windows(2) {
                assert!(pair[0].end <= pair[1].start);
            }
            for key in 0..22u8 {
                for snapshot in 0..9 {
                    let expected = tombstones
                        .iter()
                        .filter(|t| t.start[0] <= key && key < t.end[0] && t.seqno <= snapshot)
                        .map(|t| t.seqno)
                        .max();
                    assert_eq!(f.covering(&[key], snapshot), expected);
                }
                let span = f.span_at(&[key]);
                assert!(
                    span.start.is_none_or(|s| s <= &[key][..]) && span.end.is_none_or(|e| e > &[key][..])
                );
            }
            let readers: Vec<SeqNo> = (0..7).filter(|_| random.below(3) == 0).collect();
            let least = Fragments::seen_by(f.ranges(), &readers);
            for pair in least.as_slice().windows(2) {
                assert!(
                    pair[0].end < pair[1].start
                        || pair[0].end == pair[1].start && pair[0].seqnos != pair[1].seqnos
                );
            }
            let above = readers.last().copied().unwrap_or(0)..9;
            for snapshot in readers.iter().copied().chain(above) {
                for key in 0..22u8 {
                    assert_eq!(least.covering(&[key], snapshot), f.covering(&[key], snapshot));
                }
            }
            assert_eq!(Fragments::from_sorted(f.as_slice().to_vec()), Some(f.clone()));
            assert!(f.clip(Some(&[9]), Some(&[5])).is_empty());
            let clipped = f.clip(Some(&[5]), Some(&[9]));
            for key in 0..22u8 {
                let expected = if (5..9).contains(&key) { f.covering(&[key], 9) } else { None };
                assert_eq!(clipped.covering(&[key], 9), expected);
            }
        }
    }
}
