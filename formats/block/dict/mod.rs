//! [`DictFormat`]: the format `block` with data blocks of rows, whose values are compressed one by one.

mod builder;
mod rows;
mod values;

pub(crate) use builder::RowsBuilder;
pub(crate) use rows::{FLAGS_AT, Rows, has_rows, prefetch_front};

/// The format `dict`.
///
#[doc = include_str!("FORMAT.md")]
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct DictFormat(());

impl DictFormat {
    /// Returns the format.
    pub const fn new() -> DictFormat {
        DictFormat(())
    }
}
