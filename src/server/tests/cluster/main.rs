//! Tests of clusters of real processes with faults: nodes are killed, paused, cut off, emptied and copied,
//! and disks are full.
//!
//! Most tests start nodes, let clients write under load and record the results, cause a fault, heal the
//! cluster, and read everything back at QUORUM. By default each fault happens once and briefly. With
//! `ESKER_CLUSTER_FULL=1`, the tests run longer, with more nodes and repetitions. `ESKER_CLUSTER_HISTORY=DIR`
//! keeps the recorded histories.

// The tests stop and pause nodes by signals.
#![cfg(unix)]
#![allow(clippy::unwrap_used, reason = "a test that cannot go on fails here")]

mod adopting;
#[path = "../command_line/archive.rs"]
mod archive;
mod atomic_commands;
mod availability;
mod backup;
mod clocks;
mod cluster;
mod collections;
mod connection;
mod copies;
mod crowds;
mod damage;
mod data_centres;
mod directories;
mod disk;
mod encrypted;
mod faults;
mod forming;
mod full_lists;
mod golden;
mod growing;
mod health;
mod history;
mod large;
mod linearizable;
mod load;
mod lost;
mod names;
mod network;
mod other_writers;
mod peers;
mod pipelines;
mod places;
mod ports;
mod process;
mod refusals;
mod repair;
mod replacing;
mod reshaping;
mod returning;
mod secured;
mod sessions;
mod strangers;
mod trouble;
mod upgrade;
mod views;
mod ways_out;
mod writers;

/// Returns whether `ESKER_CLUSTER_FULL` is set, which selects the long version of the tests.
fn is_full() -> bool {
    std::env::var_os("ESKER_CLUSTER_FULL").is_some()
}

/// The pause of a client between two writes. A quick run writes little, so that it has little to read back.
fn pause() -> std::time::Duration {
    std::time::Duration::from_millis(esker_test_depth::by_depth(20, 0))
}
