//! `esker demo`: shows what Esker does, first [`embedded`] in this process, and then as a cluster of real
//! processes.
//!
//! [`Nodes`] are the processes. [`client`] has a RESP connection to one of them. The clients of [`load`]
//! write and read without a pause, and remember which writes were acknowledged. [`run_scenario`] runs the
//! steps.

mod client;
mod embedded;
mod load;
mod narrator;
mod processes;
mod scenario;

pub(crate) use narrator::DemoError;
pub(crate) use processes::Nodes;
pub(crate) use scenario::run_scenario;
