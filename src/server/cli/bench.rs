//! `esker bench`: measures a store with named workloads.

use super::failure::{Failure, Outcome, RunResult, advice};
use super::output::{print_line, say};
use super::progress;
use super::store::{DurabilityChoice, KeyspaceName, Layout, Location};
use clap::Args;
use esker::WriteOptions;
use esker_tools::bench::{self, Engine, Report, Session, Settings, Workload, Wrong};
use std::error::Error;

/// Run workloads one after the other and measure them. Each checks the data that it reads. Exit status 1 if
/// any of it is wrong.
///
/// Workloads use only the keyspace `bench`, which is created if needed. A workload that needs records writes
/// them first if there are fewer than --num.
#[derive(Args)]
pub(crate) struct Bench {
    #[command(flatten)]
    location: Location,
    #[command(flatten)]
    layout: Layout,
    #[command(flatten)]
    settings: Settings,
    /// When a write is acknowledged.
    #[arg(long, value_enum, default_value_t)]
    durability: DurabilityChoice,
    /// Print one JSON object per workload.
    #[arg(long)]
    json: bool,
    /// The workloads, in the order in which they run.
    #[arg(required = true, value_enum, value_delimiter = ',')]
    workloads: Vec<Workload>,
}

/// The keyspace that benchmarks use. It is separate so that they do not change the user's data.
const KEYSPACE: &str = "bench";

impl Bench {
    pub(crate) fn run(&self) -> RunResult {
        let keyspace = KeyspaceName { keyspace: KEYSPACE.to_owned() };
        let (db, keyspace) = self.layout.open_keyspace(&self.location, &keyspace, true)?;
        let engine = Engine { keyspace, write: WriteOptions::new(self.durability.into()) };
        let mut session = Session::new(&db, &self.location.db, engine, &self.settings, &self.workloads)?;
        for (i, workload) in self.workloads.iter().enumerate() {
            match self.measure(&mut session, *workload) {
                Ok(report) if self.json => print_line(report.json().to_string())?,
                Ok(report) if i == 0 => print_line(format!("{}\n{}", Report::HEADING, report.row()))?,
                Ok(report) => print_line(report.row())?,
                Err(error) => return failed(&workload.name(), error),
            }
        }
        db.close()?;
        Ok(Outcome::Done)
    }

    fn measure(&self, session: &mut Session<'_>, workload: Workload) -> bench::Result<Report> {
        if session.lacks_records(workload)? {
            say(&format!("{} needs records: filling in order first", workload.name()));
            let bar = progress::steps(&Workload::FillSeq.name(), self.settings.num);
            session.fill(&|done| bar.inc(done))?;
            bar.finish_and_clear();
        }
        let bar = progress::steps(&workload.name(), self.settings.num);
        session.run(workload, &|done| bar.inc(done)).inspect(|_| bar.finish_and_clear())
    }
}

/// Wrong data is a negative result. Everything else that ends a workload is an error.
fn failed(workload: &str, error: Box<dyn Error + Send + Sync>) -> RunResult {
    if error.is::<Wrong>() {
        say(&format!("{workload}: {error}; run `esker verify` to see whether a file is damaged"));
        return Ok(Outcome::Negative);
    }
    let advice = error.downcast_ref().map_or("", advice);
    Err(Failure::new(format!("{workload}: {error}{advice}")))
}
