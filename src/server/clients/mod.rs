//! The connected clients, their mailboxes, and the memory that they hold together.

mod connected;
mod mailbox;
mod memory;

pub(crate) use connected::{Client, Clients};
pub(crate) use memory::ClientMemory;
