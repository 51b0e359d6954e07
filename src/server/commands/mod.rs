//! What the server adds to `esker-redis`: the commands about connections, the server and the cluster, and
//! [`Caller`], the host that gives each connection its user and its keyspaces.

mod caller;
mod causal;
mod client;
mod cluster;
mod connection;
mod pubsub;
mod server;
mod table;
mod tracking;

pub(crate) use caller::{Caller, Replies};
pub(crate) use table::COMMANDS;
