//! [`Spilled`]: the operations of a batch or a transaction that have moved from memory to [spills](Spill).

use super::new_runs::NewRun;
use crate::background;
use crate::batch::WriteBatch;
use crate::batch::{BatchPosition, Op};
use crate::compaction::Spill;
use crate::error::{Error, Result};
use crate::keyspaces::KeyspaceState;
use crate::manifest::KeyspaceId;
use crate::read::Bounds;
use crate::space::Effect;
use crate::store::Core;
use esker_table::key::head;
use esker_table::{Found, Kind, LookupKey, SeqNo, Slice};
use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::fmt;
use std::sync::Arc;

/// The operations that have left memory, by keyspace.
#[derive(Default)]
pub(crate) struct Spilled(pub(super) BTreeMap<KeyspaceId, SpilledKeyspace>);

/// The spilled operations of one keyspace.
pub(super) struct SpilledKeyspace {
    /// The run that they will become. It has no tables yet.
    pub(super) run: NewRun,
    /// Oldest first.
    pub(super) spills: Vec<Spill>,
    /// Each with its start, end and position, ascending by position. They stay in memory.
    pub(super) range_deletes: Vec<(Vec<u8>, Vec<u8>, SeqNo)>,
}

/// This many spills of one depth are joined, so that reads and open files grow only with the logarithm of the
/// size.
const JOINED: usize = 32;

/// An operation that is being sorted: its keyspace, the first bytes of its key, and its place in the batch.
type SortKey = (KeyspaceId, u64, BatchPosition);

impl Spilled {
    pub(crate) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub(crate) fn keyspaces(&self) -> impl Iterator<Item = &Arc<KeyspaceState>> {
        self.0.values().map(|part| &part.run.keyspace)
    }

    /// The size of the spills in bytes.
    pub(crate) fn bytes(&self) -> u64 {
        self.0.values().flat_map(|part| &part.spills).map(|spill| spill.meta().size).sum()
    }

    /// Copies the operations that `batch` has in memory. After an error, nothing has changed.
    pub(crate) fn add(&mut self, core: &Core, batch: &WriteBatch) -> Result<()> {
        self.add_from(core, batch, batch.start())
    }

    /// Like [`add`](Spilled::add), for the operations from `start` on.
    pub(crate) fn add_from(&mut self, core: &Core, batch: &WriteBatch, start: BatchPosition) -> Result<()> {
        let effect = batch.ops_from(start).fold(Effect::default(), Effect::with);
        // The earlier spills are on the disk once already.
        background::make_room(core, batch.byte_len() as u64 + self.bytes() / 2, effect, false)?;
        let (mut at, mut sorted) = (start, Vec::new());
        while at < batch.end() {
            let added = self
                .collect(core, batch, &mut at, &mut sorted)
                .and_then(|()| self.write(core, batch, &mut sorted));
            if let Err(error) = added {
                self.truncate(start);
                return Err(error);
            }
        }
        Ok(())
    }

    /// Lists as many operations from `at` on as may be sorted at once.
    fn collect(
        &mut self,
        core: &Core,
        batch: &WriteBatch,
        at: &mut BatchPosition,
        sorted: &mut Vec<SortKey>,
    ) -> Result<()> {
        sorted.clear();
        let most = core.committer.limits.batch_bytes / 4 / size_of::<SortKey>();
        while let Some((op, next)) = batch.op_at(*at)
            && sorted.len() < most
        {
            let part = self.part(core, op.keyspace)?;
            part.run.note(&op);
            match op.range_end() {
                Some(_) if part.run.keyspace.refuses_range_deletes() => {
                    return Err(part.run.keyspace.refuse_range_delete());
                }
                Some(end) => part.range_deletes.push((op.key.to_vec(), end.to_vec(), next.count.into())),
                None => sorted.push((op.keyspace, head(op.key), *at)),
            }
            *at = next;
        }
        Ok(())
    }

    fn write(&mut self, core: &Core, batch: &WriteBatch, sorted: &mut [SortKey]) -> Result<()> {
        let order = |at: BatchPosition| (batch.op_at(at).map(|(op, _)| op.key), Reverse(at));
        sorted.sort_unstable_by(|a, b| (a.0, a.1).cmp(&(b.0, b.1)).then_with(|| order(a.2).cmp(&order(b.2))));
        for ops in sorted.chunk_by(|a, b| a.0 == b.0) {
            let part = self.part(core, ops[0].0)?;
            let entries = ops.iter().filter_map(|&(.., at)| batch.op_at(at));
            let entries = entries.map(|(op, next)| (op.key, op.trailer(next.count.into()), op.value));
            let context = background::job_context(core, &part.run.keyspace, None);
            let spill = Spill::write(&context, entries)?;
            part.spills.push(spill);
            while let Some(from) = part.spills.len().checked_sub(JOINED)
                && part.spills[from].depth == part.spills[from + JOINED - 1].depth
            {
                let joined = Spill::join(&context, &part.spills[from..])?;
                part.spills.splice(from.., [joined]);
            }
        }
        Ok(())
    }

    fn part(&mut self, core: &Core, id: KeyspaceId) -> Result<&mut SpilledKeyspace> {
        use std::collections::btree_map::Entry::{Occupied, Vacant};
        match self.0.entry(id) {
            Occupied(part) => Ok(part.into_mut()),
            Vacant(part) => {
                let dropped = || Error::NoSuchKeyspace { name: format!("number {id}, which was dropped") };
                let keyspace = core.keyspaces.read().by_id.get(&id).cloned().ok_or_else(dropped)?;
                Ok(part.insert(SpilledKeyspace {
                    run: NewRun::new(&keyspace),
                    spills: Vec::new(),
                    range_deletes: Vec::new(),
                }))
            }
        }
    }

    /// The range deletes from `start` on, the newest first.
    pub(crate) fn range_deletes_from(&self, start: BatchPosition) -> Vec<Op<'_>> {
        let mut found = Vec::new();
        for (&keyspace, part) in &self.0 {
            let later =
                part.range_deletes.iter().rev().take_while(|(.., position)| *position > start.count.into());
            found.extend(later.map(|(key, value, position)| {
                (*position, Op { kind: Kind::RangeDelete, keyspace, key, value })
            }));
        }
        found.sort_unstable_by_key(|(position, _)| Reverse(*position));
        found.into_iter().map(|(_, op)| op).collect()
    }

    /// Removes the operations from `end` on.
    pub(crate) fn truncate(&mut self, end: BatchPosition) {
        let last = SeqNo::from(end.count);
        self.0.retain(|_, part| {
            part.range_deletes.retain(|(.., position)| *position <= last);
            part.spills.retain(|spill| spill.meta().min_seqno <= last);
            part.spills.iter_mut().for_each(|spill| spill.last = spill.last.min(last));
            !(part.spills.is_empty() && part.range_deletes.is_empty())
        });
    }

    /// The newest operation on a key before `end`, and its place. Range deletes are left out.
    pub(crate) fn get(
        &self,
        keyspace: KeyspaceId,
        key: &[u8],
        end: BatchPosition,
    ) -> Result<Option<(BatchPosition, Found)>> {
        let Some(part) = self.0.get(&keyspace) else { return Ok(None) };
        let lookup = LookupKey::new(key, end.count.into());
        let found = part.spills.iter().rev().find_map(|spill| spill.get(&lookup).transpose()).transpose()?;
        Ok(found.map(|found| (BatchPosition::spilled(found.trailer.seqno().saturating_sub(1) as u32), found)))
    }

    /// The first key within `bounds` that may have an operation, or the last one if `forward` is false.
    pub(crate) fn next_key(
        &mut self,
        keyspace: KeyspaceId,
        bounds: &Bounds,
        forward: bool,
    ) -> Result<Option<Slice>> {
        let spills = self.0.get_mut(&keyspace).into_iter().flat_map(|part| &mut part.spills);
        let keys = spills
            .map(|spill| spill.next_key(bounds, forward))
            .collect::<Result<Vec<_>>>()?
            .into_iter()
            .flatten();
        Ok(if forward { keys.min() } else { keys.max() })
    }
}

impl fmt::Debug for Spilled {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_map().entries(self.0.iter().map(|(id, part)| (id, part.spills.len()))).finish()
    }
}
