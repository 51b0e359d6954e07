//! [`Limits`]: when a run must stop. [`Running`]: the limits of the script that an interpreter runs, and why
//! it was stopped.
//!
//! A Lua hook checks the limits after every few instructions, but cannot interrupt one. An instruction or a
//! call may pass over all of the script's memory, so a quick run, which keeps other connections waiting, gets
//! little of it. A function that may take longer than such a pass checks the limits itself, or has a guard in
//! `sandbox.lua`.

use crate::error_reply::ErrorReply;
use std::cell::{Cell, RefCell};
use std::sync::{Arc, Weak};
use std::time::{Duration, Instant};

/// Memory that a script may take.
pub(crate) const MAX_MEMORY: usize = 64 << 20;

/// The memory and the time of a quick run.
pub(super) const QUICK_MEMORY: usize = 1 << 20;
pub(crate) const QUICK_TIME: Duration = Duration::from_millis(10);

/// How deeply the tables of `cjson` and `cmsgpack` may be nested. Each level takes space on the thread's
/// stack.
pub(super) const MAX_DEPTH: i32 = 1000;

/// The most positions of a table that one call may visit in a quick run.
const QUICK_POSITIONS: f64 = 1e4;

/// Lua's limit does not count the text and traceback of an error from Rust. Each caught error may have this
/// many bytes, and the rest is counted separately.
const FREE_ERROR_BYTES: usize = 1 << 10;

/// Why a run was stopped. All its writes are discarded.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Stopped {
    /// The time is up, or a quick run was about to make a call that would take too long.
    Time,
    Memory,
    /// The reply is too long.
    LongReply,
    /// The run has read and written more than a batch may hold.
    LargeBatch {
        has_read: bool,
    },
    /// The run has ended with this error.
    Failed(ErrorReply),
}

/// The result of a command: the outer error stops the run, and the inner one is the command's reply.
pub(crate) type Called<T> = Result<Result<T, ErrorReply>, Stopped>;

/// When a run must stop.
#[derive(Clone, Debug)]
pub(crate) struct Limits {
    end: End,
    /// The size limit of the reply, in bytes.
    pub(crate) reply_bytes: usize,
}

#[derive(Clone, Debug)]
enum End {
    Never,
    /// A quick run ends at this time.
    At(Instant),
    /// A long run ends when nobody waits for it any more.
    Unwanted(Weak<()>),
}

impl Limits {
    /// The limits of commands without scripts.
    pub(crate) fn none(reply_bytes: usize) -> Limits {
        Limits { end: End::Never, reply_bytes }
    }

    /// The limits of quick runs that begin now.
    pub(crate) fn quick(reply_bytes: usize) -> Limits {
        Limits { end: End::At(Instant::now() + QUICK_TIME), reply_bytes }
    }

    /// The limits of a long run. It may go on until the second result is dropped.
    pub(crate) fn long(reply_bytes: usize) -> (Limits, Arc<()>) {
        let wanted = Arc::new(());
        (Limits { end: End::Unwanted(Arc::downgrade(&wanted)), reply_bytes }, wanted)
    }

    /// Fails if the time is up.
    pub(crate) fn check(&self) -> Result<(), Stopped> {
        match &self.end {
            End::At(end) if Instant::now() >= *end => Err(Stopped::Time),
            End::Unwanted(wanted) if wanted.strong_count() == 0 => Err(Stopped::Time),
            _ => Ok(()),
        }
    }

    /// Whether these are the limits of a quick run.
    pub(crate) fn is_quick(&self) -> bool {
        matches!(self.end, End::At(_))
    }

    /// The bytes that a script may take.
    pub(super) fn memory(&self) -> usize {
        if self.is_quick() { QUICK_MEMORY } else { MAX_MEMORY }
    }
}

/// The script that is running, if any.
#[derive(Default)]
pub(super) struct Running {
    limits: RefCell<Option<Limits>>,
    stopped: RefCell<Option<Stopped>>,
    /// Whether the script has met a refusal: an error that Redis would not have raised.
    pub(super) is_refused: Cell<bool>,
    /// Whether the script has one line. An error is then in that line, even if a tail call has removed the
    /// script's frame.
    pub(super) has_one_line: Cell<bool>,
    /// Bytes of the errors that the script has caught, beyond `FREE_ERROR_BYTES` each.
    error_bytes: Cell<usize>,
}

impl Running {
    pub(super) fn begin(&self, limits: Limits) {
        *self.limits.borrow_mut() = Some(limits);
        self.is_refused.set(false);
        self.error_bytes.set(0);
    }

    /// Ends the run, and returns why it was stopped.
    pub(super) fn end(&self) -> Option<Stopped> {
        *self.limits.borrow_mut() = None;
        self.stopped.take()
    }

    /// Records `why`, and returns the Lua error that stops the script. Every function that catches errors
    /// raises this one again.
    pub(super) fn stop(&self, why: Stopped) -> mlua::Error {
        self.stopped.borrow_mut().get_or_insert(why);
        mlua::Error::runtime("the script is stopped")
    }

    pub(super) fn is_stopped(&self) -> bool {
        self.stopped.borrow().is_some()
    }

    pub(super) fn is_quick(&self) -> bool {
        self.limits.borrow().as_ref().is_some_and(Limits::is_quick)
    }

    /// Returns an error if the script must stop.
    pub(super) fn check(&self) -> mlua::Result<()> {
        let is_over =
            self.is_stopped() || self.limits.borrow().as_ref().is_some_and(|limits| limits.check().is_err());
        if is_over { Err(self.stop(Stopped::Time)) } else { Ok(()) }
    }

    /// Like [`check`](Running::check), but also checks the size of data that Lua's limit does not count.
    pub(super) fn check_size(&self, bytes: usize) -> mlua::Result<()> {
        match &*self.limits.borrow() {
            Some(limits) if bytes > limits.memory() => Err(self.stop(Stopped::Memory)),
            _ => self.check(),
        }
    }

    /// Like [`check`](Running::check), but also counts an error from Rust that the script has caught.
    pub(super) fn check_caught(&self, bytes: usize) -> mlua::Result<()> {
        self.error_bytes.set(self.error_bytes.get() + bytes.saturating_sub(FREE_ERROR_BYTES));
        self.check_size(self.error_bytes.get())
    }

    /// Like [`check`](Running::check), but also checks the length of the reply. A table can refer to itself
    /// several times, so a small one may have a huge reply.
    pub(super) fn check_reply(&self, len: usize) -> mlua::Result<()> {
        match &*self.limits.borrow() {
            Some(limits) if len > limits.reply_bytes => Err(self.stop(Stopped::LongReply)),
            _ => self.check(),
        }
    }

    /// Like [`check`](Running::check), but also checks how many positions of a table a C function is about to
    /// visit. A table with gaps may have far more positions than elements.
    pub(super) fn check_positions(&self, positions: f64) -> mlua::Result<()> {
        // An element takes at least 16 bytes.
        const MAX_COUNT: usize = MAX_MEMORY / 16;
        if positions > MAX_COUNT as f64 {
            return Err(
                self.refuse(format!("the call would visit more than {MAX_COUNT} positions of a table"))
            );
        }
        if self.is_quick() && positions > QUICK_POSITIONS {
            Err(self.stop(Stopped::Time))
        } else {
            self.check()
        }
    }

    /// Fails if a function that has `count` results cannot return another. `mlua` holds at most 8000 values.
    pub(super) fn check_results(&self, count: usize) -> mlua::Result<()> {
        const MAX_COUNT: usize = 7900;
        if count < MAX_COUNT {
            Ok(())
        } else {
            Err(self.refuse(format!("the call has more than {MAX_COUNT} results")))
        }
    }

    /// Returns the Lua error of a refusal.
    pub(super) fn refuse(&self, why: impl Into<String>) -> mlua::Error {
        self.is_refused.set(true);
        mlua::Error::RuntimeError(why.into())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_first_reason_stays() {
        let running = Running::default();
        assert!(running.check().is_ok() && running.check_positions(1e6).is_ok());
        running.begin(Limits { end: End::At(Instant::now() + Duration::from_secs(3600)), reply_bytes: 100 });
        assert!(running.check_reply(100).is_ok() && running.check_reply(101).is_err());
        assert!(running.check_positions(1e6).is_err() && running.check().is_err());
        assert_eq!((running.end(), running.end()), (Some(Stopped::LongReply), None));
    }

    #[test]
    fn a_long_run_ends_when_nobody_waits_for_it() {
        let (running, wanted) = (Running::default(), Arc::new(()));
        running.begin(Limits { end: End::Unwanted(Arc::downgrade(&wanted)), reply_bytes: 100 });
        assert!(running.check_positions(1e6).is_ok() && running.check_size(MAX_MEMORY).is_ok());
        drop(wanted);
        assert!(running.check().is_err());
        assert_eq!(running.end(), Some(Stopped::Time));
    }
}
