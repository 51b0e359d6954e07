//! Redis commands and scripts on an Esker store.
//!
#![doc = include_str!("README.md")]
#![forbid(unsafe_code)]

mod args;
mod collection;
mod commands;
mod error_reply;
mod execution;
mod executor;
pub mod keyspace;
mod numbers;
mod plain;
mod reply;
mod scripts;
pub mod value;

pub use args::{Args, integer, is, parse_integer};
#[cfg(feature = "testing")]
pub use collection::is_patched_page;
pub use collection::{Export, Words};
pub use commands::{COMMANDS, check_flush, flush};
pub use error_reply::ErrorReply;
pub use execution::{
    Batch, Collector, Command, CommandContext, CommandResult, Completion, Event, Flag, Host, KeySpec,
    Lookups, Options, PipelineWrites, Redis, Resume, Role, Row, Session, Table,
};
pub use executor::Executor;
pub use plain::PlainKeyspace;
pub use reply::Reply;
