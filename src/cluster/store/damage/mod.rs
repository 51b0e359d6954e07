//! Brings back what a damaged disk has lost. [`heal`] replaces one unreadable record, and [`Mender`] a
//! damaged table.

mod bodies;
mod gaps;
mod heads;
mod healing;
mod mending;
mod opening;
mod pass;

pub(crate) use gaps::gaps_among;
pub(crate) use healing::heal;
pub(crate) use mending::Mender;
pub(crate) use opening::check_lost_tables;
pub(crate) use pass::Mended;
