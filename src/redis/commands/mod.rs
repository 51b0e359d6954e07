//! The commands: a table, and a file for each group.

mod bitfield;
mod bits;
mod blocking;
mod counters;
mod editing;
mod expiry;
mod hashes;
mod introspection;
mod keys;
mod lists;
mod long_double;
mod member_scan;
mod object;
mod ping;
mod positions;
mod rename;
mod scan;
mod scripting;
mod sets;
mod sort;
mod sorted_sets;
mod streams;
mod strings;
mod table;
mod time_unit;
mod transactions;

pub use keys::{check_flush, flush};
pub use table::COMMANDS;
pub(crate) use transactions::{abort_on_error, queue};
