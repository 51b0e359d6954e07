//! `esker checkpoint`: creates a second store that shares the tables of this one.

use super::borrowed::Server;
use super::failure::{Outcome, RunResult};
use super::output::print_line;
use super::progress;
use super::store::{Layout, Location, open_for_copying};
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
        // The flags are those of a writer.
        let db = if self.layout.is_given() {
            self.layout.open(location, None)?.0
        } else {
            open_for_copying(location)?
        };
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
