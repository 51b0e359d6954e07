//! [`BackupLag`]: how far the continuous backup of a store is behind.

use esker_table::SeqNo;
use std::time::Duration;

/// How far a [continuous backup](crate::Db::back_up_continuously) is.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct BackupStats {
    /// The last write that a restore would get. `None` while the backup has no generation.
    pub seqno: Option<u64>,
    /// No write that is older than this is missing. Zero if none is missing.
    pub lag: Duration,
    /// The bytes of log that were sent.
    pub shipped_bytes: u64,
    /// Why the last attempt has failed. `None` once the backup has all writes again, and its last generation
    /// and its last pruning have succeeded.
    pub error: Option<String>,
    /// The numbers of the [histories](crate::tools::History) in its place that are rivals of the store's own.
    /// The store may have started empty where it should have been restored. Updated at the start, and then
    /// hourly.
    pub rivals: Vec<u64>,
}

/// What the continuous backup tells its store.
#[derive(Debug)]
pub(crate) struct BackupLag {
    /// Without its lag.
    pub(crate) stats: BackupStats,
    /// The backup has all that was written before this time of the monotonic clock.
    pub(crate) complete_at: Duration,
    /// Apart from the other errors, because no write is missing through it.
    pub(crate) pruning_error: Option<String>,
    /// Whether its handle is dropped. Other threads may hold this value for a moment longer.
    pub(crate) has_ended: bool,
}

impl BackupLag {
    /// `last` is the store's last write.
    pub(crate) fn stats(&self, last: SeqNo, now: Duration) -> BackupStats {
        let has_all = self.stats.error.is_none() && self.stats.seqno.is_some_and(|seqno| seqno >= last);
        let lag = if has_all { Duration::ZERO } else { now.saturating_sub(self.complete_at) };
        let error = self.stats.error.as_ref().or(self.pruning_error.as_ref()).cloned();
        BackupStats { lag, error, ..self.stats.clone() }
    }
}
