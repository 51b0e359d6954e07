//! The state of scrubbing, which rereads a store's tables from the device. `background/scrub.rs` does the
//! work.
//!
//! A *pass* reads the tables that existed at its beginning, in the order of their numbers. So it ends however
//! fast the store is written. After it, every table was read or written since that beginning.
//!
//! Only monotonic time decides what happens, and that does not outlast the process. So scrubbing resumes or
//! begins a pass as soon as it is switched on. Times of the wall clock are only shown.

mod bookmark;
mod paced_file;
mod queue;
mod scrubber;

pub(crate) use bookmark::Pass;
pub(crate) use paced_file::PacedFile;
pub(crate) use queue::{Listed, Queue};
pub use scrubber::ScrubStats;
pub(crate) use scrubber::Scrubber;
