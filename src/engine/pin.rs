//! [`Pinned`]: a shared value that many threads read without a lock and few replace.
//!
//! A reader takes a reference to the current value and never waits for a writer. The danger is the moment
//! between reading the pointer and counting the reference, because the value could be replaced and freed in
//! between. So a reader first *announces* the pointer in a slot that writers check:
//!
//! ```text
//!   reader                                   writer
//!   p = current                              old = swap(current, new)
//!   slot = p            (announce)           for each slot: wait while slot == old
//!   current == p still? (else repeat)        drop the reference that `current` held
//!   count a reference to p
//!   slot = null
//! ```
//!
//! The announcement, the writer's swap and the two reads after them are sequentially consistent, so they have
//! one total order. If the reader's second read comes after the swap, the reader sees that the value was
//! replaced. Otherwise the swap comes after the announcement, and the writer sees the announcement and waits.
//! It waits only until the reader has counted its reference, which takes a few instructions, and not as long
//! as the reader uses the value.
//!
//! Counting writes a cache line that all readers share. So a lookup only *borrows* the value: it announces
//! the pointer in a slot of a second kind, and leaves it there. A writer does not wait for a borrower, who
//! may be reading from a disk. It counts a reference for the borrower, and marks the slot as *paid*. The
//! borrower drops that reference when it clears the slot.
//!
//! The slots take 6 KiB, so [siblings](Pinned::sibling) share them. A writer may then wait for, or pay, a
//! reader of a sibling that has announced the same address. That does no harm, because the type is the same.
//!
//! This file uses `unsafe`. Why it is sound: `current` always owns one reference to its value. A reader
//! changes the count of `p` only after it has seen `current == p` with `p` announced. The writer that
//! replaces `p` releases the reference of `current` only after the announcement is gone. (`p` may have been
//! replaced and freed, and a new value with the same address stored before the second read. Then `p` refers
//! to the new value.) Likewise a borrower uses `p` only after it has seen `current == p` with `p` announced,
//! and the writer releases its reference only after it has paid or has seen the slot cleared.

#![allow(unsafe_code)]

use crate::sync::{AtomicPtr, Ordering, order, yield_now};
use std::sync::{Arc, LazyLock};

/// How many readers can announce at the same time. Further readers yield until a slot is free.
#[cfg(not(loom))]
const SLOTS: usize = 32;
#[cfg(loom)]
const SLOTS: usize = 2;

/// How many threads can borrow at the same time. A thread whose slot is taken counts a reference instead.
const LOANS: usize = 2 * SLOTS;

/// Marks the pointer in the slot of a borrower. The value in an `Arc` follows two counters, so this bit of
/// its address is zero.
const PAID: usize = 1;

/// Each slot has its own cache line, so that readers on different cores do not slow each other down.
#[repr(align(64))]
struct Slot<T>(AtomicPtr<T>);

/// Clears the slot of a borrower, also if the borrower panics.
struct Loan<'a, T>(&'a AtomicPtr<T>);

impl<T> Drop for Loan<'_, T> {
    #[inline]
    fn drop(&mut self) {
        let borrowed = self.0.swap(std::ptr::null_mut(), Ordering::AcqRel);
        if borrowed.addr() & PAID != 0 {
            // SAFETY: the writer that marked the slot has counted a reference for it.
            unsafe { Arc::decrement_strong_count(borrowed.map_addr(|address| address & !PAID)) };
        }
    }
}

struct Slots<T> {
    readers: [Slot<T>; SLOTS],
    loans: [Slot<T>; LOANS],
}

/// See the head of this file.
pub(crate) struct Pinned<T> {
    current: AtomicPtr<T>,
    slots: Arc<Slots<T>>,
    owns: std::marker::PhantomData<Arc<T>>,
}

// SAFETY: a `Pinned` returns and drops `Arc<T>`s on any thread, and does nothing else with the value.
unsafe impl<T: Send + Sync> Send for Pinned<T> {}
// SAFETY: as above.
unsafe impl<T: Send + Sync> Sync for Pinned<T> {}

impl<T> Pinned<T> {
    /// Stores `value`.
    pub(crate) fn new(value: Arc<T>) -> Pinned<T> {
        let free = |_| Slot(AtomicPtr::new(std::ptr::null_mut()));
        let slots = Slots { readers: std::array::from_fn(free), loans: std::array::from_fn(free) };
        Pinned::with_slots(value, Arc::new(slots))
    }

    /// Stores `value` in another one with the same slots. A thread borrows from only one sibling at a time,
    /// and counts a reference for the others.
    pub(crate) fn sibling(&self, value: Arc<T>) -> Pinned<T> {
        Pinned::with_slots(value, self.slots.clone())
    }

    fn with_slots(value: Arc<T>, slots: Arc<Slots<T>>) -> Pinned<T> {
        let current = AtomicPtr::new(Arc::into_raw(value).cast_mut());
        Pinned { current, slots, owns: std::marker::PhantomData }
    }

    /// One with the default value, which takes its memory at its first use.
    pub(crate) fn lazy() -> LazyLock<Pinned<T>>
    where
        T: Default,
    {
        let lazy: LazyLock<_> = LazyLock::new(|| Pinned::new(Arc::default()));
        // The model checker does not see how a `LazyLock` orders its threads.
        if cfg!(loom) {
            LazyLock::force(&lazy);
        }
        lazy
    }

    /// The current value.
    #[inline]
    pub(crate) fn load(&self) -> Arc<T> {
        let mut seen = self.current.load(Ordering::SeqCst);
        let mut index = first_slot();
        // Claims a slot and announces in one step.
        let slot = loop {
            let slot = &self.slots.readers[index % SLOTS].0;
            let claimed =
                slot.compare_exchange(std::ptr::null_mut(), seen, Ordering::SeqCst, Ordering::Relaxed);
            if claimed.is_ok() {
                break slot;
            }
            index += 1;
            if index.is_multiple_of(SLOTS) {
                yield_now();
            }
        };
        loop {
            order();
            let now = self.current.load(Ordering::SeqCst);
            if now == seen {
                break;
            }
            seen = now;
            slot.store(seen, Ordering::SeqCst);
        }
        // SAFETY: see the head of this file; the pointer came from `Arc::into_raw`.
        let value = unsafe {
            Arc::increment_strong_count(seen);
            Arc::from_raw(seen)
        };
        slot.store(std::ptr::null_mut(), Ordering::Release);
        value
    }

    /// Calls `read` with the current value. Usually this writes only to the slot of this thread.
    #[inline]
    pub(crate) fn with<R>(&self, read: impl FnOnce(&T) -> R) -> R {
        let (slot, seen) = (&self.slots.loans[first_slot() % LOANS].0, self.current.load(Ordering::SeqCst));
        let claimed = slot.compare_exchange(std::ptr::null_mut(), seen, Ordering::SeqCst, Ordering::Relaxed);
        let loan = claimed.ok().map(|_| Loan(slot));
        order();
        let (now, counted) = (self.current.load(Ordering::SeqCst), &mut None);
        let value = if loan.is_some() && now == seen {
            // SAFETY: see the head of this file. The loan ends after `read`.
            unsafe { &*now }
        } else {
            &**counted.insert(self.load())
        };
        read(value)
    }

    /// Whether `value` is the current value.
    pub(crate) fn is(&self, value: &T) -> bool {
        std::ptr::eq(self.current.load(Ordering::SeqCst), value)
    }

    /// Replaces the value. Returns when no reader can reach the old value through this `Pinned` any more.
    pub(crate) fn store(&self, value: Arc<T>) {
        let old = self.current.swap(Arc::into_raw(value).cast_mut(), Ordering::SeqCst);
        order();
        for slot in &self.slots.readers {
            let mut tries = 0u32;
            while slot.0.load(Ordering::SeqCst) == old {
                tries += 1;
                if tries < 16 && cfg!(not(loom)) { std::hint::spin_loop() } else { yield_now() }
            }
        }
        for Slot(loan) in self.slots.loans.iter().filter(|loan| loan.0.load(Ordering::SeqCst) == old) {
            // SAFETY: the reference that `current` owned keeps the value alive. The new one belongs to the
            // slot, or is dropped.
            unsafe {
                Arc::increment_strong_count(old);
                let paid = old.map_addr(|address| address | PAID);
                if loan.compare_exchange(old, paid, Ordering::AcqRel, Ordering::Acquire).is_err() {
                    Arc::decrement_strong_count(old);
                }
            }
        }
        // SAFETY: `old` came from `Arc::into_raw` and `current` owned this reference.
        drop(unsafe { Arc::from_raw(old) });
    }
}

impl<T> Drop for Pinned<T> {
    fn drop(&mut self) {
        let current = self.current.load(Ordering::Acquire);
        // SAFETY: as in `store`. Nobody else has access any more.
        drop(unsafe { Arc::from_raw(current) });
    }
}

impl<T: std::fmt::Debug> std::fmt::Debug for Pinned<T> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_tuple("Pinned").field(&self.load()).finish()
    }
}

/// Returns the slot at which this thread starts to search for a free one. Successive threads start at
/// different slots.
#[cfg(not(loom))]
#[inline]
fn first_slot() -> usize {
    esker_table::source::thread_number()
}

#[cfg(loom)]
fn first_slot() -> usize {
    0
}

#[cfg(all(test, not(loom)))]
mod tests {
    use super::*;
    use std::sync::atomic::{AtomicBool, AtomicUsize};
    use std::thread;

    /// Counts how often it is dropped.
    struct Counted<'a>(usize, &'a AtomicUsize);

    impl Drop for Counted<'_> {
        fn drop(&mut self) {
            self.1.fetch_add(1, Ordering::Relaxed);
        }
    }

    #[test]
    fn values_die_once_when_nobody_has_them() {
        let dead = AtomicUsize::new(0);
        let pinned = Pinned::new(Arc::new(Counted(1, &dead)));
        let first = pinned.load();
        pinned.store(Arc::new(Counted(2, &dead)));
        assert_eq!((first.0, pinned.load().0, dead.load(Ordering::Relaxed)), (1, 2, 0));
        drop(first);
        assert_eq!(dead.load(Ordering::Relaxed), 1);
        let same = pinned.load();
        pinned.store(same.clone());
        assert_eq!(Arc::strong_count(&same), 2);
        drop(pinned);
        assert_eq!((Arc::strong_count(&same), dead.load(Ordering::Relaxed)), (1, 1));
    }

    #[test]
    fn a_borrowed_value_outlives_its_replacement_and_no_longer() {
        let dead = AtomicUsize::new(0);
        let pinned = Pinned::new(Arc::new(Counted(1, &dead)));
        pinned.with(|first| {
            assert_eq!(Arc::strong_count(&pinned.load()), 2, "a borrower counts no reference");
            pinned.store(Arc::new(Counted(2, &dead)));
            pinned.with(|second| {
                pinned.store(Arc::new(Counted(3, &dead)));
                assert_eq!((first.0, second.0, dead.load(Ordering::Relaxed)), (1, 2, 0));
            });
            assert_eq!(dead.load(Ordering::Relaxed), 1);
        });
        assert_eq!((pinned.with(|third| third.0), dead.load(Ordering::Relaxed)), (3, 2));
    }

    #[test]
    fn a_value_of_two_siblings_lives_while_either_lends_it() {
        let dead = AtomicUsize::new(0);
        let one = Pinned::new(Arc::new(Counted(1, &dead)));
        let other = one.sibling(one.load());
        other.with(|borrowed| {
            one.store(Arc::new(Counted(2, &dead)));
            other.store(Arc::new(Counted(3, &dead)));
            assert_eq!((borrowed.0, one.with(|value| value.0), dead.load(Ordering::Relaxed)), (1, 2, 0));
        });
        assert_eq!(dead.load(Ordering::Relaxed), 1);
    }

    #[test]
    fn readers_never_go_back_while_the_value_is_replaced() {
        let dead = AtomicUsize::new(0);
        let stop = AtomicBool::new(false);
        let pinned = Pinned::new(Arc::new(Counted(0, &dead)));
        thread::scope(|scope| {
            for _ in 0..3 {
                scope.spawn(|| {
                    let mut last = 0;
                    while !stop.load(Ordering::Relaxed) {
                        let value = pinned.load();
                        assert!(value.0 >= last);
                        last = value.0;
                    }
                });
            }
            for i in 1..=20_000 {
                pinned.store(Arc::new(Counted(i, &dead)));
            }
            stop.store(true, Ordering::Relaxed);
        });
        assert_eq!(dead.load(Ordering::Relaxed), 20_000);
    }

    #[test]
    fn more_readers_than_slots_get_through() {
        let pinned = Pinned::new(Arc::new(7));
        thread::scope(|scope| {
            for _ in 0..2 * SLOTS {
                scope.spawn(|| {
                    for _ in 0..100 {
                        assert_eq!(*pinned.load(), 7);
                    }
                });
            }
            for _ in 0..100 {
                pinned.store(Arc::new(7));
            }
        });
    }
}

#[cfg(all(test, loom))]
mod loom_tests {
    use super::*;
    use loom::cell::UnsafeCell;
    use loom::thread;
    use std::sync::atomic::AtomicBool;

    /// A value that detects two faults. Loom reports a read of `number` that is not ordered after its write.
    /// The drop sets the value's flag in `dead`, so a later read or a second drop fails.
    struct Value {
        number: UnsafeCell<usize>,
        dead: Arc<[AtomicBool; 3]>,
    }

    impl Value {
        fn new(number: usize, dead: &Arc<[AtomicBool; 3]>) -> Arc<Value> {
            let value = Value { number: UnsafeCell::new(0), dead: dead.clone() };
            // SAFETY: no other thread has the value yet.
            value.number.with_mut(|n| unsafe { *n = number });
            Arc::new(value)
        }

        fn number(&self) -> usize {
            // SAFETY: a shared value is never written, which the cell checks.
            let number = self.number.with(|n| unsafe { *n });
            assert!(!self.dead[number].load(Ordering::Relaxed));
            number
        }
    }

    impl Drop for Value {
        fn drop(&mut self) {
            // SAFETY: only `new` writes the cell, and it does so before another thread gets the value.
            let number = self.number.with(|n| unsafe { *n });
            assert!(!self.dead[number].swap(true, Ordering::Relaxed), "dropped twice");
        }
    }

    fn model(preemptions: usize, readers: usize, stores: usize) {
        let mut model = loom::model::Builder::new();
        model.preemption_bound = Some(preemptions);
        model.check(move || {
            let dead = Arc::new(std::array::from_fn(|_| AtomicBool::new(false)));
            let pinned = Arc::new(Pinned::new(Value::new(0, &dead)));
            let read = |pinned: &Pinned<Value>| {
                let first = pinned.load();
                let number = first.number();
                drop(first);
                pinned.with(|second| assert!(number <= second.number()));
            };
            let readers: Vec<_> = (0..readers)
                .map(|_| {
                    let pinned = pinned.clone();
                    thread::spawn(move || read(&pinned))
                })
                .collect();
            for number in 1..=stores {
                pinned.store(Value::new(number, &dead));
            }
            assert_eq!(pinned.load().number(), stores);
            for reader in readers {
                reader.join().unwrap();
            }
            drop(pinned);
            assert!(dead[..=stores].iter().all(|dead| dead.load(Ordering::Relaxed)));
        });
    }

    #[test]
    fn loom_a_value_lives_while_a_reader_has_it() {
        model(4, 1, 2);
    }

    #[test]
    fn loom_two_readers_at_once() {
        model(2, 2, 1);
    }
}
