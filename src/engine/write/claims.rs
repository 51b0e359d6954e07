//! [`Claims`]: a transaction that keeps losing makes other writers wait, so that its next attempt commits.
//!
//! A *claim* covers what the transaction's last attempt has read, or else whole keyspaces. A write that touches a claim waits
//! before it begins. Claims only make the order fair: [conflicts](super::conflicts) alone make transactions correct. So a write that
//! was under way may still cost one attempt.
//!
//! No cycle of waits can form, and nobody starves:
//! - A writer waits only for the claims that were there when it came. A thread with a claim waits only for older ones.
//! - A claim is suspended while its transaction waits for a key lock, whose holder may wait for the claim.
//! - A claim has a deadline, because the transaction's closure may wait for a writer.

use super::batch::Ops;
use super::read_set::{KeyspaceReads, ReadSet};
use crate::error::{Error, Result};
use crate::fork::Origin;
use crate::manifest::KeyspaceId;
use crate::sync::std_lock;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::sync::{Condvar, Mutex, PoisonError};
use std::thread::{self, ThreadId};
use std::time::Instant;

/// The claims of one store.
#[derive(Default)]
pub(crate) struct Claims {
    origin: Origin,
    /// Whether there is a claim. Writers read it without the lock.
    any: AtomicBool,
    list: Mutex<ClaimList>,
    changed: Condvar,
}

#[derive(Default)]
struct ClaimList {
    /// The oldest claim comes first.
    by_number: BTreeMap<u64, Claim>,
    next: u64,
}

struct Claim {
    thread: ThreadId,
    reads: Vec<KeyspaceReads>,
    /// The keyspaces that are claimed as a whole.
    whole: BTreeSet<KeyspaceId>,
    deadline: Instant,
    is_suspended: bool,
}

/// The place of a transaction among the claims. Dropping it ends the claim.
pub(crate) struct Turn<'a> {
    claims: &'a Claims,
    number: u64,
}

impl Claim {
    fn is_touched_by(&self, ops: &Ops<'_>) -> bool {
        ops.iter().any(|op| {
            let read = self.reads.iter().find(|reads| reads.keyspace.id == op.keyspace);
            self.whole.contains(&op.keyspace) || read.is_some_and(|reads| reads.is_changed_by(&op))
        })
    }
}

impl Claims {
    /// Gives this thread the last place.
    pub(crate) fn take_turn(&self) -> Turn<'_> {
        let list = &mut *std_lock(&self.list);
        let (thread, deadline, number) = (thread::current().id(), Instant::now(), list.next);
        let (reads, whole, is_suspended) = Default::default();
        list.by_number.insert(number, Claim { thread, reads, whole, deadline, is_suspended });
        list.next += 1;
        self.any.store(true, Relaxed);
        Turn { claims: self, number }
    }

    /// Waits while an older claim covers one of the operations.
    ///
    /// # Errors
    /// `Busy` instead of waiting, if `no_stall` is set.
    #[inline]
    pub(crate) fn wait(&self, ops: &Ops<'_>, no_stall: bool) -> Result<()> {
        if self.any.load(Relaxed) {
            self.wait_while(&|claim| claim.is_touched_by(ops), no_stall)
        } else {
            Ok(())
        }
    }

    /// Waits while an older claim covers any key of a keyspace for which `is_written` is true.
    pub(crate) fn wait_for_keyspaces(&self, is_written: impl Fn(KeyspaceId) -> bool) -> Result<()> {
        let keyspaces = |claim: &Claim| {
            claim
                .reads
                .iter()
                .map(|reads| reads.keyspace.id)
                .chain(claim.whole.iter().copied())
                .any(&is_written)
        };
        self.wait_while(&keyspaces, false)
    }

    #[cold]
    fn wait_while(&self, is_touched: &dyn Fn(&Claim) -> bool, no_stall: bool) -> Result<()> {
        let (mut list, me) = (std_lock(&self.list), thread::current().id());
        let own = list.by_number.iter().find(|(_, claim)| claim.thread == me);
        let place = own.map_or(list.next, |(&number, _)| number);
        loop {
            let now = Instant::now();
            let mut older = list.by_number.range(..place).map(|(_, claim)| claim);
            let Some(claim) =
                older.find(|claim| !claim.is_suspended && now < claim.deadline && is_touched(claim))
            else {
                return Ok(());
            };
            if no_stall {
                return Err(Error::Busy { what: "a transaction that has read these keys has its turn" });
            }
            let left = claim.deadline - now;
            list = self.changed.wait_timeout(list, left).unwrap_or_else(PoisonError::into_inner).0;
        }
    }

    /// Whether any transaction has a claim.
    pub(crate) fn are_in_use(&self) -> bool {
        self.any.load(Relaxed)
    }

    /// Suspends the claims of this thread while `wait` runs.
    pub(crate) fn suspended<T>(&self, wait: impl FnOnce() -> T) -> T {
        let suspend = |yes| {
            let (mut list, me) = (std_lock(&self.list), thread::current().id());
            list.by_number
                .values_mut()
                .filter(|claim| claim.thread == me)
                .for_each(|claim| claim.is_suspended = yes);
            self.changed.notify_all();
        };
        suspend(true);
        let result = wait();
        suspend(false);
        result
    }
}

impl Turn<'_> {
    /// Claims `reads` until `deadline`, instead of the reads of the attempt before. If `is_whole` is set, their keyspaces are claimed
    /// as a whole from now on.
    pub(crate) fn claim(&self, mut reads: ReadSet, is_whole: bool, deadline: Instant) {
        reads.settle();
        if let Some(claim) = std_lock(&self.claims.list).by_number.get_mut(&self.number) {
            claim.whole.extend(reads.keyspaces.iter().map(|reads| reads.keyspace.id).filter(|_| is_whole));
            // The old reads are dropped after the lock is released.
            std::mem::swap(&mut claim.reads, &mut reads.keyspaces);
            claim.deadline = deadline;
        }
    }
}

impl Drop for Turn<'_> {
    fn drop(&mut self) {
        if self.claims.origin.is_inherited() {
            return;
        }
        let _ended;
        let mut list = std_lock(&self.claims.list);
        _ended = list.by_number.remove(&self.number);
        self.claims.any.store(!list.by_number.is_empty(), Relaxed);
        self.claims.changed.notify_all();
    }
}
