//! Runs commands: one at a time, in a transaction, or from a script. The parts, lowest first:
//!
//! | part | purpose |
//! |---|---|
//! | `waits` | how connections wait for each other |
//! | `storage` | a copy of some keys, and how its changes reach a keyspace |
//! | `command` | what a command is, and what it gets |
//! | `transact`, `retry` | runs a transaction, on any keyspace; runs a command again that has lost |
//! | `announce`, `page_gc` | tells other clients of a change; removes the pages that no header names |
//! | `values`, `access` | how a command reaches whole values, and collections |
//! | `job` | `EXEC`, scripts and commands on collections |

mod access;
mod announce;
mod command;
mod job;
mod page_gc;
mod retry;
mod storage;
mod transact;
mod values;
mod waits;

pub(crate) use access::{Database, Transfer};
pub(crate) use command::{ABORTED, AbortReason, Outcome, Queue};
pub use command::{
    Command, CommandContext, CommandResult, Completion, Event, Flag, Host, KeySpec, Lookups, PipelineWrites,
    Redis, Resume, Role, Row, Session, Table,
};
pub use job::Batch;
pub(crate) use job::{Job, Run};
pub use page_gc::Collector;
pub use storage::Options;
pub(crate) use storage::{Purpose, Watched, WatchedKeys, sorted};
pub(crate) use transact::transact;
pub(crate) use waits::{QueueId, Wait};
