//! The workloads of `esker bench`. Each checks what it reads.

pub(crate) mod presence;
pub(crate) mod run;
pub(crate) mod workload;

pub use esker_tools::bench::{choice, process, record};
