//! [`ValueTable`]: a [value table](crate::value_tables) as a version sees it.

use super::file_meta::FileMeta;
use std::sync::Arc;

/// A value table, and how much of it the tables of a version need.
#[derive(Clone, Debug)]
pub(crate) struct ValueTable {
    pub(crate) meta: Arc<FileMeta>,
    /// The bytes of the values that are pointed to.
    pub(crate) live: u64,
    /// How many tables point into it.
    pub(crate) users: u64,
}

impl ValueTable {
    /// The bytes of the values that nothing points to.
    pub(crate) fn dead(&self) -> u64 {
        self.meta.value_bytes.unwrap_or(0).saturating_sub(self.live)
    }
}
