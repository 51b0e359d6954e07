//! Tests of several nodes in one process, with real sockets and files.

mod client;
mod codes;
mod leaving;
mod members;
mod quorum;
mod trouble;
