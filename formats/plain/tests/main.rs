//! The tests of the format from outside: the conformance suite, and the bytes that `FORMAT.md` specifies.

#![allow(clippy::unwrap_used, reason = "a test that cannot go on fails here")]

mod conformance;
mod pages;
mod spec;
