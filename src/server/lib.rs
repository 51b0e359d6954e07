//! The server and the command line of Esker: all code of the binary `esker`.
//!
//! This is a library only because fuzz targets and tests cannot link a binary. Other programs should not use
//! it: its interface may change at any time.

#![forbid(unsafe_code)]

mod access;
mod addresses;
mod backup;
mod cli;
mod clients;
mod commands;
mod config;
mod database;
mod demo;
mod events;
mod health;
mod http;
mod keyspaces;
mod limited_listener;
mod log;
mod machine;
mod metrics;
pub mod node;
mod proto;
mod resp;
pub mod rpc;
mod runtime;
mod server;
mod serving;
mod tasks;
mod tls;
mod warnings;

pub use cli::main;
pub use resp::fuzz_requests;
