//! Crashes and failures at moments that need a special arrangement. The suite `stress` has the random ones,
//! and those at every call.

mod closing;
mod early_answers;
mod failed_writes;
mod flushing;
mod full_disk;
mod hanging_sync;
mod large_commits;
mod restarts;
mod rotation;
mod timed_sync;
mod torn_tail;
