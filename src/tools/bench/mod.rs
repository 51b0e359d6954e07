//! The workloads of benchmarks.

pub mod choice;
pub mod process;
pub mod record;
