//! Background work: flushes, compactions, and what else frees memory and disk space. No other module starts threads.
//!
//! [`steps`] says in which order the work is done, and [`threads`] who does it.

mod bypass;
mod fifo;
mod flush;
mod new_tables;
mod outdated;
mod pool;
mod purge;
mod reclaim;
mod replace_damaged;
mod run;
mod scheduler;
mod slices;
mod space;
mod steps;
mod threads;

pub(crate) use bypass::{Bypass, flush_unlogged, flush_unlogged_writes};
pub(crate) use flush::flush_keyspace;
pub(crate) use new_tables::job_context;
pub use pool::Pool;
pub(crate) use reclaim::{Effect, is_disk_full, make_room};
pub(crate) use scheduler::{compact_once, compact_range, compaction_due, drop_tables, is_compaction_due};
pub(crate) use space::{deletes_much, is_fifo};
pub(crate) use steps::step;
pub(crate) use threads::Threads;
