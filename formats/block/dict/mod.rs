//! The format `dict`: data blocks of rows, whose values are compressed one by one.

mod alphabet;
mod builder;
mod codec;
mod layout_choice;
mod rows;
mod values;

pub(crate) use codec::Dict;
#[cfg(feature = "testing")]
pub(crate) use rows::Rows;
pub(crate) use rows::has_rows;
