//! `esker bench`: measures a store with named workloads.

use super::failure::{Failure, Outcome, RunResult};
use super::output::{Output, say};
use super::store::{DurabilityChoice, KeyspaceName, Layout, Location};
use crate::bench::run::{BenchError, BenchPlan, Report, Runner};
use crate::bench::workload::Workload;
use clap::Args;
use esker_tools::size::count_within;

/// Run workloads one after the other and measure them. Each checks the data that it reads. Exit status 1 if any of it is wrong.
///
/// Workloads use only the keyspace `bench`, which is created if needed. A workload that needs records writes them first if there
/// are fewer than --num.
#[derive(Args, Debug)]
pub(crate) struct Bench {
    #[command(flatten)]
    location: Location,
    #[command(flatten)]
    layout: Layout,
    /// Number of records, and of operations per workload, for all threads together.
    #[arg(long, default_value_t = 1_000_000, value_parser = count_within::<u64>(1, 1_000_000_000_000))]
    num: u64,
    /// Bytes of a value. Half of them are compressible.
    #[arg(long, value_name = "B", default_value_t = 100, value_parser = count_within::<u32>(0, 64 << 20))]
    value_size: u32,
    /// Threads that share the operations.
    #[arg(long, value_name = "T", default_value_t = 1, value_parser = count_within::<u16>(1, 1024))]
    threads: u16,
    /// Seed of the random choices.
    #[arg(long, value_name = "S", default_value_t = 42)]
    seed: u64,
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
        let plan = BenchPlan {
            num: self.num,
            value_size: self.value_size as usize,
            threads: u64::from(self.threads),
            seed: self.seed,
            durability: self.durability.into(),
        };
        let runner = Runner::new(db, keyspace, &self.location.db, plan, &self.workloads)?;
        for (i, workload) in self.workloads.iter().enumerate() {
            let report = match runner.run(*workload) {
                Ok(report) => report,
                Err(BenchError::Wrong(what)) => {
                    say(format_args!(
                        "esker: {}: {what}; run `esker verify` to see whether a file is damaged",
                        workload.name()
                    ));
                    return Ok(Outcome::Negative);
                }
                Err(BenchError::Failed(Failure::Said(what))) => {
                    return Err(Failure::new(format!("{}: {what}", workload.name())));
                }
                Err(BenchError::Failed(failure)) => return Err(failure),
            };
            // Each report is flushed before the next workload starts.
            let mut out = Output::new();
            if self.json {
                out.line(report.json().to_string())?;
            } else {
                if i == 0 {
                    out.line(Report::heading())?;
                }
                out.line(report.row())?;
            }
            out.finish()?;
        }
        runner.close()?;
        Ok(Outcome::Done)
    }
}
