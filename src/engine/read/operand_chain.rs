//! Looks up keys whose newest entry is a merge operand. The lookup collects operands from newest to oldest
//! until it reaches a value, then applies them to that value.
//!
//! A key that is changed often has a long chain of operands. The lookup [caches](super::chain_cache) its
//! result, so that the next one applies only newer operands.

use super::chain_cache::WORTH_KEEPING;
use super::get::{Value, table_for, unknown_kind};
use super::point::ReadPoint;
use super::read_state::ReadState;
use crate::entry::{Entry, is_operand};
use crate::error::{Error, Result};
use crate::operator::{MergeOperator, Operands};
use crate::tables::Asker;
use esker_table::{Found, LookupKey, ReadOptions, SeqNo, Slice, Trailer};
use std::ops::ControlFlow::{self, Break, Continue};
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::path::Path;

/// A walk through the entries of one key, from newest to oldest. It collects operands until it reaches the
/// value that they apply to.
struct Descent<'a> {
    state: &'a ReadState,
    key: &'a LookupKey<'a>,
    point: &'a ReadPoint,
    options: &'a ReadOptions,
    asker: Asker,
    operands: Operands,
    /// A cached result that the snapshot sees. Looked up once the operands weigh [`WORTH_KEEPING`].
    kept: Option<Option<(SeqNo, Slice)>>,
    /// Whether the base value has an expiry. If so, the result is not cached.
    expires: bool,
}

/// `Break` carries the value that the operands apply to.
type Step = ControlFlow<Option<Value>>;

impl Descent<'_> {
    /// Takes the next older entry.
    fn take(&mut self, found: Found, path: Option<&Path>) -> Result<Step> {
        let trailer = found.trailer;
        if trailer.seqno() <= self.point.horizon {
            return Ok(Break(None));
        }
        if is_operand(trailer) {
            if let Some(kept) = self.reach_kept(trailer.seqno(), found.value.len()) {
                return Ok(Break(Some(Value::lasting(kept))));
            }
            self.operands.push(trailer, &found.value);
            return Ok(Continue(()));
        }
        self.operands.keep_after(trailer.seqno());
        Ok(Break(match Entry::shared(found) {
            Some(put @ (Entry::Value { .. } | Entry::Pointer { .. })) => {
                self.expires = put.expires_at().is_some();
                self.state.value_of_put(self.key.user_key, trailer.seqno(), put, self.point, self.options)?
            }
            Some(Entry::Delete) => None,
            _ => return Err(unknown_kind(path, trailer)),
        }))
    }

    /// Returns a cached result that includes the next operand, which has this sequence number and length.
    fn reach_kept(&mut self, seqno: SeqNo, len: usize) -> Option<Slice> {
        if self.kept.is_none() && self.operands.weight() + Operands::weight_of(len) >= WORTH_KEEPING {
            self.kept = Some(self.state.merged_values().get(self.key.user_key, self.point));
        }
        let (kept, value) = self.kept.as_mut()?.take_if(|(kept, _)| *kept >= seqno)?;
        self.operands.keep_after(kept);
        Some(value)
    }

    fn through_memtables(&mut self) -> Result<Step> {
        let LookupKey { user_key, snapshot, .. } = *self.key;
        for memtable in self.state.memtables() {
            let cover = memtable.covering_tombstone(user_key, snapshot);
            let mut cursor = memtable.cursor();
            cursor.seek(user_key, Trailer::lookup(snapshot));
            // Entries that other threads insert meanwhile may come out of order. All of them are newer than
            // the snapshot.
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

    fn through_tables(&mut self) -> Result<Option<Value>> {
        for slot in self.state.runs().iter().filter_map(|view| table_for(view, self.key)) {
            let table = slot.table()?;
            let cover = table.covering_tombstone(self.key.user_key, self.key.snapshot)?;
            let mut older = table.may_contain(self.key.hash)?.then_some(self.key.snapshot);
            while let Some(snapshot) = older
                && let Some(found) = self.state.entry_in(
                    &table,
                    &LookupKey { snapshot, ..*self.key },
                    self.options,
                    self.asker,
                )?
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
    /// Those of [`value_at`](ReadState::value_at). `Unmergeable`.
    pub(crate) fn merged(
        &self,
        key: &[u8],
        point: &ReadPoint,
        options: &ReadOptions,
    ) -> Result<Option<Value>> {
        self.merged_for(Asker::Scan, key, point, options)
    }

    /// Like [`merged`](ReadState::merged). The asker decides whether the entries may enter the cache of
    /// pairs.
    #[cold]
    pub(super) fn merged_for(
        &self,
        asker: Asker,
        key: &[u8],
        point: &ReadPoint,
        options: &ReadOptions,
    ) -> Result<Option<Value>> {
        let key = &LookupKey::new(key, point.seqno);
        let mut descent = Descent {
            state: self,
            key,
            point,
            options,
            asker,
            operands: Operands::default(),
            kept: None,
            expires: false,
        };
        let value = match descent.through_memtables()? {
            Break(value) => value,
            Continue(()) => descent.through_tables()?,
        };
        let Descent { operands, expires, .. } = descent;
        if operands.is_empty() {
            return Ok(value);
        }
        let operator = self.context.operator.as_deref();
        let merged = apply(operator, key.user_key, value.as_ref().map(|value| &*value.bytes), &operands)?;
        if !expires && operands.weight() >= WORTH_KEEPING {
            let memtables = self.memtables().map(|memtable| memtable.bytes_used()).sum();
            self.merged_values().offer(key.user_key, point.horizon, &operands, &merged, memtables);
        }
        Ok(Some(Value::merged(merged, value.as_ref())))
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
    let merged = catch_unwind(AssertUnwindSafe(|| operands.apply(operator, key, value)))
        .unwrap_or_else(|panic| Err(Error::panicked("the merge operator", &*panic).to_string()));
    merged.map(Slice::from).map_err(|what| failed(format!("{what}; put another value, or delete the key")))
}
