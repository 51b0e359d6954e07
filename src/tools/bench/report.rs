//! [`Report`]: the measurements of a workload of `esker bench`, as JSON or as a line of a table.

use super::process::Memory;
use super::runner::Done;
use super::workload::Workload;
use crate::size::human_size;
use std::time::Duration;

/// The measurements of a workload.
pub struct Report {
    pub(super) workload: Workload,
    pub(super) threads: u64,
    pub(super) done: Done,
    pub(super) peak: Option<Memory>,
    pub(super) disk_bytes: u64,
    pub(super) write_amp: Option<f64>,
    pub(super) cpu: Option<Duration>,
}

impl Report {
    /// The heading for [`Report::row`].
    pub const HEADING: &str = "workload                 num        s        ops/s    p50 us    p99 us   \
                               p999 us     max us       anon        rss       disk  w-amp   cpu s";

    fn micros(&self, quantile: f64) -> f64 {
        self.done.latencies.value_at_quantile(quantile) as f64 / 1000.0
    }

    fn ops_per_s(&self) -> f64 {
        self.done.operations as f64 / self.done.elapsed.as_secs_f64().max(1e-9)
    }

    /// The report as a JSON object. Unknown values are null.
    pub fn json(&self) -> serde_json::Value {
        let round = |x: f64| (x * 1000.0).round() / 1000.0;
        serde_json::json!({
            "workload": self.workload.name(),
            "num": self.done.operations,
            "threads": self.threads,
            "seconds": round(self.done.elapsed.as_secs_f64()),
            "ops_per_s": round(self.ops_per_s()),
            "p50_us": round(self.micros(0.50)),
            "p99_us": round(self.micros(0.99)),
            "p999_us": round(self.micros(0.999)),
            "max_us": round(self.done.latencies.max() as f64 / 1000.0),
            "peak_anon_bytes": self.peak.map(|p| p.anon),
            "peak_rss_bytes": self.peak.map(|p| p.rss),
            "disk_bytes": self.disk_bytes,
            "write_amp": self.write_amp.map(round),
            "cpu_s": self.cpu.map(|c| round(c.as_secs_f64())),
        })
    }

    /// The report as a line of a table.
    pub fn row(&self) -> String {
        let size = |bytes: Option<u64>| bytes.map_or_else(|| "?".to_owned(), human_size);
        format!(
            "{:<17}{:>11}{:>9.2}{:>13.0}{:>10.2}{:>10.2}{:>10.2}{:>11.1}{:>11}{:>11}{:>11}{:>7}{:>8}",
            self.workload.name(),
            self.done.operations,
            self.done.elapsed.as_secs_f64(),
            self.ops_per_s(),
            self.micros(0.50),
            self.micros(0.99),
            self.micros(0.999),
            self.done.latencies.max() as f64 / 1000.0,
            size(self.peak.map(|p| p.anon)),
            size(self.peak.map(|p| p.rss)),
            human_size(self.disk_bytes),
            self.write_amp.map_or_else(|| "-".to_owned(), |a| format!("{a:.2}")),
            self.cpu.map_or_else(|| "?".to_owned(), |c| format!("{:.2}", c.as_secs_f64())),
        )
    }
}
