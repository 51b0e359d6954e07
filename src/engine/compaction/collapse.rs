//! [`Collapse`]: decides which entries of a merged stream survive.
//!
//! Snapshots divide the sequence numbers into *stripes*. Within a stripe, readers can see only the newest
//! version of a key, so only that version is kept:
//!
//! ```text
//!   snapshots            12           20
//!   stripes     ..─────12 │ 13─────20 │ 21───..
//!   versions    3   9  11 │ 14  17    │ 25
//!   kept               11 │     17    │ 25
//! ```
//!
//! Invariant: for every key, every live snapshot and the newest state, a read returns the same result before
//! and after the compaction. There are two intended exceptions:
//! - A compaction filter and a fold's `drop_at_bottom` change the newest state, but never the view of a
//!   snapshot that existed when the job was planned.
//! - A fold may change the value of a surviving entry for every reader.
//!
//! The rules:
//! - An entry is dropped if a range tombstone of its own stripe deletes it.
//! - A delete is dropped if no older version of its key survives in the stream and none can exist below. In a
//!   keyspace with a fold, the fold may keep such a delete.
//! - In a flush, a delete of the oldest stripe is dropped with the entries that it hides, if no table's
//!   filter has the key.
//! - A range tombstone is dropped if a newer one of its stripe covers the same keys. It is also dropped if it
//!   is in the oldest stripe and no older table outside the compaction overlaps its range.
//! - An entry that has [expired for every reader](Expired) becomes a delete.
//! - The merge operands of a stripe are applied to the next older value in the same stripe, or to "no value"
//!   if the key has no older version. The result is a put with the sequence number of the newest operand. If
//!   the value is in another stripe or table, or will expire, the operands are only combined with each other.
//!   If the operator can neither apply nor combine them, the operands and the value are kept. With a time to
//!   live, only entries that expire together are applied or combined.
//! - Short operands of a built-in operator stay above a long value, combined, unless the value is moved
//!   anyway, the filter must see the result, or the program has asked for the compaction.
//! - Operands that are long even when combined would slow down every read. So their result is looked up, and
//!   replaces them unless it is much longer still, or a part of it may expire before them.
//! - A pointer counts as its value. The value is read if the fold or the merge operator needs it. The filter
//!   sees it once it is moved.
//! - If a hook [panics](Panics), the entries that it was asked about are kept.
//! - An entry of an unknown kind is passed on unchanged, and so are all older versions of its key.
//!
//! Surviving entries keep their sequence numbers, because a repair without a MANIFEST orders the tables by
//! them.

use super::JobContext;
use super::cutoff::Expired;
use super::older::OlderTables;
use super::panics::Panics;
use crate::Result;
use crate::entry::{Entry, MAX_EXPIRING_LEN, ValuePlace, is_delete, is_lasting};
use crate::hook::{CompactionFilter, FilterDecision, Fold, Folded, Shadow};
use crate::operator::{MergeOperator, Operands, is_built_in};
use crate::read::{ReadPoint, Value};
use crate::value_tables::OldValues;
use esker_table::key::MAX_VALUE_LEN;
use esker_table::{Fragments, SeqNo, Trailer};
use std::sync::Arc;

/// Operands of this [weight](Operands::weight) are worth a lookup of their result.
const WORTH_A_LOOKUP: usize = 1024;

/// Operands are worth a rewrite of a long value once they have 1/`REWRITE_SHARE` of its size.
const REWRITE_SHARE: usize = 4;

/// Returns the value that a key had at a point. `None` if it cannot be read.
pub(crate) type Lookup<'a> = dyn Fn(&[u8], &ReadPoint) -> Option<Value> + Sync + 'a;

/// Returns `false` only if no table of the keyspace has an entry of a key.
pub(crate) type InTables<'a> = dyn Fn(&[u8]) -> bool + Sync + 'a;

/// Receives the surviving entries, in internal key order.
pub(crate) trait Sink {
    /// Receives one entry.
    fn entry(&mut self, user_key: &[u8], trailer: Trailer, value: &[u8]) -> Result<()>;

    /// Receives an entry that is not encoded yet.
    fn add(&mut self, user_key: &[u8], seqno: SeqNo, entry: Entry<&[u8]>) -> Result<()> {
        let (kind, stored) = entry.encode();
        self.entry(user_key, Trailer::new(seqno, kind), &stored)
    }
}

/// The stripes of the sequence numbers. See the head of this file.
#[derive(Clone, Debug, Default)]
pub(crate) struct Stripes {
    /// The ends of the stripes, ascending and without duplicates: the newest published sequence number, and
    /// the snapshots below it.
    ends: Vec<SeqNo>,
    /// The newest live snapshot.
    newest_snapshot: Option<SeqNo>,
}

impl Stripes {
    /// `visible` is the newest sequence number that was published when the job was planned. A snapshot taken
    /// later can be at this number or at any higher one. So each sequence number above `visible` is a stripe
    /// of its own.
    pub(crate) fn new(snapshots: &[SeqNo], visible: SeqNo) -> Stripes {
        let mut ends: Vec<SeqNo> = snapshots.iter().copied().filter(|&s| s < visible).collect();
        ends.push(visible);
        ends.sort_unstable();
        ends.dedup();
        Stripes { ends, newest_snapshot: snapshots.iter().copied().max() }
    }

    /// The ends of the stripes, ascending. Every reader reads at one of these sequence numbers or above the
    /// last.
    pub(crate) fn readers(&self) -> &[SeqNo] {
        &self.ends
    }

    /// The number of the stripe that holds `seqno`. 0 is the oldest.
    fn of(&self, seqno: SeqNo) -> u64 {
        let below = self.ends.partition_point(|&end| end < seqno);
        let unpublished =
            if below == self.ends.len() { seqno - self.ends.last().copied().unwrap_or(0) } else { 0 };
        below as u64 + unpublished
    }

    /// The largest sequence number of a stripe.
    fn end(&self, stripe: u64) -> SeqNo {
        let count = self.ends.len() as u64;
        if stripe >= count {
            return self.ends.last().copied().unwrap_or(0).saturating_add(stripe - count);
        }
        self.ends[stripe as usize]
    }

    /// Returns whether any live snapshot is at or above `seqno`.
    fn is_seen(&self, seqno: SeqNo) -> bool {
        self.newest_snapshot.is_some_and(|s| seqno <= s)
    }
}

/// Counts the entries that a compaction read.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Fate {
    /// Entries in the input.
    pub(crate) read: u64,
    /// Entries that were removed because their own expiry had passed.
    pub(crate) expired: u64,
}

/// An entry that is held back until the older versions of its key show whether to write, change or drop it.
#[derive(Debug)]
struct PendingEntry {
    seqno: SeqNo,
    /// The value of a put, or `None` for a delete. A put is held back only if there is a fold or if it was
    /// made from operands.
    value: Option<Vec<u8>>,
    /// Whether this is the newest surviving version of its key.
    newest: bool,
}

/// The value that the operands of a stripe apply to.
#[derive(Clone, Copy, Debug)]
enum Base<'a> {
    /// The operands apply to this value. `None` if the key has no value.
    Known(Option<&'a [u8]>),
    /// The operands cannot be applied here: the value is in another stripe or table, or it will expire before
    /// them.
    Apart,
}

/// See the head of this file. Call [`push`](Collapse::push) for each entry in internal key order, and then
/// [`finish`](Collapse::finish).
#[derive(Default)]
pub(crate) struct Collapse<'a> {
    stripes: Stripes,
    tombstones: Arc<Fragments>,
    below: OlderTables,
    /// Set in a flush.
    pub(super) in_tables: Option<&'a InTables<'a>>,
    /// Whether an older version of the current key was dropped.
    has_shadowed: bool,
    filter: Option<&'a dyn CompactionFilter>,
    /// The level that the entries go to, for the filter.
    pub(crate) level: usize,
    fold: Option<&'a dyn Fold>,
    operator: Option<&'a dyn MergeOperator>,
    lookup: Option<&'a Lookup<'a>>,
    values: Option<&'a OldValues>,
    spares_long_values: bool,
    /// The bytes that lookups have read in vain, less the weight of the long operands since. There is no
    /// lookup while this is above 0. So lookups of long values cannot take more time than the job itself.
    wasted: usize,
    panics: Arc<Panics>,
    expired: Expired,
    key: Vec<u8>,
    /// Whether there is a current key.
    begun: bool,
    /// The stripe of the last surviving version of the current key.
    stripe: Option<u64>,
    /// Whether the remaining versions of the current key are passed on unchanged.
    opaque: bool,
    pending: Option<PendingEntry>,
    /// The operands of the current stripe. While there are any, no entry is pending.
    operands: Operands,
    /// Whether these operands are the newest surviving versions of their key.
    operands_are_newest: bool,
    fate: Fate,
}

impl<'a> Collapse<'a> {
    /// `tombstones` are the range tombstones of all inputs.
    pub(crate) fn new(stripes: Stripes, tombstones: Arc<Fragments>, below: OlderTables) -> Collapse<'a> {
        Collapse { stripes, tombstones, below, ..Collapse::default() }
    }

    /// Adds the keyspace's hooks.
    pub(crate) fn with_hooks(
        mut self,
        filter: Option<&'a dyn CompactionFilter>,
        fold: Option<&'a dyn Fold>,
    ) -> Collapse<'a> {
        (self.filter, self.fold) = (filter, fold);
        self
    }

    /// Removes what has expired. A time to live cannot be combined with a fold.
    pub(crate) fn with_expired(mut self, expired: Expired) -> Collapse<'a> {
        self.expired = expired;
        self
    }

    /// Adds what flushes and compactions have in common: the operator, what has expired, and where panics are
    /// reported.
    pub(crate) fn for_job(mut self, context: &'a JobContext<'_>) -> Collapse<'a> {
        self.operator = context.options.merge_operator.as_deref();
        (self.lookup, self.panics) = (Some(&*context.lookup), context.panics.clone());
        // Operands of other operators may free much more than their own size, or be slow to apply in large
        // numbers.
        self.spares_long_values =
            !context.is_thorough && self.operator.is_some_and(|one| is_built_in(one.name()));
        self.with_expired(context.expired.clone())
    }

    /// Adds the values that the entries point to.
    pub(crate) fn with_values(mut self, values: Option<&'a OldValues>) -> Collapse<'a> {
        self.values = values;
        self
    }

    /// Returns how many entries were read so far, and how many had expired.
    pub(crate) fn fate(&self) -> Fate {
        self.fate
    }

    /// Takes the next entry of the stream.
    pub(crate) fn push(
        &mut self,
        user_key: &[u8],
        trailer: Trailer,
        value: &[u8],
        sink: &mut impl Sink,
    ) -> Result<()> {
        if let Some(values) = self.values.filter(|_| self.filter.is_some() || self.fold.is_some())
            && let Some(Entry::Pointer { to, expires_at }) = Entry::decode(trailer, value)
            && (self.fold.is_some() || values.takes(to))
        {
            let Some(value) = values.get(user_key, trailer.seqno(), to)? else { return Ok(()) };
            let (kind, stored) = Entry::Value { bytes: &value[..], expires_at }.encode();
            return self.push_entry(user_key, Trailer::new(trailer.seqno(), kind), &stored, sink);
        }
        self.push_entry(user_key, trailer, value, sink)
    }

    fn push_entry(
        &mut self,
        user_key: &[u8],
        trailer: Trailer,
        value: &[u8],
        sink: &mut impl Sink,
    ) -> Result<()> {
        self.fate.read += 1;
        if !self.begun || self.key != user_key {
            self.finish_key(sink)?;
            self.begin_key(user_key);
        }
        if self.opaque || matches!(Entry::decode(trailer, value), None | Some(Entry::RangeDelete { .. })) {
            self.end_operands(Base::Apart, sink)?;
            return self.pass_on(trailer, value, sink);
        }
        let stripe = self.stripes.of(trailer.seqno());
        let covering = self.tombstones.covering(user_key, self.stripes.end(stripe));
        if covering.is_some_and(|t| t > trailer.seqno()) {
            return self.end_operands(Base::Known(None), sink).map(drop);
        }
        let is_same_stripe = self.stripe == Some(stripe);
        if !self.operands.is_empty() {
            if self.add_below_operands(trailer, value, is_same_stripe, sink)? {
                return Ok(());
            }
        } else if is_same_stripe {
            return self.shadow(trailer, value, sink);
        }
        self.keep(trailer, value, stripe, sink)
    }

    /// Handles the newest entry of its key in a stripe. Some reader can see this entry.
    #[inline]
    fn keep(&mut self, trailer: Trailer, stored: &[u8], stripe: u64, sink: &mut impl Sink) -> Result<()> {
        let seqno = trailer.seqno();
        let has_outlived = self.expired.has_outlived(seqno) && !is_delete(trailer);
        if has_outlived && self.hides_expired() {
            return Ok(());
        }
        self.release(sink, true)?;
        let newest = self.stripe.is_none();
        self.stripe = Some(stripe);
        let entry = Entry::decode(trailer, stored);
        let expires_at = entry.and_then(|entry| entry.expires_at());
        match entry {
            _ if has_outlived || expires_at.is_some_and(|millis| self.expired.has_passed(seqno, millis)) => {
                self.fate.expired += u64::from(!has_outlived);
                self.pending = Some(PendingEntry { seqno, value: None, newest });
            }
            Some(Entry::Value { bytes, expires_at: None }) if self.fold.is_some() => {
                self.pending = Some(PendingEntry { seqno, value: Some(bytes.to_vec()), newest });
            }
            Some(Entry::Value { bytes, .. }) => match self.decide(seqno, bytes, expires_at, newest) {
                FilterDecision::Keep => sink.entry(&self.key, trailer, stored)?,
                FilterDecision::Replace(new) => {
                    sink.add(&self.key, seqno, Entry::Value { bytes: &new, expires_at })?
                }
                FilterDecision::Remove => self.pending = Some(PendingEntry { seqno, value: None, newest }),
            },
            Some(Entry::Pointer { .. }) => sink.entry(&self.key, trailer, stored)?,
            Some(Entry::Operand { .. }) => {
                self.operands.push(trailer, stored);
                self.operands_are_newest = newest;
            }
            _ => self.pending = Some(PendingEntry { seqno, value: None, newest }),
        }
        Ok(())
    }

    /// Handles the next older entry of the key while `operands` is not empty. Returns `true` if the entry was
    /// consumed, either as another operand or as the base value of the operands.
    fn add_below_operands(
        &mut self,
        trailer: Trailer,
        stored: &[u8],
        is_same_stripe: bool,
        sink: &mut impl Sink,
    ) -> Result<bool> {
        let seqno = trailer.seqno();
        let is_contained = self.operands.oldest().is_some_and(|oldest| oldest <= seqno);
        if !is_same_stripe && !is_contained {
            return self.end_operands(Base::Apart, sink);
        }
        let read;
        let base = match Entry::decode(trailer, stored) {
            _ if is_delete(trailer) || self.expired.has_outlived(seqno) => Base::Known(None),
            _ if !is_contained && !self.expired.expire_together(seqno, self.operands.newest()) => Base::Apart,
            Some(Entry::Operand { .. }) => {
                self.operands.push(trailer, stored);
                return Ok(true);
            }
            Some(Entry::Value { bytes, expires_at: None }) => Base::Known(Some(bytes)),
            Some(Entry::Pointer { to, expires_at: None }) if self.is_worth_rewriting(to) => {
                read = self.values.map(|values| values.get(&self.key, seqno, to)).transpose()?;
                read.as_ref().map_or(Base::Apart, |value| Base::Known(value.as_deref()))
            }
            Some(put) if put.expires_at().is_some_and(|at| self.expired.has_passed(seqno, at)) => {
                Base::Known(None)
            }
            _ => Base::Apart,
        };
        self.operands.keep_after(seqno);
        self.end_operands(base, sink)
    }

    /// Whether to apply the operands to the long value at `place`, which writes all of it again.
    fn is_worth_rewriting(&self, place: ValuePlace) -> bool {
        !self.spares_long_values
            || self.filter.is_some()
            || self.values.is_some_and(|values| values.may_take(place))
            || self.operands.weight() >= place.bytes as usize / REWRITE_SHARE
    }

    /// Ends the operands. Their result becomes the pending entry if it can be found. Otherwise they go to the
    /// sink, combined if possible. Returns whether they were applied to `base`.
    fn end_operands(&mut self, base: Base<'_>, sink: &mut impl Sink) -> Result<bool> {
        if self.operands.is_empty() {
            return Ok(false);
        }
        let (key, operands) = (&self.key, &self.operands);
        let mut merged = match (self.operator, base) {
            (Some(operator), Base::Known(value)) => self
                .panics
                .call("the merge operator", Some(key), || operands.apply(operator, key, value).ok()),
            _ => None,
        }
        .flatten()
        .filter(|value| value.len() <= MAX_VALUE_LEN);
        let is_applied = merged.is_some();
        let combine = |operator| {
            self.panics.call("the merge operator", Some(key), || operands.combine(operator, key))?
        };
        let combined = self.operator.filter(|_| !is_applied).and_then(combine);
        let combined = combined.filter(|(_, stored)| stored.len() <= MAX_VALUE_LEN);
        if matches!(base, Base::Apart) {
            merged = self.look_up(combined.as_ref().map_or(operands.weight(), |(_, stored)| stored.len()));
        }
        if merged.is_some() {
            let (seqno, newest) = (self.operands.newest(), self.operands_are_newest);
            self.pending = Some(PendingEntry { seqno, value: merged, newest });
        } else if let Some((trailer, stored)) = combined {
            sink.entry(&self.key, trailer, &stored)?;
        } else {
            self.operands
                .entries()
                .try_for_each(|(trailer, stored)| sink.entry(&self.key, trailer, stored))?;
        }
        self.operands.clear();
        Ok(is_applied)
    }

    /// Returns the result of the operands, if it is worth writing instead of operands of this weight.
    fn look_up(&mut self, weight: usize) -> Option<Vec<u8>> {
        let lookup = self.lookup.filter(|_| weight >= WORTH_A_LOOKUP)?;
        self.wasted = self.wasted.saturating_sub(weight);
        if self.wasted > 0 {
            return None;
        }
        let value = lookup(&self.key, &self.expired.common_point(self.operands.newest())?)?;
        let value = value.validity.changes_at().is_none().then_some(value.bytes)?;
        if value.len() > (2 * weight).min(MAX_VALUE_LEN) {
            self.wasted = value.len();
            return None;
        }
        Some(value.to_vec())
    }

    /// Ends the stream.
    pub(crate) fn finish(&mut self, sink: &mut impl Sink) -> Result<()> {
        self.finish_key(sink)?;
        self.begun = false;
        Ok(())
    }

    /// The range tombstones that the output tables must contain.
    pub(crate) fn surviving_tombstones(&self) -> Fragments {
        self.tombstones.thinned(|fragment| {
            let mut last_stripe = None;
            let mut seqnos = fragment.seqnos.clone();
            seqnos.retain(|&seqno| {
                let stripe = Some(self.stripes.of(seqno));
                let newest = last_stripe != stripe;
                last_stripe = stripe;
                newest && (stripe > Some(0) || self.below.may_meet(&fragment.start, &fragment.end))
            });
            seqnos
        })
    }

    /// Returns whether a block with the keys `first..=last` would survive unchanged, so that it can be copied
    /// whole. The caller must ensure that the block has one version of each key, and no deletes or expired
    /// entries.
    pub(crate) fn passes(&self, first: &[u8], last: &[u8]) -> bool {
        let apart = !self.begun || self.key.as_slice() < first;
        let clear = || {
            let span = self.tombstones.span_at(first);
            span.fragment.is_none() && span.end.is_none_or(|end| last < end)
        };
        self.filter.is_none() && self.fold.is_none() && apart && clear()
    }

    /// Records that entries were copied without being pushed. The last one was `(user_key, trailer)`. Call
    /// [`finish_key`](Collapse::finish_key) before the copy.
    pub(crate) fn passed(&mut self, user_key: &[u8], trailer: Trailer, entries: u64) {
        self.fate.read += entries;
        self.begin_key(user_key);
        self.stripe = Some(self.stripes.of(trailer.seqno()));
        self.opaque = !is_lasting(trailer) && !is_delete(trailer);
    }

    fn begin_key(&mut self, user_key: &[u8]) {
        self.key.clear();
        self.key.extend_from_slice(user_key);
        self.begun = true;
        self.stripe = None;
        self.opaque = false;
        self.has_shadowed = false;
    }

    /// Ends the current key.
    pub(crate) fn finish_key(&mut self, sink: &mut impl Sink) -> Result<()> {
        if !self.operands.is_empty() {
            let base = if self.below.may_hold(&self.key) { Base::Apart } else { Base::Known(None) };
            self.end_operands(base, sink)?;
        }
        if self.pending.is_some() { self.release(sink, false) } else { Ok(()) }
    }

    /// Returns whether the pending entry is a delete and no older table may hold its key. In that case an
    /// older expired entry can be dropped without writing a delete for it.
    fn hides_expired(&mut self) -> bool {
        self.pending.as_ref().is_some_and(|pending| pending.value.is_none())
            && !self.below.may_hold(&self.key)
    }

    /// Drops an entry that a newer entry of the same stripe hides. Passes both to the fold, if there is one.
    #[inline]
    fn shadow(&mut self, trailer: Trailer, stored: &[u8], sink: &mut impl Sink) -> Result<()> {
        self.has_shadowed = true;
        if let (Some(fold), Some(pending)) = (self.fold, &self.pending) {
            let older = Entry::decode(trailer, stored).and_then(Entry::bytes);
            let shadow = Shadow { user_key: &self.key, newer: pending.value.as_deref(), older };
            match self.panics.call("the fold", Some(&self.key), || fold.fold(&shadow)) {
                Some(Folded::Newer) => {}
                Some(Folded::Value(value)) if self.fits("the fold", &value, None) => {
                    self.pending = Some(PendingEntry { value: Some(value), ..*pending });
                }
                _ => return self.pass_on(trailer, stored, sink),
            }
        }
        Ok(())
    }

    /// Writes an entry unchanged, and lets the same happen to all older versions of its key.
    #[cold]
    fn pass_on(&mut self, trailer: Trailer, stored: &[u8], sink: &mut impl Sink) -> Result<()> {
        self.release(sink, true)?;
        self.opaque = true;
        sink.entry(&self.key, trailer, stored)
    }

    /// Whether an entry with this expiry can store the value that the hook `who` has returned.
    fn fits(&self, who: &str, value: &[u8], expires_at: Option<u64>) -> bool {
        let most = if expires_at.is_some() { MAX_EXPIRING_LEN } else { MAX_VALUE_LEN };
        if value.len() > most {
            let what = format!("{who} returned {} bytes, but a value may have {most}", value.len());
            self.panics.fail(&what, Some(&self.key));
        }
        value.len() <= most
    }

    /// Asks the compaction filter about a put. Returns `Keep` without asking if there is no filter, if a
    /// newer version of the key survives, or if a snapshot sees the put.
    fn decide(&self, seqno: SeqNo, value: &[u8], expires_at: Option<u64>, newest: bool) -> FilterDecision {
        let Some(filter) = self.filter.filter(|_| newest && !self.stripes.is_seen(seqno)) else {
            return FilterDecision::Keep;
        };
        let who = "the compaction filter";
        match self.panics.call(who, Some(&self.key), || filter.filter_at(self.level, &self.key, value)) {
            Some(FilterDecision::Replace(new)) if !self.fits(who, &new, expires_at) => FilterDecision::Keep,
            decision => decision.unwrap_or(FilterDecision::Keep),
        }
    }

    /// Whether the current key, deleted at `seqno`, has never reached a table. Other deletes are not worth a
    /// look at the filters. Those that are newer than a snapshot stay, because a transaction looks for them
    /// at its commit.
    fn was_short_lived(&self, seqno: SeqNo) -> bool {
        self.has_shadowed
            && self.fold.is_none()
            && self.stripes.of(seqno) == 0
            && self.in_tables.is_some_and(|in_tables| !in_tables(&self.key))
    }

    /// Writes or drops the pending entry. `older_survives` says whether an older version of the key will be
    /// written.
    fn release(&mut self, sink: &mut impl Sink, older_survives: bool) -> Result<()> {
        let Some(mut pending) = self.pending.take() else { return Ok(()) };
        if let Some(value) = &pending.value {
            match self.decide(pending.seqno, value, None, pending.newest) {
                FilterDecision::Keep => {}
                FilterDecision::Replace(value) => pending.value = Some(value),
                FilterDecision::Remove => pending.value = None,
            }
        }
        let (value, is_delete) = (pending.value.as_deref(), pending.value.is_none());
        if is_delete && !older_survives && self.was_short_lived(pending.seqno) {
            return Ok(());
        }
        // Dropping a put changes what readers see, so it is allowed only if no snapshot sees the put.
        // Dropping a delete changes nothing if there is no older version.
        let droppable = is_delete || (pending.newest && !self.stripes.is_seen(pending.seqno));
        if !older_survives && droppable && !self.below.may_hold(&self.key) {
            let drop = match self.fold {
                Some(fold) => {
                    self.panics.call("the fold", Some(&self.key), || fold.drop_at_bottom(&self.key, value))
                        == Some(true)
                }
                None => is_delete,
            };
            if drop {
                return Ok(());
            }
        }
        sink.add(&self.key, pending.seqno, value.map_or(Entry::Delete, Entry::lasting))
    }
}

#[cfg(test)]
#[path = "collapse_tests.rs"]
mod tests;
