//! [`Running`]: the limits of the script that an interpreter runs, and why it was stopped.
//!
//! A Lua hook checks the limits at regular instruction counts, but cannot run during a C or Rust function. So a function that may
//! take long or produce much output checks the limits itself, or has a wrapper in `sandbox.lua` that checks them.

use std::cell::{Cell, RefCell};
use std::rc::Rc;
use std::time::Instant;

/// Memory that a script may take.
pub(super) const MAX_MEMORY: usize = 64 << 20;

/// The most steps that one library call may need while the script runs on a thread that serves connections. This many steps take
/// about a millisecond.
const QUICK_STEPS: f64 = 1e6;

/// Why a script was stopped. All its writes are discarded.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Stopped {
    /// The script passed its deadline, or was about to make a library call that would take too long.
    Time,
    Memory,
    Killed,
    /// The script's reply is too long.
    LongReply,
}

/// When a script must stop.
#[derive(Clone)]
pub(super) struct Limits {
    pub(super) deadline: Instant,
    /// Whether the script runs on a thread that serves connections. If so, it is stopped before any library call that may take
    /// long.
    pub(super) is_short: bool,
    /// Whether the script must stop, because of `SCRIPT KILL`, because its client is killed, or because the server stops.
    pub(super) is_killed: Rc<dyn Fn() -> bool>,
    /// The size limit of the reply, in bytes.
    pub(super) reply_bytes: usize,
}

/// The script that is running, if any.
#[derive(Default)]
pub(super) struct Running {
    limits: RefCell<Option<Limits>>,
    stopped: Cell<Option<Stopped>>,
}

impl Running {
    pub(super) fn begin(&self, limits: Limits) {
        *self.limits.borrow_mut() = Some(limits);
    }

    /// Ends the run, and returns why it was stopped.
    pub(super) fn end(&self) -> Option<Stopped> {
        *self.limits.borrow_mut() = None;
        self.stopped.take()
    }

    /// Records `why`, and returns the Lua error that stops the script. If the script catches the error, the next check raises it
    /// again.
    fn stop(&self, why: Stopped) -> mlua::Result<()> {
        self.stopped.set(self.stopped.get().or(Some(why)));
        Err(mlua::Error::runtime("the script is stopped"))
    }

    /// Returns an error if the script must stop.
    pub(super) fn check(&self) -> mlua::Result<()> {
        match (self.stopped.get(), &*self.limits.borrow()) {
            (Some(why), _) => self.stop(why),
            (None, Some(limits)) if Instant::now() >= limits.deadline => self.stop(Stopped::Time),
            (None, Some(limits)) if (limits.is_killed)() => self.stop(Stopped::Killed),
            _ => Ok(()),
        }
    }

    /// Like [`check`](Running::check), but also checks the length of a text that is being written.
    pub(super) fn check_text(&self, len: usize) -> mlua::Result<()> {
        if len > MAX_MEMORY { self.stop(Stopped::Memory) } else { self.check() }
    }

    /// Like [`check`](Running::check), but also checks the length of the reply. A table can refer to itself several times, so a
    /// small one may have a huge reply.
    pub(super) fn check_reply(&self, len: usize) -> mlua::Result<()> {
        match &*self.limits.borrow() {
            Some(limits) if len > limits.reply_bytes => self.stop(Stopped::LongReply),
            _ => self.check(),
        }
    }

    /// Like [`check`](Running::check), but also returns an error if a library call with an estimated `steps` steps would keep
    /// other connections waiting.
    pub(super) fn check_steps(&self, steps: f64) -> mlua::Result<()> {
        match &*self.limits.borrow() {
            Some(limits) if limits.is_short && steps > QUICK_STEPS => self.stop(Stopped::Time),
            _ => self.check(),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::time::Duration;

    #[test]
    fn the_first_reason_stays() {
        let running = Running::default();
        assert!(running.check().is_ok() && running.check_steps(1e9).is_ok());
        let limits = |is_short| Limits {
            deadline: Instant::now() + Duration::from_secs(60),
            is_short,
            is_killed: Rc::new(|| false),
            reply_bytes: 100,
        };
        running.begin(limits(true));
        assert!(running.check_reply(100).is_ok() && running.check_reply(101).is_err());
        assert!(running.check_steps(1e9).is_err() && running.check().is_err());
        assert_eq!((running.end(), running.end()), (Some(Stopped::LongReply), None));
        running.begin(limits(false));
        assert!(running.check_steps(1e9).is_ok() && running.check_text(MAX_MEMORY + 1).is_err());
    }
}
