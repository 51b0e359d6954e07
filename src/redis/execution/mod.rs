//! Runs commands: one at a time, in a transaction, or from a script.
//!
//! | file | purpose |
//! |---|---|
//! | `redis`, `host` | what all connections share; what the program around supplies to each |
//! | `command`, `table` | a row of the table of commands; finding a row by name |
//! | `session`, `multi`, `blocking` | the state of a connection: its queue and watches, and its wait for an element |
//! | `context`, `writes` | what a command gets; the blind writes of a pipeline |
//! | `access`, `announce`, `event` | how a command reaches a collection; what it tells other clients |
//! | `transact` | runs a transaction, on any keyspace |
//! | `job`, `run`, `evaluate`, `workspace` | `EXEC`, scripts and commands on collections; one run of them; a script in it; their copy of the keys |
//! | `batch`, `commit` | commands of a pipeline that share a workspace; writes one to a local keyspace |
//! | `header_locks`, `page_gc` | who may write pages; removes those that no header names |
//! | `reservations`, `waiters` | who waits for a script's keys, and who for an element |

mod access;
mod announce;
mod batch;
mod blocking;
mod command;
mod commit;
mod context;
mod evaluate;
mod event;
mod header_locks;
mod host;
mod job;
mod multi;
mod page_gc;
mod redis;
mod reservations;
mod run;
mod session;
mod table;
mod transact;
mod waiters;
mod workspace;
mod writes;

pub(crate) use access::{Database, Transfer};
pub use batch::Batch;
pub(crate) use blocking::Wait;
pub use command::{Command, Flag, KeySpec, Role};
pub use context::{CommandContext, CommandResult, Completion};
pub use event::Event;
pub use host::Host;
pub(crate) use job::Job;
pub(crate) use multi::{ABORTED, AbortReason, Queue, Watched, WatchedKeys};
pub use page_gc::Collector;
pub use redis::{Options, Redis};
pub(crate) use run::Run;
pub(crate) use session::Outcome;
pub use session::{Lookups, Resume, Session};
pub use table::Table;
pub(crate) use transact::{Purpose, sorted, transact};
pub(crate) use waiters::QueueId;
pub use writes::PipelineWrites;
