//! Gives all tests one build of the engine. This crate has no code.
//!
//! Cargo chooses features by the packages that a command selects, and builds a crate again for each set of
//! features in it or below it. So every package that tests something on the engine depends on this one, whose
//! manifest turns on all that any of them needs. `.ci/features` checks that. A program that uses Esker never
//! sees this crate.
//!
//! With `RUSTFLAGS='--cfg lean'` it turns on nothing, for tests of `--no-default-features`.
