//! `esker checkpoint`: creates a second store that shares the tables of this one.

use super::borrowed::{Server, suggest_server};
use super::failure::{Outcome, RunResult};
use super::output::print_line;
use super::progress;
use super::store::{Layout, Location};
use clap::Args;
use std::path::PathBuf;

/// Create a copy of the store in DEST. It shares tables through hard links where the file system allows that.
#[derive(Args)]
pub(crate) struct Checkpoint {
    #[command(flatten)]
    location: Location,
    #[command(flatten)]
    server: Server,
    #[command(flatten)]
    layout: Layout,
    /// Print a JSON object with `checkpoint`, the directory.
    #[arg(long)]
    json: bool,
    /// The directory to create. It must not exist yet.
    dest: PathBuf,
}

impl Checkpoint {
    pub(crate) fn run(&self) -> RunResult {
        let spinner = progress::spinner("writing the checkpoint");
        let borrowed = self.server.borrow(&self.location)?;
        let location = borrowed.as_ref().map_or(&self.location, |borrowed| &borrowed.location);
        let (db, _) = self.layout.open(location, None).map_err(suggest_server)?;
        db.checkpoint(&self.dest)?;
        db.close()?;
        spinner.finish_and_clear();
        if self.json {
            let dest = self.dest.to_string_lossy();
            print_line(serde_json::json!({ "checkpoint": dest }).to_string())?;
        }
        Ok(Outcome::Done)
    }
}
