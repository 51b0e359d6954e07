//! Runs commands: one at a time, in a transaction, or from a script.
//!
//! | file | purpose |
//! |---|---|
//! | `redis`, `host` | what all connections share; what the program around supplies to each |
//! | `command`, `table` | a row of the table of commands; finding a row by name |
//! | `session`, `multi`, `blocking` | the state of a connection: its queue and watches, and its wait for a list |
//! | `context`, `writes` | what a command gets; the blind writes of a pipeline |
//! | `transact` | runs a transaction, on any keyspace |
//! | `job`, `run`, `evaluate`, `workspace` | `EXEC` and scripts; one run of them; a script in it; their copy of the keys |
//! | `turns`, `waiters` | who waits for a script's keys, and who for an element |

mod blocking;
mod command;
mod context;
mod evaluate;
mod host;
mod job;
mod multi;
mod redis;
mod run;
mod session;
mod table;
mod transact;
mod turns;
mod waiters;
mod workspace;
mod writes;

pub(crate) use blocking::Wait;
pub use command::{Command, Flag, KeySpec};
pub use context::{CommandContext, CommandResult, Completion};
pub use host::Host;
pub(crate) use job::Job;
pub(crate) use multi::{ABORTED, AbortReason, Queue, Watched, WatchedKeys};
pub use redis::{Options, Redis};
pub use session::{Lookups, Resume, Session};
pub use table::Table;
pub(crate) use transact::{Purpose, sorted, transact};
pub(crate) use waiters::QueueId;
pub use writes::PipelineWrites;
