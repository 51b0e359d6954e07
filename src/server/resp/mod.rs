//! RESP, the protocol of Redis, in versions 2 and 3.
//!
//! [`listener`] accepts connections, [`connection`] receives bytes, [`parse`] splits them into requests, and
//! [`pipeline`] has them executed and collects the replies. Each connection is a task. Only a connection that
//! is being served has a pipeline and its buffers.

mod connection;
mod fuzz;
mod listener;
mod parse;
mod pipeline;

pub use fuzz::fuzz_requests;
pub(crate) use listener::accept;
