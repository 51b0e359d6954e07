//! [`Bounds`]: the range of keys that a read may see, always as `[lower, upper)`.

use crate::batch::Op;
use crate::tables::ScanPrefix;
use esker_table::Slice;
use esker_table::key::compare_bytes;
use std::ops::Bound;

/// From `lower` (inclusive) to `upper` (exclusive). `None` means unbounded. Cheap to clone.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Bounds {
    pub(crate) lower: Option<Slice>,
    pub(crate) upper: Option<Slice>,
}

impl Op<'_> {
    /// The keys that this operation of a batch that is not committed yet can change.
    pub(crate) fn bounds(&self) -> Bounds {
        let end = match self.range_end() {
            Some([]) => Bound::Unbounded,
            Some(end) => Bound::Excluded(end),
            None => Bound::Included(self.key),
        };
        Bounds::new(Bound::Included(self.key), end)
    }
}

impl Bounds {
    /// All keys.
    pub(crate) fn all() -> Bounds {
        Bounds::default()
    }

    /// What a prefix filter can be asked, if anything.
    pub(super) fn scan_prefix(&self) -> Option<ScanPrefix<'_>> {
        Some(ScanPrefix::new(self.lower()?, self.upper()?)).filter(|prefix| prefix.len > 0)
    }

    /// Converts any pair of bounds. The next key after `k` is `k` followed by a zero byte, so an excluded
    /// start and an included end convert exactly.
    pub(crate) fn new(start: Bound<&[u8]>, end: Bound<&[u8]>) -> Bounds {
        let after = |key: &[u8]| {
            let mut next = Vec::with_capacity(key.len() + 1);
            next.extend_from_slice(key);
            next.push(0);
            Slice::from(next)
        };
        Bounds {
            lower: match start {
                Bound::Included(k) => (!k.is_empty()).then(|| Slice::copy_from(k)),
                Bound::Excluded(k) => Some(after(k)),
                Bound::Unbounded => None,
            },
            upper: match end {
                Bound::Included(k) => Some(after(k)),
                Bound::Excluded(k) => Some(Slice::copy_from(k)),
                Bound::Unbounded => None,
            },
        }
    }

    /// All keys that begin with `prefix`. The upper bound is the prefix up to its last byte that is not 0xff,
    /// with that byte increased by one. If there is no such byte, there is no upper bound.
    pub(crate) fn prefix(prefix: &[u8]) -> Bounds {
        let end = prefix.iter().rposition(|&b| b != 0xff).map(|last| {
            let mut end = prefix[..=last].to_vec();
            end[last] += 1;
            end
        });
        Bounds::new(Bound::Included(prefix), end.as_deref().map_or(Bound::Unbounded, Bound::Excluded))
    }

    /// Narrows the bounds to the keys after `key`.
    pub(crate) fn after(self, key: &[u8]) -> Bounds {
        let lower = Bounds::new(Bound::Excluded(key), Bound::Unbounded).lower;
        Bounds { lower: lower.max(self.lower), ..self }
    }

    /// Narrows the bounds to the keys before `key`.
    pub(crate) fn before(self, key: &[u8]) -> Bounds {
        if self.is_above(key) { self } else { Bounds { upper: Some(Slice::copy_from(key)), ..self } }
    }

    /// The lower bound, inclusive.
    pub(crate) fn lower(&self) -> Option<&[u8]> {
        self.lower.as_deref()
    }

    /// The upper bound, exclusive.
    pub(crate) fn upper(&self) -> Option<&[u8]> {
        self.upper.as_deref()
    }

    /// Whether no key lies within the bounds.
    pub(crate) fn is_empty(&self) -> bool {
        match (self.lower(), self.upper()) {
            (lower, Some(upper)) => compare_bytes(lower.unwrap_or_default(), upper).is_ge(),
            (_, None) => false,
        }
    }

    /// Whether `key` lies within the bounds.
    pub(crate) fn contains(&self, key: &[u8]) -> bool {
        !self.is_below(key) && !self.is_above(key)
    }

    /// Limits the target of a move in this direction to the bounds.
    pub(crate) fn clamp<'a>(&'a self, to: &'a [u8], forward: bool) -> &'a [u8] {
        if forward {
            self.upper().map_or(to, |upper| to.min(upper))
        } else {
            self.lower().map_or(to, |lower| to.max(lower))
        }
    }

    /// Whether `key` lies before the lower bound.
    #[inline]
    pub(crate) fn is_below(&self, key: &[u8]) -> bool {
        self.lower().is_some_and(|lower| compare_bytes(key, lower).is_lt())
    }

    /// Whether `key` lies at or after the upper bound.
    #[inline]
    pub(crate) fn is_above(&self, key: &[u8]) -> bool {
        self.upper().is_some_and(|upper| compare_bytes(key, upper).is_ge())
    }
}

#[cfg(test)]
#[cfg(not(loom))]
mod tests {
    use super::*;

    #[test]
    fn every_sort_of_bound() {
        let b = Bounds::new(Bound::Excluded(b"b"), Bound::Included(b"d"));
        for (key, inside) in
            [("a", false), ("b", false), ("b\0", true), ("c", true), ("d", true), ("d\0", false)]
        {
            assert_eq!(b.contains(key.as_bytes()), inside, "{key:?}");
        }
        assert!(Bounds::new(Bound::Included(b"c"), Bound::Excluded(b"c")).is_empty());
        assert!(Bounds::new(Bound::Included(b"d"), Bound::Excluded(b"c")).is_empty());
        assert!(Bounds::new(Bound::Unbounded, Bound::Excluded(b"")).is_empty());
        assert!(!Bounds::new(Bound::Included(b""), Bound::Included(b"")).is_empty());
        assert_eq!(Bounds::new(Bound::Included(b""), Bound::Unbounded), Bounds::all());
    }

    #[test]
    fn prefixes_end_where_they_should() {
        assert_eq!(Bounds::prefix(b""), Bounds::all());
        assert_eq!(Bounds::prefix(b"a\xff\xff").upper(), Some(&b"b"[..]));
        assert_eq!(Bounds::prefix(b"\xff\xff").upper(), None);
        assert!(Bounds::prefix(b"\xff\xff").contains(b"\xff\xff\x01"));
        assert!(!Bounds::prefix(b"ab").contains(b"ac"));
    }
}
