//! [`Reservations`]: a transaction that keeps losing makes other writers wait, so that its next attempt
//! commits.
//!
//! A *reservation* covers what the transaction's last attempt has read, or else whole keyspaces. A write that
//! touches a reservation waits before it begins. Reservations only make the order fair:
//! [conflicts](crate::write::validation) alone make transactions correct. So a write that was under way may
//! still cost one attempt.
//!
//! No cycle of waits can form, and nobody starves:
//! - A writer waits only for the reservations that were there when it came. A thread with a reservation waits
//!   only for older ones.
//! - A reservation is suspended while its transaction waits for a key lock, whose holder may wait for the
//!   reservation.
//! - A reservation has a deadline, because the transaction's closure may wait for a writer.

use super::read_set::{KeyspaceReads, ReadSet};
use crate::batch::Ops;
use crate::error::{Error, Result};
use crate::fork::Origin;
use crate::manifest::KeyspaceId;
use crate::sync::std_lock;
use std::cell::Cell;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::sync::{Arc, Condvar, Mutex, PoisonError};
use std::thread::{self, ThreadId};
use std::time::{Duration, Instant};

thread_local! {
    static WAITED: Cell<Duration> = const { Cell::new(Duration::ZERO) };
}

/// The reservations of one store.
#[derive(Default)]
pub(crate) struct Reservations {
    origin: Origin,
    /// Whether there is a reservation. Writers read it without the lock.
    any: AtomicBool,
    list: Mutex<ReservationList>,
}

#[derive(Default)]
struct ReservationList {
    /// The oldest reservation comes first.
    by_number: BTreeMap<u64, Reservation>,
    next: u64,
}

struct Reservation {
    thread: ThreadId,
    reads: Vec<KeyspaceReads>,
    /// The keyspaces that are reserved as a whole.
    whole: BTreeSet<KeyspaceId>,
    deadline: Instant,
    is_suspended: bool,
    /// Signalled when it ends or is suspended.
    lifted: Arc<Condvar>,
}

/// The place of a transaction among the reservations. Dropping it ends the reservation.
pub(crate) struct Turn<'a> {
    reservations: &'a Reservations,
    number: u64,
}

impl Reservation {
    fn is_touched_by(&self, ops: &Ops<'_>) -> bool {
        ops.iter().any(|op| {
            let read = self.reads.iter().find(|reads| reads.keyspace.id == op.keyspace);
            self.whole.contains(&op.keyspace) || read.is_some_and(|reads| reads.is_changed_by(&op))
        })
    }
}

impl Reservations {
    /// Gives this thread the last place.
    pub(crate) fn take_turn(&self) -> Turn<'_> {
        let list = &mut *std_lock(&self.list);
        let (thread, deadline, number) = (thread::current().id(), Instant::now(), list.next);
        let (reads, whole, is_suspended, lifted) = Default::default();
        list.by_number.insert(number, Reservation { thread, reads, whole, deadline, is_suspended, lifted });
        list.next += 1;
        self.any.store(true, Relaxed);
        Turn { reservations: self, number }
    }

    /// Waits while an older reservation covers one of the operations.
    ///
    /// # Errors
    /// `Busy` instead of waiting, if `no_stall` is set.
    #[inline]
    pub(crate) fn wait(&self, ops: &Ops<'_>, no_stall: bool) -> Result<()> {
        if self.any.load(Relaxed) {
            self.wait_while(&|reservation| reservation.is_touched_by(ops), no_stall)
        } else {
            Ok(())
        }
    }

    /// Waits while an older reservation covers any key of a keyspace for which `is_written` is true.
    pub(crate) fn wait_for_keyspaces(&self, is_written: impl Fn(KeyspaceId) -> bool) -> Result<()> {
        let keyspaces = |reservation: &Reservation| {
            reservation
                .reads
                .iter()
                .map(|reads| reads.keyspace.id)
                .chain(reservation.whole.iter().copied())
                .any(&is_written)
        };
        self.wait_while(&keyspaces, false)
    }

    #[cold]
    fn wait_while(&self, is_touched: &dyn Fn(&Reservation) -> bool, no_stall: bool) -> Result<()> {
        let (mut list, me) = (std_lock(&self.list), thread::current().id());
        let own = list.by_number.iter().find(|(_, reservation)| reservation.thread == me);
        let place = own.map_or(list.next, |(&number, _)| number);
        loop {
            let now = Instant::now();
            let mut older = list.by_number.range(..place).map(|(_, reservation)| reservation);
            // The youngest ends last. So each end in a queue of transactions wakes only the next one.
            let Some(reservation) = older.rfind(|reservation| {
                !reservation.is_suspended && now < reservation.deadline && is_touched(reservation)
            }) else {
                return Ok(());
            };
            if no_stall {
                return Err(Error::Busy { what: "a transaction that has read these keys has its turn" });
            }
            let (left, lifted) = (reservation.deadline - now, reservation.lifted.clone());
            list = lifted.wait_timeout(list, left).unwrap_or_else(PoisonError::into_inner).0;
            WAITED.set(WAITED.get() + now.elapsed());
        }
    }

    /// How long this thread has waited for reservations in all.
    pub(crate) fn waited() -> Duration {
        WAITED.get()
    }

    /// Whether any transaction has a reservation.
    pub(crate) fn are_in_use(&self) -> bool {
        self.any.load(Relaxed)
    }

    /// Suspends the reservations of this thread while `wait` runs.
    pub(crate) fn suspended<T>(&self, wait: impl FnOnce() -> T) -> T {
        let suspend = |yes| {
            let (mut list, me) = (std_lock(&self.list), thread::current().id());
            for own in list.by_number.values_mut().filter(|reservation| reservation.thread == me) {
                own.is_suspended = yes;
                own.lifted.notify_all();
            }
        };
        suspend(true);
        let result = wait();
        suspend(false);
        result
    }
}

impl Turn<'_> {
    /// Reserves `reads` until `deadline`, instead of the reads of the attempt before. If `is_whole` is set,
    /// their keyspaces are reserved as a whole from now on.
    pub(crate) fn reserve(&self, mut reads: ReadSet, is_whole: bool, deadline: Instant) {
        reads.settle();
        if let Some(reservation) = std_lock(&self.reservations.list).by_number.get_mut(&self.number) {
            reservation
                .whole
                .extend(reads.keyspaces.iter().map(|reads| reads.keyspace.id).filter(|_| is_whole));
            // The old reads are dropped after the lock is released.
            std::mem::swap(&mut reservation.reads, &mut reads.keyspaces);
            reservation.deadline = deadline;
        }
    }
}

impl Drop for Turn<'_> {
    fn drop(&mut self) {
        if self.reservations.origin.is_inherited() {
            return;
        }
        let mut list = std_lock(&self.reservations.list);
        let ended = list.by_number.remove(&self.number);
        self.reservations.any.store(!list.by_number.is_empty(), Relaxed);
        drop(list);
        if let Some(ended) = ended {
            ended.lifted.notify_all();
        }
    }
}
