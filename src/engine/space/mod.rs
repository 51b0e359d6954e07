//! Disk space: the *reserve* that a store holds because freeing space needs some, and who may take the rest.
//!
//! **The invariant:** even if others fill the disk, a store has the space to open, to flush what it has
//! accepted, and to take a range delete or a drop. Unless it is small and the disk was roomy, it also has the
//! space for one compaction.
//!
//! ```text
//!   ├── floor ──┼── to flush the memtables ──┼── for one compaction ──┼─────────── spare ───────────┤
//!   ├───────────────────────── allocated, in the reserve's file ─────────────┤├──────── free ───────┤
//! ```
//!
//! Four rules keep it:
//!
//! 1. The space is [allocated](reserve_file). So other stores and programs cannot take it, and no late report
//!    can feign it.
//! 2. A write is accepted only if it fits into the *spare* part. [`Space::judge`] has the exceptions for
//!    deletes.
//! 3. Flushes and compactions [borrow](LendingEnv) from the file, down to the floor. They pay back when their
//!    inputs are removed. So a compaction whose inputs somebody keeps must fit into the spare part too.
//! 4. The floor is lent only to an opening, to the MANIFEST and to writes of a few blocks. The stores
//!    of a pool [share](SharedFloors) most of it.
//!
//! Asking the system for each write would be slow, so writers get an *allowance* between two looks. The file
//! covers it too.
//!
//! [`rule`] has the arithmetic, as pure functions. [`Disk`] has all state, under one lock. Background work
//! does the freeing, because that takes flushes and compactions.

mod disk;
mod lending;
mod reserve;
mod reserve_file;
mod rule;
mod shared_floors;
mod shortage;
mod tables;

pub(crate) use disk::{Booking, Disk, Need, Turn, Work};
pub(crate) use lending::LendingEnv;
pub(crate) use reserve_file::MIN_FLOOR;
pub(crate) use rule::{Effect, Space, Usage, Verdict};
pub(crate) use shared_floors::SharedFloors;
pub(crate) use tables::{DELETE_BYTES, TableNeeds};
