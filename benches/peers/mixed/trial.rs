//! [`Trial`]: one pattern on one store, at one pace. Steps follow the load at once.

use super::Mixed;
use super::client::Client;
use super::clock::Clock;
use super::patterns::Pattern;
use super::stores::opener;
use crate::device::DeviceBytes;
use crate::files::disk_bytes;
use crate::latency::Quantiles;
use crate::peer::{PeerName, Result};
use hdrhistogram::Histogram;
use serde::{Deserialize, Serialize};
use std::path::Path;
use std::time::Duration;

const SAMPLES_A_SECOND: u32 = 10;

#[derive(Serialize, Deserialize)]
pub(super) struct Trial {
    /// From the start on.
    pub(super) samples: Vec<Sample>,
    /// Of the second half. A paced step counts from when it was due.
    pub(super) latency: Quantiles,
    /// The time that the host has taken from the client. It counts for neither rates nor latencies.
    pub(super) stolen_ms: f64,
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
    max_us: f64,
}

impl Trial {
    /// `rate` is in steps a second. Without one, each step follows the last at once.
    pub(super) fn run(
        pattern: Pattern,
        peer: PeerName,
        rate: Option<u32>,
        dir: &Path,
        mixed: &Mixed,
    ) -> Result<Trial> {
        let mut client = Client::new(opener(peer)?(dir, mixed)?);
        let mut step = pattern.load(&mut client, mixed.rows)?;
        // Otherwise the bytes of the load would count for the steps.
        crate::files::sync(dir)?;
        let (mut counted, mut lately) = (Histogram::<u64>::new(3)?, Histogram::new(3)?);
        let (mut samples, mut steps, mut clock) = (Vec::new(), 0, Clock::start());
        let last_sample = mixed.seconds * SAMPLES_A_SECOND;
        for sample in 0..=last_sample {
            let mut elapsed = clock.elapsed();
            while elapsed < Duration::from_secs(sample.into()) / SAMPLES_A_SECOND {
                let due = rate.map_or(elapsed, |rate| Duration::from_secs(steps) / rate);
                // A sleep would end late, by no fault of the store.
                while elapsed < due {
                    elapsed = clock.elapsed();
                }
                step(&mut client)?;
                (steps, elapsed) = (steps + 1, clock.elapsed());
                lately.record(elapsed.saturating_sub(due).as_nanos() as u64)?;
            }
            clock.paused(|| {
                samples.push(Sample {
                    seconds: elapsed.as_secs_f64(),
                    steps,
                    bytes_written: DeviceBytes::of(dir).map(|device| device.written),
                    disk_bytes: disk_bytes(dir).ok(),
                    max_us: Quantiles::of(&lately).max_us,
                });
                let added = if sample > last_sample / 2 { counted.add(&lately) } else { Ok(()) };
                lately.reset();
                added
            })?;
        }
        Ok(Trial { samples, latency: Quantiles::of(&counted), stolen_ms: clock.stolen.as_secs_f64() * 1e3 })
    }

    pub(super) fn steps(&self) -> u64 {
        self.samples.last().map_or(0, |last| last.steps)
    }

    /// Steps a second, in the second half.
    pub(super) fn rate(&self) -> Option<f64> {
        let [first, .., last] = &self.samples[self.samples.len().saturating_sub(1) / 2..] else {
            return None;
        };
        Some((last.steps - first.steps) as f64 / (last.seconds - first.seconds))
    }

    /// The samples from the start until so many steps were done.
    fn until(&self, steps: u64) -> &[Sample] {
        let before = self.samples.partition_point(|sample| sample.steps < steps);
        &self.samples[..self.samples.len().min(before + 1)]
    }

    /// The bytes that the device has got for each of the first `steps`.
    pub(super) fn bytes_for_a_step(&self, steps: u64) -> Option<f64> {
        let [first, .., last] = self.until(steps) else { return None };
        Some((last.bytes_written? - first.bytes_written?) as f64 / last.steps as f64)
    }

    /// The mean size of the files during the first `steps`.
    pub(super) fn disk_bytes(&self, steps: u64) -> Option<f64> {
        let sizes = || self.until(steps).iter().filter_map(|sample| sample.disk_bytes);
        Some(sizes().sum::<u64>().checked_div(sizes().count() as u64)? as f64)
    }
}
