//! `esker encrypt` and `esker keys`: encrypt an existing store, and change the keys of an encrypted one.

use super::failure::{Failure, Outcome, RunResult};
use super::key_files::KeyInFile;
use super::output::{finish_with, say};
use super::progress;
use super::stats::encryption;
use super::store::{Layout, Location};
use clap::{Args, Subcommand, ValueHint};
use esker::Db;
use esker::encryption::MasterKey;
use esker::stats::EncryptionStats;

/// Encrypt an existing store with the key in --key-file. After an interruption, run the same command again.
///
/// Exit status 1 if a subscription still needs a part of the old log. The store's folders `lost` and
/// `checkpoints` must be moved away first. Earlier checkpoints and backups stay as they are.
#[derive(Args)]
#[command(mut_arg("key_file", |key| key.required(true)))]
pub(crate) struct Encrypt {
    #[command(flatten)]
    location: Location,
    /// Print a JSON object.
    #[arg(long)]
    json: bool,
}

impl Encrypt {
    pub(crate) fn run(&self) -> RunResult {
        self.refuse_plain_folders()?;
        let builder = self.location.keys.with_plain_files().builder().create_if_missing(false);
        retire(Layout::default().open_by(builder, &self.location)?, self.json)
    }

    /// Repairs and nodes put copies of data into folders that the store does not manage.
    fn refuse_plain_folders(&self) -> Result<(), Failure> {
        for name in ["lost", "checkpoints"] {
            let folder = self.location.db.join(name);
            if folder.read_dir().is_ok_and(|mut files| files.next().is_some()) {
                return Err(Failure::new(format!(
                    "the files in {} would stay plain; remove them or move them away, and run this command again",
                    folder.display()
                )));
            }
        }
        Ok(())
    }
}

/// Change the key of an encrypted store, or retire its old data keys. `esker stats` shows how far it is.
#[derive(Args)]
#[command(arg_required_else_help = false)]
pub(crate) struct Keys {
    #[command(subcommand)]
    command: Command,
    /// Print a JSON object.
    #[arg(long, global = true)]
    json: bool,
}

#[derive(Subcommand)]
enum Command {
    /// Replace the key at once, without rewriting data. Keep the old one for the backups that were made with
    /// it.
    Change(Change),
    /// Rewrite the files that have old data keys, and forget those keys. Exit status 1 if a subscription or
    /// the folder `lost` still needs one.
    Retire(Location),
}

#[derive(Args)]
struct Change {
    #[command(flatten)]
    location: Location,
    /// The new key.
    #[arg(long, value_name = "FILE", value_hint = ValueHint::AnyPath, value_parser = KeyInFile)]
    new_key_file: MasterKey,
}

impl Keys {
    pub(crate) fn run(&self) -> RunResult {
        let open = |location| Layout::default().open(location, None).map(|(db, _)| db);
        match &self.command {
            Command::Retire(location) => retire(open(location)?, self.json),
            Command::Change(Change { location, new_key_file }) => {
                let db = open(location)?;
                db.change_key(new_key_file.clone()).map_err(|error| {
                    Failure::from(error)
                        .reworded(|why| format!("{why}; keep both keys until this has succeeded"))
                })?;
                let stats = db.stats().encryption.unwrap_or_default();
                db.close()?;
                tell(&stats, self.json)
            }
        }
    }
}

fn retire(db: Db, json: bool) -> RunResult {
    let spinner = progress::spinner("encrypting with the current key");
    let stats = db.retire_keys()?;
    db.close()?;
    spinner.finish_and_clear();
    tell(&stats, json)?;
    if stats.is_done() {
        return Ok(Outcome::Done);
    }
    say(
        "some files are left: let the subscriptions catch up, repair damaged tables, or remove the folder `lost` if you no longer need \
         it; then run this command again",
    );
    Ok(Outcome::Negative)
}

fn tell(stats: &EncryptionStats, json: bool) -> RunResult {
    finish_with(if json { encryption(stats).to_string() } else { stats.to_string() })
}
