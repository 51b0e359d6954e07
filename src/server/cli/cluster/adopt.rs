//! `esker cluster adopt`: converts a plain keyspace of a node to a replicated one, and waits until that is done.

use super::at::encoded;
use super::document::number;
use super::login::Login;
use crate::cli::failure::{Failure, Outcome, RunResult};
use crate::cli::output::print_line;
use clap::Args;

/// Convert a plain keyspace of a node, such as one that `esker load` has written, to a replicated one.
///
/// Meanwhile the keyspace answers reads and refuses writes. The conversion continues if this command is interrupted. Run the
/// command again to see the progress, or to finish the conversion after a restart of the node.
#[derive(Args, Debug)]
pub(crate) struct Adopt {
    #[command(flatten)]
    login: Login,
    /// Has no effect. It is accepted because older versions needed it.
    #[arg(long, hide = true)]
    alone: bool,
    /// Print a JSON object with `keyspace` and `pairs`.
    #[arg(long)]
    json: bool,
    /// The keyspace. The node must serve it.
    keyspace: String,
}

impl Adopt {
    pub(crate) fn run(&self) -> RunResult {
        let path = format!("/adopt?keyspace={}", encoded(&self.keyspace));
        let ended =
            self.login.follow(&path, "adopting", |now| format!("{} pairs adopted", number(now, "pairs")))?;
        let done = ended.map_err(|why| {
            let why = why.as_deref().unwrap_or("the node does not say why");
            Failure::new(format!("the keyspace `{}` was not adopted: {why}", self.keyspace))
        })?;
        let pairs = number(&done, "pairs");
        if self.json {
            print_line(serde_json::json!({ "keyspace": self.keyspace, "pairs": pairs }).to_string())?;
        } else {
            let adopted = match pairs {
                0 => "nothing was left to adopt".to_owned(),
                pairs => format!("{pairs} pairs were adopted"),
            };
            print_line(format!("the cluster keeps `{}`: {adopted}", self.keyspace))?;
        }
        Ok(Outcome::Done)
    }
}
