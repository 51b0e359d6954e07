//! [`Command`]: the command line.

use crate::cells::Kind;
use crate::data::Data;
use crate::header::Settings;
use crate::named::Named as _;
use crate::peer::{PeerName, Result};
use crate::work::Scale;
use crate::workload::{Tree, Workload};
use clap::{Args, Parser, Subcommand, ValueEnum};
use esker_tools::bench::record::KEY_LEN;
use std::path::PathBuf;
use std::time::Duration;

/// Run the same workloads on Esker and on similar stores.
#[derive(Parser, Debug)]
pub(crate) struct Command {
    #[command(subcommand)]
    pub(crate) action: Action,
}

#[derive(Subcommand, Debug)]
pub(crate) enum Action {
    /// Run a campaign and print tables of medians.
    Run(Run),
    /// Load a store that is much larger than memory, read it, and print a table of medians.
    Large(Large),
    /// Seek, overwrite and delete at once, as other stores do, and print tables of medians.
    Mixed(crate::mixed::Mixed),
    /// Use thousands of keyspaces, tiny stores and short runs, and print a table of medians.
    Embedded(crate::embedded::Embedded),
    /// Load the pairs of files into Esker and RocksDB, compact them, and print the sizes of the tables.
    Sizes(crate::sizes::Sizes),
    /// Print the tables of earlier measurements, also of an interrupted campaign.
    Table(Table),
    /// Draw plots of earlier measurements.
    Plot(Plot),
    /// Run one step with one store. A campaign starts this for each measurement.
    Child(Child),
}

/// Fewer records would not fill a batch.
const FEWEST: u64 = 100;

const MAX_THREADS: u64 = 1024;

#[derive(Args, Clone, Debug)]
pub(crate) struct Size {
    /// Number of records.
    #[arg(long, default_value_t = 5_000_000, value_parser = clap::value_parser!(u64).range(FEWEST..1_000_000_000_000))]
    pub(crate) keys: u64,
    /// The longest time of a workload in seconds, if it has no end of its own.
    #[arg(long, value_name = "S", default_value_t = 20)]
    pub(crate) seconds: u64,
    /// MiB for cached blocks. Without `--memory-limit`, a cache that does not hold the data favours the
    /// stores that map their files. [default: enough for all records]
    #[arg(long, value_name = "MIB")]
    pub(crate) cache: Option<usize>,
    /// MiB for data that is not in a table yet.
    #[arg(long, value_name = "MIB", default_value_t = 64)]
    pub(crate) write_buffer: usize,
    /// MiB of memory for the process of a store, including the system's cache of its files. The cache is
    /// emptied before each workload. This needs `--cache`, control groups, and usually root. [default: no
    /// limit]
    #[arg(long, value_name = "MIB", requires = "cache", value_parser = clap::value_parser!(u64).range(1..1 << 30))]
    pub(crate) memory_limit: Option<u64>,
    /// The pairs for `--data file`: lines of a key, a tab and a value.
    #[arg(long, value_name = "FILE")]
    pub(crate) file: Option<PathBuf>,
}

/// What one campaign measures on.
#[derive(Args, Debug)]
pub(crate) struct Case {
    #[command(flatten)]
    pub(crate) size: Size,
    /// Bytes of a value.
    #[arg(long, value_name = "B", default_value_t = 100)]
    pub(crate) value_size: usize,
    /// The kind of keys and values.
    #[arg(long, value_enum, default_value_t)]
    pub(crate) data: Data,
    /// The state of a filled store.
    #[arg(long, value_enum, default_value_t)]
    pub(crate) tree: Tree,
    /// Number of threads. [default: that of the workload]
    #[arg(long, value_parser = clap::value_parser!(u64).range(1..=MAX_THREADS))]
    pub(crate) threads: Option<u64>,
}

impl Case {
    pub(crate) fn scale(&self) -> Scale<'_> {
        let Case { size: Size { keys, seconds, ref file, .. }, value_size, data, tree, threads } = *self;
        let time = Duration::from_secs(seconds);
        Scale { keys, value_bytes: value_size, time, data, tree, threads, file: file.as_deref() }
    }

    pub(crate) fn kind(&self) -> Kind {
        let Case { size: Size { keys, memory_limit, .. }, value_size, data, tree, threads } = *self;
        Kind { memory_limit_mib: memory_limit, data, value_bytes: value_size, keys, tree, threads }
    }
}

impl Size {
    /// The same settings for values of another size, with as many records as take the same space.
    pub(crate) fn with_values(&self, first: usize, value_size: usize) -> Size {
        let record = |value_size: usize| KEY_LEN as u128 + value_size as u128;
        let keys = u128::from(self.keys) * record(first) / record(value_size);
        Size { keys: u64::try_from(keys).unwrap_or(u64::MAX).max(FEWEST), ..self.clone() }
    }
}

#[derive(Args, Debug)]
pub(crate) struct Run {
    #[command(flatten)]
    pub(crate) size: Size,
    /// Bytes of a value in `db-bench` and `random`. Several sizes give one campaign each. For a later size B
    /// there are keys * (16 + first) / (16 + B) records, which take the same space.
    #[arg(long, value_name = "B", value_delimiter = ',', default_value = "100")]
    pub(crate) value_size: Vec<usize>,
    /// The kinds of keys and values. Each gives one campaign.
    #[arg(long, value_enum, value_delimiter = ',', default_value = "db-bench")]
    pub(crate) data: Vec<Data>,
    /// The states of a filled store. Each gives one campaign.
    #[arg(long, value_enum, value_delimiter = ',', default_value = "loaded")]
    pub(crate) tree: Vec<Tree>,
    /// Numbers of threads, such as 1,2,16,64. Each gives one campaign. [default: that of each workload]
    #[arg(long, value_delimiter = ',', value_parser = clap::value_parser!(u64).range(1..=MAX_THREADS))]
    pub(crate) threads: Vec<u64>,
    /// A directory for plots of the measurements.
    #[arg(long, value_name = "DIR")]
    pub(crate) plots: Option<PathBuf>,
    /// The directory for the stores. Its contents are overwritten.
    #[arg(long, value_name = "DIR")]
    pub(crate) dir: PathBuf,
    /// Number of rounds. The tables show medians.
    #[arg(long, default_value_t = 3, value_parser = clap::value_parser!(u32).range(1..=100))]
    pub(crate) rounds: u32,
    /// The stores. [default: all that are built in]
    #[arg(long, value_enum, value_delimiter = ',')]
    pub(crate) peers: Vec<PeerName>,
    /// The workloads. [default: those before longfill; with --threads, puts, batches, gets, ranges and
    /// transactions]
    #[arg(long, value_enum, value_delimiter = ',')]
    pub(crate) workloads: Vec<Workload>,
    /// The file for all measurements, with one line of JSON each.
    #[arg(long, value_name = "FILE")]
    pub(crate) out: Option<PathBuf>,
}

impl Run {
    /// The selected stores.
    ///
    /// # Errors
    /// If one of them is not built in.
    pub(crate) fn peers(&self) -> Result<Vec<PeerName>> {
        match self.peers.iter().find(|peer| !peer.is_built()) {
            Some(peer) => Err(peer.not_built()),
            None if self.peers.is_empty() => Ok(PeerName::built()),
            None => Ok(self.peers.clone()),
        }
    }

    /// Each kind of data with each size of values, each tree and each number of threads.
    ///
    /// # Errors
    /// If the file of pairs cannot be read, or a workload takes no number of threads.
    pub(crate) fn cases(&self) -> Result<Vec<Case>> {
        let mut counts = Vec::from_iter(self.threads.iter().copied().map(Some));
        if counts.is_empty() {
            counts.push(None);
        } else if let Some(fixed) = self.workloads.iter().find(|workload| !workload.takes_threads()) {
            return Err(format!(
                "`{}` has a fixed number of threads: leave it out, or --threads",
                fixed.name()
            )
            .into());
        }
        let mut cases = Vec::new();
        for &data in &self.data {
            data.shape(self.size.keys, 0, self.size.file.as_deref())?;
            for &value_size in self.value_size.iter().take(if data.is_sized() { usize::MAX } else { 1 }) {
                let size = self.size.with_values(self.value_size[0], value_size);
                for &tree in &self.tree {
                    cases.extend(counts.iter().map(|&threads| Case {
                        size: size.clone(),
                        value_size,
                        data,
                        tree,
                        threads,
                    }));
                }
            }
        }
        Ok(cases)
    }

    pub(crate) fn workloads(&self) -> Vec<Workload> {
        if !self.workloads.is_empty() {
            return self.workloads.clone();
        }
        if self.threads.is_empty() { Workload::defaults() } else { Workload::FOR_THREADS.to_vec() }
    }

    pub(crate) fn settings(&self) -> Settings {
        let Size { keys, seconds, cache, write_buffer, memory_limit, .. } = self.size;
        Settings {
            keys,
            value_bytes: self.value_size.clone(),
            seconds,
            cache_mib: cache,
            write_buffer_mib: write_buffer,
            memory_limit_mib: memory_limit,
            rounds: self.rounds,
        }
    }
}

#[derive(Args, Debug)]
pub(crate) struct Large {
    /// The directory for the stores. Its contents are overwritten.
    #[arg(long, value_name = "DIR")]
    pub(crate) dir: PathBuf,
    /// Number of pairs, with random keys of 32 bytes and random values of 72.
    #[arg(long, default_value_t = 60_000_000, value_parser = clap::value_parser!(u64).range(1000..1_000_000_000_000))]
    pub(crate) pairs: u64,
    /// Number of keyspaces. The pairs go to them in turn.
    #[arg(long, default_value_t = 1, value_parser = clap::value_parser!(u64).range(1..=1000))]
    pub(crate) keyspaces: u64,
    /// End the load with as many skewed overwrites and deletes as there are pairs.
    #[arg(long)]
    pub(crate) churn: bool,
    /// MiB of memory for the process, including the system's cache of its files. This needs control groups,
    /// and usually root.
    #[arg(long, value_name = "MIB", default_value_t = 1024, value_parser = clap::value_parser!(u64).range(1..1 << 30))]
    pub(crate) memory_limit: u64,
    /// MiB for the memtables and caches of a store.
    #[arg(long, value_name = "MIB", default_value_t = 256)]
    pub(crate) budget: usize,
    /// The time of each measurement after the load, in seconds.
    #[arg(long, value_name = "S", default_value_t = 10, value_parser = clap::value_parser!(u64).range(1..))]
    pub(crate) seconds: u64,
    /// Number of rounds. The table shows medians.
    #[arg(long, default_value_t = 3, value_parser = clap::value_parser!(u32).range(1..=100))]
    pub(crate) rounds: u32,
    /// The stores: esker, rocksdb, or both.
    #[arg(
        long,
        value_enum,
        value_delimiter = ',',
        default_value = "esker,rocksdb",
        hide_possible_values = true
    )]
    pub(crate) peers: Vec<PeerName>,
    /// Stop after the load, and check only a sample of the pairs.
    #[arg(long)]
    pub(crate) only_load: bool,
    /// Run one round of this store in this process.
    #[arg(long, value_enum, hide = true)]
    pub(crate) child: Option<PeerName>,
}

#[derive(Args, Debug)]
pub(crate) struct Table {
    /// Files that `run --out` has written. Equal measurements in several files count as rounds of one
    /// campaign.
    #[arg(required = true, value_name = "FILE")]
    pub(crate) files: Vec<PathBuf>,
}

#[derive(Args, Debug)]
pub(crate) struct Plot {
    /// Files that `run --out` or `mixed --out` has written. Equal measurements in several files count as
    /// rounds of one campaign.
    #[arg(required = true, value_name = "FILE")]
    pub(crate) files: Vec<PathBuf>,
    /// The directory for the plots: throughput.svg, ratios.svg, latency.svg, with longfill over-time.svg, and
    /// with --threads threads.svg.
    #[arg(long, value_name = "DIR")]
    pub(crate) out: PathBuf,
}

/// What a child process does.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub(crate) enum Task {
    /// Fills a store with all records.
    Load,
    /// Writes to a store and aborts.
    Die,
    /// Runs a workload and prints the measurements.
    Measure,
}

#[derive(Args, Debug)]
pub(crate) struct Child {
    pub(crate) task: Task,
    pub(crate) peer: PeerName,
    pub(crate) workload: Workload,
    pub(crate) dir: PathBuf,
    #[command(flatten)]
    pub(crate) case: Case,
}

#[cfg(test)]
mod tests {
    use super::*;

    fn run(arguments: &[&str]) -> Run {
        let all = ["esker-peers", "run", "--dir", "stores"].iter().chain(arguments);
        match Command::try_parse_from(all).unwrap().action {
            Action::Run(run) => run,
            other => panic!("{other:?}"),
        }
    }

    #[test]
    fn there_are_fewer_records_the_larger_they_are() {
        let run = run(&["--value-size", "100,1024", "--value-size", "10240", "--keys", "1000000"]);
        assert_eq!(run.value_size, [100, 1024, 10240]);
        let keys: Vec<u64> =
            run.value_size.iter().map(|size| run.size.with_values(run.value_size[0], *size).keys).collect();
        assert_eq!(keys, [1_000_000, 111_538, 11_310]);
        assert_eq!(run.size.with_values(100, 1 << 40).keys, FEWEST);
    }

    #[test]
    fn longfill_is_chosen_by_name() {
        assert_eq!(run(&[]).value_size, [100]);
        assert!(!run(&[]).workloads().contains(&Workload::Longfill));
        assert_eq!(run(&["--workloads", "longfill"]).workloads(), [Workload::Longfill]);
        assert!(run(&[]).peers().unwrap().contains(&PeerName::Esker));
    }
}
