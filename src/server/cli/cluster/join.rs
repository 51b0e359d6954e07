//! `esker cluster join`: shows what a new node would copy, and how it joins.

use super::{At, encoded, plan};
use crate::cli::failure::{Failure, RunResult};
use clap::Args;
use serde_json::Value;

/// Show what a new node would copy, with --dry-run. A node joins when it starts: `esker serve --join`.
#[derive(Args, Debug)]
pub(crate) struct Join {
    #[command(flatten)]
    at: At,
    /// Show what the node would copy, from how many nodes, and for how long.
    #[arg(long)]
    dry_run: bool,
    /// The node's share of the data, relative to others.
    #[arg(long, value_name = "N", default_value = "1", value_parser = clap::value_parser!(u32).range(1..=1000))]
    weight: u32,
    /// The node's zone.
    #[arg(long, value_name = "NAME", default_value = "z1")]
    zone: String,
    /// The node's data centre.
    #[arg(long, value_name = "NAME", default_value = "dc1")]
    dc: String,
}

impl Join {
    pub(crate) fn run(&self) -> RunResult {
        if self.dry_run {
            let (weight, zone, dc) = (self.weight, encoded(&self.zone), encoded(&self.dc));
            return plan::show(&self.at, &format!("change=join&weight={weight}&zone={zone}&dc={dc}"));
        }
        let status = self.at.document(&self.at.ask("GET", "/status", None)?)?;
        let peer = own_peer_address(&status).unwrap_or("HOST:PORT");
        Err(Failure::new(format!(
            "a node joins when it starts: run `esker serve --data DIR --join {peer}` on its machine. Before that, --dry-run shows what it \
             would copy"
        )))
    }
}

/// Returns the peer address of the node that sent `status`, its `/status` document.
fn own_peer_address(status: &Value) -> Option<&str> {
    let id = status.pointer("/node/id")?;
    let members = status.pointer("/node/members")?.as_array()?;
    members.iter().find(|member| member.get("id") == Some(id))?.get("peer")?.as_str()
}
