//! `esker backup`: makes, lists, verifies and removes the backups of a store. It also lists, verifies and
//! removes those of a cluster.

use super::borrowed::Server;
use super::failure::{Failure, Outcome, RunResult};
use super::generations::{
    Kept, described, listed, open, open_showing, place_showing, plain, sentence_on_others,
};
use super::histories;
use super::output::{finish_with, say};
use super::progress;
use super::store::{Location, open_for_copying};
use super::time::utc;
use crate::backup::unfinished_restore;
use clap::{Args, Subcommand};
use esker::Error;
use esker::tools::{Backups, Generation};
use esker_tools::size::human_size;
use serde_json::{Value, json};
use std::collections::{BTreeMap, BTreeSet};
use std::num::NonZeroUsize;
use std::path::{Path, PathBuf};

/// Back up a store to a directory or a bucket, and list, verify or remove backups, also those that
/// `esker cluster backup` made.
#[derive(Args)]
#[command(arg_required_else_help = false)]
pub(crate) struct Backup {
    #[command(subcommand)]
    command: Command,
    /// Print JSON.
    #[arg(long, global = true)]
    json: bool,
}

#[derive(Subcommand)]
enum Command {
    /// Add a generation. Only files that the backups lack are copied. The store may be in use.
    Create(Create),
    /// List the generations, and each history with the spans that can be restored.
    ///
    /// A `+` says that later writes may follow a generation. Exit status 1 if one cannot be read.
    List(List),
    /// Read the files of the generations and compare their checksums. Exit status 1 if something is damaged,
    /// or if the latest log has no generation.
    Verify(Verify),
    /// Remove generations, and the files that no other generation needs.
    Remove(Remove),
}

#[derive(Args)]
struct Directory {
    /// The backups: a directory, or s3://BUCKET/PREFIX.
    backups: PathBuf,
}

#[derive(Args)]
struct Create {
    #[command(flatten)]
    location: Location,
    #[command(flatten)]
    server: Server,
    /// Afterwards, remove all but the newest N generations of each store and cluster.
    #[arg(long, value_name = "N")]
    keep: Option<NonZeroUsize>,
    /// The backups: a directory, which is created if it is missing, or s3://BUCKET/PREFIX.
    backups: PathBuf,
}

#[derive(Args)]
struct List {
    #[command(flatten)]
    directory: Directory,
    /// Only the histories. Without this, the JSON has only the generations.
    #[arg(long)]
    histories: bool,
}

#[derive(Args)]
struct Verify {
    #[command(flatten)]
    directory: Directory,
    /// Only this generation.
    #[arg(long, value_name = "N")]
    generation: Option<u64>,
}

#[derive(Args)]
struct Remove {
    #[command(flatten)]
    directory: Directory,
    /// Remove these generations, such as `3` or `3,4,7`.
    #[arg(
        long,
        value_name = "N",
        value_delimiter = ',',
        required_unless_present_any = ["keep", "history"],
        conflicts_with = "keep"
    )]
    generation: Vec<u64>,
    /// Remove all generations of this history, which must be replaced or have a rival.
    #[arg(long, value_name = "N", conflicts_with_all = ["generation", "keep"])]
    history: Option<u64>,
    /// Remove all but the newest N generations of each store and cluster. Those of a continuous backup, or
    /// without an identity, stay.
    #[arg(long, value_name = "N")]
    keep: Option<NonZeroUsize>,
}

impl Backup {
    pub(crate) fn run(&self) -> RunResult {
        match &self.command {
            Command::Create(create) => self.create(create),
            Command::List(List { directory, histories }) => self.list(&open(&directory.backups)?, *histories),
            Command::Verify(Verify { directory, generation }) => self.verify(&directory.backups, *generation),
            Command::Remove(remove) => self.remove(remove),
        }
    }

    fn print(&self, json: &Value, text: String) -> RunResult {
        finish_with(if self.json { json.to_string() } else { text })
    }

    fn create(&self, Create { location, server, keep, backups }: &Create) -> RunResult {
        let bar = progress::bytes("backing up", None);
        let backups = place_showing(backups, &bar)?;
        let report = {
            let borrowed = server.borrow(location)?;
            let source = borrowed.as_ref().map_or(location, |borrowed| &borrowed.location);
            let db = open_for_copying(source)?;
            if let Some(why) = unfinished_restore(&db) {
                return Err(Failure::new(why));
            }
            db.backup_for(&location.db, backups.clone())?
        };
        let kept = Kept::after(backups, &report.generation, *keep)?;
        bar.finish_and_clear();
        let Generation { number, files, bytes, .. } = report.generation;
        let mut json = described(&report.generation);
        json["copied_files"] = report.copied_files.into();
        json["copied_bytes"] = report.copied_bytes.into();
        json["removed"] = kept.removed.clone().into();
        json["others"] = kept.others.clone().into();
        let (all, copied) = (human_size(bytes), human_size(report.copied_bytes));
        let text =
            format!("generation {number}: {files} files with {all}, of which {copied} were copied{kept}");
        self.print(&json, text)
    }

    fn list(&self, backups: &Backups, only_histories: bool) -> RunResult {
        let histories = backups.histories()?;
        let of_stores = histories.iter().flat_map(|history| &history.generations);
        let known = BTreeMap::from_iter(of_stores.map(|generation| (generation.number, generation)));
        let (mut generations, mut outcome) = (Vec::new(), Outcome::Done);
        for number in backups.numbers()? {
            match known.get(&number).map_or_else(|| backups.generation(number), |&known| Ok(known.clone())) {
                Ok(generation) => generations.push(generation),
                // It has just been removed.
                Err(Error::Invalid { .. }) => {}
                Err(error) => {
                    say(&error.to_string());
                    outcome = Outcome::Negative;
                }
            }
        }
        let mut text = format!(
            "{:>10}  {:<27}  {:>10}  {:>12}  identity  store",
            "generation", "made", "size", "last write"
        );
        text.extend(generations.iter().map(row));
        let mut paragraphs = Vec::from_iter(histories.iter().map(histories::paragraph));
        let json = if only_histories {
            histories.iter().map(histories::described).collect()
        } else {
            paragraphs.insert(0, text);
            generations.iter().map(described).collect()
        };
        self.print(&json, paragraphs.join("\n\n"))?;
        Ok(outcome)
    }

    fn verify(&self, backups: &Path, generation: Option<u64>) -> RunResult {
        let bar = progress::bytes("verifying", None);
        let check = open_showing(backups, &bar)?.verify(generation)?;
        bar.finish_and_clear();
        let mut damages: Vec<String> = check.problems.iter().map(Error::to_string).collect();
        damages.extend(check.orphaned_log.as_ref().map(ToString::to_string));
        let json = json!({
            "intact": check.intact, "damaged": check.damaged, "files": check.files, "bytes": check.bytes, "damages": damages,
        });
        let (intact, damaged) = (listed(&check.intact), listed(&check.damaged));
        let read = format!("{} intact files with {}", check.files, human_size(check.bytes));
        self.print(&json, format!("{read}; intact generations: {intact}; damaged: {damaged}"))?;
        damages.iter().for_each(|damage| say(damage));
        Ok(if check.is_intact() && check.orphaned_log.is_none() { Outcome::Done } else { Outcome::Negative })
    }

    fn remove(&self, Remove { directory, generation, history, keep }: &Remove) -> RunResult {
        let backups = open(&directory.backups)?;
        let kept = match (keep, history) {
            (Some(keep), _) => Kept::newest(&backups, *keep),
            (None, Some(history)) => remove_all(&backups, &generations_of(&backups, *history)?),
            (None, None) => remove_all(&backups, generation),
        };
        let Kept { removed, others } = kept.map_err(plain)?;
        let text = format!("removed generations: {}{}", listed(&removed), sentence_on_others(&others));
        self.print(&json!({ "removed": removed, "others": others }), text)
    }
}

/// A later backup may get the number of a removed history. So a repeated command must not take the last one.
fn generations_of(backups: &Backups, number: u64) -> Result<Vec<u64>, Failure> {
    let all = backups.histories()?;
    let history = all.iter().find(|one| one.generations.iter().any(|generation| generation.number == number));
    let history = history.ok_or_else(|| format!("there is no history {number}; see `esker backup list`"))?;
    if !history.is_replaced && all.iter().filter(|one| !one.is_replaced).count() == 1 {
        return Err(Failure::new(format!(
            "history {number} is the one that a restore takes, and has no rival; if it should go all the same, \
             name its generations with --generation"
        )));
    }
    Ok(history.generations.iter().map(|generation| generation.number).collect())
}

fn remove_all(backups: &Backups, numbers: &[u64]) -> esker::Result<Kept> {
    backups.remove_many(numbers)?;
    let removed = BTreeSet::from_iter(numbers).into_iter().copied().collect();
    Ok(Kept { removed, others: Vec::new() })
}

/// A line of the list, after a line break.
fn row(generation: &Generation) -> String {
    let Generation { number, created_millis, bytes, seqno, store, identity, nodes, is_partial, .. } =
        generation;
    let (made, size) = (utc(*created_millis), human_size(*bytes));
    let identity = identity.map_or_else(|| "unknown".to_owned(), |id| format!("{:08x}", id >> 96));
    let (seqno, store) = match (nodes.is_empty(), if *is_partial { ", partial" } else { "" }) {
        (true, _) if generation.is_continued => (format!("{seqno}+"), store.display().to_string()),
        (true, _) => (seqno.to_string(), store.display().to_string()),
        (false, partial) => ("-".to_owned(), format!("cluster{partial}: {}", nodes.join(" "))),
    };
    format!("\n{number:>10}  {made:<27}  {size:>10}  {seqno:>12}  {identity:<8}  {store}")
}
