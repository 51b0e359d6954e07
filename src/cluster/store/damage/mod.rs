//! Brings back what a damaged disk has lost. [`heal`] replaces one unreadable record, and [`Mender`] a
//! damaged table.

mod gaps;
mod healing;
mod mending;

pub(crate) use gaps::Gaps;
pub(crate) use healing::heal;
pub(crate) use mending::{Mended, Mender};
