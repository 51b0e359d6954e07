//! [`OutsideWrites`]: finds a transaction's closure that conflicts with itself.
//!
//! A closure may write through a keyspace's own handle instead of the transaction. Such an *outside write*
//! takes effect at once. If it changes what the transaction has read, the closure runs again, and so does the
//! write, without end. One such conflict is allowed, because a closure may create a key that it misses. But
//! the write is refused when it comes again, so it takes effect once.
//!
//! The same watch tells a caller the sequence number of a closure's last write.

use super::read_set::ReadSet;
use crate::batch::Ops;
use crate::error::{Error, Result, shown};
use crate::manifest::KeyspaceId;
use crate::read::Bounds;
use esker_table::SeqNo;
use std::cell::{Cell, RefCell};

/// How many outside writes of one attempt are remembered. This bounds the memory of a closure that loads
/// data.
const REMEMBERED: usize = 1024;

thread_local! {
    /// The closures that this thread is in, the innermost last.
    static RUNNING: RefCell<Vec<OutsideWrites>> = const { RefCell::new(Vec::new()) };
    /// Whether there is any. Other writes look only at this.
    static IS_ANY_RUNNING: Cell<bool> = const { Cell::new(false) };
}

/// The outside writes of one closure to the store of its transaction.
#[derive(Default)]
pub(crate) struct OutsideWrites {
    store: u64,
    /// Those of the current attempt, up to this many.
    made: Vec<Write>,
    remembered: usize,
    /// The sequence number of the last one.
    last: Option<SeqNo>,
    /// Those that have caused a conflict, each with the error for its repetition.
    refused: Vec<(Write, Error)>,
}

struct Write {
    seqno: SeqNo,
    keyspace: KeyspaceId,
    keys: Bounds,
}

/// Takes the innermost entry of [`RUNNING`] back when it is dropped, also after a panic.
struct Watching<'a>(&'a mut OutsideWrites);

impl Drop for Watching<'_> {
    fn drop(&mut self) {
        with_running(|running| *self.0 = running.pop().unwrap_or_default());
    }
}

/// Returns `None` if the thread is ending, and has dropped the list already.
fn with_running<T>(change: impl FnOnce(&mut Vec<OutsideWrites>) -> T) -> Option<T> {
    let changed = RUNNING.try_with(|running| {
        let running = &mut running.borrow_mut();
        let result = change(running);
        IS_ANY_RUNNING.set(!running.is_empty());
        result
    });
    changed.ok()
}

impl OutsideWrites {
    pub(crate) fn new(store: u64) -> OutsideWrites {
        OutsideWrites { store, remembered: REMEMBERED, ..OutsideWrites::default() }
    }

    /// Runs a closure, and also returns the sequence number of its last write to the store.
    pub(crate) fn last_of<T>(store: u64, closure: impl FnOnce() -> T) -> (T, Option<SeqNo>) {
        let mut writes = OutsideWrites { store, ..OutsideWrites::default() };
        (writes.watch(closure), writes.last)
    }

    /// Runs one attempt of the closure.
    pub(crate) fn watch<T>(&mut self, attempt: impl FnOnce() -> T) -> T {
        with_running(|running| running.push(std::mem::take(self)));
        let _watching = Watching(self);
        attempt()
    }

    /// Finds the writes that have made an attempt fail. It has read `reads` at `snapshot`.
    ///
    /// # Errors
    /// `Invalid` if there are any, and an earlier attempt had some too.
    pub(crate) fn blame(&mut self, reads: &mut ReadSet, snapshot: SeqNo) -> Result<()> {
        let is_repeated = !self.refused.is_empty();
        for write in self.made.drain(..).filter(|write| write.seqno > snapshot) {
            reads.settle();
            let key = write.keys.lower().unwrap_or_default();
            let read = reads.keyspaces.iter().find(|read| read.keyspace.id == write.keyspace);
            let Some(read) = read.filter(|read| read.meets(key, write.keys.upper())) else { continue };
            let what = format!(
                "its closure has written `{}` in keyspace `{}` outside of the transaction, and so conflicts with itself; \
                 write through `tx.keyspace(..)`",
                shown(key),
                read.keyspace.name()
            );
            let error = Error::invalid("transaction", what);
            if is_repeated {
                return Err(error);
            }
            self.refused.push((write, error));
        }
        Ok(())
    }

    /// Whether this thread is in a closure. If so, each write must be [checked](OutsideWrites::check) and
    /// [noted](OutsideWrites::note).
    #[inline]
    pub(crate) fn are_watched() -> bool {
        IS_ANY_RUNNING.get()
    }

    /// Refuses a write that has already made one of this thread's closures conflict with itself.
    #[cold]
    pub(crate) fn check(store: u64, ops: &Ops<'_>) -> Result<()> {
        let repeats =
            |write: &Write| ops.iter().any(|op| op.keyspace == write.keyspace && write.keys.contains(op.key));
        let error = with_running(|running| {
            let mut refused = running.iter().filter(|one| one.store == store).flat_map(|one| &one.refused);
            refused.find(|(write, _)| repeats(write)).map(|(_, error)| error.clone())
        });
        error.flatten().map_or(Ok(()), Err)
    }

    /// Remembers a write that has got the sequence number `seqno`.
    #[cold]
    pub(crate) fn note(store: u64, ops: &Ops<'_>, seqno: SeqNo) {
        with_running(|running| {
            for closure in running.iter_mut().filter(|one| one.store == store) {
                let writes = ops.iter().map(|op| Write { seqno, keyspace: op.keyspace, keys: op.bounds() });
                closure.made.extend(writes.take(closure.remembered - closure.made.len()));
                closure.last = Some(seqno);
            }
        });
    }

    /// The same for a change that has bypassed the log.
    pub(crate) fn note_bypass(store: u64, seqno: SeqNo) {
        with_running(|running| {
            running
                .iter_mut()
                .filter(|one| one.store == store)
                .for_each(|closure| closure.last = Some(seqno));
        });
    }
}
