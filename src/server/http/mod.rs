//! The HTTP port: health, readiness, metrics, status, the console, and the commands of an operator.
//! [`routes`] lists them all.

mod adopt;
mod backup;
mod call;
mod checkpoint;
mod client;
mod console;
mod drain;
mod exposition;
mod forget;
mod idle_timeout;
mod key;
mod keyspace;
mod metrics_page;
mod node_state;
mod opening;
mod operator;
mod permission;
mod plan;
mod port;
mod recent;
mod repair;
mod restore;
mod room;
mod routes;
mod status;

pub(crate) use checkpoint::is_plain_name;
pub(crate) use client::{Client, HttpResponse};
pub(crate) use opening::Opening;
pub(crate) use port::CONNECTIONS;
pub(crate) use routes::serve;
