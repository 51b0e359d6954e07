//! [`Watches`]: writers hand their changes to the feeds that follow one prefix.
//!
//! A writer looks its keys up among the watched prefixes, under the commit lock. It copies the matching operations to the watch's
//! queue, and wakes only that watch. So a watch whose keys do not change costs no reads, no wake-ups and no log.
//!
//! A queue holds [`QUEUE_BYTES`]. What does not fit becomes the watch's [`Backlog`], which the feed reads from the log.

use super::batch::{Op, Ops};
use super::committer::{CommitState, Committer};
use crate::manifest::KeyspaceId;
use crate::metrics::step;
use crate::sync::{Condvar, lock};
use crate::wal::Place;
use esker_table::{Kind, SeqNo, Slice};
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::ops::Bound::{Excluded, Included, Unbounded};
use std::ops::Range;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, PoisonError};
use std::time::{Duration, Instant};

const QUEUE_BYTES: usize = 256 << 10;

/// The estimated memory of a queued operation, besides its key and value.
const OP_BYTES: usize = 256;

/// The watches of a store. Belongs to the commit state.
#[derive(Default)]
pub(super) struct Watches {
    queues: BTreeMap<u64, Queue>,
    by_prefix: BTreeMap<KeyspaceId, Prefixes>,
    last_id: u64,
}

/// The ids of the watches of each prefix.
type Prefixes = BTreeMap<Slice, BTreeSet<u64>>;

/// A feed's handle of its watch. The feed must end it with [`Committer::unwatch`].
#[derive(Debug)]
pub(crate) struct Watch {
    id: u64,
    pub(crate) keyspace: KeyspaceId,
    pub(crate) prefix: Slice,
    /// The watch gets the matching writes from this sequence number on.
    pub(crate) since: SeqNo,
    /// Used with the commit lock.
    matched: Condvar,
    /// The segment in which the backlog begins, or `u64::MAX`.
    backlog_segment: AtomicU64,
}

struct Queue {
    watch: Arc<Watch>,
    writes: VecDeque<Matched>,
    bytes: usize,
    /// Comes after `writes`. While there is one, it takes all new writes.
    backlog: Option<Backlog>,
    is_sleeping: bool,
}

/// A write that concerns a watch.
#[derive(Debug)]
pub(crate) struct Matched {
    pub(crate) seqnos: Range<SeqNo>,
    /// The end of the log after the write.
    end: Place,
    /// The matching operations. An ingest or a drop has none.
    pub(crate) ops: Vec<CopiedOp>,
    pub(crate) is_drop: bool,
    /// Whether the write has no record in the log.
    is_unlogged: bool,
}

/// An operation that owns its bytes.
#[derive(Clone, Debug)]
pub(crate) struct CopiedOp {
    pub(crate) seqno: SeqNo,
    pub(crate) kind: Kind,
    pub(crate) key: Slice,
    pub(crate) value: Slice,
}

/// A part of the log that a watch must read itself.
#[derive(Debug)]
pub(crate) struct Backlog {
    pub(crate) seqnos: Range<SeqNo>,
    pub(crate) start: Place,
    /// The sequence number of its last change that has no record in the log, or 0.
    pub(crate) last_unlogged: SeqNo,
}

/// What a watch has next.
pub(crate) enum Watched {
    Write(Matched),
    /// It stays until [`Committer::take_backlog`].
    Backlog,
}

impl Watch {
    /// The oldest segment that the store must keep for the watch's backlog.
    pub(crate) fn backlog_segment(&self) -> Option<u64> {
        Some(self.backlog_segment.load(Ordering::Acquire)).filter(|&segment| segment != u64::MAX)
    }

    pub(super) fn wake(&self) {
        self.matched.notify_one();
    }
}

impl Matched {
    /// Whether only a flush makes the write durable.
    pub(crate) fn is_volatile(&self) -> bool {
        self.is_unlogged && !self.ops.is_empty()
    }

    fn bytes(&self) -> usize {
        self.ops.iter().map(|op| op.key.len() + op.value.len() + OP_BYTES).sum::<usize>().max(OP_BYTES)
    }
}

impl Queue {
    /// Returns the queue's entry of a write, if `bytes` more fit. Otherwise moves the whole write to the backlog. `log` is the
    /// place of its record.
    fn entry(&mut self, seqnos: &Range<SeqNo>, log: &Range<Place>, bytes: usize) -> Option<&mut Matched> {
        if self.backlog.is_none() && self.bytes + bytes <= QUEUE_BYTES {
            self.bytes += bytes;
            if self.writes.back().is_none_or(|last| last.seqnos != *seqnos) {
                let ops = Vec::with_capacity(1);
                self.writes.push_back(Matched {
                    seqnos: seqnos.clone(),
                    end: log.end,
                    ops,
                    is_drop: false,
                    is_unlogged: log.is_empty(),
                });
            }
            return self.writes.back_mut();
        }
        if self.writes.back().is_some_and(|last| last.seqnos == *seqnos) {
            self.bytes -= self.writes.pop_back().map_or(0, |part| part.bytes());
        }
        let backlog = self.backlog.get_or_insert(Backlog {
            seqnos: seqnos.clone(),
            start: log.start,
            last_unlogged: 0,
        });
        backlog.seqnos.end = seqnos.end;
        if log.is_empty() {
            backlog.last_unlogged = seqnos.end - 1;
        }
        self.watch.backlog_segment.store(backlog.start.0, Ordering::Release);
        None
    }

    fn first_seqno(&self) -> Option<SeqNo> {
        let seqnos = self.writes.front().map(|write| &write.seqnos);
        Some(seqnos.or(self.backlog.as_ref().map(|backlog| &backlog.seqnos))?.start)
    }
}

/// The watches of all prefixes under which `op` can change a key.
fn touched<'a>(prefixes: &'a Prefixes, op: &Op<'a>) -> impl Iterator<Item = u64> + 'a {
    let is_range = op.range_end().is_some();
    let inside = (is_range && op.key < op.value)
        .then(|| prefixes.range::<[u8], _>((Excluded(op.key), Excluded(op.value))).map(|(_, ids)| ids));
    // Each lookup finds a prefix of the key, or shows that no prefix is longer than the part that the two share.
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
    pub(super) fn is_empty(&self) -> bool {
        self.queues.is_empty()
    }

    /// Hands a write to the watches that it concerns. `log` is the place of its record, and is empty if it has none. Returns the
    /// watches to wake once the write is visible.
    #[inline(never)]
    pub(super) fn tell(&mut self, ops: &Ops<'_>, first: SeqNo, log: Range<Place>) -> Vec<Arc<Watch>> {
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
                sleeping.extend(std::mem::take(&mut queue.is_sleeping).then(|| queue.watch.clone()));
            }
        }
        sleeping
    }

    pub(super) fn wake_all(&self) {
        self.queues.values().for_each(|queue| queue.watch.wake());
    }
}

impl Committer {
    /// Begins to collect the writes that can change keys with this prefix.
    pub(crate) fn watch(&self, keyspace: KeyspaceId, prefix: &[u8]) -> Arc<Watch> {
        let CommitState { watches, next_seqno, .. } = &mut *lock(&self.state);
        watches.last_id += 1;
        let (id, matched, backlog_segment) = (watches.last_id, Condvar::new(), AtomicU64::new(u64::MAX));
        let watch =
            Watch { id, keyspace, prefix: prefix.into(), since: *next_seqno, matched, backlog_segment };
        let watch = Arc::new(watch);
        watches.by_prefix.entry(keyspace).or_default().entry(watch.prefix.clone()).or_default().insert(id);
        let (writes, bytes, backlog, is_sleeping) = Default::default();
        watches.queues.insert(id, Queue { watch: watch.clone(), writes, bytes, backlog, is_sleeping });
        watch
    }

    pub(crate) fn unwatch(&self, watch: &Watch) {
        let watches = &mut lock(&self.state).watches;
        watches.queues.remove(&watch.id);
        let Some(prefixes) = watches.by_prefix.get_mut(&watch.keyspace) else { return };
        if prefixes.get_mut(&watch.prefix).is_some_and(|ids| ids.remove(&watch.id) && ids.is_empty()) {
            prefixes.remove(&watch.prefix);
        }
        if prefixes.is_empty() {
            watches.by_prefix.remove(&watch.keyspace);
        }
    }

    /// Hands an ingest or a drop to all watches of the keyspace. `seqno` must not be visible yet.
    pub(crate) fn tell_watches_of(&self, keyspace: KeyspaceId, seqno: SeqNo, is_drop: bool) {
        let CommitState { watches, log, .. } = &mut *lock(&self.state);
        for id in watches.by_prefix.get(&keyspace).into_iter().flat_map(Prefixes::values).flatten() {
            let Some(queue) = watches.queues.get_mut(id).filter(|queue| queue.watch.since <= seqno) else {
                continue;
            };
            if let Some(write) = queue.entry(&(seqno..seqno + 1), &(log.end()..log.end()), OP_BYTES) {
                write.is_drop = is_drop;
            }
            queue.watch.wake();
        }
    }

    /// Takes the watch's next write, if it is visible and its record ends at or before `end`.
    pub(crate) fn next_watched(&self, watch: &Watch, end: Place) -> Option<Watched> {
        let mut state = lock(&self.state);
        let queue = state.watches.queues.get_mut(&watch.id)?;
        let Some(write) = queue.writes.front() else {
            return queue.backlog.as_ref().map(|_| Watched::Backlog);
        };
        if write.end > end || write.seqnos.start > self.visible() {
            return None;
        }
        queue.bytes -= write.bytes();
        queue.writes.pop_front().map(Watched::Write)
    }

    /// Removes the watch's backlog, so that new writes go to its queue again. The caller must keep the log from now on.
    pub(crate) fn take_backlog(&self, watch: &Watch) -> Option<Backlog> {
        let mut state = lock(&self.state);
        watch.backlog_segment.store(u64::MAX, Ordering::Release);
        state.watches.queues.get_mut(&watch.id)?.backlog.take()
    }

    /// Sleeps until the watch has a write, and returns its first sequence number. Returns `None` at the deadline, or if the store
    /// is closed.
    pub(crate) fn wait_for_match(&self, watch: &Watch, deadline: Option<Instant>) -> Option<SeqNo> {
        let mut state = lock(&self.state);
        loop {
            let queue = state.watches.queues.get_mut(&watch.id)?;
            let left = deadline.map_or(Duration::MAX, |end| end.saturating_duration_since(Instant::now()));
            queue.is_sleeping =
                queue.first_seqno().is_none() && !left.is_zero() && self.store.health.check_open().is_ok();
            if !queue.is_sleeping {
                return queue.first_seqno();
            }
            state = watch.matched.wait_timeout(state, left).unwrap_or_else(PoisonError::into_inner).0;
        }
    }
}
