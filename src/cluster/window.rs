//! [`Window`]: how many records may be on their way to another node.
//!
//! A far node needs thousands to fill its link. On a near or a slow one, they would only form a queue in
//! front of the clients' requests. So the window follows the delay, like that of TCP Vegas. It doubles in
//! each round trip while answers come nearly as fast as the fastest, and shrinks when they do not.

use std::time::Duration;

/// The size of the records in a window, in bytes. That leaves room for clients in the queue of messages to
/// the other node.
const MAX_BYTES: usize = 4 << 20;

/// The size of recent records loses 1/`FADING` with each shorter one.
const FADING: usize = 32;

/// An answer is late after twice the shortest round trip and this time, which allows for a sync.
const SLACK: Duration = Duration::from_millis(10);

/// A window of `MIN_SIZE` to `MAX_SIZE` records. It has fewer if they are long.
#[derive(Debug, Default)]
pub(crate) struct Window<const MIN_SIZE: usize, const MAX_SIZE: usize> {
    above_least: usize,
    fastest: Option<Duration>,
    /// The size of recent records. A long one counts at once, and fades.
    record_bytes: Option<usize>,
    /// The size that it assumes before the first record.
    assumed_bytes: usize,
}

impl<const MIN_SIZE: usize, const MAX_SIZE: usize> Window<MIN_SIZE, MAX_SIZE> {
    pub(crate) fn records(&self) -> usize {
        (MAX_BYTES / self.record_bytes.unwrap_or(self.assumed_bytes).max(1))
            .clamp(1, MIN_SIZE + self.above_least)
    }

    /// A window that has one record, until it knows their size.
    pub(crate) fn for_long_records() -> Self {
        Window { assumed_bytes: MAX_BYTES, ..Window::default() }
    }

    /// The shortest round trip so far, or 0.
    pub(crate) fn fastest(&self) -> Duration {
        self.fastest.unwrap_or_default()
    }

    pub(crate) fn note_record(&mut self, bytes: usize) {
        let faded = self.record_bytes.map_or(0, |recent| recent - recent / FADING);
        self.record_bytes = Some(bytes.max(faded));
    }

    /// Notes that the round trip of so many `records` took this long.
    pub(crate) fn note_answer(&mut self, records: usize, took: Duration) {
        let fastest = self.fastest.map_or(took, |fastest| fastest.min(took));
        self.fastest = Some(fastest);
        self.above_least = if took <= 2 * fastest + SLACK {
            (self.above_least + records).min(MAX_SIZE - MIN_SIZE)
        } else {
            self.above_least.saturating_sub(records.div_ceil(2))
        };
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The largest window in 20 round trips, if the other node needs `work` for each record.
    fn largest(distance: Duration, work: Duration, record_bytes: usize) -> usize {
        let mut window = Window::<32, 4096>::default();
        window.note_record(record_bytes);
        let round_trip = |_| {
            (1..=window.records() as u32).for_each(|place| window.note_answer(1, distance + work * place));
            window.records()
        };
        (0..20).map(round_trip).max().unwrap()
    }

    #[test]
    fn it_fills_a_far_link_and_forms_no_long_queue() {
        let (far, quick) = (Duration::from_millis(70), Duration::from_micros(10));
        assert_eq!(largest(far, quick, 100), 4096);
        assert_eq!(largest(far, quick, 1 << 20), 4);
        assert_eq!(largest(Duration::ZERO, Duration::from_millis(1), 100), 32);
    }
}
