//! [`Trial`]: one pattern on one store. Steps follow the load at once, and the second half of them counts.

use super::Mixed;
use super::client::Client;
use super::patterns::Pattern;
use super::stores::opener;
use crate::device::DeviceBytes;
use crate::files::disk_bytes;
use crate::latency::Quantiles;
use crate::peer::{PeerName, Result};
use hdrhistogram::Histogram;
use serde::{Deserialize, Serialize};
use std::path::Path;
use std::time::{Duration, Instant};

/// A paced client sleeps if its next step is further off, and spins otherwise. A sleep ends late.
const SPIN: Duration = Duration::from_micros(100);

#[derive(Serialize, Deserialize)]
pub(super) struct Trial {
    /// From the start on, with one for each second.
    pub(super) samples: Vec<Sample>,
    /// Of the second half. A paced step counts from when it was due.
    pub(super) latency: Quantiles,
}

/// The sums up to a moment, and the size of the files then.
#[derive(Clone, Copy, Serialize, Deserialize)]
pub(super) struct Sample {
    seconds: f64,
    steps: u64,
    bytes_written: Option<u64>,
    /// `None` if a file vanished during the look.
    disk_bytes: Option<u64>,
    /// Of the steps since the sample before.
    p999_us: f64,
}

impl Trial {
    pub(super) fn run(pattern: Pattern, peer: PeerName, dir: &Path, mixed: &Mixed) -> Result<Trial> {
        let mut client = Client::new(opener(peer)?(dir, mixed)?);
        let mut step = pattern.load(&mut client, mixed.rows)?;
        // Otherwise the removal of the load's log would count against the bytes of the steps.
        crate::files::sync(dir)?;
        let rate = mixed.rate_of(pattern);
        let (mut counted, mut lately) = (Histogram::<u64>::new(3)?, Histogram::new(3)?);
        let (mut samples, mut steps, mut elapsed) = (Vec::new(), 0, Duration::ZERO);
        for second in 0..=mixed.seconds {
            // The clock stands still during a sample.
            let start = Instant::now() - elapsed;
            while elapsed.as_secs() < second {
                let due = match rate {
                    Some(rate) => wait_until(start, Duration::from_secs(steps) / rate),
                    None => elapsed,
                };
                step(&mut client)?;
                (steps, elapsed) = (steps + 1, start.elapsed());
                lately.record((elapsed - due).as_nanos() as u64)?;
            }
            samples.push(Sample {
                seconds: elapsed.as_secs_f64(),
                steps,
                bytes_written: DeviceBytes::now().map(|device| device.written),
                disk_bytes: disk_bytes(dir).ok(),
                p999_us: Quantiles::of(&lately).p999_us,
            });
            if second > mixed.seconds / 2 {
                counted.add(&lately)?;
            }
            lately.reset();
        }
        Ok(Trial { samples, latency: Quantiles::of(&counted) })
    }

    fn second_half(&self) -> &[Sample] {
        &self.samples[self.samples.len().saturating_sub(1) / 2..]
    }

    /// Steps a second.
    pub(super) fn rate(&self) -> Option<f64> {
        let [first, .., last] = self.second_half() else { return None };
        Some((last.steps - first.steps) as f64 / (last.seconds - first.seconds))
    }

    /// Of both halves, because one may have no compaction at all.
    pub(super) fn bytes_for_a_step(&self) -> Option<f64> {
        let [first, .., last] = &self.samples[..] else { return None };
        Some(
            last.bytes_written?.saturating_sub(first.bytes_written?) as f64
                / (last.steps - first.steps) as f64,
        )
    }

    /// The mean size of the files.
    pub(super) fn disk_bytes(&self) -> Option<f64> {
        let sizes = || self.second_half().iter().filter_map(|sample| sample.disk_bytes);
        Some(sizes().sum::<u64>().checked_div(sizes().count() as u64)? as f64)
    }
}

/// Returns `due` once that much time has passed since `start`.
fn wait_until(start: Instant, due: Duration) -> Duration {
    while let Some(left) = due.checked_sub(start.elapsed()) {
        std::thread::sleep(left.saturating_sub(SPIN));
    }
    due
}
