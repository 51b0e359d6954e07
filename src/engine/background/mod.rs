//! Background work: flushes, compactions, and what else frees memory and disk space.
//!
//! [`steps`] says in which order the work is done, and [`threads`] who does it.

mod admission;
mod brief_runs;
mod bypass;
mod estimates;
mod fifo;
mod flush;
mod giving_way;
mod interrupts;
mod keepers;
mod manual;
mod new_tables;
mod old_keys;
mod outdated;
mod pick_context;
mod pool;
mod prefix_filters;
mod purge;
mod rebundle;
mod reclaim;
mod removed_log;
mod replace_damaged;
mod rescue;
mod room;
mod run;
mod scheduler;
mod scrub;
#[cfg(all(test, not(loom)))]
mod simulation;
mod slices;
mod space;
mod steps;
mod threads;
mod together;
mod told_job;

pub(crate) use admission::{admit, make_room};
pub(crate) use brief_runs::catch_up_before_close;
pub(crate) use bypass::{Bypass, flush_unlogged, flush_unlogged_writes};
pub(crate) use flush::{flush_keyspace, flush_keyspaces, release_log};
pub(crate) use manual::{compact_range, drop_tables};
pub(crate) use new_tables::job_context;
pub(crate) use old_keys::{change_key, retire_keys};
pub use pool::Pool;
pub(crate) use rebundle::rebundle_all;
pub(crate) use removed_log::{check_segments, save_removed_log};
pub(crate) use scheduler::{Caller, compact_once, compaction_due, is_compaction_due};
pub(crate) use scrub::{save_removed_files, save_scrubbing, scrub_step};
pub(crate) use space::{deletes_much, is_fifo};
pub(crate) use steps::step;
pub(crate) use threads::Threads;
