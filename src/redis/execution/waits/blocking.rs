//! [`Wait`]: how `BLPOP`, `XREAD BLOCK` and the like wait.
//!
//! Each attempt is a command that does not wait, so it is as atomic as `LPOP`. If it finds nothing, the
//! connection waits, and the command runs again. A waiting connection holds no lock and no thread.
//!
//! A push through any node wakes the client that has waited longest on each node. Nodes of releases before
//! 0.1.2 do not announce their pushes. While there is one, that client also polls: often at first, and then
//! every [`LONGEST_PAUSE`].

use super::waiters::Waiter;
use std::time::Duration;
use tokio::time::{Instant, timeout_at};

/// The bounds of the interval at which the first client in a queue polls for pushes made through other nodes.
/// Within the bounds, the interval is an eighth of the time waited so far.
const SHORTEST_PAUSE: Duration = Duration::from_millis(2);
const LONGEST_PAUSE: Duration = Duration::from_millis(100);

/// A client looks again after this time without a wake-up. A node may have died between a push and its
/// announcement.
const IDLE_PAUSE: Duration = Duration::from_secs(5);

/// The state of a blocking command between its attempts.
#[derive(Debug)]
pub(crate) struct Wait {
    waiter: Waiter,
    began: Instant,
    /// `None` if the command waits forever.
    deadline: Option<Instant>,
    /// What the first attempt has left for later ones, once it has found nothing.
    pub(crate) memo: Option<Vec<u8>>,
    /// Whether pushes may go through nodes that do not announce them.
    pub(crate) has_old_nodes: bool,
}

impl Wait {
    /// Begins to wait. A timeout of zero means forever.
    pub(crate) fn new(waiter: Waiter, timeout: Duration) -> Wait {
        let began = Instant::now();
        let deadline = began.checked_add(timeout).filter(|_| !timeout.is_zero());
        Wait { waiter, began, deadline, memo: None, has_old_nodes: false }
    }

    /// Whether the timeout has passed.
    pub(crate) fn is_over(&self) -> bool {
        self.deadline.is_some_and(|deadline| Instant::now() >= deadline)
    }

    /// Waits until the next attempt is due.
    pub(crate) async fn next_attempt(&self) {
        let pause = if self.has_old_nodes && self.waiter.is_first() {
            (self.began.elapsed() / 8).clamp(SHORTEST_PAUSE, LONGEST_PAUSE)
        } else {
            IDLE_PAUSE
        };
        let due = Instant::now() + pause;
        let _ =
            timeout_at(self.deadline.map_or(due, |deadline| deadline.min(due)), self.waiter.woken()).await;
    }
}
