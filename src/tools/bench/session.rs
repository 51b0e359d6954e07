//! [`Session`]: one run of `esker bench`, whose workloads follow each other on one keyspace.

use super::dataset::{Dataset, MARKER};
use super::process::{self, MemoryWatch};
use super::report::Report;
use super::runner::{Plan, Progress};
use super::store::{Engine, Result};
use super::workload::Workload;
use crate::size::{count_within, disk_bytes};
use esker::{Db, Keyspace, Writable};
use std::path::Path;

/// The size of the workloads.
#[derive(clap::Args, Debug)]
pub struct Settings {
    /// Number of records, and of operations per workload, for all threads together.
    #[arg(long, default_value_t = 1_000_000, value_parser = count_within::<u64>(1, 1_000_000_000_000))]
    pub num: u64,
    /// Bytes of a value. Half of them are compressible.
    #[arg(long, value_name = "B", default_value_t = 100, value_parser = count_within::<u32>(0, 64 << 20))]
    value_size: u32,
    /// Threads that share the operations.
    #[arg(long, value_name = "T", default_value_t = 1, value_parser = count_within::<u16>(1, 1024))]
    threads: u16,
    /// Seed of the random choices.
    #[arg(long, value_name = "S", default_value_t = 42)]
    seed: u64,
}

/// Runs workloads on a keyspace.
pub struct Session<'a> {
    db: &'a Db,
    dir: &'a Path,
    engine: Engine,
    data: Dataset,
    threads: u64,
    /// Whether this process has written or deleted records, and so knows which exist.
    has_written: bool,
}

/// Reads from the marker how many records are in the keyspace.
fn marked(keyspace: &Keyspace) -> esker::Result<u64> {
    Ok(keyspace.get(MARKER)?.and_then(|count| std::str::from_utf8(&count).ok()?.parse().ok()).unwrap_or(0))
}

impl<'a> Session<'a> {
    /// Prepares for `workloads` on a keyspace of `db`, which is the store in `dir`.
    pub fn new(
        db: &'a Db,
        dir: &'a Path,
        engine: Engine,
        settings: &Settings,
        workloads: &[Workload],
    ) -> esker::Result<Session<'a>> {
        let inserts = settings.num * workloads.iter().filter(|workload| workload.inserts()).count() as u64;
        let data = Dataset::new(settings.num, settings.value_size as usize, settings.seed)
            .tracking(marked(&engine.keyspace)?, inserts);
        Ok(Session { db, dir, engine, data, threads: settings.threads.into(), has_written: false })
    }

    /// Whether [`fill`](Self::fill) must come before `workload`.
    pub fn lacks_records(&self, workload: Workload) -> Result<bool> {
        Ok(workload.needs_records()
            && !self.has_written
            && marked(&self.engine.keyspace)? < self.data.records)
    }

    /// Writes all records in order, and flushes them.
    pub fn fill(&mut self, progress: Progress<'_>) -> Result<()> {
        self.run(Workload::FillSeq, progress)?;
        Ok(self.db.flush()?)
    }

    /// Runs a workload and measures it. `progress` is told from time to time how many further operations are
    /// done.
    pub fn run(&mut self, workload: Workload, progress: Progress<'_>) -> Result<Report> {
        if workload == Workload::DeleteRandom {
            self.mark(0)?;
        }
        let report = self.measure(workload, progress)?;
        self.has_written |= report.done.user_bytes > 0;
        if !workload.needs_records() {
            self.mark(self.data.records.max(marked(&self.engine.keyspace)?))?;
        }
        Ok(report)
    }

    /// Stores in the marker that the first `records` records have been written.
    fn mark(&self, records: u64) -> esker::Result<()> {
        self.engine.keyspace.with(self.engine.write).put(MARKER, records.to_string())
    }

    fn measure(&self, workload: Workload, progress: Progress<'_>) -> Result<Report> {
        let plan = Plan {
            workload: workload as u64,
            threads: self.threads,
            operations: self.data.records,
            time: None,
            writer: (workload == Workload::ReadWhileWriting).then_some((Workload::Overwrite as u64, 0)),
            progress,
        };
        let (written_before, cpu_before) = (self.device_bytes(), process::cpu());
        let watch = MemoryWatch::start();
        let (keyspace, data) = (&self.engine.keyspace, &self.data);
        let done =
            plan.run(&self.engine, data, &|worker, meter| workload.work(keyspace, data, worker, meter))?;
        let peak = watch.finish();
        let cpu = process::cpu().zip(cpu_before).map(|(after, before)| after.saturating_sub(before));
        let written = self.device_bytes().saturating_sub(written_before);
        let write_amp = (done.user_bytes > 0).then(|| written as f64 / done.user_bytes as f64);
        Ok(Report {
            workload,
            threads: self.threads,
            done,
            peak,
            disk_bytes: disk_bytes(self.dir),
            write_amp,
            cpu,
        })
    }

    /// Bytes written to the device since the store was opened: log, flushes and compactions.
    fn device_bytes(&self) -> u64 {
        let stats = self.db.stats();
        stats.wal_bytes + stats.flush_bytes + stats.compaction_bytes
    }
}
