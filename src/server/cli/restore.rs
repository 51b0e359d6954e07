//! `esker restore`: makes a store from a backup.

use super::failure::RunResult;
use super::generations::{described, open_showing, plain};
use super::key_files::KeyFiles;
use super::output::finish_with;
use super::progress;
use super::time::{parse_time, utc};
use clap::Args;
use esker::Generation;
use esker::tools::{Restored, Until};
use esker_cluster::store::DirectoryOptions;
use std::path::PathBuf;
use std::time::SystemTime;

/// Make a store from a backup. The directory of the store must be missing or empty.
///
/// By default the store gets all that the backups have, also the writes of a continuous backup after its last generation. An encrypted
/// store needs its key only for such writes.
#[derive(Args)]
pub(crate) struct Restore {
    /// The directory of the store.
    #[arg(long, value_name = "DIR")]
    db: PathBuf,
    /// Only this generation, as `esker backup list` shows it. With --until or --until-seqno, begin with it. [default: the newest]
    #[arg(long, value_name = "N")]
    generation: Option<u64>,
    /// Leave out the writes after this time, such as `2027-01-31 14:05:00 UTC`, `2027-01-31T15:05:00+01:00`, `15m ago` or `now`.
    #[arg(long, value_name = "TIME", value_parser = parse_time, conflicts_with_all = ["until_seqno", "node"])]
    until: Option<SystemTime>,
    /// Leave out the writes after this sequence number.
    #[arg(long, value_name = "N", conflicts_with = "node")]
    until_seqno: Option<u64>,
    /// Restore the store of this node from a generation that `esker cluster backup` has made.
    #[arg(long, value_name = "ID")]
    node: Option<String>,
    #[command(flatten)]
    keys: KeyFiles,
    /// Print a JSON object that describes the generation, with `restored_seqno` and `restored_millis`.
    #[arg(long)]
    json: bool,
    /// The backups: a directory, or s3://BUCKET/PREFIX.
    backups: PathBuf,
}

impl Restore {
    pub(crate) fn run(&self) -> RunResult {
        let bar = progress::bytes("restoring", None);
        let (backups, to) = (open_showing(&self.backups, &bar)?, &self.db);
        let until = self.until.map(Until::Time).or(self.until_seqno.map(Until::Seqno));
        let alone = |generation: Generation| (generation.seqno, generation.created_millis, generation);
        let restored = match (&self.node, until.or(self.generation.is_none().then_some(Until::End))) {
            (Some(node), _) => backups.restore_node(self.generation, node, to).map(alone),
            (None, None) => backups.restore(self.generation, to).map(alone),
            (None, Some(until)) => {
                // The store may be a node's, whose tables need its collectors.
                let options = DirectoryOptions::default();
                let builder = self.keys.builder().keyspace_options_by(move |name| options.of_keyspace(name));
                let restored = backups.restore_until(self.generation, until, builder, to);
                restored.map(|Restored { seqno, millis, generation, .. }| (seqno, millis, generation))
            }
        };
        bar.finish_and_clear();
        let (seqno, millis, generation) = restored.map_err(plain)?;
        if self.json {
            let mut json = described(&generation);
            (json["restored_seqno"], json["restored_millis"]) = (seqno.into(), millis.into());
            return finish_with(json.to_string());
        }
        let later = if seqno > generation.seqno {
            format!(" and the writes up to number {seqno}")
        } else {
            String::new()
        };
        finish_with(format!(
            "restored generation {}{later}: {} as of {}",
            generation.number,
            generation.store.display(),
            utc(millis)
        ))
    }
}
