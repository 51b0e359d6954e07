//! `esker cluster repair`: compares the data of a node with that of the other replicas, and exchanges what
//! differs.

use super::at::encoded;
use super::document::{number, texts};
use super::login::Login;
use crate::cli::failure::{Outcome, RunResult};
use crate::cli::output::print_line;
use clap::Args;
use serde_json::Value;

/// Compare the data of a node with that of all other replicas now, and exchange the keys that differ.
///
/// Nodes do this by themselves all the time. This command ends when no key differs. Use it to make sure that
/// no replica lacks data, for example after a node was down for a long time. If the command is interrupted,
/// the node continues.
#[derive(Args)]
pub(crate) struct Repair {
    #[command(flatten)]
    login: Login,
    /// Only this replicated keyspace.
    #[arg(long, value_name = "NAME")]
    keyspace: Option<String>,
    /// First read all tables of the node from its disk, at full speed. A comparison alone finds no damage.
    #[arg(long)]
    scrub: bool,
    /// Print a JSON object with `sent`, `fetched`, `missed` and `damaged_tables`.
    #[arg(long)]
    json: bool,
}

impl Repair {
    pub(crate) fn run(&self) -> RunResult {
        let query = self.keyspace.as_ref().map(|name| format!("?keyspace={}", encoded(name)));
        let path = format!("/repair{}", query.unwrap_or_default());
        let failed = |why: Option<&str>| why.unwrap_or("the node was restarted: try again").to_owned();
        if self.scrub {
            self.login.follow("/scrub", "reading", left_to_read, &failed)?;
        }
        let document = &self.login.follow(&path, "comparing", exchanged, &failed)?;
        let missed = texts(document, "missed");
        let damaged = number(document, "damaged_tables");
        let outcome = if missed.is_empty() && damaged == 0 { Outcome::Done } else { Outcome::Negative };
        if self.json {
            print_line(document.to_string())?;
            return Ok(outcome);
        }
        let verdict = match damaged {
            0 if missed.is_empty() => "all replicas are equal",
            0 => "the replicas that answer are equal",
            _ => "this node has damage that is not healed yet",
        };
        print_line(format!("{verdict}: {}", exchanged(document)))?;
        if damaged > 0 {
            print_line(format!(
                "damaged tables: {damaged}. The node heals them from other replicas, if there are any. Stop no \
                 other node while `esker cluster status` reports them"
            ))?;
        }
        for node in missed {
            print_line(format!("node {node} was not compared: it is down, not ready or read-only"))?;
        }
        Ok(outcome)
    }
}

fn exchanged(document: &Value) -> String {
    let (sent, fetched) = (number(document, "sent"), number(document, "fetched"));
    format!("{sent} keys sent to other nodes, {fetched} fetched from them")
}

fn left_to_read(document: &Value) -> String {
    let (left, damaged) = (number(document, "left_bytes"), number(document, "damaged_tables"));
    format!("{} MiB left to read, {damaged} damaged tables so far", left.div_ceil(1 << 20))
}
