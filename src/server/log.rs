//! The log: one line per event, written to standard error by a separate thread.
//!
//! Requests never wait for the log, and the server continues without it. Lines wait in a queue of limited
//! size:
//!
//! - If the reader is slow or the disk is full, lines stay in the queue until they can be written. Lines that
//!   do not fit are counted, and a later line says how many are missing.
//! - If the reader is gone, lines are dropped and counted. Each line is still tried once, because a named
//!   pipe may get a new reader.

use std::any::Any;
use std::collections::VecDeque;
use std::fs::File;
use std::io::{self, Write};
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Condvar, Mutex, MutexGuard, PoisonError};
use std::time::Duration;
use tracing::Level;

/// The most bytes in the queue.
const QUEUE_BYTES: usize = 1 << 20;

/// How long to wait before a failed write is tried again.
const PAUSE: Duration = Duration::from_millis(500);

/// How long the process waits at its end for the last lines.
const FLUSH_WAIT: Duration = Duration::from_secs(1);

/// Lines that were dropped since the start.
static LOST: AtomicU64 = AtomicU64::new(0);

/// How many lines were dropped since the start because they could not be written.
pub(crate) fn lost_lines() -> u64 {
    LOST.load(Ordering::Relaxed)
}

/// A guard for the log thread. Dropping it waits up to `FLUSH_WAIT` for the last lines to be written.
#[derive(Debug)]
pub(crate) struct Log(Queue);

impl Drop for Log {
    fn drop(&mut self) {
        self.0.finish(FLUSH_WAIT);
    }
}

/// Starts the log thread. If the process already has a `tracing` subscriber, as in tests, that subscriber
/// stays in use.
///
/// # Errors
/// If the thread cannot be spawned.
pub(crate) fn start(level: Level) -> io::Result<Log> {
    let queue = Queue::default();
    // The standard library's handle is not used, because its lock would be held while a write blocks.
    #[cfg(unix)]
    let output = std::os::fd::AsFd::as_fd(&io::stderr()).try_clone_to_owned();
    #[cfg(windows)]
    let output = std::os::windows::io::AsHandle::as_handle(&io::stderr()).try_clone_to_owned();
    if let Ok(owned) = output {
        let writer = queue.clone();
        std::thread::Builder::new()
            .name("esker-log".to_owned())
            .spawn(move || writer.write_to(File::from(owned)))?;
    }
    let events = queue.clone();
    let _ = tracing_subscriber::fmt()
        .with_max_level(level)
        .with_writer(move || events.clone())
        .with_ansi(false)
        .with_target(false)
        .log_internal_errors(false)
        .try_init();
    // The default panic hook writes to standard error itself, and could block.
    std::panic::set_hook(Box::new(|panic| {
        let thread = std::thread::current().name().unwrap_or("without a name").to_owned();
        let message = panic_message(panic.payload());
        let at = panic.location().map(|at| format!(" at {}:{}", at.file(), at.line())).unwrap_or_default();
        tracing::error!(
            "the thread {thread} panicked{at}: {message}; this is a bug in Esker, please report it"
        );
    }));
    Ok(Log(queue))
}

/// The text of a panic.
pub(crate) fn panic_message(payload: &(dyn Any + Send)) -> &str {
    let formatted = payload.downcast_ref::<String>().map(String::as_str);
    formatted.or(payload.downcast_ref::<&str>().copied()).unwrap_or("a panic without words")
}

#[derive(Debug, Default)]
struct QueueState {
    lines: VecDeque<Vec<u8>>,
    bytes: usize,
    /// Lines that were dropped since the last line was added.
    lost: u64,
    /// Whether a line is being written.
    busy: bool,
    /// Whether the queue is closed.
    finished: bool,
}

/// The lines that wait to be written.
#[derive(Clone, Debug, Default)]
struct Queue(Arc<(Mutex<QueueState>, Condvar)>);

impl Queue {
    fn waiting(&self) -> MutexGuard<'_, QueueState> {
        self.0.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Adds a line if it fits.
    fn push(&self, line: &[u8]) {
        let mut waiting = self.waiting();
        if waiting.bytes + line.len() > QUEUE_BYTES {
            waiting.lost += 1;
            LOST.fetch_add(1, Ordering::Relaxed);
            return;
        }
        let lost = std::mem::take(&mut waiting.lost);
        if lost > 0 {
            let message = format!("({lost} lines of the log are missing here: they could not be written)\n");
            waiting.bytes += message.len();
            waiting.lines.push_back(message.into_bytes());
        }
        waiting.bytes += line.len();
        waiting.lines.push_back(line.to_vec());
        self.0.1.notify_all();
    }

    /// Writes lines until the queue is closed and empty. After the queue is closed, a failed write is not
    /// tried again.
    fn write_to(&self, mut out: impl Write) {
        while let Some(line) = self.next() {
            let mut rest = line.as_slice();
            while !rest.is_empty() {
                match out.write(rest) {
                    Ok(written) if written > 0 => rest = rest.get(written..).unwrap_or_default(),
                    Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
                    Err(error) if error.kind() == io::ErrorKind::BrokenPipe => {
                        self.waiting().lost += 1;
                        LOST.fetch_add(1, Ordering::Relaxed);
                        break;
                    }
                    // The disk is full, or another process has made the terminal non-blocking.
                    Ok(_) | Err(_) if self.pause() => {}
                    Ok(_) | Err(_) => return,
                }
            }
        }
    }

    /// Waits for the next line. `None` once the queue is closed and empty.
    fn next(&self) -> Option<Vec<u8>> {
        let mut waiting = self.waiting();
        waiting.busy = false;
        self.0.1.notify_all();
        let is_idle = |state: &mut QueueState| state.lines.is_empty() && !state.finished;
        let mut waiting = self.0.1.wait_while(waiting, is_idle).unwrap_or_else(PoisonError::into_inner);
        let line = waiting.lines.pop_front()?;
        waiting.bytes -= line.len();
        waiting.busy = true;
        Some(line)
    }

    /// Waits while `is_so` holds, but at most for `patience`.
    fn wait_while(
        &self,
        patience: Duration,
        is_so: fn(&mut QueueState) -> bool,
    ) -> MutexGuard<'_, QueueState> {
        self.0.1.wait_timeout_while(self.waiting(), patience, is_so).unwrap_or_else(PoisonError::into_inner).0
    }

    /// Waits before the next try. Returns whether to try again.
    fn pause(&self) -> bool {
        !self.wait_while(PAUSE, |state| !state.finished).finished
    }

    /// Waits until everything is written or the time is over, and then closes the queue.
    fn finish(&self, patience: Duration) {
        self.wait_while(patience, |state| state.busy || !state.lines.is_empty()).finished = true;
        self.0.1.notify_all();
    }
}

impl Write for Queue {
    /// Each event arrives as one complete line.
    fn write(&mut self, line: &[u8]) -> io::Result<usize> {
        self.push(line);
        Ok(line.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::sync::atomic::AtomicBool;

    /// An output that can be full or closed, and takes at most three bytes per write.
    #[derive(Clone, Default)]
    struct Disk {
        written: Arc<Mutex<Vec<u8>>>,
        full: Arc<AtomicBool>,
        gone: Arc<AtomicBool>,
    }

    impl Write for Disk {
        fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
            if self.full.load(Ordering::Relaxed) {
                return Err(io::ErrorKind::StorageFull.into());
            }
            if self.gone.load(Ordering::Relaxed) {
                return Err(io::ErrorKind::BrokenPipe.into());
            }
            let part = &bytes[..bytes.len().min(3)];
            self.written.lock().unwrap().extend_from_slice(part);
            Ok(part.len())
        }

        fn flush(&mut self) -> io::Result<()> {
            Ok(())
        }
    }

    fn written(disk: &Disk) -> String {
        String::from_utf8(disk.written.lock().unwrap().clone()).unwrap()
    }

    #[test]
    fn lines_wait_for_a_full_disk_and_dropped_ones_are_counted() {
        let (queue, disk) = (Queue::default(), Disk::default());
        disk.full.store(true, Ordering::Relaxed);
        let (writer, out) = (queue.clone(), disk.clone());
        let thread = std::thread::spawn(move || writer.write_to(out));
        let long = vec![b'x'; QUEUE_BYTES / 4];
        // None of these calls waits for the disk.
        queue.push(b"first\n");
        for _ in 0..10 {
            queue.push(&long);
        }
        let lost = queue.waiting().lost;
        assert!(lost >= 6, "{lost}");
        disk.full.store(false, Ordering::Relaxed);
        while !queue.waiting().lines.is_empty() {
            std::thread::sleep(Duration::from_millis(1));
        }
        queue.push(b"last\n");
        queue.finish(Duration::from_secs(60));
        thread.join().unwrap();
        let text = written(&disk);
        assert_eq!(text.matches('x').count(), (10 - lost as usize) * long.len());
        let message =
            format!("({lost} lines of the log are missing here: they could not be written)\nlast\n");
        assert!(text.starts_with("first\nxxx") && text.ends_with(&message));
    }

    #[test]
    fn a_closed_log_does_not_block() {
        let (queue, disk) = (Queue::default(), Disk::default());
        disk.gone.store(true, Ordering::Relaxed);
        queue.push(b"a\n");
        queue.push(b"b\n");
        queue.waiting().finished = true;
        queue.write_to(disk.clone());
        disk.gone.store(false, Ordering::Relaxed);
        queue.push(b"c\n");
        queue.write_to(disk.clone());
        assert_eq!(written(&disk), "(2 lines of the log are missing here: they could not be written)\nc\n");
    }
}
