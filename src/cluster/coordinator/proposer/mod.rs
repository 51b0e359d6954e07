//! What a proposer keeps from one linearizable request to the next. It knows tasks only by their ids.
//!
//! | file | holds |
//! |---|---|
//! | `queues` | the proposals that wait for each group, and the lead that they pass on |
//! | `early_promises` | promises that came with forwarded writes |
//! | `lead` | a promised ballot, with the contents of its keys |
//! | `intent` | a request as a list of conditions and changes |

mod early_promises;
mod intent;
mod lead;
mod queues;

pub(super) use early_promises::{EarlyPromises, is_small};
pub(super) use intent::Intent;
#[cfg(test)]
pub(super) use lead::LIFETIME;
pub(super) use lead::{Lead, NextRound, Register, Writes};
pub(super) use queues::{Origin, Proposer};
