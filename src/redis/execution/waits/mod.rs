//! How connections wait for each other, without holding a thread.
//!
//! | file | purpose |
//! |---|---|
//! | `reservations` | who waits for the keys of a job that keeps losing |
//! | `waiters`, `blocking` | who waits for an element; the state of one such wait |

mod blocking;
mod reservations;
mod waiters;

pub(crate) use blocking::Wait;
pub(crate) use reservations::{Reservation, Reservations, ReservedKeys};
pub(crate) use waiters::{QueueId, Waiters};
