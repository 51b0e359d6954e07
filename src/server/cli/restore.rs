//! `esker restore`: makes a store from a backup.

use super::failure::RunResult;
use super::generations::{described, open, plain, utc};
use super::output::finish_with;
use super::progress;
use clap::Args;
use esker::Generation;
use std::path::PathBuf;

/// Make a store from a generation that `esker backup create` has made. The directory of the store must be missing or empty.
#[derive(Args)]
pub(crate) struct Restore {
    /// The directory of the store. An encrypted one is restored without its key.
    #[arg(long, value_name = "DIR")]
    db: PathBuf,
    /// The generation, as `esker backup list` shows it. [default: the newest]
    #[arg(long, value_name = "N")]
    generation: Option<u64>,
    /// Restore the store of this node from a generation that `esker cluster backup` has made.
    #[arg(long, value_name = "ID")]
    node: Option<String>,
    /// Print a JSON object that describes the generation.
    #[arg(long)]
    json: bool,
    /// The directory of the backups.
    backups: PathBuf,
}

impl Restore {
    pub(crate) fn run(&self) -> RunResult {
        let spinner = progress::spinner("restoring");
        let (backups, to) = (open(&self.backups)?, &self.db);
        let restored = match &self.node {
            Some(node) => backups.restore_node(self.generation, node, to),
            None => backups.restore(self.generation, to),
        };
        let restored = restored.map_err(plain)?;
        spinner.finish_and_clear();
        let Generation { number, created_millis, store, .. } = &restored;
        finish_with(if self.json {
            described(&restored).to_string()
        } else {
            format!("restored generation {number}: {} as of {}", store.display(), utc(*created_millis))
        })
    }
}
