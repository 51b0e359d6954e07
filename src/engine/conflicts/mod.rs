//! What keeps transactions apart. The write path calls these checks under its commit lock.
//!
//! | module | job |
//! |---|---|
//! | [`read_set`] | records what a transaction has read |
//! | [`recent`], [`digests`], [`searches`] | find a write that has changed it |
//! | [`expiry_conflicts`] | orders transactions that disagree on what has expired |
//! | [`locks`], [`uncontended`], [`reservations`] | make others wait, so that a transaction need not run again |
//! | [`outside_writes`] | finds a closure that conflicts with itself |

mod digests;
mod expiry_conflicts;
mod locks;
mod outside_writes;
mod range_map;
mod read_set;
mod recent;
mod reservations;
mod searches;
mod uncontended;

pub(crate) use expiry_conflicts::ExpiryConflicts;
pub use locks::{KeyLocks, LockFailure, LockOwner, LockRequest};
pub(crate) use outside_writes::OutsideWrites;
pub(crate) use range_map::RangeMap;
pub(crate) use read_set::{KeyspaceReads, ReadRange, ReadSet};
pub(crate) use recent::RecentWrites;
pub(crate) use reservations::{Reservations, Turn};
pub(crate) use searches::{Searches, check_op};
pub(crate) use uncontended::LockedKey;
