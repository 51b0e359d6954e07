//! `esker subscriptions`: lists the subscriptions to a store's change feed, or releases one.

use super::failure::{Outcome, RunResult};
use super::output::{finish_with, print_line, say};
use super::store::{Layout, Location, open_for_reading};
use clap::Args;
use esker::changes::Subscription;
use esker_tools::size::human_size;
use serde_json::{Value, json};

/// List the readers for which the store keeps its log of changes, or release one of them.
#[derive(Args)]
pub(crate) struct Subscriptions {
    #[command(flatten)]
    location: Location,
    /// End this subscription and free its log. Its reader must then read the store anew. Exit status 1 if
    /// there is none.
    #[arg(long, value_name = "NAME")]
    release: Option<String>,
    /// Print JSON: one object for each subscription, with the fields `name`, `since`, `bytes` and `lost`.
    #[arg(long, conflicts_with = "release")]
    json: bool,
}

impl Subscriptions {
    pub(crate) fn run(&self) -> RunResult {
        if let Some(name) = &self.release {
            return self.release(name);
        }
        let all = open_for_reading(&self.location)?.subscriptions()?;
        if self.json {
            let described = |Subscription { name, since, bytes, lost, .. }: Subscription| json!({ "name": name, "since": since, "bytes": bytes, "lost": lost });
            return finish_with(all.into_iter().map(described).collect::<Value>().to_string());
        }
        for Subscription { name, since, bytes, lost, .. } in all {
            print_line(match lost {
                None => format!(
                    "{name}: keeps the changes from number {since} on, in {} of log",
                    human_size(bytes)
                ),
                Some(why) => format!("{name}: keeps nothing, because {why}"),
            })?;
        }
        Ok(Outcome::Done)
    }

    fn release(&self, name: &str) -> RunResult {
        let (db, _) = Layout::default().open(&self.location, None)?;
        let existed = db.release_changes(name)?;
        db.close()?;
        if !existed {
            say(&format!("there is no subscription `{name}`; leave out --release to list them"));
        }
        Ok(if existed { Outcome::Done } else { Outcome::Negative })
    }
}
