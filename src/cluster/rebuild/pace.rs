//! [`Pace`]: estimates the time that a copy still needs, from its recent speed.
//!
//! Only the recent speed counts. After a restart, a node quickly skips the data that it already has, which
//! would distort an overall average.

use std::time::Duration;

/// The speed is measured over the last one to two windows of this length.
const WINDOW: Duration = Duration::from_secs(10);

/// The shortest measurement from which an estimate is made. A shorter one is too imprecise.
const SHORTEST: Duration = Duration::from_millis(500);

/// A measurement: `share` is the fraction of the work that was done at the time `at`.
#[derive(Clone, Copy, Debug)]
struct Sample {
    at: Duration,
    share: f64,
}

/// The recent speed of a copy.
#[derive(Debug, Default)]
pub(crate) struct Pace {
    /// The samples at the start of the previous window and of the current window.
    windows: Option<(Sample, Sample)>,
}

impl Pace {
    /// Records that the fraction `share` of the work, from 0 to 1, is done at `now`. Returns the estimated
    /// seconds until the work is complete. Returns `None` if the work has just begun, makes no progress, or
    /// is complete.
    pub(crate) fn seconds_left(&mut self, share: f64, now: Duration) -> Option<u32> {
        let sample = Sample { at: now, share };
        let (previous, current) = self.windows.get_or_insert((sample, sample));
        if now >= current.at + WINDOW {
            *previous = std::mem::replace(current, sample);
        }
        let (took, done) = (now.saturating_sub(previous.at), share - previous.share);
        let is_known = took >= SHORTEST && done > 0.0 && share < 1.0;
        is_known.then(|| ((1.0 - share) / done * took.as_secs_f64()).ceil() as u32)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_recent_speed_decides() {
        let mut pace = Pace::default();
        let mut left = |share, seconds| pace.seconds_left(share, Duration::from_secs(seconds));
        assert_eq!(left(0.0, 100), None);
        assert_eq!(left(0.5, 110), Some(10));
        assert_eq!(left(0.625, 120), Some(30));
        assert_eq!(left(0.625, 130), None, "it stands still");
        assert_eq!(left(0.75, 140), Some(20));
    }
}
