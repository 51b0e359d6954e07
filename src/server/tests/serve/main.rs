//! Tests of `esker serve` with real processes and sockets.

// The tests stop servers by signals.
#![cfg(unix)]
#![allow(clippy::unwrap_used, reason = "a test that cannot go on fails here")]

mod access;
mod cache;
mod client;
mod collections;
mod commands;
mod console;
mod crowds;
mod durability;
mod events;
mod http;
mod jobs;
mod life;
mod lists;
#[cfg(target_os = "linux")]
mod maps;
mod old_expiries;
#[path = "../cluster/ports.rs"]
mod ports;
mod process;
mod protocol;
mod redis;
mod sandbox;
mod scripts;
mod siblings;
mod streams;
mod transactions;
mod trouble;
