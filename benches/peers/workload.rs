//! The workloads by name, and what each needs.

use crate::peer::Extra;
use clap::ValueEnum;
use serde::{Deserialize, Serialize};

/// A workload. Unless its description says otherwise, one thread runs one operation at a time on uniformly
/// chosen records.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, ValueEnum, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub(crate) enum Workload {
    /// Writes every record, in order.
    Fillseq,
    /// Writes every record once, in random order. The rate leaves out the background work that follows.
    Fillrandom,
    /// Writes every record once, in random order, with two threads.
    Fillrandom2,
    /// Writes every record once, in random order, in batches of 100.
    Fillbatch100,
    /// Writes random records again.
    Overwrite,
    /// Writes every record three times, in batches of 100. The rate leaves out the background work that
    /// follows.
    Overwrite3,
    /// Deletes every record once, in random order.
    Deleterandom,
    /// Reads and deletes the first record, and writes a new one after the last.
    Queue,
    /// Gets random records.
    Readrandom,
    /// Gets random records with two threads.
    Readrandom2,
    /// Gets keys that do not exist, between those that do.
    Readmissing,
    /// Reads every record forwards.
    Readseq,
    /// Reads every record backwards.
    Readreverse,
    /// Reads 10 records from a random one on.
    Seekrandom10,
    /// Reads 100 records from a random one on.
    Seekrandom100,
    /// Reads the 8 records between two bounds. In `paths` these are the records of one user.
    Range8,
    /// Gets 100 random records with one call. The rate counts records.
    Multiget100,
    /// Gets random records while another thread overwrites.
    Readwhilewriting,
    /// Writes random records. Each is synced before the next.
    Syncedputs,
    /// Writes random records with eight threads. Each thread syncs a record before it writes the next.
    Syncedputs8,
    /// Half gets, half updates; zipfian.
    YcsbA,
    /// 95 % gets, 5 % updates; zipfian.
    YcsbB,
    /// Gets; zipfian.
    YcsbC,
    /// 95 % gets of the latest records, 5 % inserts.
    YcsbD,
    /// 95 % scans of up to 100 records, 5 % inserts; zipfian.
    YcsbE,
    /// Half gets, half gets followed by an update of the same record; zipfian.
    YcsbF,
    /// Opens a store whose process was killed, with 40 MiB of writes that may be only in its log.
    Reopen,
    /// Writes at full speed, and then at 70 % of that rate with concurrent reads, second by second. Runs only
    /// if it is named.
    Longfill,
    /// Adds 1 to random counters by a merge operator. Runs only if it is named, as do all that follow.
    Counters,
    /// Reads two random records and writes both, in an optimistic, serializable transaction.
    Transactions,
    /// The same with two threads.
    Transactions2,
    /// The same reads and writes without a transaction: two gets and a batch.
    Unchecked,
    /// Reads or writes a random record, with equal chances. Each operation has a transaction of its own.
    TransactionEach,
    /// Writes every record in one transaction, in random order.
    Bulkload,
    /// Counts the records. The rate counts records.
    Len,
    /// Reads the records in order, and deletes every second one.
    Retain,
    /// Reads and deletes the first record, until none is left.
    Pops,
    /// Reads every key forwards, without its value.
    Readkeys,
}

/// The state of a filled store when a workload begins.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, ValueEnum, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub(crate) enum Tree {
    /// After a random load and a full compaction.
    Compacted,
    /// After a random load, when background work has ended.
    #[default]
    Loaded,
    /// As `loaded`, and another thread overwrites records during each workload that only reads.
    Written,
    /// As `loaded`, after a reboot: no file is in the system's cache, and nothing warms the store.
    Cold,
}

/// The store with which a workload starts.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Start {
    /// An empty directory.
    Empty,
    /// Its own copy of a store with all records.
    Copied,
    /// A store with all records, which it does not change.
    Loaded,
    /// A store whose process was killed.
    Killed,
}

impl Workload {
    /// The workloads that run with `--threads`, if none is named.
    pub(crate) const FOR_THREADS: [Workload; 6] = [
        Workload::Overwrite,
        Workload::Fillbatch100,
        Workload::Readrandom,
        Workload::Seekrandom10,
        Workload::Transactions,
        Workload::TransactionEach,
    ];

    /// The workloads that run if none is named.
    pub(crate) fn defaults() -> Vec<Workload> {
        Workload::value_variants().iter().copied().filter(|workload| *workload < Workload::Longfill).collect()
    }

    pub(crate) fn start(self) -> Start {
        use Workload as W;
        match self {
            W::Fillseq | W::Fillrandom | W::Fillrandom2 | W::Fillbatch100 | W::Overwrite3 => Start::Empty,
            W::Syncedputs | W::Syncedputs8 | W::Longfill | W::Counters | W::Bulkload => Start::Empty,
            W::Readrandom | W::Readrandom2 | W::Readmissing | W::Readseq | W::Readreverse => Start::Loaded,
            W::Seekrandom10 | W::Seekrandom100 | W::Range8 | W::Multiget100 | W::YcsbC | W::Len => {
                Start::Loaded
            }
            W::Readkeys => Start::Loaded,
            W::Reopen => Start::Killed,
            _ => Start::Copied,
        }
    }

    /// Whether it starts with a store that has all records.
    pub(crate) fn needs_records(self) -> bool {
        matches!(self.start(), Start::Copied | Start::Loaded)
    }

    /// Whether another thread overwrites records meanwhile.
    pub(crate) fn has_writer(self, tree: Tree) -> bool {
        self == Workload::Readwhilewriting || tree == Tree::Written && self.start() == Start::Loaded
    }

    /// Like [`start`](Workload::start), but a writing thread needs a copy too.
    pub(crate) fn start_in(self, tree: Tree) -> Start {
        if self.has_writer(tree) { Start::Copied } else { self.start() }
    }

    pub(crate) fn threads(self) -> u64 {
        match self {
            Workload::Fillrandom2 | Workload::Readrandom2 | Workload::Transactions2 => 2,
            Workload::Syncedputs8 => 8,
            _ => 1,
        }
    }

    /// Whether any number of threads can share its operations.
    pub(crate) fn takes_threads(self) -> bool {
        use Workload as W;
        let is_in_order = matches!(self, W::Queue | W::Pops | W::Retain | W::Reopen | W::Longfill);
        self.threads() == 1 && !is_in_order && !self.is_in_passes()
    }

    /// What the store must be opened with.
    pub(crate) fn extra(self) -> Option<Extra> {
        match self {
            Workload::Counters => Some(Extra::Counters),
            Workload::Transactions | Workload::Transactions2 | Workload::TransactionEach => {
                Some(Extra::Transactions)
            }
            _ => None,
        }
    }

    pub(crate) fn is_synced(self) -> bool {
        matches!(self, Workload::Syncedputs | Workload::Syncedputs8)
    }

    /// Whether it ends only when background work is done. Then its disk space and written bytes are
    /// meaningful.
    pub(crate) fn settles(self) -> bool {
        matches!(self, Workload::Fillrandom | Workload::Overwrite3 | Workload::Longfill)
    }

    /// How many times it writes or deletes every record.
    pub(crate) fn writes_all(self) -> Option<u64> {
        use Workload as W;
        match self {
            W::Fillseq | W::Fillrandom | W::Fillrandom2 | W::Fillbatch100 | W::Deleterandom => Some(1),
            W::Bulkload | W::Retain | W::Pops => Some(1),
            W::Overwrite3 => Some(3),
            _ => None,
        }
    }

    /// Whether it runs for a while before it is measured. Those do whose measured threads only read.
    pub(crate) fn warms_up(self) -> bool {
        self.start() == Start::Loaded || self == Workload::Readwhilewriting
    }

    /// Whether it reads all records, again and again until the time is over.
    pub(crate) fn is_scan(self) -> bool {
        matches!(self, Workload::Readseq | Workload::Readreverse | Workload::Readkeys | Workload::Len)
    }

    /// Whether each step is one long operation on all records, without latencies.
    pub(crate) fn is_in_passes(self) -> bool {
        self.is_scan() || self == Workload::Bulkload
    }

    /// Whether it always runs to its end, without a time limit.
    pub(crate) fn is_whole(self) -> bool {
        self.settles() || matches!(self, Workload::Bulkload | Workload::Reopen)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::named::Named as _;

    #[test]
    fn what_only_reads_needs_no_copy_and_what_writes_has_its_own() {
        for workload in Workload::value_variants() {
            let name = workload.name();
            let reads = name.starts_with("read") && *workload != Workload::Readwhilewriting
                || name.starts_with("seek")
                || [Workload::YcsbC, Workload::Range8, Workload::Multiget100, Workload::Len]
                    .contains(workload);
            assert_eq!(workload.start() == Start::Loaded, reads && *workload != Workload::Reopen, "{name}");
        }
    }
}
