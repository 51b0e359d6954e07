//! `esker verify`: reads a whole store and checks it.

use super::failure::{Failure, Outcome, RunResult};
use super::output::{print_line, say};
use super::progress;
use super::store::{Location, open_for_reading, open_other, torn_sentence};
use clap::Args;
use esker::tools::VerifyReport;
use esker::{Db, Error};
use esker_migrate::{Source, SourceOptions};
use esker_tools::size::human_size;

/// Read every byte of the store and check it. Changes nothing. Exit status 1 if something is damaged.
///
/// It also reads a store of LevelDB or RocksDB. Damage there is an error, with exit status 2.
#[derive(Args)]
pub(crate) struct Verify {
    #[command(flatten)]
    location: Location,
    /// Print a JSON object with what was read, and the array `damages`.
    #[arg(long)]
    json: bool,
}

impl Verify {
    pub(crate) fn run(&self) -> RunResult {
        let spinner = progress::spinner("verifying");
        let report = match open_for_reading(&self.location) {
            Ok(db) => db.verify()?,
            // A store that is too damaged to open is reported as damaged, and not as an error.
            Err(damage) if damage.is_corruption() => {
                let mut report = VerifyReport::default();
                report.problems.push(damage);
                report
            }
            Err(Error::NotEmpty { .. }) if Source::recognizes(&self.location.db) => self.of_other_engine()?,
            Err(e) => return Err(e.into()),
        };
        spinner.finish_and_clear();
        self.say(&report)
    }

    /// Fails with the first problem, because Esker cannot repair such a store.
    fn of_other_engine(&self) -> Result<VerifyReport, Failure> {
        let source = open_other(&self.location.db, &SourceOptions::default())?;
        let mut report = source.db(Db::builder())?.verify()?;
        report.log_records = source.log_records();
        match &report.problems[..] {
            [] => Ok(report),
            [only] => Err(only.clone().into()),
            [first, others @ ..] => Err(Failure::from(first.clone())
                .reworded(|why| format!("{why}; {} more tables have problems", others.len()))),
        }
    }

    fn say(&self, report: &VerifyReport) -> RunResult {
        let damages: Vec<String> = report.problems.iter().map(Error::to_string).collect();
        let torn: Vec<String> = report.torn.iter().map(torn_sentence).collect();
        let is_damaged = report.problems.iter().any(|problem| !matches!(problem, Error::Unsupported { .. }));
        if self.json {
            let report = serde_json::json!({
                "tables": report.tables,
                "table_bytes": report.table_bytes,
                "entries": report.entries,
                "log_records": report.log_records,
                "torn": torn,
                "damages": damages,
            });
            print_line(report.to_string())?;
        } else {
            let VerifyReport { tables, entries, log_records, .. } = report;
            let size = human_size(report.table_bytes);
            let verdict = match (damages.is_empty(), is_damaged) {
                (true, _) => "no damage",
                (false, true) => "damaged",
                (false, false) => "not all of them could be read",
            };
            print_line(format!(
                "{tables} tables with {entries} entries in {size} and {log_records} records of the log: {verdict}"
            ))?;
        }
        damages.iter().for_each(|damage| say(damage));
        if damages.is_empty() {
            return Ok(Outcome::Done);
        }
        if !is_damaged {
            return Err(Failure::new(
                "nothing is damaged, but not all of it could be read; use a newer Esker",
            ));
        }
        say("run `esker repair` to keep the intact data, or restore a checkpoint");
        Ok(Outcome::Negative)
    }
}
