//! `esker cluster restore`: writes the keys of a backup into a running cluster.
//!
//! The command reads the [contents] of its [source] on this machine. The replicas of each key are [joined],
//! turned into [pairs], and [uploaded](upload) to one node. That node treats the pairs as new writes, so the
//! target cluster may have any number of nodes.

mod collections;
mod contents;
mod joined;
mod members;
mod pairs;
mod source;
mod upload;

use super::backup::{Description, Stores};
use super::login::Login;
use super::remote::Remote;
use crate::backup::protocol::Announcement;
use crate::cli::failure::{Failure, Outcome, RunResult};
use crate::cli::key_files::KeyFiles;
use crate::cli::output::{finish_with, print_line, say};
use crate::cli::progress;
use clap::{Args, ValueHint};
use contents::{Contents, Part};
use esker_redis::keyspace::is_page;
use members::Members;
use source::Source;
use std::path::PathBuf;
use upload::Upload;

/// Write a backup into a running, empty cluster of any size.
///
/// Keyspaces keep their conflict modes, and keys their siblings and expiry times. Plain keyspaces become
/// replicated. The nodes turn clients away until it is done. After an interruption, run the same command
/// again. Exit status 1 if the backup is damaged, or if values had to be left out.
#[derive(Args)]
pub(crate) struct Restore {
    #[command(flatten)]
    login: Login,
    #[command(flatten)]
    keys: KeyFiles,
    /// The generation, as `esker backup list` shows it. [default: the newest one of a cluster]
    #[arg(long, value_name = "N")]
    generation: Option<u64>,
    /// Only verify the backup, and count the keys that would be restored. Needs no cluster.
    #[arg(long)]
    dry_run: bool,
    /// Restore a backup that was made without some nodes, and may lack writes.
    #[arg(long)]
    accept_loss: bool,
    /// Give up an unfinished restore. The cluster serves clients again, with the keys that it has got so far.
    #[arg(long, conflicts_with_all = ["dry_run", "generation", "source"])]
    abandon: bool,
    /// The directory or the bucket that `esker cluster backup` wrote.
    #[arg(value_name = "SRC", value_hint = ValueHint::DirPath, required_unless_present = "abandon")]
    source: Option<PathBuf>,
}

impl Restore {
    pub(crate) fn run(&self) -> RunResult {
        let Some(source) = &self.source else {
            Members::of(&self.login)?.abandon()?;
            return finish_with("no restore is under way any more");
        };
        if !self.dry_run {
            // Detect a wrong address now, because reading the backup may take a long time.
            self.login.status()?;
        }
        let source = match Source::open(source, self.generation, &self.keys)? {
            Ok(source) => source,
            Err(damages) => {
                damages.iter().for_each(|damage| say(damage));
                say(
                    "the backup is damaged, and nothing was restored; choose another with --generation, or take these files \
                     from another copy of it",
                );
                return Ok(Outcome::Negative);
            }
        };
        self.introduce(&source)?;
        let contents = Contents::of(&source.cluster, &source.stores)?;
        let parts = contents.parts()?;
        if self.dry_run {
            return count(&contents, &parts);
        }
        let announcement = Announcement {
            backup: format!("{:032x} at {}", contents.state.cluster, source.began_millis),
            description: Some(source.name.clone()),
            keyspaces: parts.iter().map(|part| part.name.clone()).collect(),
        };
        let announcement = serde_json::to_vec(&announcement).map_err(|error| error.to_string())?;
        let is_marked = Members::of(&self.login)?.have_mark(&announcement)?;
        let upload = Upload::begin(Remote::new(&self.login, None)?, &announcement, is_marked)?;
        self.restore(upload, &announcement, &contents, &parts).map_err(|failure| {
            failure.reworded(|why| {
                format!("{why}. The restore is not complete: run the same command again to continue")
            })
        })
    }

    /// Says which backup this is. Fails if it may lack writes, unless the user accepts that.
    fn introduce(&self, Source { name, cluster, .. }: &Source) -> Result<(), Failure> {
        let mut losses = cluster.losses();
        for node in cluster.missing() {
            losses.push(format!("it was made without the node {node}, and lacks what only that had"));
        }
        if !losses.is_empty() && !self.accept_loss {
            return Err(Failure::new(format!(
                "{name} is not whole: {}; choose another with --generation, or pass --accept-loss",
                losses.join("; ")
            )));
        }
        say(&format!("note: this is {name}"));
        losses.iter().for_each(|loss| say(&format!("warning: {loss}")));
        Ok(())
    }

    fn restore(
        &self,
        mut upload: Upload,
        announced: &[u8],
        contents: &Contents,
        parts: &[Part],
    ) -> RunResult {
        let members = Members::of(&self.login)?;
        let untold = members.begin(announced)?;
        parts.iter().try_for_each(|part| upload.set_up(part))?;
        for part in parts {
            let keys = upload.write(&part.name, contents.pairs(part)?)?;
            // Continue the restore even if standard output is closed.
            let _ = print_line(part.summary(keys));
        }
        members.end(&untold)?;
        match upload.left_out + contents.damaged.get() {
            0 => finish_with("the restore is complete"),
            left_out => {
                say(&format!(
                    "the restore is complete, except for {left_out} values; `esker restore --node` gives the store of a node with what it has of them"
                ));
                Ok(Outcome::Negative)
            }
        }
    }
}

/// Reads a generation as a restore would. Names the collections that lack pages, and returns their number.
pub(super) fn damaged_collections(cluster: &Description, stores: &Stores) -> Result<usize, Failure> {
    let _spinner = progress::spinner("checking collections");
    let contents = Contents::of(cluster, stores)?;
    for part in contents.parts()? {
        contents.pairs(&part)?.try_for_each(|pair| pair.map(drop))?;
    }
    Ok(contents.damaged.get())
}

fn count(contents: &Contents, parts: &[Part]) -> RunResult {
    for part in parts {
        let keys = contents
            .pairs(part)?
            .try_fold(0u64, |keys, pair| pair.map(|pair| keys + u64::from(!is_page(&pair.key))))?;
        print_line(part.summary(keys))?;
    }
    if contents.damaged.get() > 0 { Ok(Outcome::Negative) } else { finish_with("the backup is intact") }
}
