//! [`Polling`]: reads that poll the device instead of sleeping. Only used if
//! [`Builder::poll_reads`](crate::Builder::poll_reads) is on.
//!
//! A thread that sleeps until the device answers is woken by an interrupt, often on a processor that sleeps
//! too. On a virtual machine, waking can take as long as a fast device needs for the read. So a thread that
//! reads a single block polls for it with `RWF_NOWAIT` of preadv2(2), which also starts the read. The thread
//! yields the processor between two polls.
//!
//! Polling costs processor time. So at most half of the processors poll at a time. A read stops polling if
//! the device is slow or if another thread needed the processor. The following reads then sleep instead of
//! polling, and this back-off grows each time.

use rustix::io::{Errno, ReadWriteFlags, preadv2};
use std::fs::File;
use std::io::IoSliceMut;
use std::sync::OnceLock;
use std::sync::atomic::{AtomicBool, AtomicU32, AtomicUsize, Ordering};
use std::thread;
use std::time::{Duration, Instant};

/// Reads longer than this never poll. They are not single blocks, and most of them are read-ahead.
const MAX_BYTES: usize = 16 << 10;
/// A read stops polling after this time, because the device is slow.
const QUICK: Duration = Duration::from_micros(200);
/// If more time than this passes between two polls, another thread has used the processor, and the read stops
/// polling.
const OTHERS: Duration = Duration::from_micros(50);
/// The smallest and largest back-off: the number of reads that skip polling after polling has timed out. The
/// back-off doubles with each consecutive timeout.
const PAUSES: (u32, u32) = (16, 4096);

/// The polling state of one file.
#[derive(Debug, Default)]
pub(super) struct Polling {
    /// Set if the system does not support `RWF_NOWAIT` for this file.
    unknown: AtomicBool,
    /// How many of the next reads skip polling.
    paused: AtomicU32,
    /// The last value that `paused` was set to. 0 if the last wait was successful.
    last_pause: AtomicU32,
}

/// The result of polling.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Ended {
    /// The data was read.
    Read,
    /// The wait took too long.
    Late,
    /// The read failed or is not supported. An ordinary read will report the error.
    Refused,
}

impl Polling {
    /// Fills `out` from `offset` on. If it returns `false`, the caller must read in the ordinary way; the
    /// content of `out` is then undefined.
    pub(super) fn read(&self, file: &File, offset: u64, out: &mut [u8]) -> bool {
        if out.len() > MAX_BYTES || !SEATS.is_any() || !self.is_its_turn() {
            return false;
        }
        match ask(file, offset, out) {
            Ok(true) => return true,
            Ok(false) => {}
            Err(errno) => {
                self.refuse(errno);
                return false;
            }
        }
        let Some(_seat) = SEATS.take() else { return false };
        let ended = wait(|| ask(file, offset, out).inspect_err(|errno| self.refuse(*errno)));
        self.note(ended);
        ended == Ended::Read
    }

    fn is_its_turn(&self) -> bool {
        if self.unknown.load(Ordering::Relaxed) {
            return false;
        }
        // Usually the value is 0, and then nothing is written.
        let next = |left: u32| left.checked_sub(1);
        self.paused.try_update(Ordering::Relaxed, Ordering::Relaxed, next).is_err()
    }

    fn refuse(&self, errno: Errno) {
        // An I/O error does not mean that polling is unsupported.
        self.unknown.fetch_or(errno != Errno::IO, Ordering::Relaxed);
    }

    fn note(&self, ended: Ended) {
        let pause = match ended {
            Ended::Read => 0,
            Ended::Late => (self.last_pause.load(Ordering::Relaxed) * 2).clamp(PAUSES.0, PAUSES.1),
            Ended::Refused => return,
        };
        self.last_pause.store(pause, Ordering::Relaxed);
        self.paused.store(pause, Ordering::Relaxed);
    }
}

/// Tries to fill `out` without blocking. Returns `true` if all bytes were in the page cache.
pub(super) fn ask(file: &File, offset: u64, out: &mut [u8]) -> Result<bool, Errno> {
    let len = out.len();
    match preadv2(file, &mut [IoSliceMut::new(out)], offset, ReadWriteFlags::NOWAIT) {
        Ok(read) if read == len => Ok(true),
        // The file is too short.
        Ok(0) => Err(Errno::IO),
        Ok(_) | Err(Errno::AGAIN | Errno::INTR) => Ok(false),
        Err(errno) => Err(errno),
    }
}

/// Calls `ask` until it returns `true` or fails, or until too much time has passed.
fn wait(mut ask: impl FnMut() -> Result<bool, Errno>) -> Ended {
    let began = Instant::now();
    let mut asked = began;
    loop {
        thread::yield_now();
        match ask() {
            Ok(true) => return Ended::Read,
            Ok(false) => {}
            Err(_) => return Ended::Refused,
        }
        let now = Instant::now();
        if now - asked > OTHERS || now - began > QUICK {
            return Ended::Late;
        }
        asked = now;
    }
}

/// A counting semaphore that limits how many threads poll at a time. Each polling thread takes one *seat*.
struct Seats {
    /// The number of seats. Computed at the first use.
    all: OnceLock<usize>,
    taken: AtomicUsize,
}

/// The process-wide limit: at most half of the processors poll at a time.
static SEATS: Seats = Seats { all: OnceLock::new(), taken: AtomicUsize::new(0) };

/// A permit to poll. Dropping it frees the seat.
struct Seat<'a>(&'a Seats);

impl Seats {
    fn all(&self) -> usize {
        *crate::fork::get_or_init(&self.all, || thread::available_parallelism().map_or(0, |n| n.get() / 2))
    }

    fn is_any(&self) -> bool {
        self.all() > 0
    }

    fn take(&self) -> Option<Seat<'_>> {
        let is_free = self.taken.fetch_add(1, Ordering::Relaxed) < self.all();
        let seat = Seat(self);
        // If no seat is free, dropping this one restores the count.
        is_free.then_some(seat)
    }
}

impl Drop for Seat<'_> {
    fn drop(&mut self) {
        self.0.taken.fetch_sub(1, Ordering::Relaxed);
    }
}

#[cfg(test)]
#[cfg(not(loom))]
mod tests {
    use super::*;
    use std::os::unix::fs::FileExt;

    fn file(bytes: &[u8]) -> File {
        let file = tempfile::tempfile().unwrap();
        file.write_all_at(bytes, 0).unwrap();
        file.sync_all().unwrap();
        file
    }

    #[test]
    fn what_is_read_is_what_the_file_holds_wherever_it_lies() {
        let content: Vec<u8> = (0..100_000u32).flat_map(u32::to_le_bytes).collect();
        let (file, polling) = (file(&content), Polling::default());
        for i in 0..200 {
            if i % 2 == 0 {
                rustix::fs::fadvise(&file, 0, None, rustix::fs::Advice::DontNeed).unwrap();
            }
            let (offset, len) = (i * 1999, 1 + i * 80);
            let mut out = vec![0; len];
            if polling.read(&file, offset as u64, &mut out) {
                assert_eq!(out, content[offset..offset + len], "{offset}");
            }
        }
        // On a busy machine, all of those may have been late. A read of cached bytes is never late, but may
        // have to wait for a seat.
        let is_served = |_| {
            thread::yield_now();
            file.read_exact_at(&mut [0; 8], 0).unwrap();
            let (polling, mut out) = (Polling::default(), [0; 8]);
            (polling.read(&file, 0, &mut out) && out == content[..8])
                || polling.unknown.load(Ordering::Relaxed)
        };
        assert!(!SEATS.is_any() || (0..1_000_000).any(is_served));
        // The ordinary read handles reads past the end of the file, and reads of more than a block.
        assert!(!polling.read(&file, content.len() as u64, &mut [0; 10]));
        assert!(!polling.read(&file, 0, &mut vec![0; MAX_BYTES + 1]));
    }

    #[test]
    fn the_more_often_it_is_late_the_more_reads_sleep() {
        let polling = Polling::default();
        let sleeping = || (0..).take_while(|_| !polling.is_its_turn()).count() as u32;
        assert_eq!(sleeping(), 0);
        for pause in [16, 32, 64, 128, 256, 512, 1024, 2048, 4096, 4096] {
            polling.note(Ended::Late);
            assert_eq!(sleeping(), pause);
        }
        polling.note(Ended::Read);
        assert_eq!(sleeping(), 0);
        polling.note(Ended::Late);
        assert_eq!(sleeping(), 16);
        polling.refuse(Errno::IO);
        assert!(polling.is_its_turn());
        polling.refuse(Errno::OPNOTSUPP);
        assert!(!polling.is_its_turn());
    }

    #[test]
    fn no_more_wait_without_sleep_than_there_are_seats() {
        let seats = Seats { all: OnceLock::from(2), taken: AtomicUsize::new(0) };
        let (first, second) = (seats.take(), seats.take());
        assert!(first.is_some() && second.is_some() && seats.take().is_none() && seats.take().is_none());
        drop(first);
        assert!(seats.take().is_some());
        let none = Seats { all: OnceLock::from(0), taken: AtomicUsize::new(0) };
        assert!(!none.is_any() && none.take().is_none());
    }

    #[test]
    fn a_wait_ends_with_an_answer_and_without_one() {
        let mut asked = 0;
        let third = wait(|| {
            asked += 1;
            Ok(asked == 3)
        });
        // Another thread may have had the processor.
        assert!((third == Ended::Read && asked == 3) || third == Ended::Late);
        assert_eq!(wait(|| Ok(false)), Ended::Late);
        assert_eq!(wait(|| Err(Errno::IO)), Ended::Refused);
    }
}
