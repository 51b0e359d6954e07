//! What the tools of Esker do with the engine alone: read and write pairs as text, and measure a store.
//!
//! | module | content |
//! |---|---|
//! | [`bench`](mod@bench) | the workloads and the runner of `esker bench` and of the comparison with other stores |
//! | [`pairs`] | the formats of `esker load` and `esker scan` |
//! | [`size`] | sizes and counts as people write them |
//!
//! The binary `esker` and the benchmarks use this crate. Other programs should not: its interface may change
//! at any time.

#![forbid(unsafe_code)]

pub mod bench;
pub mod pairs;
pub mod size;
