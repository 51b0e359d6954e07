//! Writers hand their changes to the feeds that follow one prefix.
//!
//! A writer looks its keys up among the watched prefixes, under the commit lock. It copies the matching
//! operations to the watch's queue, and wakes only that watch. So a watch whose keys do not change costs no
//! reads, no wake-ups and no log.

mod prefixes;
mod queue;

pub(crate) use prefixes::Watches;
pub(crate) use queue::{Backlog, Matched, Watch, Watched};
