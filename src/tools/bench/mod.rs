//! Workloads that measure a store, and check everything that they read.
//!
//! A [`Worker`] has the operations, on any [`Store`]. [`Plan::run`] runs them in threads and measures them. A
//! program only says which operation each of its workloads repeats: [`Session`] does that for `esker bench`,
//! and `benches/peers` for other stores.

pub mod choice;
mod dataset;
pub mod latency;
mod presence;
pub mod process;
pub mod record;
mod report;
mod runner;
mod session;
mod shape;
mod store;
mod worker;
mod workload;

pub use dataset::{Dataset, Wrong};
pub use report::Report;
pub use runner::{Done, Meter, Plan};
pub use session::{Session, Settings};
pub use shape::{DbBench, Shape};
pub use store::{Engine, Order, Result, Store, Visit};
pub use worker::{Worker, Ycsb};
pub use workload::Workload;
