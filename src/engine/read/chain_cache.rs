//! [`MergedValues`]: the values that lookups have computed from long chains of merge operands.
//!
//! Without this cache, a counter that is read after each change would take quadratic time. A result is kept
//! only if it is much smaller than the operands that it replaces, and the cache may grow with the memtables.
//! So there is room for the results of all chains in memtables, however many keys have one.

use super::point::ReadPoint;
use crate::operator::Operands;
use crate::sync::std_lock;
use esker_table::{SeqNo, Slice};
use std::collections::{BTreeMap, HashMap};
use std::sync::Mutex;

/// Operands of a smaller [weight](Operands::weight) are applied again by each lookup. This is about eight
/// short ones.
pub(super) const WORTH_KEEPING: usize = 512;

/// A result is kept if its operands weigh this many times its size. The cache may take the same part of the
/// memtables' size.
const SAVING: usize = 2;

/// The room for results of chains in tables, in bytes.
const MIN_ROOM: usize = 256 << 10;

/// The estimated overhead of a result.
const RESULT_BYTES: usize = 96;

/// The values that keys had at given sequence numbers. Each [`ReadState`](super::ReadState) has its own
/// cache, because a compaction can invalidate results when a filter removes entries.
#[derive(Debug, Default)]
pub(super) struct MergedValues(Mutex<Kept>);

/// The results of one key, ascending by sequence number. The older ones serve snapshots and transactions.
type Results = Vec<(SeqNo, Slice)>;

#[derive(Debug, Default)]
struct Kept {
    /// A result lacks the operands that had expired, so it serves only readers with the same horizon.
    by_horizon: BTreeMap<SeqNo, HashMap<Box<[u8]>, Results>>,
    bytes: usize,
}

fn bytes_of(key: &[u8], results: &[(SeqNo, Slice)]) -> usize {
    results.iter().map(|(_, value)| key.len() + value.len() + RESULT_BYTES).sum()
}

impl MergedValues {
    /// The newest result that a reader at `point` can use.
    pub(super) fn get(&self, key: &[u8], point: &ReadPoint) -> Option<(SeqNo, Slice)> {
        let kept = std_lock(&self.0);
        kept.by_horizon
            .get(&point.horizon)?
            .get(key)?
            .iter()
            .rfind(|(seqno, _)| *seqno <= point.seqno)
            .cloned()
    }

    /// Keeps `value`, the result of `operands`, if that is worth its memory. `memtables` is the size of the
    /// memtables in bytes.
    pub(super) fn offer(
        &self,
        key: &[u8],
        horizon: SeqNo,
        operands: &Operands,
        value: &Slice,
        memtables: usize,
    ) {
        let (result, room) = ([(operands.newest(), value.clone())], MIN_ROOM + memtables / SAVING);
        let bytes = bytes_of(key, &result);
        if bytes * SAVING > operands.weight() || bytes > room {
            return;
        }
        let kept = &mut *std_lock(&self.0);
        while kept.bytes + bytes > room {
            kept.shrink();
        }
        let results = kept.by_horizon.entry(horizon).or_default().entry(key.into()).or_default();
        kept.bytes -= bytes_of(key, results);
        let [result] = result;
        results.insert(results.partition_point(|(older, _)| *older < result.0), result);
        thin(results);
        kept.bytes += bytes_of(key, results);
    }
}

impl Kept {
    /// Drops the results of the oldest horizon, or those of every second key if there is only one horizon.
    fn shrink(&mut self) {
        let is_only = self.by_horizon.len() == 1;
        let Some(mut oldest) = self.by_horizon.first_entry() else { return };
        let mut stays = true;
        oldest.get_mut().retain(|key, results| {
            stays = is_only && !stays;
            self.bytes -= if stays { 0 } else { bytes_of(key, results) };
            stays
        });
        if oldest.get().is_empty() {
            oldest.remove();
        }
    }
}

/// Spaces results more widely the older they are. A result is dropped if its two neighbours are no further
/// apart, in sequence numbers, than the newer neighbour is from the newest result. So the number of results
/// stays logarithmic, and a reader's work grows only with the age of its snapshot.
fn thin(results: &mut Results) {
    let newest = results[results.len() - 1].0;
    for at in (1..results.len() - 1).rev() {
        if results[at + 1].0 - results[at - 1].0 <= newest - results[at + 1].0 {
            results.remove(at);
        }
    }
}
