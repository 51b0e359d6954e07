//! The counters of the server. Commands update them without a lookup, a lock or an allocation.

mod histogram;

pub(crate) use histogram::{BOUNDS, Histogram};

use std::sync::atomic::{AtomicU64, Ordering};

/// A number that grows until it is reset.
#[derive(Debug, Default)]
pub(crate) struct Counter(AtomicU64);

impl Counter {
    pub(crate) fn add(&self, n: u64) {
        self.0.fetch_add(n, Ordering::Relaxed);
    }

    pub(crate) fn get(&self) -> u64 {
        self.0.load(Ordering::Relaxed)
    }

    pub(crate) fn reset(&self) {
        self.0.store(0, Ordering::Relaxed);
    }
}

/// Calls and errors of a command.
#[derive(Debug, Default)]
pub(crate) struct CommandCounter {
    pub(crate) name: &'static str,
    pub(crate) calls: Counter,
    pub(crate) errors: Counter,
}

/// Calls and errors by command.
#[derive(Debug, Default)]
pub(crate) struct CommandCounters {
    by_index: Vec<CommandCounter>,
}

impl CommandCounters {
    /// Adds to the counters of the command with this index in the table. The index after the last command is
    /// for unknown commands.
    pub(crate) fn count(&self, index: usize, calls: u64, errors: u64) {
        if let Some(counter) = self.by_index.get(index) {
            counter.calls.add(calls);
            if errors > 0 {
                counter.errors.add(errors);
            }
        }
    }

    /// The counters in the order of the table.
    pub(crate) fn iter(&self) -> impl Iterator<Item = &CommandCounter> {
        self.by_index.iter()
    }
}

/// All counters.
#[derive(Debug, Default)]
pub(crate) struct Metrics {
    pub(crate) connections_opened: Counter,
    pub(crate) connections_refused: Counter,
    pub(crate) bytes_in: Counter,
    pub(crate) bytes_out: Counter,
    pub(crate) protocol_errors: Counter,
    pub(crate) auth_failures: Counter,
    pub(crate) expired: Counter,
    pub(crate) commands: CommandCounters,
    pub(crate) latency: Histogram,
}

impl Metrics {
    /// Creates a counter for each of these commands, and one for unknown commands.
    pub(crate) fn new(commands: impl Iterator<Item = &'static str>) -> Metrics {
        let names = commands.chain(["unknown"]);
        let by_index = names.map(|name| CommandCounter { name, ..CommandCounter::default() }).collect();
        Metrics { commands: CommandCounters { by_index }, ..Metrics::default() }
    }

    /// How many commands were answered.
    pub(crate) fn total_commands(&self) -> u64 {
        self.commands.iter().map(|c| c.calls.get()).sum()
    }

    /// Resets the counters, for `CONFIG RESETSTAT`. The latencies are kept.
    pub(crate) fn reset(&self) {
        for counter in [
            &self.connections_opened,
            &self.connections_refused,
            &self.bytes_in,
            &self.bytes_out,
            &self.protocol_errors,
            &self.auth_failures,
            &self.expired,
        ] {
            counter.reset();
        }
        for command in self.commands.iter() {
            command.calls.reset();
            command.errors.reset();
        }
    }
}
