//! [`ChangeBatch`], [`Change`] and [`ChangeKind`]: what a feed returns.

use crate::batch::Op;
use crate::entry::Entry;
use esker_table::Slice;
use std::sync::Arc;

/// The changes that one call made atomically: a put, a delete, a whole batch, an ingest or the drop of a
/// keyspace.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct ChangeBatch {
    /// The changes, in the order in which they apply. There is at least one.
    pub changes: Vec<Change>,
    /// The [position](super::Changes::position) after this batch.
    pub next: u64,
}

/// One change of a store.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Change {
    /// Its sequence number. The first change of a store has the number 1.
    pub seqno: u64,
    /// The name of the changed keyspace. Empty for [`ChangeKind::Unlogged`].
    pub keyspace: Arc<str>,
    /// What has changed.
    pub kind: ChangeKind,
}

/// What a [`Change`] does.
///
/// The feed reports no change when an entry expires, or when a compaction filter or a FIFO compaction removes
/// it.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum ChangeKind {
    /// The key has this value.
    Put {
        /// The key.
        key: Slice,
        /// The value.
        value: Slice,
    },
    /// The key has this value until it expires.
    PutExpiring {
        /// The key.
        key: Slice,
        /// The value.
        value: Slice,
        /// When the value expires, in milliseconds since 1970.
        expires_millis: u64,
    },
    /// The keyspace's merge operator combines the operand with the key's value.
    Merge {
        /// The key.
        key: Slice,
        /// The operand, not the result.
        operand: Slice,
    },
    /// The key is deleted. It may not have existed.
    Delete {
        /// The key.
        key: Slice,
    },
    /// All keys in a range are deleted. An empty or inverted range deletes nothing.
    DeleteRange {
        /// The start of the range, inclusive.
        start: Slice,
        /// Its end, exclusive.
        end: Slice,
    },
    /// The keyspace has changed in a way that [bypasses the log](crate#changes-that-bypass-the-log), so read
    /// it again. That is an ingest, a large commit or a drop of tables. A feed with a filter also reports the
    /// unlogged writes that it cannot return, and may report several changes as one. After failures of the
    /// disk, a change that returned an error may be reported too.
    Ingested,
    /// The keyspace was dropped. A later one may have the same name.
    KeyspaceDropped,
    /// The log has nothing for some sequence numbers. These numbers belong to writes in keyspaces without a
    /// log, to [unlogged](crate::WriteOptions::unlogged) writes, to a large commit that is reported next, or
    /// to a failed ingest or drop.
    Unlogged {
        /// How many sequence numbers have no record, starting with that of this change.
        count: u64,
    },
}

impl ChangeKind {
    /// The key, if the change concerns exactly one.
    pub fn key(&self) -> Option<&[u8]> {
        match self {
            ChangeKind::Put { key, .. }
            | ChangeKind::PutExpiring { key, .. }
            | ChangeKind::Merge { key, .. }
            | ChangeKind::Delete { key } => Some(key),
            _ => None,
        }
    }

    /// The change of an ingest or a drop.
    pub(super) fn of_mark(is_drop: bool) -> ChangeKind {
        if is_drop { ChangeKind::KeyspaceDropped } else { ChangeKind::Ingested }
    }

    /// Converts a logged operation to a change. Returns `None` if `op` is not valid. Copies the bytes, so
    /// that a caller who keeps a key does not pin a whole chunk of the log in memory.
    pub(super) fn of(op: &Op<'_>) -> Option<ChangeKind> {
        let key = Slice::copy_from(op.key);
        Some(match op.entry()?.map(Slice::copy_from) {
            Entry::Value { bytes: value, expires_at: None } => ChangeKind::Put { key, value },
            Entry::Value { bytes: value, expires_at: Some(expires_millis) } => {
                ChangeKind::PutExpiring { key, value, expires_millis }
            }
            Entry::Operand { bytes: operand, .. } => ChangeKind::Merge { key, operand },
            Entry::Delete => ChangeKind::Delete { key },
            // No batch has one.
            Entry::Pointer { .. } => return None,
            Entry::RangeDelete { end } => ChangeKind::DeleteRange { start: key, end },
        })
    }
}

/// Whether an operation can change a key that begins with `prefix`.
pub(super) fn touches(op: &Op<'_>, prefix: &[u8]) -> bool {
    let Some(end) = op.range_end() else { return op.key.starts_with(prefix) };
    // `first` is the only candidate for the smallest key in the range that has the prefix.
    let first = op.key.max(prefix);
    first.starts_with(prefix) && first < end
}

#[cfg(test)]
#[cfg(not(loom))]
mod tests {
    use super::*;
    use esker_table::Kind;

    fn op<'a>(kind: Kind, key: &'a str, value: &'a [u8]) -> Op<'a> {
        Op { kind, keyspace: 0, key: key.as_bytes(), value }
    }

    #[test]
    fn the_time_of_expiry_is_split_from_the_value() {
        let (key, value) = (Slice::copy_from(b"k"), Slice::copy_from(b"v"));
        let expiring = ChangeKind::of(&op(Kind::PutExpiry, "k", b"v\x01\x02\0\0\0\0\0\0"));
        assert_eq!(
            expiring,
            Some(ChangeKind::PutExpiring { key: key.clone(), value: value.clone(), expires_millis: 513 })
        );
        assert_eq!(ChangeKind::of(&op(Kind::PutExpiry, "k", b"short")), None);
        assert_eq!(
            ChangeKind::of(&op(Kind::Merge, "k", b"v")),
            Some(ChangeKind::Merge { key, operand: value })
        );
    }

    #[test]
    fn a_range_touches_a_prefix_if_they_share_a_key() {
        let deletes = |start, end: &str| touches(&op(Kind::RangeDelete, start, end.as_bytes()), b"b/");
        assert!(deletes("a", "c") && deletes("b/1", "b/2") && deletes("", "b/\0") && deletes("b/z", "z"));
        assert!(!deletes("a", "b/") && !deletes("b0", "z") && !deletes("b/2", "b/1") && !deletes("b/", "b/"));
    }
}
