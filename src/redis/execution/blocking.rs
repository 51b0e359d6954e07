//! [`Wait`]: how `BLPOP` and `BRPOP` wait.
//!
//! Each attempt is a pop that does not wait, so it is as atomic as `LPOP`. If it finds nothing, the connection waits, and the
//! command runs again. A waiting connection holds no lock and no thread.
//!
//! A push through this node wakes the client that has waited longest. Other nodes do not announce their pushes. So in a cluster
//! of several nodes, that client also polls: often at first, and then every [`LONGEST_PAUSE`].

use super::waiters::Waiter;
use std::time::Duration;
use tokio::time::{Instant, timeout_at};

/// The bounds of the interval at which the first client in a queue polls for pushes made through other nodes. Within the bounds,
/// the interval is an eighth of the time waited so far.
const SHORTEST_PAUSE: Duration = Duration::from_millis(2);
const LONGEST_PAUSE: Duration = Duration::from_millis(100);

/// The polling interval of all other waiting clients. They poll too, because restoring a backup wakes no client, and because the
/// first client in the queue may be slow.
const IDLE_PAUSE: Duration = Duration::from_secs(1);

/// The state of a blocking command between its attempts.
#[derive(Debug)]
pub(crate) struct Wait {
    waiter: Waiter,
    began: Instant,
    /// `None` if the command waits forever.
    deadline: Option<Instant>,
    /// Whether an attempt has found nothing.
    pub(crate) has_blocked: bool,
    /// Whether pushes may go through other nodes.
    pub(crate) has_other_nodes: bool,
}

impl Wait {
    /// Begins to wait. A timeout of zero means forever.
    pub(crate) fn new(waiter: Waiter, timeout: Duration) -> Wait {
        let began = Instant::now();
        let deadline = began.checked_add(timeout).filter(|_| !timeout.is_zero());
        Wait { waiter, began, deadline, has_blocked: false, has_other_nodes: false }
    }

    /// Whether the timeout has passed.
    pub(crate) fn is_over(&self) -> bool {
        self.deadline.is_some_and(|deadline| Instant::now() >= deadline)
    }

    /// Waits until the next attempt is due.
    pub(crate) async fn next_attempt(&self) {
        let pause = match self.has_other_nodes && self.waiter.is_first() {
            true => (self.began.elapsed() / 8).clamp(SHORTEST_PAUSE, LONGEST_PAUSE),
            false => IDLE_PAUSE,
        };
        let due = Instant::now() + pause;
        let _ =
            timeout_at(self.deadline.map_or(due, |deadline| deadline.min(due)), self.waiter.woken()).await;
    }
}
