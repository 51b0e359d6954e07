//! Which commits are [packed](crate::record::Packed), so that their long values are written only once.
//!
//! A flush can adopt only a segment that holds nothing but the writes of its own memtables. So packing is for
//! one keyspace at a time. It begins when that keyspace has filled a memtable with long values while no other
//! was written, and ends when that is no longer so. Otherwise the values would be compressed twice.

use crate::batch::{MAX_PAYLOAD_HEADER_LEN, Op, Ops};
use crate::entry::Entry;
use crate::manifest::KeyspaceId;
use crate::options::Compression;
use crate::record::{MAX_PAYLOAD_LEN, Packed};
use crate::sync::std_lock;
use crate::value_tables::LONG;
use std::sync::Mutex;
use std::sync::atomic::{AtomicU64, Ordering};

/// A commit is searched for long values only if its operations have at least this many bytes on average. So
/// each long value may come with some short ones.
const LONG_ON_AVERAGE: usize = LONG / 16;

/// Whether commits are packed.
#[derive(Debug, Default)]
pub(crate) struct Packing {
    /// The keyspace whose long values are packed, and their compression. No other lock is taken under this
    /// one.
    chosen: Mutex<Option<(KeyspaceId, Compression)>>,
    /// The bytes of the long values that were written since the last seal.
    long_bytes: AtomicU64,
}

/// The packed operations of a commit.
pub(crate) struct PackedOps {
    pub(super) payload: Packed,
    /// For each block, the position of its operation in the commit.
    pub(super) positions: Vec<u64>,
    pub(super) compression: Compression,
}

impl Packing {
    /// All segments from the current one on must allow packed commits, unless `chosen` is `None`.
    pub(crate) fn choose(&self, chosen: Option<(KeyspaceId, Compression)>) {
        *std_lock(&self.chosen) = chosen;
    }

    /// The bytes of the long values that were written since the last call.
    pub(crate) fn take_long_bytes(&self) -> u64 {
        self.long_bytes.swap(0, Ordering::Relaxed)
    }

    /// Compresses and checksums the long values of a commit. `None` if it has none that is to be packed.
    #[inline]
    pub(crate) fn pack(&self, ops: &Ops<'_>) -> Option<Box<PackedOps>> {
        // A shorter commit has no long value. Packing may add a little, so a payload must be well below its
        // limit.
        if !(LONG..MAX_PAYLOAD_LEN / 2).contains(&ops.byte_len()) {
            return None;
        }
        self.pack_long(ops)
    }

    /// The rest of [`pack`](Packing::pack). Not inlined, so that the path of short writes stays short.
    #[inline(never)]
    fn pack_long(&self, ops: &Ops<'_>) -> Option<Box<PackedOps>> {
        if ops.byte_len() / LONG_ON_AVERAGE < ops.count() as usize {
            return None;
        }
        // Count them even while packing is off: the count decides when it begins.
        let long_bytes: usize = ops.iter().filter_map(|op| long_value(&op)).map(<[u8]>::len).sum();
        self.long_bytes.fetch_add(long_bytes as u64, Ordering::Relaxed);
        let chosen = *std_lock(&self.chosen);
        let (keyspace, compression) = chosen?;
        if long_bytes == 0 || ops.iter().any(|op| op.keyspace != keyspace) {
            return None;
        }
        // Each long value becomes a block. Keys, short values and expiries stay in the plain bytes.
        let mut payload = Packed::default();
        let mut positions = Vec::new();
        for (op, position) in ops.iter().zip(0..) {
            op.encode_without_value(&mut payload.plain);
            let mut rest = op.value;
            if let Some(value) = long_value(&op) {
                // Without memory for it, the commit goes to the log as it is.
                payload.add_block(value, compression).ok()?;
                positions.push(position);
                rest = &op.value[value.len()..];
            }
            payload.plain.extend_from_slice(rest);
        }
        Some(Box::new(PackedOps { payload, positions, compression }))
    }
}

/// The value of a put without its expiry, if it is long.
fn long_value<'a>(op: &Op<'a>) -> Option<&'a [u8]> {
    match op.entry()? {
        Entry::Value { bytes, .. } if bytes.len() >= LONG => Some(bytes),
        _ => None,
    }
}

impl PackedOps {
    /// An upper bound of the payload's length without its time.
    pub(crate) fn len(&self) -> usize {
        MAX_PAYLOAD_HEADER_LEN + self.payload.len()
    }
}
