//! What a store makes of crashes and of damaged files, and what a repair saves.

#![allow(clippy::unwrap_used, reason = "a test that cannot go on fails here")]

mod corruption;
mod crash;
mod limits;
mod manifest;
mod repair;
mod shortages;
