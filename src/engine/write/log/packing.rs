//! Which commits are [packed](crate::record::Packed), so that their long values are written only once.
//!
//! A flush can adopt only a segment that holds nothing but the writes of its own memtables. So packing is for one keyspace at a
//! time. It begins when that keyspace has filled a memtable with long values while no other was written, and ends when that is no
//! longer so. Otherwise the values would be compressed twice.

use crate::batch::{MAX_PAYLOAD_HEADER_LEN, Ops};
use crate::entry::Entry;
use crate::manifest::KeyspaceId;
use crate::options::Compression;
use crate::record::{MAX_PAYLOAD_LEN, Packed};
use crate::sync::std_lock;
use crate::value_tables::LONG;
use std::sync::Mutex;

/// The keyspace whose long values are packed, and their compression. No other lock is taken under this one.
#[derive(Debug, Default)]
pub(crate) struct Packing(Mutex<Option<(KeyspaceId, Compression)>>);

/// The packed operations of a commit.
pub(crate) struct PackedOps {
    pub(super) payload: Packed,
    /// For each block, the position of its operation in the commit.
    pub(super) positions: Vec<u64>,
}

impl Packing {
    /// All segments from the current one on must allow packed commits, unless `chosen` is `None`.
    pub(crate) fn choose(&self, chosen: Option<(KeyspaceId, Compression)>) {
        *std_lock(&self.0) = chosen;
    }

    /// The keyspace that is being filled with long values.
    pub(crate) fn keyspace(&self) -> Option<KeyspaceId> {
        std_lock(&self.0).map(|(keyspace, _)| keyspace)
    }

    /// Compresses and checksums the long values of a commit. `None` if it has none that is to be packed.
    #[inline]
    pub(crate) fn pack(&self, ops: &Ops<'_>) -> Option<Box<PackedOps>> {
        // Packing may add a little to a payload.
        (LONG..MAX_PAYLOAD_LEN / 2).contains(&ops.byte_len()).then(|| self.pack_long(ops))?
    }

    #[inline(never)]
    fn pack_long(&self, ops: &Ops<'_>) -> Option<Box<PackedOps>> {
        let (keyspace, compression) = (*std_lock(&self.0))?;
        let (mut payload, mut positions) = (Packed::default(), Vec::new());
        for (op, position) in ops.iter().zip(0..) {
            if op.keyspace != keyspace {
                return None;
            }
            op.encode_without_value(&mut payload.plain);
            let mut rest = op.value;
            if let Some(Entry::Value { bytes, .. }) = op.entry()
                && bytes.len() >= LONG
            {
                payload.add_block(bytes, compression);
                positions.push(position);
                rest = &op.value[bytes.len()..];
            }
            payload.plain.extend_from_slice(rest);
        }
        (!positions.is_empty()).then(|| Box::new(PackedOps { payload, positions }))
    }
}

impl PackedOps {
    /// An upper bound of the payload's length without its time.
    pub(crate) fn len(&self) -> usize {
        MAX_PAYLOAD_HEADER_LEN + self.payload.len()
    }
}
