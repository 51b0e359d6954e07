//! Code that the tests of the whole store share: operations, the model, the fuzz targets, and the generator of random cases.

pub mod bare;
pub mod bucket;
pub mod bytes;
pub mod collected;
pub mod counting;
pub mod data;
mod draw;
pub mod fuzz;
pub mod held;
mod history;
pub mod hooks;
pub mod model;
pub mod op;
pub mod run;
pub mod settings;
pub mod shrink;
pub mod tally;
pub mod tampering;
mod tasks;

pub use tasks::block_on;

/// Makes the example in the repository's README a test.
#[cfg(doctest)]
#[doc = include_str!("../../README.md")]
pub struct Readme;
