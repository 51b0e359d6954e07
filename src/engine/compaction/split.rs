//! [`Splitter`]: decides where one output table ends and the next begins. It never divides the entries of a
//! user key.

/// The keys before which the tables of a compaction end. Both lists ascend.
#[derive(Clone, Debug, Default)]
pub(crate) struct Cuts {
    /// No table has keys on both sides of one of these.
    pub(crate) borders: Vec<Vec<u8>>,
    /// A table ends at one of these if it has half its target size. Later compactions then find borders in
    /// the same places, and rewrite less.
    pub(crate) hints: Vec<Vec<u8>>,
}

/// Decides where to cut. Keys must come in ascending order.
#[derive(Debug)]
pub(crate) struct Splitter<'a> {
    /// Those that lie after the current key.
    borders: &'a [Vec<u8>],
    hints: &'a [Vec<u8>],
    table_bytes: u64,
}

impl<'a> Splitter<'a> {
    pub(crate) fn new(cuts: &'a Cuts, table_bytes: u64) -> Splitter<'a> {
        Splitter { borders: &cuts.borders, hints: &cuts.hints, table_bytes: table_bytes.max(1) }
    }

    /// Creates a splitter that cuts only by size.
    pub(crate) fn by_size(table_bytes: u64) -> Splitter<'a> {
        Splitter { borders: &[], hints: &[], table_bytes: table_bytes.max(1) }
    }

    /// Creates a splitter that never cuts.
    pub(crate) fn never() -> Splitter<'a> {
        Splitter::by_size(u64::MAX)
    }

    /// Whether a border lies at or before `user_key`.
    #[inline]
    pub(crate) fn has_border_up_to(&self, user_key: &[u8]) -> bool {
        self.borders.first().is_some_and(|border| border.as_slice() <= user_key)
    }

    /// Passes the next border if it lies at or before `user_key`. `None` stands for the end of all keys.
    #[inline]
    pub(crate) fn pass_border(&mut self, user_key: Option<&[u8]>) -> Option<&'a [u8]> {
        if user_key.is_some_and(|key| !self.has_border_up_to(key)) {
            return None;
        }
        self.borders.split_off_first().map(Vec::as_slice)
    }

    /// Returns where the current table, which has `size` bytes, should end, if that is at or before
    /// `user_key`.
    #[inline]
    pub(crate) fn end_before<'k>(&mut self, user_key: &'k [u8], size: u64) -> Option<&'k [u8]>
    where
        'a: 'k,
    {
        let mut passed = None;
        while self.hints.first().is_some_and(|hint| hint.as_slice() <= user_key) {
            passed = self.hints.split_off_first();
        }
        if let Some(hint) = passed
            && size >= self.table_bytes / 2
        {
            return Some(hint);
        }
        // A table may grow to twice its size on the way to a better end.
        let is_on_its_own = self.borders.is_empty() && self.hints.is_empty();
        (size / if is_on_its_own { 1 } else { 2 } >= self.table_bytes).then_some(user_key)
    }
}

#[cfg(all(test, not(loom)))]
mod tests {
    use super::*;

    #[test]
    fn a_table_ends_at_a_hint_from_half_its_size_and_anywhere_at_twice() {
        let cuts = Cuts { borders: Vec::new(), hints: vec![b"c".into(), b"f".into(), b"x".into()] };
        let mut splitter = Splitter::new(&cuts, 100);
        for (key, size, end) in [
            ("d", 49, ""),
            ("e", 199, ""),
            ("g", 50, "f"),
            ("h", 200, "h"),
            ("x", 9, ""),
            ("y", 99, ""),
            ("z", 100, "z"),
        ] {
            assert_eq!(
                splitter.end_before(key.as_bytes(), size).unwrap_or_default(),
                end.as_bytes(),
                "{key}"
            );
        }
    }

    #[test]
    fn every_border_is_passed_once() {
        let cuts = Cuts { borders: vec![b"c".into(), b"d".into(), b"x".into()], hints: Vec::new() };
        let mut splitter = Splitter::new(&cuts, 100);
        let mut up_to = |key| std::iter::from_fn(|| splitter.pass_border(key)).collect::<Vec<_>>().concat();
        assert_eq!([up_to(Some(b"b")), up_to(Some(b"d")), up_to(None)], [&b""[..], b"cd", b"x"]);
    }
}
