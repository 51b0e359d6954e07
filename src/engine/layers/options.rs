//! The options of keyspaces and writes for layers.

use crate::hook::{CollectorFactory, Fold};
use crate::options::{FifoTables, KeyspaceOptions};
use crate::write::WriteOptions;
use std::sync::Arc;

#[doc(hidden)]
impl KeyspaceOptions {
    /// Sets the fold, which is recorded by name. It rules out a time to live and a merge operator.
    #[must_use]
    pub fn fold(mut self, fold: Arc<dyn Fold>) -> Self {
        self.values.fold = Some(fold);
        self
    }

    /// Sets the collector, which is recorded by name. It rules out a merge operator.
    #[must_use]
    pub fn collector(mut self, collector: Arc<dyn CollectorFactory>) -> Self {
        self.values.collector = Some(collector);
        self
    }

    /// Sets further rules for the FIFO strategy. They are not recorded, so give them at each opening.
    #[must_use]
    pub fn fifo_tables(mut self, rules: FifoTables) -> Self {
        self.values.fifo_tables = Some(rules);
        self
    }
}

#[doc(hidden)]
impl WriteOptions {
    /// Sets whether the write succeeds where a store in memory would fail with
    /// [`Error::Full`](crate::Error::Full). The store then exceeds its limit. On a [full
    /// disk](crate#a-full-disk), it may use a part of the reserve. This is for a write that must come before
    /// a larger delete.
    #[must_use]
    pub fn unlimited(mut self, yes: bool) -> Self {
        self.unlimited = yes;
        self
    }
}
