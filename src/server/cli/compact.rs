//! `esker compact`: compacts all tables, which frees the space of deleted and overwritten data.

use super::failure::RunResult;
use super::output::finish_with;
use super::progress;
use super::store::{Layout, Location};
use clap::Args;
use esker_tools::size::{disk_bytes, human_size};

/// Compact all tables. This frees the disk space of deleted and overwritten data.
#[derive(Args)]
pub(crate) struct Compact {
    #[command(flatten)]
    location: Location,
    #[command(flatten)]
    layout: Layout,
    /// Only this keyspace. [default: all]
    #[arg(long, value_name = "K")]
    keyspace: Option<String>,
    /// Print a JSON object with `disk_bytes_before` and `disk_bytes_after`.
    #[arg(long)]
    json: bool,
}

impl Compact {
    pub(crate) fn run(&self) -> RunResult {
        let (db, keyspaces) = self.layout.open(&self.location, self.keyspace.as_deref())?;
        let before = disk_bytes(&self.location.db);
        for keyspace in keyspaces {
            let bar = progress::bytes(&format!("compacting {}", keyspace.name()), Some(0));
            let compacted = keyspace.compact_with_progress(.., |done, all| {
                bar.set_length(all);
                bar.set_position(done);
            });
            bar.finish_and_clear();
            compacted?;
        }
        db.close()?;
        let after = disk_bytes(&self.location.db);
        finish_with(if self.json {
            serde_json::json!({ "disk_bytes_before": before, "disk_bytes_after": after }).to_string()
        } else {
            format!("{} on disk before, {} after", human_size(before), human_size(after))
        })
    }
}
