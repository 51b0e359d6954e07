//! `esker cluster drain`: makes a node leave its cluster, and waits until that is done.

use super::login::{Login, conclude};
use super::plan;
use crate::cli::failure::{Outcome, RunResult};
use crate::cli::output::print_line;
use clap::Args;
use serde_json::Value;

/// Make a node leave its cluster. Stop it afterwards. Without its id, the node that is asked leaves.
///
/// The others first get what they lack. The node stays if fewer nodes would be left than `replicas`.
///
/// If the command is interrupted, the node continues to leave, until `esker cluster drain --cancel` lets it
/// stay.
#[derive(Args)]
pub(crate) struct Drain {
    /// The id of the node, as `esker cluster status` shows it.
    node: Option<String>,
    #[command(flatten)]
    login: Login,
    /// Change nothing. Show what the other nodes would copy, and how long that would take.
    #[arg(long)]
    dry_run: bool,
    /// Leave even if fewer nodes are left than `replicas`. Each key then has fewer copies.
    #[arg(long)]
    allow_fewer_copies: bool,
    /// Let a node that is leaving stay in the cluster.
    #[arg(long, conflicts_with_all = ["dry_run", "allow_fewer_copies"])]
    cancel: bool,
}

impl Drain {
    pub(crate) fn run(&self) -> RunResult {
        let leaver = self.login.at_member(self.node.as_deref())?;
        if self.cancel {
            return conclude(&leaver.ask("DELETE", "/drain")?);
        }
        let options = format!("allow_fewer_copies={}", self.allow_fewer_copies);
        if self.dry_run {
            return plan::show(&leaver, &format!("change=drain&{options}"));
        }
        let message = |now: &Value| now["progress"].as_str().unwrap_or("the others get its data").to_owned();
        let stays = "the node stays in the cluster: it was restarted, its drain was cancelled, or another node was forgotten";
        let failed = |why: Option<&str>| why.unwrap_or(stays).to_owned();
        let done = leaver.follow(&format!("/drain?{options}"), "draining", message, &failed)?;
        print_line("the node has left the cluster: stop it, and remove its directory")?;
        if let (Some(copies), Some(replicas)) = (done["copies"].as_u64(), done["replicas"].as_u64())
            && copies < replicas
        {
            print_line(format!(
                "each key is on {copies} of {replicas} nodes now: add one to have all copies again"
            ))?;
        }
        Ok(Outcome::Done)
    }
}
