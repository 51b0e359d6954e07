//! [`Wait`]: how `BLPOP`, `XREAD BLOCK` and the like wait.
//!
//! Each attempt is a command that does not wait, so it is as atomic as `LPOP`. If it finds nothing, the
//! connection waits, and the command runs again. A waiting connection holds no lock and no thread.
//!
//! A push through any node wakes the client that has waited longest on each node.

use super::waiters::Waiter;
use std::time::Duration;
use tokio::time::{Instant, timeout_at};

/// A client looks again after this time without a wake-up. A node may have died between a push and its
/// announcement.
const IDLE_PAUSE: Duration = Duration::from_secs(5);

/// The state of a blocking command between its attempts.
#[derive(Debug)]
pub(crate) struct Wait {
    waiter: Waiter,
    /// `None` if the command waits forever.
    deadline: Option<Instant>,
    /// What the first attempt has left for later ones, once it has found nothing.
    pub(crate) memo: Option<Vec<u8>>,
}

impl Wait {
    /// Begins to wait. A timeout of zero means forever.
    pub(crate) fn new(waiter: Waiter, timeout: Duration) -> Wait {
        let deadline = Instant::now().checked_add(timeout).filter(|_| !timeout.is_zero());
        Wait { waiter, deadline, memo: None }
    }

    /// Whether the timeout has passed.
    pub(crate) fn is_over(&self) -> bool {
        self.deadline.is_some_and(|deadline| Instant::now() >= deadline)
    }

    /// Waits until the next attempt is due.
    pub(crate) async fn next_attempt(&self) {
        let due = Instant::now() + IDLE_PAUSE;
        let _ =
            timeout_at(self.deadline.map_or(due, |deadline| deadline.min(due)), self.waiter.woken()).await;
    }
}
