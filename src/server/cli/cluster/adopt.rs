//! `esker cluster adopt`: converts a plain keyspace of a node to a replicated one, and waits until that is
//! done.

use super::at::encoded;
use super::document::number;
use super::login::Login;
use crate::cli::failure::RunResult;
use crate::cli::output::finish_with;
use clap::Args;
use serde_json::{Value, json};

/// Convert a plain keyspace of a node, such as one that `esker load` has written, to a replicated one.
///
/// Meanwhile the keyspace answers reads and refuses writes. The conversion continues if this command is
/// interrupted. Run the command again to see the progress, or to finish the conversion after a restart of the
/// node.
#[derive(Args)]
pub(crate) struct Adopt {
    #[command(flatten)]
    login: Login,
    /// Print a JSON object with `keyspace` and `pairs`.
    #[arg(long)]
    json: bool,
    /// The keyspace. The node must serve it.
    keyspace: String,
}

impl Adopt {
    pub(crate) fn run(&self) -> RunResult {
        let path = format!("/adopt?keyspace={}", encoded(&self.keyspace));
        let failed = |why: Option<&str>| {
            let why = why.unwrap_or("the node does not say why");
            format!("the keyspace `{}` was not adopted: {why}", self.keyspace)
        };
        let so_far = |now: &Value| format!("{} pairs adopted", number(now, "pairs"));
        let done = self.login.follow(&path, "adopting", so_far, &failed)?;
        finish_with(match number(&done, "pairs") {
            pairs if self.json => json!({ "keyspace": self.keyspace, "pairs": pairs }).to_string(),
            0 => format!("the cluster keeps `{}`: nothing was left to adopt", self.keyspace),
            pairs => format!("the cluster keeps `{}`: {pairs} pairs were adopted", self.keyspace),
        })
    }
}
