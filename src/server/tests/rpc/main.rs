//! Tests of several nodes in one process, with real sockets and files.

mod client;
mod codes;
mod later_release;
mod leaving;
mod members;
#[path = "../cluster/ports.rs"]
mod ports;
mod quorum;
mod trouble;
