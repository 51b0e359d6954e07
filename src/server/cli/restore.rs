//! `esker restore`: makes a store from a backup.

use super::failure::{Failure, RunResult};
use super::generations::{described, open_showing, plain};
use super::histories::choices;
use super::key_files::KeyFiles;
use super::output::{finish_with, say};
use super::progress;
use super::time::{parse_time, utc};
use crate::backup::for_replay;
use clap::Args;
use esker::Error;
use esker::tools::{Backups, Generation, RestoreWarning, Restored, Until};
use std::path::PathBuf;
use std::time::SystemTime;

/// Make a store from a backup. The directory of the store must be missing or empty.
///
/// By default the store gets all that the backups have, also the writes of a continuous backup after its last
/// generation. An encrypted store needs its key only for such writes, but a key that is given is checked
/// first. If the backups have rival histories, the command names them. If they lack, or may lack, writes
/// that were asked for, it restores nothing without --accept-loss.
#[derive(Args)]
pub(crate) struct Restore {
    /// The directory of the store.
    #[arg(long, value_name = "DIR")]
    db: PathBuf,
    /// Only this generation, as `esker backup list` shows it. With --until or --until-seqno, begin with it.
    /// [default: the newest]
    #[arg(long, value_name = "N")]
    generation: Option<u64>,
    /// This history, as `esker backup list` shows it. [default: the only one that is not replaced]
    #[arg(long, value_name = "N", conflicts_with_all = ["generation", "node"])]
    history: Option<u64>,
    /// Leave out the writes after this time, such as `2027-01-31 14:05:00 UTC`, `2027-01-31T15:05:00+01:00`,
    /// `15min ago` or `now`.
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
    /// Restore the nearest state although the backups lack, or may lack, writes that were asked for.
    #[arg(long)]
    accept_loss: bool,
    /// Print a JSON object that describes the generation, with `restored_seqno`, `restored_millis` and
    /// `warnings`.
    #[arg(long)]
    json: bool,
    /// The backups: a directory, or s3://BUCKET/PREFIX.
    backups: PathBuf,
}

/// What has come back: a generation and the writes up to `seqno`, at the time `millis`.
struct Done {
    generation: Generation,
    seqno: u64,
    millis: u64,
    warnings: Vec<RestoreWarning>,
}

impl Restore {
    fn restore(&self, backups: &Backups) -> esker::Result<Done> {
        let until = self.until.map(Until::Time).or(self.until_seqno.map(Until::Seqno));
        if self.node.is_some() || (self.generation.is_some() && until.is_none()) {
            return self.restore_generation(backups);
        }
        let until = until.unwrap_or(Until::End);
        let builder = for_replay(self.keys.builder());
        let Restored { generation, seqno, millis, warnings, .. } = match self.history {
            Some(history) => backups.restore_history(history, until, builder, &self.db)?,
            None => backups.restore_until(self.generation, until, builder, &self.db)?,
        };
        Ok(Done { generation, seqno, millis, warnings })
    }

    fn restore_generation(&self, backups: &Backups) -> esker::Result<Done> {
        let mut warnings = Vec::new();
        if let Some(key) = self.keys.key()
            && !backups.check_key(self.generation, self.node.as_deref(), &key)?
        {
            if !self.keys.accepts_plain_files() {
                let what =
                    "the generation is not encrypted; restore it without a key, and then run `esker encrypt`";
                return Err(Error::WrongKey { path: self.backups.clone(), what: what.to_owned() });
            }
            warnings.push(RestoreWarning::NotEncrypted);
        }
        let generation = match &self.node {
            Some(node) => backups.restore_node(self.generation, node, &self.db)?,
            None => backups.restore(self.generation, &self.db)?,
        };
        Ok(Done { seqno: generation.seqno, millis: generation.created_millis, generation, warnings })
    }

    pub(crate) fn run(&self) -> RunResult {
        let bar = progress::bytes("restoring", None);
        let backups = open_showing(&self.backups, &bar)?.accept_loss(self.accept_loss);
        let restored = self.restore(&backups);
        bar.finish_and_clear();
        if let Err(Error::Invalid { option: "history", .. }) = restored {
            let choices = choices(&backups.histories()?);
            return Err(Failure::new(format!("the backups have rival histories; choose one:{choices}")));
        }
        if let Err(Error::Invalid { option: "accept_loss", what }) = restored {
            return Err(Failure::new(what));
        }
        let Done { generation, seqno, millis, warnings } = restored.map_err(plain)?;
        warnings.iter().for_each(|warning| say(&format!("note: {warning}")));
        if self.json {
            let mut json = described(&generation);
            json["restored_seqno"] = seqno.into();
            json["restored_millis"] = millis.into();
            json["warnings"] = warnings.iter().map(ToString::to_string).collect();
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
