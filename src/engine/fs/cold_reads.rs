//! Tells whether the reads of a thread go to the device.
//!
//! The size of a store does not tell that: the machine may have just started, or other programs may need the
//! page cache. Asking about each block would cost as much as reading it from memory. But Linux counts the
//! bytes that each thread has fetched from devices, prefetches included. So a thread looks at that count now
//! and then.

use std::cell::Cell;

/// The number of reads between two looks.
const SPACING: usize = 64;

/// Prefetching pays from this many bytes for each read on: one page for every eighth.
const BYTES_A_READ: u64 = 512;

#[derive(Clone, Copy)]
struct Gauge {
    is_cold: bool,
    /// The reads since the last look.
    reads: usize,
    /// The system's count at that look.
    fetched: u64,
}

impl Gauge {
    /// A needless prefetch costs a microsecond, and a missing one a hundred.
    const NEW: Gauge = Gauge { is_cold: true, reads: 0, fetched: 0 };

    #[inline]
    fn before(self, reads: usize, look: impl FnOnce() -> u64) -> Gauge {
        if self.reads < SPACING {
            return Gauge { reads: self.reads + reads, ..self };
        }
        let fetched = look();
        Gauge {
            is_cold: fetched.saturating_sub(self.fetched) >= self.reads as u64 * BYTES_A_READ,
            reads,
            fetched,
        }
    }
}

/// See [`Env::are_reads_cold`](super::Env::are_reads_cold).
#[inline]
pub(super) fn are_cold(reads: usize) -> bool {
    thread_local! {
        static GAUGE: Cell<Gauge> = const { Cell::new(Gauge::NEW) };
    }
    let gauge = GAUGE.get().before(reads, super::system::bytes_fetched_by_thread);
    GAUGE.set(gauge);
    gauge.is_cold
}

#[cfg(all(test, not(loom)))]
mod tests {
    use super::*;

    #[test]
    fn reads_are_cold_while_many_go_to_the_device() {
        let mut gauge = Gauge::NEW;
        let answers = [0, 100, 101, 101, 150, 150].map(|pages| {
            gauge = gauge.before(100, || pages * 4096);
            gauge.is_cold
        });
        assert_eq!(answers, [true, true, false, false, true, false]);
    }
}
