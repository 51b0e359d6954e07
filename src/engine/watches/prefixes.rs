//! [`Watches`]: finds the watches that a write concerns.

use super::queue::{CopiedOp, OP_BYTES, Queue, Watch};
use crate::batch::{Op, Ops};
use crate::manifest::KeyspaceId;
use crate::metrics::step;
use crate::sync::Condvar;
use crate::wal::LogPlace;
use esker_table::{SeqNo, Slice};
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::ops::Bound::{Excluded, Included, Unbounded};
use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::AtomicU64;

/// The watches of a store. Belongs to the commit state.
#[derive(Default)]
pub(crate) struct Watches {
    queues: BTreeMap<u64, Queue>,
    by_prefix: BTreeMap<KeyspaceId, Prefixes>,
    last_id: u64,
}

/// The ids of the watches of each prefix.
type Prefixes = BTreeMap<Slice, BTreeSet<u64>>;

/// The watches of all prefixes under which `op` can change a key.
fn touched<'a>(prefixes: &'a Prefixes, op: &Op<'a>) -> impl Iterator<Item = u64> + 'a {
    let is_range = op.range_end().is_some();
    let inside = (is_range && op.key < op.value)
        .then(|| prefixes.range::<[u8], _>((Excluded(op.key), Excluded(op.value))).map(|(_, ids)| ids));
    // Each lookup finds a prefix of the key, or shows that no prefix is longer than the part that the two
    // share.
    let mut rest = (!is_range || inside.is_some()).then_some(op.key);
    let around = std::iter::from_fn(move || {
        loop {
            step();
            let key = rest?;
            let (prefix, ids) = prefixes.range::<[u8], _>((Unbounded, Included(key))).next_back()?;
            let shared = key.iter().zip(prefix.iter()).take_while(|(a, b)| a == b).count();
            if shared == prefix.len() {
                rest = shared.checked_sub(1).map(|len| &key[..len]);
                return Some(ids);
            }
            rest = Some(&key[..shared]);
        }
    });
    around.chain(inside.into_iter().flatten()).flatten().copied()
}

impl Watches {
    #[inline]
    pub(crate) fn is_empty(&self) -> bool {
        self.queues.is_empty()
    }

    /// Hands a write to the watches that it concerns. `log` is the place of its record, and is empty if it
    /// has none. Returns the watches to wake once the write is visible.
    #[inline(never)]
    pub(crate) fn tell(&mut self, ops: &Ops<'_>, first: SeqNo, log: Range<LogPlace>) -> Vec<Arc<Watch>> {
        let (seqnos, mut sleeping) = (first..first + u64::from(ops.count()), Vec::new());
        for (op, seqno) in ops.iter().zip(first..) {
            let Some(prefixes) = self.by_prefix.get(&op.keyspace) else { continue };
            let mut shared = None;
            let copy = || CopiedOp { seqno, kind: op.kind, key: op.key.into(), value: op.value.into() };
            for id in touched(prefixes, &op) {
                let Some(queue) = self.queues.get_mut(&id) else { continue };
                if let Some(write) = queue.entry(&seqnos, &log, op.key.len() + op.value.len() + OP_BYTES) {
                    write.ops.push(shared.get_or_insert_with(copy).clone());
                }
                if std::mem::take(&mut queue.is_sleeping) {
                    sleeping.push(queue.watch.clone());
                }
            }
        }
        sleeping
    }

    /// Begins to collect the writes from `since` on that can change keys with this prefix.
    pub(crate) fn add(&mut self, keyspace: KeyspaceId, prefix: &[u8], since: SeqNo) -> Arc<Watch> {
        self.last_id += 1;
        let id = self.last_id;
        let watch = Arc::new(Watch {
            id,
            keyspace,
            prefix: prefix.into(),
            since,
            matched: Condvar::new(),
            backlog_segment: AtomicU64::new(u64::MAX),
        });
        self.by_prefix.entry(keyspace).or_default().entry(watch.prefix.clone()).or_default().insert(id);
        let queue = Queue {
            watch: watch.clone(),
            writes: VecDeque::new(),
            bytes: 0,
            backlog: None,
            is_sleeping: false,
        };
        self.queues.insert(id, queue);
        watch
    }

    pub(crate) fn remove(&mut self, watch: &Watch) {
        self.queues.remove(&watch.id);
        let Some(prefixes) = self.by_prefix.get_mut(&watch.keyspace) else { return };
        if prefixes.get_mut(&watch.prefix).is_some_and(|ids| ids.remove(&watch.id) && ids.is_empty()) {
            prefixes.remove(&watch.prefix);
        }
        if prefixes.is_empty() {
            self.by_prefix.remove(&watch.keyspace);
        }
    }

    pub(crate) fn queue(&mut self, watch: &Watch) -> Option<&mut Queue> {
        self.queues.get_mut(&watch.id)
    }

    /// Hands an ingest or a drop to all watches of the keyspace. `end` is the end of the log.
    pub(crate) fn tell_bypass(&mut self, keyspace: KeyspaceId, seqno: SeqNo, end: LogPlace, is_drop: bool) {
        for id in self.by_prefix.get(&keyspace).into_iter().flat_map(Prefixes::values).flatten() {
            let Some(queue) = self.queues.get_mut(id).filter(|queue| queue.watch.since <= seqno) else {
                continue;
            };
            if let Some(write) = queue.entry(&(seqno..seqno + 1), &(end..end), OP_BYTES) {
                write.is_drop = is_drop;
            }
            queue.watch.wake();
        }
    }

    pub(crate) fn wake_all(&self) {
        self.queues.values().for_each(|queue| queue.watch.wake());
    }
}
