//! Steers scrubbing, which finds damage before a read needs the data.

use crate::api::Db;
use crate::error::{Error, Result};
use crate::scrub::ScrubStats;
use std::time::Duration;

/// At a shorter interval, the passes over an empty store would keep a core busy.
const MIN_INTERVAL: Duration = Duration::from_secs(1);

/// # Find damage in the background
impl Db {
    /// Rereads and checks all tables and the MANIFEST in the background, at `bytes_per_second`, until the
    /// store is closed. `None`, the default, switches that off. The first pass begins at once, or resumes
    /// where the last opening stopped. Later ones begin `every` so often, unless a pass takes longer.
    ///
    /// Scrubbing bypasses the block cache, and on Linux the page cache. It reports by
    /// [`Event::Damage`](crate::stats::Event::Damage) and [`Event::ScrubEnd`](crate::stats::Event::ScrubEnd).
    /// If memory still has an intact copy of a damaged file, the file is written anew. Any other damaged
    /// table joins the [unreadable tables](crate::Keyspace::unreadable_tables), and the store stays writable.
    ///
    /// # Errors
    /// `Invalid` for a rate of 0, or an interval below a second. `ReadOnly` if the store was opened for
    /// reading. `Io` if the thread cannot be started. `Closed`.
    ///
    /// ```
    /// # let dir = tempfile::tempdir()?;
    /// let db = esker::Db::open(dir.path())?;
    /// db.set_scrubbing(Some(4 << 20), std::time::Duration::from_secs(24 * 3600))?;
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    pub fn set_scrubbing(&self, bytes_per_second: Option<u64>, every: Duration) -> Result<()> {
        if bytes_per_second.is_some_and(|rate| rate == 0 || every < MIN_INTERVAL) {
            let what = "give a rate above 0 and an interval of a second or more, or `None` to switch it off";
            return Err(Error::invalid("set_scrubbing", what));
        }
        self.handle.start_scrubber()?;
        self.core().scrubber.set(bytes_per_second, every);
        Ok(())
    }

    /// Begins a new pass of [scrubbing](Db::set_scrubbing) at full speed, even if scrubbing is off. Returns
    /// at once. [`ScrubStats::is_requested`] is set until the pass ends.
    ///
    /// # Errors
    /// `ReadOnly`, `Io` and `Closed`, as for [`set_scrubbing`](Db::set_scrubbing).
    pub fn scrub_now(&self) -> Result<()> {
        self.handle.start_scrubber()?;
        self.core().scrubber.request();
        Ok(())
    }

    /// How far scrubbing has come. Empty until [`set_scrubbing`](Db::set_scrubbing) or
    /// [`scrub_now`](Db::scrub_now) is called.
    pub fn scrub_stats(&self) -> ScrubStats {
        if self.core().is_inherited() { ScrubStats::default() } else { self.core().scrubber.stats() }
    }
}
