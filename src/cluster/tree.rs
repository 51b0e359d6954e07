//! [`CollectTree`]: fills a B-tree from an iterator.
//!
//! `collect` sorts the items first, and so compiles a whole stable sort for each type of iterator. The
//! cluster's trees are small, or get their items in order, so inserting them one by one costs little.

/// Like [`Iterator::collect`], for a `BTreeMap` or a `BTreeSet`.
pub(crate) trait CollectTree: Iterator + Sized {
    fn collect_tree<T: Default + Extend<Self::Item>>(self) -> T {
        let mut tree = T::default();
        tree.extend(self);
        tree
    }
}

impl<I: Iterator> CollectTree for I {}
