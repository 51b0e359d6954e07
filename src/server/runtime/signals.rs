//! [`Signals`]: the signals that stop the server and the demonstration. On Windows, these are the events of
//! the console.

use std::io;
#[cfg(unix)]
use tokio::signal::unix::{self, SignalKind};
#[cfg(windows)]
use tokio::signal::windows;

/// A signal that has arrived.
#[derive(PartialEq, Eq)]
pub(crate) enum Signal {
    Stop,
    Hangup,
}

/// The signals that the process handles.
#[cfg(unix)]
pub(crate) struct Signals {
    terminate: unix::Signal,
    interrupt: unix::Signal,
    hangup: unix::Signal,
}

#[cfg(unix)]
impl Signals {
    /// # Errors
    /// If the system does not allow signal handlers.
    pub(crate) fn listen() -> io::Result<Signals> {
        Ok(Signals {
            terminate: unix::signal(SignalKind::terminate())?,
            interrupt: unix::signal(SignalKind::interrupt())?,
            hangup: unix::signal(SignalKind::hangup())?,
        })
    }

    /// Waits for any signal.
    pub(crate) async fn next(&mut self) -> Signal {
        tokio::select! {
            _ = self.terminate.recv() => Signal::Stop,
            _ = self.interrupt.recv() => Signal::Stop,
            _ = self.hangup.recv() => Signal::Hangup,
        }
    }
}

/// The events that the process handles.
#[cfg(windows)]
pub(crate) struct Signals(windows::CtrlC, windows::CtrlBreak, windows::CtrlClose, windows::CtrlShutdown);

#[cfg(windows)]
impl Signals {
    /// # Errors
    /// If the system does not allow a handler of console events.
    pub(crate) fn listen() -> io::Result<Signals> {
        Ok(Signals(
            windows::ctrl_c()?,
            windows::ctrl_break()?,
            windows::ctrl_close()?,
            windows::ctrl_shutdown()?,
        ))
    }

    /// Waits for any event. A closed console is no mere hangup, because Windows ends the process a few
    /// seconds later.
    pub(crate) async fn next(&mut self) -> Signal {
        tokio::select! {
            _ = self.0.recv() => {}
            _ = self.1.recv() => {}
            _ = self.2.recv() => {}
            _ = self.3.recv() => {}
        }
        Signal::Stop
    }
}

impl Signals {
    /// Waits for a signal to stop. SIGHUP is ignored: it comes from a closed terminal, and from tools that
    /// expect a program to reload its configuration or log file.
    pub(super) async fn stop(&mut self) {
        while self.next().await == Signal::Hangup {
            tracing::info!(
                "SIGHUP is ignored: the log goes to standard error, and options are read only at the start"
            );
        }
    }
}
