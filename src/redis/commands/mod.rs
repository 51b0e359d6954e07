//! The commands: a table, and a file for each group.

mod bits;
mod blocking_pop;
mod counters;
mod editing;
mod expiry;
mod introspection;
mod keys;
mod lists;
mod long_double;
mod object;
mod ping;
mod rename;
mod scan;
mod scripting;
mod strings;
mod table;
mod time_unit;
mod transactions;

pub(crate) use blocking_pop::timeout;
pub use keys::{check_flush, flush};
pub use table::COMMANDS;
pub(crate) use transactions::{abort_on_error, queue};
