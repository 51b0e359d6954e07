//! Lets a thread read only what is in memory.
//!
//! During an [`attempt`], files refuse each read that would wait for a device. Table formats take that for a
//! passing failure of the device, so they need not know of attempts.

use std::cell::Cell;
use std::io;

#[derive(Clone, Copy, PartialEq, Eq)]
enum State {
    MayWait,
    Attempting,
    Refused,
}

thread_local! {
    static STATE: Cell<State> = const { Cell::new(State::MayWait) };
}

/// Ends an attempt, also after a panic.
struct Restore(State);

impl Drop for Restore {
    fn drop(&mut self) {
        STATE.set(self.0);
    }
}

/// Returns the result of `read`, unless one of its reads was refused.
pub(crate) fn attempt<T>(read: impl FnOnce() -> T) -> Option<T> {
    let _restore = Restore(STATE.replace(State::Attempting));
    let result = read();
    (STATE.get() == State::Attempting).then_some(result)
}

/// Whether this thread is in an attempt.
pub(crate) fn is_on() -> bool {
    STATE.get() != State::MayWait
}

/// Called before a step that may wait. Fails during an attempt.
pub(crate) fn check() -> io::Result<()> {
    if !is_on() {
        return Ok(());
    }
    STATE.set(State::Refused);
    Err(io::ErrorKind::WouldBlock.into())
}
