//! The server and the command line of Esker: all code of the binary `esker`.
//!
//! A program with table formats of its own gets the whole command from [`main_with`]. All else is public only
//! for fuzz targets and tests, and may change at any time.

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
mod table_formats;
mod tasks;
mod tls;
mod warnings;

pub use cli::{main, main_with};
pub use resp::fuzz_requests;
