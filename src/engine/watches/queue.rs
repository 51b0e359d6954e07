//! [`Watch`] and its [`Queue`].
//!
//! A queue holds [`QUEUE_BYTES`]. What does not fit becomes the watch's [`Backlog`], which the feed reads
//! from the log.

use crate::manifest::KeyspaceId;
use crate::sync::Condvar;
use crate::wal::LogPlace;
use esker_table::{Kind, SeqNo, Slice};
use std::collections::VecDeque;
use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

const QUEUE_BYTES: usize = 256 << 10;

/// The estimated memory of a queued operation, besides its key and value.
pub(super) const OP_BYTES: usize = 256;

/// A feed's handle of its watch. The feed must end it with `Committer::unwatch`.
#[derive(Debug)]
pub(crate) struct Watch {
    pub(super) id: u64,
    pub(crate) keyspace: KeyspaceId,
    pub(crate) prefix: Slice,
    /// The watch gets the matching writes from this sequence number on.
    pub(crate) since: SeqNo,
    /// Used with the commit lock.
    pub(crate) matched: Condvar,
    /// The segment in which the backlog begins, or `u64::MAX`.
    pub(super) backlog_segment: AtomicU64,
}

/// The writes that a watch has not taken yet.
pub(crate) struct Queue {
    pub(super) watch: Arc<Watch>,
    pub(super) writes: VecDeque<Matched>,
    pub(super) bytes: usize,
    /// Comes after `writes`. While there is one, it takes all new writes.
    pub(super) backlog: Option<Backlog>,
    pub(crate) is_sleeping: bool,
}

/// A write that concerns a watch.
#[derive(Debug)]
pub(crate) struct Matched {
    pub(crate) seqnos: Range<SeqNo>,
    /// The end of the log after the write.
    end: LogPlace,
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
    pub(crate) start: LogPlace,
    /// The sequence number of its last change that has no record in the log, or 0.
    pub(crate) last_unlogged: SeqNo,
}

/// What a watch has next.
pub(crate) enum Watched {
    Write(Matched),
    /// It stays until `Committer::take_backlog`.
    Backlog,
}

impl Watch {
    /// The oldest segment that the store must keep for the watch's backlog.
    pub(crate) fn backlog_segment(&self) -> Option<u64> {
        Some(self.backlog_segment.load(Ordering::Acquire)).filter(|&segment| segment != u64::MAX)
    }

    pub(crate) fn wake(&self) {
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
    /// Returns the queue's entry of a write, if `bytes` more fit. Otherwise moves the whole write to the
    /// backlog. `log` is the place of its record.
    pub(super) fn entry(
        &mut self,
        seqnos: &Range<SeqNo>,
        log: &Range<LogPlace>,
        bytes: usize,
    ) -> Option<&mut Matched> {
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

    /// Takes the next write, if it is `visible` and its record ends at or before `end`.
    pub(crate) fn pop(&mut self, visible: SeqNo, end: LogPlace) -> Option<Watched> {
        let Some(write) = self.writes.front() else {
            return self.backlog.as_ref().map(|_| Watched::Backlog);
        };
        if write.end > end || write.seqnos.start > visible {
            return None;
        }
        self.bytes -= write.bytes();
        self.writes.pop_front().map(Watched::Write)
    }

    pub(crate) fn take_backlog(&mut self) -> Option<Backlog> {
        self.watch.backlog_segment.store(u64::MAX, Ordering::Release);
        self.backlog.take()
    }

    pub(crate) fn first_seqno(&self) -> Option<SeqNo> {
        let seqnos = self.writes.front().map(|write| &write.seqnos);
        Some(seqnos.or(self.backlog.as_ref().map(|backlog| &backlog.seqnos))?.start)
    }
}
