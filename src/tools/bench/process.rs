//! Memory and processor time of this process, as Linux reports them. Without `/proc` they are unknown.

use std::sync::mpsc::{RecvTimeoutError, Sender, channel};
use std::thread::{self, JoinHandle};
use std::time::{Duration, Instant};

/// Resident memory in bytes.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Memory {
    /// Anonymous resident memory, which is not backed by a file.
    pub anon: u64,
    /// All resident memory, with mapped files.
    pub rss: u64,
}

fn parse_status(status: &str) -> Option<Memory> {
    let field = |name: &str| -> Option<u64> {
        let line = status.lines().find_map(|l| l.strip_prefix(name))?;
        line.trim().strip_suffix("kB")?.trim().parse::<u64>().ok().map(|k| k * 1024)
    };
    Some(Memory { anon: field("RssAnon:")?, rss: field("VmRSS:")? })
}

/// The current resident memory.
pub fn memory() -> Option<Memory> {
    parse_status(&std::fs::read_to_string("/proc/self/status").ok()?)
}

/// Processor time of all threads of this process, including those that have ended.
pub fn cpu() -> Option<Duration> {
    parse_stat(&std::fs::read_to_string("/proc/self/stat").ok()?)
}

fn parse_stat(stat: &str) -> Option<Duration> {
    // The second field is the program's name in parentheses. It may contain spaces and parentheses itself.
    let after_name = stat.get(stat.rfind(')')? + 1..)?;
    let mut fields = after_name.split_ascii_whitespace().skip(11);
    let ticks: u64 = fields.next()?.parse::<u64>().ok()? + fields.next()?.parse::<u64>().ok()?;
    // The kernel always reports hundredths of a second here.
    Some(Duration::from_millis(ticks * 10))
}

/// Measures the peak memory of this process in a separate thread.
pub struct MemoryWatch {
    at_start: Memory,
    /// Dropping it ends the thread.
    stop: Sender<()>,
    thread: Option<JoinHandle<Memory>>,
}

/// The shortest time between two samples.
const PERIOD: Duration = Duration::from_millis(5);
/// The sampling interval is at least the elapsed time divided by this number, which keeps sampling cheap in
/// long runs.
const PART: u32 = 1000;

impl MemoryWatch {
    /// Starts measuring. If the sampling thread cannot be created, memory is sampled only at the start and at
    /// the end.
    pub fn start() -> MemoryWatch {
        let (at_start, (stop, stopped)) = (raised(Memory::default()), channel());
        let sample = move || {
            let (began, mut peak) = (Instant::now(), at_start);
            while stopped.recv_timeout(PERIOD.max(began.elapsed() / PART)) == Err(RecvTimeoutError::Timeout) {
                peak = raised(peak);
            }
            peak
        };
        let thread = thread::Builder::new().name("memory-watch".to_owned()).spawn(sample).ok();
        MemoryWatch { at_start, stop, thread }
    }

    /// Stops measuring, and returns the peak memory use since the start. Returns `None` if it is unknown.
    pub fn finish(self) -> Option<Memory> {
        drop(self.stop);
        // The thread only samples, so a panic there does not matter.
        let peak = raised(self.thread.and_then(|thread| thread.join().ok()).unwrap_or(self.at_start));
        (peak != Memory::default()).then_some(peak)
    }
}

/// Raises `peak` to the current memory.
fn raised(peak: Memory) -> Memory {
    let now = memory().unwrap_or_default();
    Memory { anon: peak.anon.max(now.anon), rss: peak.rss.max(now.rss) }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_kernel_s_words_are_understood() {
        let status = "Name:\tesker\nVmRSS:\t    2048 kB\nRssAnon:\t     512 kB\nRssFile:\t 1 kB\n";
        assert_eq!(parse_status(status), Some(Memory { anon: 512 << 10, rss: 2 << 20 }));
        assert_eq!(parse_status("Name:\tesker\n"), None);
        let stat = "12 (a) b (c) S 1 2 3 4 5 6 7 8 9 10 150 50 0 0 20 0 1 0";
        assert_eq!(parse_stat(stat), Some(Duration::from_secs(2)));
        assert_eq!(parse_stat("12 (cut"), None);
    }

    #[cfg(target_os = "linux")]
    #[test]
    fn memory_watch_reports_the_peak() {
        let watch = MemoryWatch::start();
        let before = memory().unwrap();
        let held = vec![1u8; 64 << 20];
        assert_eq!(held.iter().map(|b| u64::from(*b)).sum::<u64>(), 64 << 20);
        thread::sleep(PERIOD * 4);
        let during = memory().unwrap();
        drop(held);
        let peak = watch.finish().unwrap();
        assert!(during.anon >= before.anon + (60 << 20));
        assert!(peak.anon >= before.anon + (60 << 20) && peak.rss >= peak.anon);
        assert!(cpu().is_some());
    }
}
