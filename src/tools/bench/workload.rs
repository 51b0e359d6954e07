//! The workloads of `esker bench`: their names, and the operation that each repeats.

use super::dataset::Dataset;
use super::runner::Meter;
use super::store::{Order, Result};
use super::worker::{Worker, Ycsb};
use clap::ValueEnum;
use esker::Keyspace;

/// A workload.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
#[value(rename_all = "lower")]
pub enum Workload {
    /// Writes every record, in order.
    FillSeq,
    /// Writes every record once, in random order.
    FillRandom,
    /// Writes random records again.
    Overwrite,
    /// Gets random records.
    ReadRandom,
    /// Gets keys that do not exist.
    ReadMissing,
    /// Reads all records forwards.
    ReadSeq,
    /// Reads all records backwards.
    ReadReverse,
    /// Seeks to random records.
    SeekRandom,
    /// Gets random records while another thread overwrites.
    ReadWhileWriting,
    /// Deletes random records.
    DeleteRandom,
    /// Half gets, half updates; zipfian.
    #[value(name = "ycsb-a")]
    YcsbA,
    /// 95 % gets, 5 % updates; zipfian.
    #[value(name = "ycsb-b")]
    YcsbB,
    /// Gets; zipfian.
    #[value(name = "ycsb-c")]
    YcsbC,
    /// 95 % gets of the latest records, 5 % inserts.
    #[value(name = "ycsb-d")]
    YcsbD,
    /// 95 % scans of up to 100 records, 5 % inserts; zipfian.
    #[value(name = "ycsb-e")]
    YcsbE,
    /// Half gets, half gets followed by an update of the same record; zipfian.
    #[value(name = "ycsb-f")]
    YcsbF,
}

impl Workload {
    /// The name on the command line.
    pub fn name(self) -> String {
        self.to_possible_value().map(|v| v.get_name().to_owned()).unwrap_or_default()
    }

    /// Whether the records must exist before the workload starts.
    pub(super) fn needs_records(self) -> bool {
        !matches!(self, Workload::FillSeq | Workload::FillRandom)
    }

    /// Returns whether the workload adds new records.
    pub(super) fn inserts(self) -> bool {
        matches!(self, Workload::YcsbD | Workload::YcsbE)
    }

    /// What one thread does.
    pub(super) fn work(
        self,
        keyspace: &Keyspace,
        data: &Dataset,
        worker: &mut Worker<'_>,
        meter: &mut Meter<'_>,
    ) -> Result<()> {
        match self {
            Workload::FillSeq => meter.repeat(|at| worker.put(at)),
            Workload::FillRandom => meter.repeat(|at| worker.put(data.shuffled(at))),
            Workload::Overwrite => meter.repeat(|_| worker.on_any(Worker::put)),
            Workload::ReadRandom | Workload::ReadWhileWriting => meter.repeat(|_| worker.on_any(Worker::get)),
            Workload::ReadMissing => meter.repeat(|_| worker.on_any(Worker::get_missing)),
            Workload::ReadSeq | Workload::ReadReverse => {
                let order = if self == Workload::ReadSeq { Order::Forwards } else { Order::Backwards };
                worker.walk(meter.share.clone(), order, || {
                    meter.record(1);
                    meter.goes_on()
                })
            }
            Workload::SeekRandom => {
                let mut cursor = keyspace.cursor()?;
                meter.repeat(|_| worker.on_any(|worker, number| worker.seek(&mut cursor, number)))
            }
            Workload::DeleteRandom => meter.repeat(|_| worker.on_any(Worker::delete)),
            Workload::YcsbA => meter.repeat(|_| worker.ycsb(Ycsb::A)),
            Workload::YcsbB => meter.repeat(|_| worker.ycsb(Ycsb::B)),
            Workload::YcsbC => meter.repeat(|_| worker.ycsb(Ycsb::C)),
            Workload::YcsbD => meter.repeat(|_| worker.ycsb(Ycsb::D)),
            Workload::YcsbE => meter.repeat(|_| worker.ycsb(Ycsb::E)),
            Workload::YcsbF => meter.repeat(|_| worker.ycsb(Ycsb::F)),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn workload_names_match_the_command_line() {
        let names: Vec<String> = Workload::value_variants().iter().map(|w| w.name()).collect();
        assert_eq!(
            names.join(" "),
            "fillseq fillrandom overwrite readrandom readmissing readseq readreverse seekrandom readwhilewriting \
             deleterandom ycsb-a ycsb-b ycsb-c ycsb-d ycsb-e ycsb-f"
        );
    }
}
