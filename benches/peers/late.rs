//! [`Late`]: finds out why paced writes were late.
//!
//! A write is mostly late because of an earlier write, which itself started in time. So [`Late`] looks at episodes: the time
//! between two moments at which no write was due. Counters tell how the time was spent: stalls of the store, processor time of
//! the thread, and time that the host took. They are read while no write is due, and not for each write. They are read again only
//! if a write was slow or they are older than [`FRESH`]. So an episode may include writes that were done up to [`FRESH`] before
//! it. The time that the thread slept is subtracted.

use crate::measured::Slow;
use crate::peer::Peer;
use crate::scheduled::{Schedule, Scheduled};
use crate::stolen::Stolen;
use std::time::{Duration, Instant};

/// A write is slow if it is done more than this time after it was due.
const SLOW: Duration = Duration::from_millis(50);
/// Counters that are older than this are read again. It is short compared with an episode that has a slow write, since such an
/// episode lasts longer than [`SLOW`].
const FRESH: Duration = Duration::from_millis(10);

/// The values of the counters at some moment.
#[derive(Clone, Copy, Debug)]
struct Counted {
    at: Instant,
    stalled: Option<Duration>,
    scheduled: Option<Scheduled>,
    stolen: Option<Duration>,
}

/// Finds the episodes of a thread in which writes were slow, and how their time was spent.
pub(crate) struct Late<'a> {
    peer: &'a dyn Peer,
    schedule: Option<Schedule>,
    stolen: Option<Stolen>,
    /// The counters when they were last read: at the start, or while no write was due.
    before: Counted,
    /// How long no write has been due since then.
    idle: Duration,
    /// Slow writes since then.
    slow: u64,
    found: Slow,
}

impl<'a> Late<'a> {
    /// Starts now, for writes of the calling thread.
    pub(crate) fn new(peer: &'a dyn Peer) -> Late<'a> {
        let (mut schedule, mut stolen) = (Schedule::of_this_thread(), Stolen::open());
        let before = count(peer, schedule.as_mut(), stolen.as_mut());
        let found = Slow {
            stalled_ms: before.stalled.map(|_| 0.0),
            waiting_for_processor_ms: before.scheduled.map(|_| 0.0),
            on_processor_ms: before.scheduled.map(|_| 0.0),
            stolen_ms: before.stolen.map(|_| 0.0),
            ..Slow::default()
        };
        Late { peer, schedule, stolen, before, idle: Duration::ZERO, slow: 0, found }
    }

    /// Reports that no write is due from `now` to `until`. This ends an episode.
    pub(crate) fn nothing_due(&mut self, now: Instant, until: Instant) {
        let mut from = now;
        if self.slow > 0 || now.saturating_duration_since(self.before.at) > FRESH {
            from = self.end_episode();
        }
        self.idle += until.saturating_duration_since(from);
    }

    /// Reports a write that was done or given up, with the time since it was due.
    pub(crate) fn done(&mut self, latency: Duration) {
        self.slow += u64::from(latency > SLOW);
    }

    /// Returns the result.
    pub(crate) fn finish(mut self) -> Slow {
        if self.slow > 0 {
            self.end_episode();
        }
        self.found
    }

    /// If there were slow writes, adds the current episode. Then starts a new one and returns its start.
    fn end_episode(&mut self) -> Instant {
        let now = count(self.peer, self.schedule.as_mut(), self.stolen.as_mut());
        let wall = now.at.saturating_duration_since(self.before.at).saturating_sub(self.idle);
        if self.slow > 0 {
            self.add(wall, now);
        }
        (self.before, self.idle, self.slow) = (now, Duration::ZERO, 0);
        now.at
    }

    fn add(&mut self, wall: Duration, now: Counted) {
        let since = |of: fn(&Counted) -> Option<Duration>| {
            of(&now).zip(of(&self.before)).map(|(now, before)| millis(now.saturating_sub(before)))
        };
        let stalled = since(|counted| counted.stalled);
        let waiting = since(|counted| counted.scheduled.map(|scheduled| scheduled.waiting));
        let running = since(|counted| counted.scheduled.map(|scheduled| scheduled.on_processor));
        let stolen = since(|counted| counted.stolen);
        let known: f64 = [stalled, waiting, running].into_iter().flatten().sum();
        let sum =
            |before: Option<f64>, more: Option<f64>| before.zip(more).map(|(before, more)| before + more);
        let found = &mut self.found;
        found.writes += self.slow;
        found.episodes += 1;
        found.longest_ms = found.longest_ms.max(millis(wall));
        found.stalled_ms = sum(found.stalled_ms, stalled);
        found.waiting_for_processor_ms = sum(found.waiting_for_processor_ms, waiting);
        found.on_processor_ms = sum(found.on_processor_ms, running);
        found.stolen_ms = sum(found.stolen_ms, stolen);
        // A thread that wakes up from a stall may have to wait for a processor. That time counts as both.
        found.other_ms += (millis(wall) - known).max(0.0);
    }
}

fn count(peer: &dyn Peer, schedule: Option<&mut Schedule>, stolen: Option<&mut Stolen>) -> Counted {
    Counted {
        at: Instant::now(),
        stalled: peer.stalled(),
        scheduled: schedule.and_then(Schedule::now),
        stolen: stolen.and_then(Stolen::now),
    }
}

fn millis(time: Duration) -> f64 {
    time.as_secs_f64() * 1e3
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::peer::{PeerName, Setup};

    const SETUP: Setup = Setup {
        cache: 0,
        write_buffer: 0,
        writes: true,
        synced: false,
        limited: false,
        large_values: false,
        extra: None,
    };

    #[test]
    fn an_episode_ends_when_nothing_is_due() {
        let dir = tempfile::tempdir().unwrap();
        let peer = PeerName::Array.open(dir.path(), SETUP).unwrap();
        let mut late = Late::new(&*peer);
        let nothing_due = |late: &mut Late<'_>| late.nothing_due(Instant::now(), Instant::now());
        late.done(SLOW * 2);
        late.done(SLOW * 3);
        nothing_due(&mut late);
        late.done(SLOW);
        nothing_due(&mut late);
        late.done(SLOW * 2);
        let found = late.finish();
        assert_eq!((found.writes, found.episodes), (3, 2));
        assert!(found.longest_ms > 0.0);
        assert_eq!(found.stalled_ms, None, "the array does not say");
    }

    #[test]
    fn without_a_slow_write_nothing_is_found() {
        let dir = tempfile::tempdir().unwrap();
        let peer = PeerName::Array.open(dir.path(), SETUP).unwrap();
        let mut late = Late::new(&*peer);
        // Sleeps until the counters are old enough to be read again.
        std::thread::sleep(FRESH * 2);
        late.done(SLOW);
        late.nothing_due(Instant::now(), Instant::now());
        late.done(Duration::ZERO);
        let found = late.finish();
        let known = |time: Option<f64>| time.is_none_or(|time| time == 0.0);
        assert!(
            known(found.waiting_for_processor_ms) && known(found.on_processor_ms) && known(found.stolen_ms)
        );
        let none = Slow { waiting_for_processor_ms: None, on_processor_ms: None, stolen_ms: None, ..found };
        assert_eq!(none, Slow::default());
    }

    #[test]
    fn sleep_until_a_write_is_due_is_none_of_an_episode() {
        let dir = tempfile::tempdir().unwrap();
        let peer = PeerName::Array.open(dir.path(), SETUP).unwrap();
        let mut late = Late::new(&*peer);
        let now = Instant::now();
        // As if the thread had slept for an hour.
        late.nothing_due(now, now + Duration::from_secs(3600));
        late.done(SLOW * 2);
        let found = late.finish();
        assert_eq!((found.episodes, found.longest_ms, found.other_ms), (1, 0.0, 0.0));
    }
}
