//! What a command is, and what it gets.
//!
//! | file | purpose |
//! |---|---|
//! | `event`, `outcome` | what a command tells other clients; all that it leaves behind |
//! | `writes` | the blind writes of a pipeline |
//! | `row`, `table` | a row of the table of commands; finding a row by name |
//! | `redis`, `host` | what all connections share; what the program around supplies to each |
//! | `session`, `multi` | the state of a connection; its queue and watches |
//! | `context` | all of that, for one command |
//!
//! The types of the last four lines name each other: a row has a function that takes a context, which leads
//! to the table.

mod context;
mod event;
mod host;
mod multi;
mod outcome;
mod redis;
mod row;
mod session;
mod table;
mod writes;

pub use context::{CommandContext, CommandResult, Completion};
pub use event::Event;
pub use host::Host;
pub(crate) use multi::{ABORTED, AbortReason, Queue, Queued};
pub use outcome::Lookups;
pub(crate) use outcome::{Effects, Outcome};
pub use redis::Redis;
pub(crate) use row::key_count;
pub use row::{Command, Flag, KeySpec, Role};
pub(crate) use session::Trial;
pub use session::{Resume, Session};
pub use table::Table;
pub use writes::PipelineWrites;
