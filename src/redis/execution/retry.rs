//! The one rule for a command on a local keyspace whose keys have changed between its run and its commit.
//!
//! Nothing here loops. The command [resumes](Resume), and its executor runs it again from the start, as after
//! a lost attempt on several nodes. The session counts the runs. The first are *quick*. Later ones are
//! *long*, and have a reservation on the keys.

use super::command::{CommandContext, Completion, Resume};
use super::waits::{Reservation, Reservations, ReservedKeys};
use std::sync::Arc;

const QUICK_RUNS: u8 = 8;

/// A job needs more than two long runs only if it uses other keys each time, or if the writers ignore its
/// reservation.
const LONG_RUNS: u8 = 8;

/// Why a command gives up.
pub(super) const KEPT_LOSING: &str = "other clients kept writing the keys that it uses; try again";

/// How a command is to run.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Stage {
    First,
    Repeated,
    Long,
    GivenUp,
}

impl CommandContext<'_> {
    /// Counts a run that is about to begin.
    pub(super) fn begin_run(&mut self) -> Stage {
        let earlier = self.session.runs.count;
        self.session.runs.count = earlier.saturating_add(1);
        match earlier {
            0 => Stage::First,
            1..QUICK_RUNS => Stage::Repeated,
            _ if earlier < QUICK_RUNS + LONG_RUNS => Stage::Long,
            _ => Stage::GivenUp,
        }
    }

    /// Makes all further runs long.
    pub(super) fn skip_quick_runs(&mut self) {
        self.session.runs.count = self.session.runs.count.max(QUICK_RUNS);
    }

    /// Takes the reservation with which the command has resumed. It is empty if there is none.
    pub(super) fn take_reservation(&mut self) -> Reservation {
        match std::mem::take(&mut self.session.resume) {
            Resume::WithTurn(reservation) if reservation.is_taken() => *reservation,
            _ => Reservation::default(),
        }
    }

    /// Runs the command again, because one of the keys that it has `used` has changed.
    pub(super) fn retry(&mut self, used: ReservedKeys) -> Completion {
        if self.session.runs.count < QUICK_RUNS {
            return after_others();
        }
        let (reservations, held) = (self.redis.reservations.clone(), self.take_reservation());
        Completion::Pending(Box::pin(async { Ok(with_reservation(reservations, held, used).await) }))
    }

    /// Runs the command again, with a reservation on `keys`.
    pub(crate) fn reserve(&mut self, keys: ReservedKeys) -> Completion {
        self.skip_quick_runs();
        self.retry(keys)
    }
}

/// Runs the command again once the thread's other tasks have had their turn.
pub(super) fn after_others() -> Completion {
    Completion::Pending(Box::pin(async {
        tokio::task::yield_now().await;
        Ok(Resume::Again)
    }))
}

/// Resumes with a reservation on the keys of `held`, and on those that the last run has `used`.
pub(super) async fn with_reservation(
    reservations: Arc<Reservations>,
    held: Reservation,
    used: ReservedKeys,
) -> Resume {
    Resume::WithTurn(Box::new(reservations.widen(held, used).await))
}
