//! The connected clients, and the memory that they hold together.

mod connected;
mod memory;

pub(crate) use connected::{Client, Clients};
pub(crate) use memory::ClientMemory;
