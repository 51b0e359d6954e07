//! [`ContinuousOptions`]: how often a continuous backup sends, and what it keeps.

use crate::error::{Error, Result};
use std::time::Duration;

const HOUR: Duration = Duration::from_secs(3600);

/// The options of a [continuous backup](crate::Db::back_up_continuously).
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct ContinuousOptions {
    /// How often new writes are sent. Each time costs one request. Default: one second.
    pub interval: Duration,
    /// How far back a restore can go. What only earlier moments need is removed. A clock that jumps
    /// does not shorten it. Default: three days.
    pub keep_for: Duration,
    /// How often a store with writes gets a new generation. A restore replays the writes since the last one.
    /// Default: one hour.
    pub generation_interval: Duration,
    /// The most bytes of log that the store keeps only because they are not sent yet, also across a restart.
    /// Beyond that the backup goes on with a new
    /// generation, and the moments before it cannot be restored. Default: 256 MiB.
    pub max_kept_bytes: u64,
}

impl Default for ContinuousOptions {
    fn default() -> ContinuousOptions {
        ContinuousOptions::new()
    }
}

impl ContinuousOptions {
    /// The defaults.
    pub fn new() -> ContinuousOptions {
        ContinuousOptions {
            interval: Duration::from_secs(1),
            keep_for: 72 * HOUR,
            generation_interval: HOUR,
            max_kept_bytes: 256 << 20,
        }
    }

    /// Sets how often new writes are sent.
    #[must_use]
    pub fn interval(self, interval: Duration) -> Self {
        ContinuousOptions { interval, ..self }
    }

    /// Sets how far back a restore can go.
    #[must_use]
    pub fn keep_for(self, keep_for: Duration) -> Self {
        ContinuousOptions { keep_for, ..self }
    }

    /// Sets how often a store with writes gets a new generation.
    #[must_use]
    pub fn generation_interval(self, generation_interval: Duration) -> Self {
        ContinuousOptions { generation_interval, ..self }
    }

    /// Sets the most bytes of log that the store keeps only for the backup.
    #[must_use]
    pub fn max_kept_bytes(self, max_kept_bytes: u64) -> Self {
        ContinuousOptions { max_kept_bytes, ..self }
    }

    pub(super) fn check(&self) -> Result<()> {
        for (name, value) in [("interval", self.interval), ("generation_interval", self.generation_interval)]
        {
            if value.is_zero() {
                return Err(Error::invalid(name, "give a time above zero"));
            }
        }
        Ok(())
    }
}
