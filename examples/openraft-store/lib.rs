//! Stores the log and state machine of openraft in Esker.
//!
//! One store has everything, in separate keyspaces:
//!
//! | keyspace | keys | values |
//! |---|---|---|
//! | `raft-log` | index, 8 bytes big endian | a log entry |
//! | `raft-meta` | `vote`, `committed`, `purged` | other persistent state of Raft |
//! | `raft-state` | `d/` and a key; `m/applied`, `m/membership` | the replicated data, and how far the log was applied |
//! | `raft-snapshot` | `meta`, `data` | the newest snapshot |
//!
//! Raft requires that votes and entries are on the device before they are acknowledged. This example
//! *submits* them: they are visible at once, and a callback runs once they are on the device. So the async
//! runtime never waits for an fsync, and writes that arrive together share one.

#![allow(missing_docs, reason = "the macro that declares the types writes items without documentation")]

mod durable;
mod json;
mod log_store;
mod state_machine;

pub use log_store::LogStore;
pub use state_machine::{SnapshotBuilder, StateMachine};

use esker::{Db, Error, KeyspaceOptions};
use serde::{Deserialize, Serialize};
use std::fmt;

/// A replicated command.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Request {
    /// Sets a key to a value.
    Set { key: String, value: String },
    /// Deletes a key.
    Delete { key: String },
}

impl fmt::Display for Request {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Request::Set { key, .. } => write!(f, "set {key}"),
            Request::Delete { key } => write!(f, "delete {key}"),
        }
    }
}

/// The result of a command: the value that the key had before it.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Response {
    pub before: Option<String>,
}

openraft::declare_raft_types!(
    /// The types of this example.
    pub TypeConfig:
        D = Request,
        R = Response,
);

/// A log store and a state machine that share `db`.
///
/// # Errors
/// If a keyspace cannot be opened.
pub fn open(db: &Db) -> Result<(LogStore, StateMachine), Error> {
    let keyspace = |name| db.keyspace_or_create(name, KeyspaceOptions::new());
    let log = LogStore::new(db, keyspace("raft-log")?, keyspace("raft-meta")?);
    let state = StateMachine::new(db, keyspace("raft-state")?, keyspace("raft-snapshot")?);
    Ok((log, state))
}
