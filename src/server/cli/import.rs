//! `esker import`: makes a store from one of LevelDB or RocksDB.

use super::failure::RunResult;
use super::output::{finish_with, say};
use super::progress;
use super::store::{EngineChoice, Layout, Location, open_other};
use clap::{Args, ValueHint};
use esker_migrate::{ImportReport, Mode, SourceOptions};
use std::path::PathBuf;

/// Create a store from a directory of LevelDB or RocksDB, which does not change. Column families become
/// keyspaces.
///
/// DIR must not exist, or be empty. The store appears there only when it is complete.
#[derive(Args)]
pub(crate) struct Import {
    /// The directory of the other engine's store. No program may have it open.
    #[arg(value_name = "SRC")]
    source: PathBuf,
    #[command(flatten)]
    location: Location,
    /// The engine. [default: as the files show]
    #[arg(long, value_enum, value_name = "ENGINE")]
    from: Option<EngineChoice>,
    /// Verify and link the tables, without copying them. Compactions rewrite them over time.
    #[arg(long, conflicts_with_all = ["rewrite", "key_file"])]
    attach: bool,
    /// Copy the pairs into tables of Esker. This is the default.
    #[arg(long)]
    rewrite: bool,
    /// The directory of RocksDB's logs, if its option wal_dir has put them elsewhere.
    #[arg(long, value_name = "DIR", value_hint = ValueHint::AnyPath)]
    wal_dir: Option<PathBuf>,
    /// If a log is damaged or missing, drop the logged writes from there on. A power loss can leave such a
    /// log. Also import a store that has had a compaction filter.
    #[arg(long)]
    accept_loss: bool,
    #[command(flatten)]
    layout: Layout,
    /// Print a JSON object.
    #[arg(long)]
    json: bool,
}

impl Import {
    pub(crate) fn run(&self) -> RunResult {
        let mut options = SourceOptions::default();
        (options.engine, options.log_dir) = (self.from.map(Into::into), self.wal_dir.clone());
        options.accept_loss = self.accept_loss;
        let source = open_other(&self.source, &options)?;
        if let Some(filter) = source.compaction_filters().first().filter(|_| !self.accept_loss) {
            return Err(format!(
                "the store has had the compaction filter `{filter}`, which an import does not run: what it would \
                 remove, such as expired pairs, stays for good; pass --accept-loss"
            ).into());
        }
        let mode = if self.attach { Mode::Attach } else { Mode::Rewrite };
        let report = progress::counting("importing", |progress| {
            source.import(&self.location.db, mode, self.layout.builder(&self.location), progress)
        })?;
        let ImportReport { keyspaces, rewritten, pairs, tables, unread_tables, .. } = report;
        for name in rewritten.iter().filter(|_| self.attach) {
            say(&format!("note: `{name}` was rewritten, because it has blob files or merge operands"));
        }
        let engine = source.engine().to_string();
        finish_with(if self.json {
            serde_json::json!({
                "engine": engine, "keyspaces": keyspaces, "rewritten": rewritten, "pairs": pairs, "tables": tables, "unread_tables": unread_tables,
            })
            .to_string()
        } else {
            format!(
                "{} keyspaces of {engine}: {tables} tables attached, {pairs} pairs rewritten",
                keyspaces.len()
            )
        })
    }
}
