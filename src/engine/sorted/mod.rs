//! Sorting and ordered maps that compile to little code.
//!
//! The standard library compiles a sort for each closure, and a B-tree for each pair of key and value. Each
//! takes 8 to 14 KB of machine code, and together they would be a third of the engine. That pays only for hot
//! paths, and for maps that a user fills in any order. The rest of the engine uses this module.

mod flat_map;
mod sort;

pub(crate) use flat_map::FlatMap;
pub(crate) use sort::{sort_by, sort_by_key};
