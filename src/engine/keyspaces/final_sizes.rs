//! [`FinalSizes`]: what the tables of a FIFO keyspace will take once their values have left the value tables
//! of an earlier strategy.

use crate::manifest::FileMeta;
use crate::options::KeyspaceOptions;
use crate::sorted::FlatMap;
use crate::sync::std_lock;
use std::sync::{Arc, Mutex, Weak};

/// The measured sizes by the numbers of their tables, each with the options for which it holds. No other lock
/// is taken under this one.
#[derive(Debug, Default)]
pub(crate) struct FinalSizes(Mutex<FlatMap<u64, (u64, Weak<KeyspaceOptions>)>>);

impl FinalSizes {
    /// `None` if the table has pointers, and was not measured with these options.
    pub(crate) fn get(&self, table: &FileMeta, options: &KeyspaceOptions) -> Option<u64> {
        if table.pointers.is_empty() {
            return Some(table.size);
        }
        let sizes = std_lock(&self.0);
        let (bytes, measured_with) = sizes.get(&table.number)?;
        std::ptr::eq(measured_with.as_ptr(), options).then_some(*bytes)
    }

    pub(crate) fn note(&self, table: &FileMeta, options: &Arc<KeyspaceOptions>, bytes: u64) {
        std_lock(&self.0).insert(table.number, (bytes, Arc::downgrade(options)));
    }
}
