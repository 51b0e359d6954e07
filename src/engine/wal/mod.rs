//! The write-ahead log: the writes that are not in tables yet, in a chain of segments.
//!
//! ```text
//!   000012.wal ◄──previous── 000015.wal ◄──previous── 000019.wal
//!   [batch][batch][batch]    [link][batch][batch]     [link][batch]   new records go to the last segment
//!   ├─ synced ─┤             ├┤                       ├┤
//! ```
//!
//! A segment uses the format of [`crate::record`], with one record for each commit. The write path defines
//! the payload of the records.
//!
//! A segment's header names the previous segment. Because a segment may be closed without a sync, the next
//! one begins with a *link* record. The link states where the previous segment ends and how far the log was
//! synced. The first segment after the store is opened has no link: all earlier segments are synced, and its
//! header states where the last of them ends.
//!
//! A sync covers all segments that recovery needs, oldest first. So a proof that one offset was synced holds
//! for everything before it. Such proofs distinguish a lost, truncated or damaged segment from a torn tail.

mod follow;
mod replay;
mod segment;

pub(crate) use follow::{Follower, LogPlace};
pub use replay::TornLog;
pub(crate) use replay::{Known, LogFiles, Progress, Replay, remove_empty, replay, replay_after, settle};
pub(crate) use segment::Segment;

use crate::fs::Env;
use crate::fs::filename::FileName;
use crate::{Error, Result};
use std::path::Path;

/// The numbers of the segments in a store's directory, ascending.
///
/// # Errors
/// `Io` if the directory cannot be read.
pub(crate) fn list(env: &dyn Env, dir: &Path) -> Result<Vec<u64>> {
    let names = env.read_dir(dir).map_err(|e| Error::io(dir, "list", e))?;
    let mut numbers = Vec::from_iter(names.iter().filter_map(|name| FileName::parse(name)?.segment()));
    numbers.sort_unstable();
    Ok(numbers)
}

/// A position in the log: the number of bytes appended before it since the store was opened, over all
/// segments.
pub(crate) type Lsn = u64;
