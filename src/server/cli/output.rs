//! Standard output and standard error. If the reader of standard output closes it, the command ends without a
//! message.

use super::failure::{Failure, Outcome, RunResult};
use std::io::{self, BufWriter, StdoutLock, Write};

/// Standard output, locked and buffered. Call [`Output::finish`] at the end. Dropping an `Output` also
/// flushes it, but cannot report errors.
pub(crate) struct Output {
    out: BufWriter<StdoutLock<'static>>,
}

impl Output {
    /// Locks standard output.
    pub(crate) fn new() -> Output {
        Output { out: BufWriter::with_capacity(64 << 10, io::stdout().lock()) }
    }

    /// Writes bytes.
    pub(crate) fn bytes(&mut self, bytes: &[u8]) -> Result<(), Failure> {
        self.out.write_all(bytes).map_err(|e| Failure::output(&e))
    }

    /// Writes a line.
    pub(crate) fn line(&mut self, line: impl AsRef<str>) -> Result<(), Failure> {
        self.bytes(line.as_ref().as_bytes())?;
        self.bytes(b"\n")
    }

    /// Writes the buffer and unlocks standard output.
    pub(crate) fn finish(mut self) -> Result<(), Failure> {
        self.out.flush().map_err(|e| Failure::output(&e))
    }
}

/// Prints one line.
pub(crate) fn print_line(line: impl AsRef<str>) -> Result<(), Failure> {
    let mut out = Output::new();
    out.line(line)?;
    out.finish()
}

/// Prints the last line of a command that has succeeded.
pub(crate) fn finish_with(line: impl AsRef<str>) -> RunResult {
    print_line(line).map(|()| Outcome::Done)
}

/// Prints a line to standard error. Errors are ignored, since there is no other place to report them.
pub(crate) fn say_plainly(line: &str) {
    let _ = writeln!(io::stderr().lock(), "{line}");
}

/// Prints an error, a warning or a note to standard error, after the name of the program.
pub(crate) fn say(message: &str) {
    say_plainly(&format!("esker: {message}"));
}
