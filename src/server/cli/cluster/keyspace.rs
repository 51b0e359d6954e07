//! `esker cluster keyspace`: shows and changes a replicated keyspace.

use super::at::encoded;
use super::document::{list, number, text};
use super::login::Login;
use crate::cli::failure::{Failure, Outcome, RunResult};
use crate::cli::output::{finish_with, print_line};
use clap::Args;
use serde_json::Value;

/// Change the number of copies of a replicated keyspace, or how it resolves concurrent writes. Without
/// options, show both.
///
/// The keyspace is in use meanwhile, but its requests wait for some seconds if it becomes linearizable or
/// stops being so. A change continues only while all nodes are up. To take it back before it is done, ask for
/// the previous number or mode.
///
/// If the command is interrupted, the change continues.
#[derive(Args)]
pub(crate) struct Keyspace {
    /// The keyspace.
    #[arg(required_unless_present = "all")]
    name: Option<String>,
    /// Take the replicated keyspaces of all databases, one after the other.
    #[arg(long, conflicts_with = "name")]
    all: bool,
    /// On how many nodes each key is stored, if there are as many.
    #[arg(long, value_name = "N")]
    replicas: Option<String>,
    /// What happens to concurrent writes: causal, last_write_wins or linearizable. See
    /// docs/server/consistency.md.
    #[arg(long, value_name = "MODE")]
    conflicts: Option<String>,
    #[command(flatten)]
    login: Login,
}

impl Keyspace {
    pub(crate) fn run(&self) -> RunResult {
        if let Some(name) = &self.name {
            return finish_with(self.change(name)?);
        }
        let status = self.login.status()?;
        let is_plain = |name: &str| {
            list(&status, "databases")
                .iter()
                .any(|database| database["keyspace"] == name && database["kind"] == "plain")
        };
        for name in list(&status, "keyspaces").iter().filter_map(Value::as_str).filter(|name| !is_plain(name))
        {
            print_line(self.change(name)?)?;
        }
        Ok(Outcome::Done)
    }

    /// Changes one keyspace, and describes it.
    fn change(&self, name: &str) -> Result<String, Failure> {
        let mut path = format!("/keyspace?name={}", encoded(name));
        for (option, value) in [("replicas", &self.replicas), ("conflicts", &self.conflicts)] {
            if let Some(value) = value {
                path.push_str(&format!("&{option}={}", encoded(value)));
            }
        }
        let taken_back =
            "the keyspace stays as it is: a node has failed, or another command has taken the change back";
        let failed = |why: Option<&str>| why.unwrap_or(taken_back).to_owned();
        let done = self.login.follow(&path, "changing", |now| text(now, "progress").to_owned(), &failed)?;
        let (replicas, nodes) = (number(&done, "replicas"), number(&done, "nodes"));
        let verb = if nodes == 1 { "is" } else { "are" };
        let few = if nodes < replicas { format!(", of which there {verb} {nodes}") } else { String::new() };
        let word = if replicas == 1 { "node" } else { "nodes" };
        let conflicts = text(&done, "conflicts");
        Ok(format!("{name}: each key on {replicas} {word}{few}; conflicts {conflicts}"))
    }
}
