//! RESP, the protocol of Redis, in versions 2 and 3.
//!
//! [`connection`] receives bytes, [`parse`] splits them into requests, [`command`] runs these, and [`reply`] encodes the replies.
//! Each connection is a task. [`pipeline`] has the buffers of a connection that is being served; idle connections have none.

mod blocking;
mod command;
mod connection;
mod context;
mod editing;
mod error_reply;
mod fuzz;
mod job;
mod key_scan;
mod linearizable;
mod listener;
mod multi_key;
mod node_requests;
mod parse;
mod pipeline;
mod place;
mod replicated;
mod reply;
mod run;
mod scripts;
mod session;
mod transaction;
mod writes;

pub(crate) use crate::access::{Access, NotAllowed, check_basic, check_metadata};
pub use fuzz::fuzz_requests;
pub(crate) use listener::accept;
pub(crate) use node_requests::MAX_NODE_REQUESTS;
pub(crate) use parse::Limits;
pub(crate) use pipeline::PipelinePool;
pub(crate) use scripts::Scripts;

/// The names of all commands, in the order of their counters.
pub(crate) fn command_names() -> impl Iterator<Item = &'static str> {
    command::COMMANDS.iter().map(|command| command.name)
}

pub(crate) async fn sweep(server: std::sync::Arc<crate::server::Server>) {
    server.remove_expired_keys().await;
}
