//! [`Measured`]: the results of one measurement, as a line of JSON.

use crate::data::Data;
use crate::latency::Quantiles;
use crate::peer::PeerName;
use crate::series::Second;
use crate::workload::{Tree, Workload};
use serde::{Deserialize, Serialize};

/// The results of one workload on one peer.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct Measured {
    pub(crate) peer: PeerName,
    pub(crate) workload: Workload,
    #[serde(default)]
    pub(crate) data: Data,
    #[serde(default)]
    pub(crate) tree: Tree,
    /// Set if `--threads` has chosen their number.
    pub(crate) threads: Option<u64>,
    pub(crate) keys: u64,
    pub(crate) value_bytes: usize,
    /// The memory limit of the process, which includes the system's cache of its files.
    pub(crate) memory_limit_mib: Option<u64>,
    pub(crate) operations: u64,
    pub(crate) seconds: f64,
    pub(crate) ops_per_s: f64,
    pub(crate) p50_us: f64,
    pub(crate) p99_us: f64,
    pub(crate) p999_us: f64,
    pub(crate) p9999_us: f64,
    pub(crate) max_us: f64,
    /// Whether the time limit ended the workload before it had written or deleted all records.
    pub(crate) cut_short: bool,
    /// Which part of the written records a store still had after its process was killed, from 0 to 1.
    pub(crate) kept: Option<f64>,
    /// Seconds from the end of the work until background work was done.
    pub(crate) settle_s: Option<f64>,
    /// Operations per second of the additional writing thread in `readwhilewriting`.
    pub(crate) beside_ops_per_s: Option<f64>,
    /// The peak of resident memory that no file backs, from opening the store until background work was done.
    pub(crate) peak_anon_bytes: Option<u64>,
    /// The disk space of the store's directory.
    pub(crate) disk_bytes: u64,
    /// Bytes written to files for each byte of keys and values. Files that were removed before they reached
    /// the device are included.
    pub(crate) write_amp: Option<f64>,
    /// Processor time, including background work afterwards.
    pub(crate) cpu_s: Option<f64>,
    /// Bytes read from the device, including background work afterwards.
    pub(crate) device_read_bytes: Option<u64>,
    /// Bytes written to files, including background work afterwards.
    pub(crate) device_written_bytes: Option<u64>,
    /// How many times the store has synced a file, if it reports this.
    pub(crate) syncs: Option<u64>,
    /// The paced phase of `longfill`.
    pub(crate) paced: Option<Paced>,
    /// `longfill` second by second.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub(crate) series: Vec<Second>,
}

/// Paced writes, with a second thread that reads.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(crate) struct Paced {
    /// How many writes were due per second.
    pub(crate) due_per_s: f64,
    pub(crate) seconds: f64,
    /// Latencies since the writes were due. Writes that were not done at the end count with the time that
    /// they had waited.
    pub(crate) writes: Quantiles,
    /// Writes that were due, but not done at the end.
    pub(crate) missed: u64,
    /// Reads during the writes.
    pub(crate) reads: Quantiles,
    /// The same reads after background work was done.
    pub(crate) idle_reads: Quantiles,
}

impl Measured {
    /// All operations, including those that do not count for the rate.
    pub(crate) fn all_operations(&self) -> u64 {
        let paced =
            self.paced.as_ref().map_or(0, |paced| paced.writes.done - paced.missed + paced.reads.done);
        self.operations + paced
    }
}

/// What a plot needs from a line of `mixed --out`.
#[derive(Debug, Deserialize)]
pub(crate) struct PatternRate {
    /// Only runs with equal conditions can be compared.
    pub(crate) conditions: String,
    pub(crate) pattern: String,
    pub(crate) peer: PeerName,
    pub(crate) steps_per_s: Option<f64>,
}
