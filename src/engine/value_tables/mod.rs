//! Long values, which are kept apart from their keys.
//!
//! A flush writes a long value to a *value table*: a table that is in no level. The table in the level gets a
//! [pointer](crate::entry::ValuePlace), so compactions copy only that. A version needs a value table as long
//! as one of its tables points into it.
//!
//! ```text
//!   L0   table 21 ─────────────────────────► value table 20   all values live
//!   L6   table 19 ──┬──────────────────────► value table 14   most values live
//!                   └──► value table 11                       few values live: a compaction will move them
//! ```
//!
//! The MANIFEST [counts](crate::manifest::Pointers) the live bytes. From these, the picker `value_gc` chooses
//! the [`Moves`].

mod moves;
mod reader;
mod repair;
mod writer;

pub(crate) use moves::{Moves, OldValues};
pub(crate) use reader::ValueTables;
pub(crate) use repair::ValueRepair;
pub(crate) use writer::{LONG, NewValues, VALUE_TABLE_BYTES, value_compression};
