//! The write-ahead log: the writes that are not in tables yet, in a chain of segments.
//!
//! ```text
//!   000012.wal ◄──previous── 000015.wal ◄──previous── 000019.wal
//!   [batch][batch][batch]    [link][batch][batch]     [link][batch]   new records go to the last segment
//!   ├─ synced ─┤             ├┤                       ├┤
//! ```
//!
//! A segment is a log as in [`crate::record`], with one record for each commit. Its header names the segment
//! before it. Its first record, a link, states where that segment ends and how far the log was synced,
//! because a segment may be closed without a sync. The first segment after an opening has no link: all segments
//! before it are synced, and its header states where the last of them ends. A sync covers all segments that are
//! needed, oldest first. So a proof that one offset was synced holds for everything before it. Such proofs
//! distinguish a lost, shortened or damaged segment from a torn tail. The write path defines the payload of the
//! records.

mod follow;
mod replay;
mod segment;

pub(crate) use follow::{Follower, Place};
pub(crate) use replay::{Known, Replay, replay, settle};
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
    let mut numbers: Vec<u64> = names
        .iter()
        .filter_map(|name| match FileName::parse(name) {
            Some(FileName::Wal(number)) => Some(number),
            _ => None,
        })
        .collect();
    numbers.sort_unstable();
    Ok(numbers)
}
