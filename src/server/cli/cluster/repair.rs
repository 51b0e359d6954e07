//! `esker cluster repair`: compares the data of a node with that of the other replicas, and exchanges what differs.

use super::{At, User, encoded};
use crate::cli::failure::{Failure, Outcome, RunResult};
use crate::cli::output::print_line;
use clap::Args;
use serde_json::Value;

/// Compare the data of a node with that of all other replicas now, and exchange the keys that differ.
///
/// Nodes do this by themselves all the time. This command ends when no key differs. Use it to make sure that no replica lacks
/// data, for example after a node was down for a long time. If the command is interrupted, the node continues.
#[derive(Args, Debug)]
pub(crate) struct Repair {
    #[command(flatten)]
    at: At,
    #[command(flatten)]
    user: User,
    /// Only this replicated keyspace.
    #[arg(long, value_name = "NAME")]
    keyspace: Option<String>,
    /// Print a JSON object with `sent`, `fetched` and `missed`.
    #[arg(long)]
    json: bool,
}

impl Repair {
    pub(crate) fn run(&self) -> RunResult {
        let query = self.keyspace.as_ref().map(|name| format!("?keyspace={}", encoded(name)));
        let path = format!("/repair{}", query.unwrap_or_default());
        let is = |document: &Value, state: &str| document.get("state").and_then(Value::as_str) == Some(state);
        let message = |document: &Value| is(document, "running").then(|| exchanged(document));
        let document = self.at.follow(&path, &self.user, "comparing", message)?;
        if is(&document, "done") {
            return self.report(&document);
        }
        let why = document.get("reason").and_then(Value::as_str);
        Err(Failure::new(why.unwrap_or("the node was restarted: try again").to_owned()))
    }

    fn report(&self, document: &Value) -> RunResult {
        let missed = document.get("missed").and_then(Value::as_array).into_iter().flatten();
        let missed: Vec<&str> = missed.filter_map(Value::as_str).collect();
        let outcome = if missed.is_empty() { Outcome::Done } else { Outcome::Negative };
        if self.json {
            print_line(document.to_string())?;
            return Ok(outcome);
        }
        let equal =
            if missed.is_empty() { "all replicas are equal" } else { "the replicas that answer are equal" };
        print_line(format!("{equal}: {}", exchanged(document)))?;
        for node in missed {
            print_line(format!(
                "node {node} was not compared: it is down, not ready or read-only, or runs Esker 0.1.0"
            ))?;
        }
        Ok(outcome)
    }
}

fn exchanged(document: &Value) -> String {
    let number = |name: &str| document.get(name).and_then(Value::as_u64).unwrap_or(0);
    format!("{} keys sent to other nodes, {} fetched from them", number("sent"), number("fetched"))
}
