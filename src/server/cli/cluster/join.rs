//! `esker cluster join`: shows what a new node would copy, and how it joins.

use super::at::encoded;
use super::document::list;
use super::login::Login;
use super::plan;
use crate::cli::failure::{Failure, RunResult};
use clap::Args;

/// Show what a new node would copy, with --dry-run. A node joins when it starts: `esker serve --join`.
#[derive(Args)]
pub(crate) struct Join {
    #[command(flatten)]
    login: Login,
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
            return plan::show(&self.login, &format!("change=join&weight={weight}&zone={zone}&dc={dc}"));
        }
        let node = &self.login.status()?["node"];
        let own = list(node, "members").iter().find(|member| member["id"] == node["id"]);
        let peer = own.and_then(|own| own["peer"].as_str()).unwrap_or("HOST:PORT");
        Err(Failure::new(format!(
            "a node joins when it starts: run `esker serve --data DIR --join {peer}` on its machine. Before that, --dry-run shows what it \
             would copy"
        )))
    }
}
