//! Looks up keys whose newest entry is a merge operand. The lookup collects operands from newest to oldest until it reaches a
//! value, then applies them to that value.
//!
//! A key that is changed often has many operands in its memtable. [`MergedValues`] caches the results of such lookups, so that
//! the next lookup applies only newer operands. Without the cache, a counter that is read after each change would take quadratic
//! time.

use super::get::{Value, table_for};
use super::state::ReadState;
use super::visible::unknown_kind;
use crate::error::{Error, Result};
use crate::operator::{MergeOperator, Operands, is_operand};
use crate::sync::std_lock;
use esker_table::{Found, Kind, LookupKey, ReadOptions, SeqNo, Slice, Trailer};
use std::collections::HashMap;
use std::ops::ControlFlow::{self, Break, Continue};
use std::path::Path;
use std::sync::Mutex;

/// A result is cached if the lookup applied at least this many operands.
const WORTH_KEEPING: usize = 8;

/// The size limit of one read state's result cache, in bytes. The cache is cleared when it would exceed the limit.
const KEPT_BYTES: usize = 256 << 10;

/// The estimated overhead of a result.
const RESULT_BYTES: usize = 96;

/// A cache of merge results: the values that keys had at given sequence numbers. Each [`ReadState`] has its own cache, because a
/// compaction can invalidate results when a filter or a time to live removes entries.
#[derive(Debug, Default)]
pub(super) struct MergedValues(Mutex<MergedByKey>);

#[derive(Debug, Default)]
struct MergedByKey {
    /// Ascending by sequence number. The older results serve snapshots and transactions that read at older sequence numbers.
    values: HashMap<Box<[u8]>, Vec<(SeqNo, Slice)>>,
    bytes: usize,
}

impl MergedValues {
    /// The newest result that `snapshot` sees.
    fn get(&self, key: &[u8], snapshot: SeqNo) -> Option<(SeqNo, Slice)> {
        std_lock(&self.0).values.get(key)?.iter().rfind(|(seqno, _)| *seqno <= snapshot).cloned()
    }

    fn insert(&self, key: &[u8], seqno: SeqNo, value: &Slice) {
        let bytes_of = |results: &[(SeqNo, Slice)]| -> usize {
            results.iter().map(|(_, value)| key.len() + value.len() + RESULT_BYTES).sum()
        };
        let mut kept = std_lock(&self.0);
        let mut results = kept.values.remove(key).unwrap_or_default();
        kept.bytes -= bytes_of(&results);
        results.insert(results.partition_point(|(older, _)| *older < seqno), (seqno, value.clone()));
        // Thin out the results, so that they are spaced more widely the older they are. A result is dropped if its two neighbours
        // are no further apart, in sequence numbers, than the newer neighbour is from the newest result. So the number of results
        // stays logarithmic, and a reader's work grows only with the age of its snapshot.
        let newest = results[results.len() - 1].0;
        for at in (1..results.len() - 1).rev() {
            if results[at + 1].0 - results[at - 1].0 <= newest - results[at + 1].0 {
                results.remove(at);
            }
        }
        while bytes_of(&results) > KEPT_BYTES {
            results.remove(0);
        }
        if kept.bytes + bytes_of(&results) > KEPT_BYTES {
            *kept = MergedByKey::default();
        }
        if !results.is_empty() {
            kept.bytes += bytes_of(&results);
            kept.values.insert(key.into(), results);
        }
    }
}

/// A walk through the entries of one key, from newest to oldest. It collects operands until it reaches the value that they apply
/// to.
struct Descent<'a> {
    state: &'a ReadState,
    key: &'a LookupKey<'a>,
    operands: Operands,
    /// A cached result that the snapshot sees. Looked up once there are [`WORTH_KEEPING`] operands.
    kept: Option<(SeqNo, Slice)>,
    /// Whether the base value has an expiry. If so, the result is not cached.
    expires: bool,
}

/// `Break` carries the value that the operands apply to.
type Step = ControlFlow<Option<Slice>>;

impl Descent<'_> {
    /// Takes the next older entry.
    fn take(&mut self, found: Found, path: Option<&Path>) -> Result<Step> {
        let Found { trailer, value } = found;
        if is_operand(trailer) {
            self.operands.push(trailer, &value);
            return Ok(self.reach_kept(trailer.seqno()));
        }
        self.operands.keep_after(trailer.seqno());
        Ok(Break(match trailer.kind() {
            Some(Kind::Put) => Some(value),
            Some(Kind::Delete) => None,
            Some(Kind::PutExpiry) => {
                self.expires = true;
                Value::unless_expired(trailer, value, self.state.now_millis()).map(|value| value.bytes)
            }
            _ => return Err(unknown_kind(path, trailer)),
        }))
    }

    /// Ends the walk if a cached result already includes the operand at `seqno`.
    fn reach_kept(&mut self, seqno: SeqNo) -> Step {
        if self.operands.len() == WORTH_KEEPING {
            self.kept = self.state.merged_values().get(self.key.user_key, self.key.snapshot);
        }
        let Some((kept, value)) = self.kept.take_if(|(kept, _)| *kept >= seqno) else { return Continue(()) };
        self.operands.keep_after(kept);
        Break(Some(value))
    }

    fn through_memtables(&mut self) -> Result<Step> {
        let LookupKey { user_key, snapshot, .. } = *self.key;
        for memtable in self.state.memtables() {
            let cover = memtable.covering_tombstone(user_key, snapshot);
            let mut cursor = memtable.cursor();
            cursor.seek(user_key, Trailer::lookup(snapshot));
            // Entries that other threads insert meanwhile may come out of order. All of them are newer than the snapshot.
            while cursor.valid() && cursor.key() <= user_key {
                let trailer = cursor.trailer();
                if trailer.seqno() <= snapshot
                    && cover.is_none_or(|cover| cover < trailer.seqno())
                    && let Break(value) = self.take(Found { trailer, value: cursor.value_slice() }, None)?
                {
                    return Ok(Break(value));
                }
                cursor.next();
            }
            if cover.is_some() {
                return Ok(Break(None));
            }
        }
        Ok(Continue(()))
    }

    fn through_tables(&mut self, options: &ReadOptions) -> Result<Option<Slice>> {
        for slot in self.state.runs().iter().filter_map(|view| table_for(view, self.key)) {
            let table = slot.table()?;
            let cover = table.fragments()?.and_then(|all| all.covering(self.key.user_key, self.key.snapshot));
            let mut older = table.may_contain(self.key.hash)?.then_some(self.key.snapshot);
            while let Some(snapshot) = older
                && let Some(found) = table.get(&LookupKey { snapshot, ..*self.key }, options)?
                && cover.is_none_or(|cover| cover <= found.trailer.seqno())
            {
                older = found.trailer.seqno().min(snapshot).checked_sub(1);
                if let Break(value) = self.take(found, Some(table.path()))? {
                    return Ok(value);
                }
            }
            if cover.is_some() {
                break;
            }
        }
        Ok(None)
    }
}

impl ReadState {
    /// The value of a key whose newest entry is an operand.
    ///
    /// # Errors
    /// Those of [`get`](ReadState::get). `Unmergeable`.
    #[cold]
    pub(super) fn merged(&self, key: &LookupKey<'_>, options: &ReadOptions) -> Result<Option<Slice>> {
        let mut descent =
            Descent { state: self, key, operands: Operands::default(), kept: None, expires: false };
        let value = match descent.through_memtables()? {
            Break(value) => value,
            Continue(()) => descent.through_tables(options)?,
        };
        let Descent { operands, expires, .. } = descent;
        if operands.is_empty() {
            return Ok(value);
        }
        let operator = self.operator().map(|operator| &**operator);
        let merged = apply(operator, key.user_key, value.as_deref(), &operands)?;
        if operands.len() >= WORTH_KEEPING && !expires {
            self.merged_values().insert(key.user_key, operands.newest(), &merged);
        }
        Ok(Some(merged))
    }
}

/// Applies operands for a reader.
///
/// # Errors
/// `Unmergeable`.
pub(crate) fn apply(
    operator: Option<&dyn MergeOperator>,
    key: &[u8],
    value: Option<&[u8]>,
    operands: &Operands,
) -> Result<Slice> {
    let failed = |what: String| Error::Unmergeable { key: key.to_vec(), what };
    let missing =
        "this program lacks the keyspace's merge operator; give it to `KeyspaceOptions::merge_operator`";
    let operator = operator.ok_or_else(|| failed(missing.to_owned()))?;
    let merged = operands.apply(operator, key, value);
    merged.map(Slice::from).map_err(|what| failed(format!("{what}; put another value, or delete the key")))
}
