//! [`Clock`]: the time of a trial, without what the host of a virtual machine has stolen.
//!
//! If the kernel has not taken the thread off its core between two looks, the thread should have had all of
//! that time. What it lacks was stolen. If the thread has left its core, a store may be the reason, and all
//! time counts. That needs Linux with `CONFIG_PARAVIRT_TIME_ACCOUNTING`. Elsewhere nothing is found stolen.

use rustix::time::{ClockId, clock_gettime};
use std::fs::File;
use std::os::unix::fs::FileExt as _;
use std::time::{Duration, Instant};

/// A look takes two system calls, so it does not follow each step.
const LOOK_EVERY: Duration = Duration::from_micros(500);

/// Shorter gaps are interrupts, which a store may have caused.
const MIN_STOLEN: Duration = Duration::from_micros(200);

/// Belongs to the thread that has started it.
pub(super) struct Clock {
    start: Instant,
    /// Its third field counts how often the thread was put on a core.
    schedstat: Option<File>,
    last: Look,
    pub(super) stolen: Duration,
}

#[derive(Clone, Copy)]
struct Look {
    at: Instant,
    on_core: Duration,
    turns: Option<u64>,
}

impl Look {
    fn now(schedstat: Option<&File>) -> Look {
        let turns = schedstat.and_then(|file| {
            let mut bytes = [0; 80];
            let len = file.read_at(&mut bytes, 0).ok()?;
            str::from_utf8(&bytes[..len]).ok()?.split_whitespace().nth(2)?.parse().ok()
        });
        let on_core = clock_gettime(ClockId::ThreadCPUTime).try_into().unwrap_or_default();
        Look { at: Instant::now(), on_core, turns }
    }

    fn stolen_since(self, before: Look) -> Duration {
        let gap = (self.at - before.at).saturating_sub(self.on_core - before.on_core);
        let has_kept_core = self.turns.is_some() && self.turns == before.turns;
        if has_kept_core && gap >= MIN_STOLEN { gap } else { Duration::ZERO }
    }
}

impl Clock {
    pub(super) fn start() -> Clock {
        let schedstat = File::open("/proc/thread-self/schedstat").ok();
        let last = Look::now(schedstat.as_ref());
        Clock { start: last.at, schedstat, last, stolen: Duration::ZERO }
    }

    /// The time that has counted so far.
    pub(super) fn elapsed(&mut self) -> Duration {
        let now = Instant::now();
        if now - self.last.at < LOOK_EVERY {
            return now - self.start;
        }
        let look = Look::now(self.schedstat.as_ref());
        let stolen = look.stolen_since(self.last);
        self.stolen += stolen;
        self.start += stolen;
        self.last = look;
        look.at - self.start
    }

    /// Stands still during `work`.
    pub(super) fn paused<T>(&mut self, work: impl FnOnce() -> T) -> T {
        let elapsed = self.elapsed();
        let done = work();
        self.last = Look::now(self.schedstat.as_ref());
        self.start = self.last.at - elapsed;
        done
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_thread_that_has_kept_its_core_has_had_time_stolen() {
        let (start, millis) = (Instant::now(), Duration::from_millis);
        let look = |at, on_core, turns| Look { at: start + millis(at), on_core: millis(on_core), turns };
        assert_eq!(look(30, 2, Some(7)).stolen_since(look(0, 0, Some(7))), millis(28));
        assert_eq!(look(30, 2, Some(8)).stolen_since(look(0, 0, Some(7))), Duration::ZERO);
        assert_eq!(look(30, 2, None).stolen_since(look(0, 0, None)), Duration::ZERO);
    }
}
