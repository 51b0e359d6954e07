//! [`Job`]: what a listener learns of the tables of a flush or a compaction.

use std::time::Duration;

/// A flush or a compaction of one keyspace. [`EventListener::on_job`](crate::stats::EventListener::on_job)
/// gets it when it begins, and once more when it ends or fails.
#[derive(Clone, Debug, Default)]
#[non_exhaustive]
pub struct Job {
    /// Counts the jobs since the store was opened, from 1.
    pub number: u64,
    /// The name of the keyspace.
    pub keyspace: String,
    /// The id of the keyspace.
    pub keyspace_id: u32,
    /// What it does.
    pub kind: JobKind,
    /// How far it is.
    pub stage: JobStage,
    /// The tables that a compaction takes.
    pub inputs: Vec<JobTable>,
    /// The level of its outputs.
    pub output_level: usize,
    /// The tables that it has written or moved, once it has ended.
    pub outputs: Vec<JobTable>,
    /// Its duration, once it has ended.
    pub took: Duration,
}

/// What a [`Job`] does.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub enum JobKind {
    /// It writes memtables to tables.
    #[default]
    Flush,
    /// The store has chosen to compact tables.
    Compaction,
    /// It is a step of [`compact`](crate::Keyspace::compact).
    ManualCompaction,
}

/// How far a [`Job`] is.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub enum JobStage {
    /// It has begun.
    #[default]
    Began,
    /// Its outputs are a part of the store.
    Ended,
    /// It has failed, or was interrupted.
    Failed,
}

/// A table of a [`Job`]. Value tables count with the tables that point into them.
#[derive(Clone, Copy, Debug, Default)]
#[non_exhaustive]
pub struct JobTable {
    /// The number in its name.
    pub number: u64,
    /// Its level.
    pub level: usize,
    /// Its length in bytes, with the long values that it points to.
    pub bytes: u64,
    /// Its entries, including deletes.
    pub entries: u64,
    /// Its deletes, without range deletes.
    pub deletes: u64,
    /// The least sequence number of its entries.
    pub min_seqno: u64,
    /// The greatest one.
    pub max_seqno: u64,
}
