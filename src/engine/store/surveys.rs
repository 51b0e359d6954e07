//! [`Surveys`]: the background work that has tables in its hands without a claim, and so may keep a replaced
//! one on disk.
//!
//! A reader-writer lock would not do: while a writer waits for one long survey, it would keep flushes from
//! beginning theirs.

use crate::sync::std_lock;
use std::sync::{Condvar, Mutex, PoisonError};

/// See the head of this file.
#[derive(Debug, Default)]
pub(crate) struct Surveys {
    running: Mutex<Running>,
    ended: Condvar,
}

#[derive(Debug, Default)]
struct Running {
    /// Ascending.
    tickets: Vec<u64>,
    next_ticket: u64,
}

/// Counts as running until it is dropped. Its holder must not wait for a compaction.
pub(crate) struct Survey<'a> {
    surveys: &'a Surveys,
    ticket: u64,
}

impl Surveys {
    /// Begins a survey. Never waits for another.
    pub(crate) fn begin(&self) -> Survey<'_> {
        let mut running = std_lock(&self.running);
        let ticket = running.next_ticket;
        running.next_ticket += 1;
        running.tickets.push(ticket);
        Survey { surveys: self, ticket }
    }

    /// Waits for the surveys that are running. Others may begin meanwhile.
    pub(crate) fn wait_for_running(&self) {
        let running = std_lock(&self.running);
        let next = running.next_ticket;
        let has_older = |running: &mut Running| running.tickets.first().is_some_and(|&oldest| oldest < next);
        drop(self.ended.wait_while(running, has_older).unwrap_or_else(PoisonError::into_inner));
    }
}

impl Drop for Survey<'_> {
    fn drop(&mut self) {
        std_lock(&self.surveys.running).tickets.retain(|&ticket| ticket != self.ticket);
        self.surveys.ended.notify_all();
    }
}

#[cfg(test)]
#[cfg(not(loom))]
mod tests {
    use super::*;
    use std::sync::atomic::{AtomicBool, Ordering};

    #[test]
    fn a_wait_ends_after_the_earlier_surveys_and_holds_up_no_later_one() {
        let (surveys, has_ended) = (Surveys::default(), AtomicBool::new(false));
        let long = surveys.begin();
        std::thread::scope(|scope| {
            let waiter = scope.spawn(|| {
                surveys.wait_for_running();
                has_ended.load(Ordering::SeqCst)
            });
            for _ in 0..1000 {
                drop(surveys.begin());
                std::thread::yield_now();
            }
            has_ended.store(true, Ordering::SeqCst);
            drop(long);
            // From here on, some survey is always running.
            let mut later = surveys.begin();
            while !waiter.is_finished() {
                drop(std::mem::replace(&mut later, surveys.begin()));
            }
            assert!(waiter.join().unwrap());
        });
    }
}
