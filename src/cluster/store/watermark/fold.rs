//! [`PrevFold`]: merges two records of a key when the engine drops the older one, and drops records whose
//! tombstones and expired values are no longer needed. The merged record keeps the older `prev`: the list of
//! the siblings that were replaced.

use super::Watermark;
use crate::store::record::{self, HeadRecord, Leftover, newest};
use esker::Slice;
use esker::layers::{Fold, Folded, Shadow};
use std::sync::Arc;

/// The name of the fold. The engine stores it with every keyspace of records.
pub const PREV_FOLD_NAME: &str = "esker.prev/1";

/// Gives the newer of two records the `prev` of the older one; see `RECORD.md`. The fold is associative,
/// because it always keeps the oldest `prev`.
///
/// Compaction drops a record if three conditions hold. The key has no older entry. All siblings are
/// tombstones or expired values from before the watermark. The watermark covers the record's clock. If the
/// record has separate values, the store must delete them first.
///
/// Records that cannot be decoded are left as they are. Reads report them.
pub(crate) struct PrevFold {
    /// The name of the engine keyspace.
    heads: String,
    watermark: Arc<Watermark>,
}

impl PrevFold {
    pub(crate) fn new(heads: &str, watermark: Arc<Watermark>) -> PrevFold {
        PrevFold { heads: heads.to_owned(), watermark }
    }
}

impl Fold for PrevFold {
    fn name(&self) -> &str {
        PREV_FOLD_NAME
    }

    fn fold(&self, shadow: &Shadow<'_>) -> Folded {
        let Some(newer) = shadow.newer else { return Folded::Newer };
        let decode = |bytes: &[u8]| HeadRecord::decode(&Slice::copy_from(bytes));
        let Ok(newer) = decode(newer) else { return Folded::Newer };
        if !self.watermark.keeps_prev {
            return Folded::Newer;
        }
        // If the older entry is an engine delete, the key had no record. So the newer record counts as a
        // first insert.
        let Ok(older) = shadow.older.map_or(Ok(HeadRecord::default()), decode) else { return Folded::Newer };
        if newer.prev == older.prev {
            return Folded::Newer;
        }
        let mut bytes = Vec::new();
        record::encode(&mut bytes, &newer.set, &older.prev, |_| false);
        Folded::Value(bytes)
    }

    fn keeps_deletes(&self) -> bool {
        true
    }

    fn allows_range_deletes(&self) -> bool {
        true
    }

    fn drop_at_bottom(&self, storage_key: &[u8], record: Option<&[u8]>) -> bool {
        let Some(record) = record else { return true };
        if self.watermark.counter_of(&self.heads, storage_key) == 0 {
            return false;
        }
        let has_ended = |sibling| self.watermark.has_ended(&sibling);
        match newest::leftover(record, has_ended, |dot| self.watermark.covers(dot)) {
            Ok(Leftover::Nothing) => true,
            Ok(Leftover::SeparateValues) => {
                self.watermark.note_ended(&self.heads, storage_key);
                false
            }
            Ok(Leftover::Something) | Err(_) => false,
        }
    }
}
