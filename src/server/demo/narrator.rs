//! [`Narrator`]: prints the steps of the demonstration. [`DemoError`] says why they ended early.

use std::io::{self, Write as _};

/// Why the demonstration ended early.
#[derive(Debug)]
pub(crate) enum DemoError {
    /// Something did not work.
    Wrong(String),
    /// The output was closed.
    Output(io::Error),
}

impl From<String> for DemoError {
    fn from(what: String) -> DemoError {
        DemoError::Wrong(what)
    }
}

impl From<esker::Error> for DemoError {
    fn from(error: esker::Error) -> DemoError {
        DemoError::Wrong(error.to_string())
    }
}

pub(super) type StepResult<T> = Result<T, DemoError>;

/// Prints numbered steps to standard output.
#[derive(Default)]
pub(super) struct Narrator {
    steps: u32,
}

impl Narrator {
    /// Begins the next step.
    pub(super) fn step(&mut self, heading: &str) -> StepResult<()> {
        self.steps += 1;
        writeln!(io::stdout(), "\n{}. {heading}", self.steps).map_err(DemoError::Output)
    }

    /// Prints a line of the step.
    pub(super) fn line(&self, line: &str) -> StepResult<()> {
        writeln!(io::stdout(), "   {line}").map_err(DemoError::Output)
    }
}
