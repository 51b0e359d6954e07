//! `esker cluster keyspace`: shows and changes a replicated keyspace.

use super::{At, User, encoded};
use crate::cli::failure::{Failure, Outcome, RunResult};
use crate::cli::output::print_line;
use clap::Args;
use serde_json::Value;

/// Change the number of copies of a replicated keyspace, or how it resolves concurrent writes. Without options, show both.
///
/// The keyspace is in use meanwhile, but its requests wait for some seconds if it becomes linearizable or stops being so. A change
/// continues only while all nodes are up. To take it back before it is done, ask for the previous number or mode.
///
/// If the command is interrupted, the change continues.
#[derive(Args, Debug)]
pub(crate) struct Keyspace {
    /// The keyspace.
    name: String,
    /// On how many nodes each key is stored, if there are as many.
    #[arg(long, value_name = "N")]
    replicas: Option<String>,
    /// What happens to concurrent writes: causal, last_write_wins or linearizable. See docs/consistency.md.
    #[arg(long, value_name = "MODE")]
    conflicts: Option<String>,
    #[command(flatten)]
    at: At,
    #[command(flatten)]
    user: User,
}

impl Keyspace {
    pub(crate) fn run(&self) -> RunResult {
        let mut path = format!("/keyspace?name={}", encoded(&self.name));
        for (option, value) in [("replicas", &self.replicas), ("conflicts", &self.conflicts)] {
            if let Some(value) = value {
                path.push_str(&format!("&{option}={}", encoded(value)));
            }
        }
        let text = |document: &Value, name: &str| {
            document.get(name).and_then(Value::as_str).map(str::to_owned).unwrap_or_default()
        };
        let message =
            |document: &Value| (text(document, "state") == "running").then(|| text(document, "progress"));
        let document = self.at.follow(&path, &self.user, "changing", message)?;
        if text(&document, "state") != "done" {
            let taken_back = "the keyspace stays as it is: another command has taken the change back";
            let why = document.get("reason").and_then(Value::as_str).unwrap_or(taken_back);
            return Err(Failure::new(why.to_owned()));
        }
        let number = |name| document.get(name).and_then(Value::as_u64).unwrap_or(0);
        let (replicas, nodes) = (number("replicas"), number("nodes"));
        let few = if nodes < replicas { format!(", of which there are {nodes}") } else { String::new() };
        let word = if replicas == 1 { "node" } else { "nodes" };
        print_line(format!(
            "{}: each key on {replicas} {word}{few}; conflicts {}",
            self.name,
            text(&document, "conflicts")
        ))?;
        Ok(Outcome::Done)
    }
}
