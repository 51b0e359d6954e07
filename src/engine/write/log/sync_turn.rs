//! [`SyncTurn`]: lets one thread at a time sync the log for all.

use crate::sync::{Condvar, Mutex, lock, wait};
use crate::wal::Lsn;

/// Lets one thread sync at a time. The end of a sync wakes the threads whose records it covers, and one of
/// the others, which makes the next sync.
#[derive(Default)]
pub(crate) struct SyncTurn {
    round: Mutex<Round>,
    /// Even and odd rounds each have one, on which threads wait for their end.
    ended: [Condvar; 2],
}

/// The running sync, or else the next one.
#[derive(Default)]
struct Round {
    is_odd: bool,
    /// How far it syncs at least. `None` if it has not begun.
    covers: Option<Lsn>,
    /// The threads that wait on each condition variable.
    waiting: [usize; 2],
}

/// A guard that gives its holder the exclusive right to sync the log.
pub(crate) struct Turn<'a> {
    turns: &'a SyncTurn,
    /// How far the holder must sync.
    pub(crate) covers: Lsn,
}

impl SyncTurn {
    /// Waits until no other thread is syncing, and returns the guard. Returns `None` if `synced` reaches
    /// `lsn` first. `appended` returns the end of the log.
    pub(crate) fn take(
        &self,
        lsn: Lsn,
        synced: impl Fn() -> Lsn,
        appended: impl FnOnce() -> Lsn,
    ) -> Option<Turn<'_>> {
        let mut round = lock(&self.round);
        while synced() < lsn {
            let Some(covers) = round.covers else {
                return Some(Turn { turns: self, covers: *round.covers.insert(appended()) });
            };
            let awaited = usize::from(if lsn <= covers { round.is_odd } else { !round.is_odd });
            round.waiting[awaited] += 1;
            round = wait(&self.ended[awaited], round);
            round.waiting[awaited] -= 1;
        }
        // This thread may have been woken to make the next sync.
        let next = usize::from(round.is_odd);
        if round.covers.is_none() && round.waiting[next] > 0 {
            drop(round);
            self.ended[next].notify_one();
        }
        None
    }
}

impl Drop for Turn<'_> {
    fn drop(&mut self) {
        let mut round = lock(&self.turns.round);
        let (own, next, waiting) = (usize::from(round.is_odd), usize::from(!round.is_odd), round.waiting);
        (round.is_odd, round.covers) = (!round.is_odd, None);
        drop(round);
        if waiting[own] > 0 {
            self.turns.ended[own].notify_all();
        }
        if waiting[next] > 0 {
            self.turns.ended[next].notify_one();
        }
    }
}

#[cfg(all(test, loom))]
mod loom_tests {
    use super::*;
    use std::sync::Arc;
    use std::sync::atomic::{AtomicU64, Ordering::Relaxed};

    /// A sync may cover more than its turn says. The thread that is woken for the next one then has nothing
    /// to do.
    #[test]
    fn loom_no_thread_waits_for_a_sync_that_nobody_makes() {
        for beyond in [0, 1] {
            loom::model(move || {
                let shared = Arc::new((SyncTurn::default(), AtomicU64::new(0)));
                let sync = move |lsn| {
                    let (turns, synced) = &*shared;
                    if let Some(turn) = turns.take(lsn, || synced.load(Relaxed), || lsn) {
                        loom::thread::yield_now();
                        synced.fetch_max(turn.covers + beyond, Relaxed);
                    }
                    assert!(synced.load(Relaxed) >= lsn);
                };
                let threads = [2, 3].map(|lsn| {
                    let sync = sync.clone();
                    loom::thread::spawn(move || sync(lsn))
                });
                sync(1);
                threads.into_iter().for_each(|thread| thread.join().unwrap());
            });
        }
    }
}
