//! Tests of the binary `esker` with real processes and files: output, exit status and error messages.

#![allow(clippy::unwrap_used, reason = "a test that cannot go on fails here")]

mod archive;
mod backups;
mod bench;
mod cluster;
mod demo;
mod encryption;
mod expiries;
mod files;
mod files_of_a_node;
mod golden;
mod imports;
mod keys;
mod keyspace_options;
mod killed;
mod node;
mod operations;
mod other_engines;
mod pairs;
#[path = "../cluster/ports.rs"]
mod ports;
mod process;
mod promise;
#[cfg(unix)]
mod protection;
mod trouble;
mod usage;
