//! `esker cluster restore`: writes the keys of a backup into a running cluster.
//!
//! The command reads the [contents] of its [source] on this machine. The replicas of each key are [joined], turned into [pairs],
//! and [uploaded](upload) to one node. That node treats the pairs as new writes, so the target cluster may have any number of
//! nodes.

mod contents;
mod joined;
mod members;
mod pairs;
mod source;
mod upload;

use super::login::Login;
use super::remote::{Remote, reworded};
use crate::backup::protocol::Announcement;
use crate::cli::failure::{Outcome, RunResult};
use crate::cli::output::{print_line, say};
use clap::{Args, ValueHint};
use contents::{Contents, Part};
use members::Members;
use source::Source;
use std::path::PathBuf;
use upload::Upload;

/// Write a backup into a running, empty cluster of any size.
///
/// Keyspaces keep their conflict modes, and keys their siblings and expiry times. Plain keyspaces become replicated. The nodes turn
/// clients away until it is done. After an interruption, run the same command again. Exit status 1 if the backup is damaged, or if
/// values had to be left out.
#[derive(Args, Debug)]
pub(crate) struct Restore {
    #[command(flatten)]
    login: Login,
    /// The generation, as `esker backup list` shows it. [default: the newest one of a cluster]
    #[arg(long, value_name = "N")]
    generation: Option<u64>,
    /// Only verify the backup, and count the keys that would be restored. Needs no cluster.
    #[arg(long)]
    dry_run: bool,
    /// Give up an unfinished restore. The cluster serves clients again, with the keys that it has got so far.
    #[arg(long, conflicts_with_all = ["dry_run", "generation", "source"])]
    abandon: bool,
    /// The directory that `esker cluster backup` wrote.
    #[arg(value_name = "SRC", value_hint = ValueHint::DirPath, required_unless_present = "abandon")]
    source: Option<PathBuf>,
}

impl Restore {
    pub(crate) fn run(&self) -> RunResult {
        let Some(source) = &self.source else {
            Members::of(&self.login)?.end()?;
            return print_line("no restore is under way any more").map(|()| Outcome::Done);
        };
        if !self.dry_run {
            // Detect a wrong address now, because reading the backup may take a long time.
            self.login.at.status()?;
        }
        let source = match Source::open(source, self.generation)? {
            Ok(source) => source,
            Err(damages) => {
                damages.iter().for_each(|damage| say(format_args!("esker: {damage}")));
                say(format_args!(
                    "esker: the backup is damaged, and nothing was restored; choose another with --generation, or take these files \
                     from another copy of it"
                ));
                return Ok(Outcome::Negative);
            }
        };
        introduce(&source);
        let contents = Contents::of(&source)?;
        let parts = contents.parts()?;
        if self.dry_run {
            return count(&contents, &parts);
        }
        let announcement = Announcement {
            backup: format!("{:032x} at {}", contents.state.cluster, source.began_millis),
            description: Some(source.name.clone()),
            keyspaces: parts.iter().map(|part| part.name.clone()).collect(),
        };
        let upload = Upload::begin(Remote::new(&self.login, None)?, &announcement)?;
        self.restore(upload, &announcement, &contents, &parts).map_err(|failure| {
            reworded(failure, |why| {
                format!("{why}. The restore is not complete: run the same command again to continue")
            })
        })
    }

    fn restore(
        &self,
        mut upload: Upload,
        announcement: &Announcement,
        contents: &Contents,
        parts: &[Part],
    ) -> RunResult {
        let members = Members::of(&self.login)?;
        members.begin(announcement)?;
        parts.iter().try_for_each(|part| upload.set_up(part))?;
        for part in parts {
            let keys = upload.write(&part.name, contents.pairs(part)?)?;
            // Continue the restore even if standard output is closed.
            let _ = print_line(part.summary(keys));
        }
        members.end()?;
        match upload.left_out() {
            0 => print_line("the restore is complete").map(|()| Outcome::Done),
            left_out => {
                say(format_args!(
                    "esker: the restore is complete, except for {left_out} values; `esker restore --node` gives the store of a node that has them"
                ));
                Ok(Outcome::Negative)
            }
        }
    }
}

/// Says which backup this is, and what it lacks.
fn introduce(Source { name, cluster, .. }: &Source) {
    say(format_args!("esker: note: this is {name}"));
    for node in cluster.missing() {
        say(format_args!(
            "esker: note: the backup was made without the node {node}, and lacks what only it had"
        ));
    }
    cluster.losses().iter().for_each(|loss| say(format_args!("esker: warning: {loss}")));
}

fn count(contents: &Contents, parts: &[Part]) -> RunResult {
    for part in parts {
        let keys = contents.pairs(part)?.try_fold(0u64, |keys, pair| pair.map(|_| keys + 1))?;
        print_line(part.summary(keys))?;
    }
    print_line("the backup is intact")?;
    Ok(Outcome::Done)
}
