//! `esker cluster`: shows a cluster and changes it, through one of its nodes.

mod adopt;
mod at;
mod backup;
mod document;
mod drain;
mod join;
mod keyspace;
mod login;
mod operator;
mod plan;
mod remote;
mod repair;
mod restore;
mod status;
mod table;

use super::failure::{Failure, RunResult};
use at::At;
use clap::{Args, Subcommand};
use login::{Login, warn_about_user_flag};
use std::path::PathBuf;

/// Show a cluster, compare its replicas, add, remove and replace nodes, back it up and restore it, change or
/// convert a keyspace, or decide about lost members.
#[derive(Args)]
pub(crate) struct Cluster {
    #[command(subcommand)]
    command: Command,
}

#[derive(Subcommand)]
enum Command {
    Status(status::Status),
    Adopt(adopt::Adopt),
    Join(join::Join),
    Drain(drain::Drain),
    Keyspace(keyspace::Keyspace),
    Forget(operator::Forget),
    Move(operator::Move),
    Replace(operator::Replace),
    AcceptLoss(operator::AcceptLoss),
    Repair(repair::Repair),
    Checkpoint(operator::Checkpoint),
    Backup(backup::Backup),
    Restore(restore::Restore),
}

impl Cluster {
    pub(crate) fn run(&self) -> RunResult {
        warn_about_user_flag(match &self.command {
            Command::Status(c) => c.run(),
            Command::Adopt(c) => c.run(),
            Command::Join(c) => c.run(),
            Command::Drain(c) => c.run(),
            Command::Keyspace(c) => c.run(),
            Command::Forget(c) => c.run(),
            Command::Move(c) => c.run(),
            Command::Replace(c) => c.run(),
            Command::AcceptLoss(c) => c.run(),
            Command::Repair(c) => c.run(),
            Command::Checkpoint(c) => c.run(),
            Command::Backup(c) => c.run(restore::damaged_collections),
            Command::Restore(c) => c.run(),
        })
    }
}

/// Asks the node at `at` to write a checkpoint called `name`, and returns the node's reply. `name` must be
/// safe in a URL without percent-encoding.
pub(super) fn ask_for_checkpoint(
    at: String,
    ca: Option<PathBuf>,
    user: Option<String>,
    name: &str,
) -> Result<String, Failure> {
    let node = remote::Remote::new(&Login { at: At { at, ca }, user }, None)?;
    let reply = node.bytes("POST", &format!("/checkpoint?name={name}"), &[]);
    let message = warn_about_user_flag(reply.map_err(Failure::from))?;
    Ok(String::from_utf8_lossy(&message).trim().to_owned())
}
