//! How a command ends: [`Outcome`], [`Failure`], and the exit status of each.

use esker_cluster::store::{OpenError, StoreFailure};
use esker_migrate::Source;
use std::io;
use std::path::Path;
use std::process::ExitCode;

/// The advice that is appended to the error for a locked store.
const IF_A_NODE_RUNS: &str =
    "; if a node runs there, write to it over the network, as docs/server/loading.md shows";

/// The result of a command that ran to its end.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Outcome {
    /// Success: exit status 0.
    Done,
    /// A negative result, such as a missing key or a failed verification. The details have already been
    /// printed. Exit status 1.
    Negative,
    /// Another exit status.
    Status(ExitCode),
}

impl From<Outcome> for ExitCode {
    fn from(outcome: Outcome) -> ExitCode {
        match outcome {
            Outcome::Done => ExitCode::SUCCESS,
            Outcome::Negative => ExitCode::from(1),
            Outcome::Status(status) => status,
        }
    }
}

/// Why a command failed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Failure {
    /// A sentence that says what is wrong and what to do: exit status 2.
    Said(String),
    /// The reader of the output has closed it, as in `esker scan | head`. No message, and exit status 0.
    OutputClosed,
}

impl Failure {
    /// A failure with this message.
    pub(crate) fn new(sentence: impl Into<String>) -> Failure {
        Failure::Said(sentence.into())
    }

    /// Changes the message, if there is one.
    pub(crate) fn reworded(self, change: impl FnOnce(String) -> String) -> Failure {
        match self {
            Failure::Said(why) => Failure::Said(change(why)),
            other => other,
        }
    }

    /// Creates the failure for an I/O error on `path`. `action` is the verb for the message, such as "read".
    pub(crate) fn file(action: &str, path: &Path, error: &io::Error) -> Failure {
        Failure::Said(format!("cannot {action} {}: {error}", path.display()))
    }

    /// Creates the failure for an error in writing to standard output. A broken pipe becomes `OutputClosed`.
    pub(crate) fn output(error: &io::Error) -> Failure {
        if error.kind() == io::ErrorKind::BrokenPipe {
            Failure::OutputClosed
        } else {
            Failure::Said(format!("cannot write to standard output: {error}"))
        }
    }
}

impl From<String> for Failure {
    fn from(sentence: String) -> Failure {
        Failure::Said(sentence)
    }
}

impl From<esker::Error> for Failure {
    fn from(error: esker::Error) -> Failure {
        Failure::Said(format!("{error}{}", advice(&error)))
    }
}

/// The engine's error message usually says what to do. Returns the advice for the errors whose message does
/// not.
pub(super) fn advice(error: &esker::Error) -> &'static str {
    match error {
        esker::Error::Corruption { path, .. } if is_of_other_engine(path) => {
            "; restore a copy, or repair the store with its own engine"
        }
        esker::Error::Corruption { .. } if !error.to_string().contains("esker repair") => {
            "; restore a checkpoint, or run `esker repair` to keep the intact data"
        }
        esker::Error::WrongKey { what, .. } if what.ends_with("its key") => " with --key-file",
        esker::Error::Locked { .. } => IF_A_NODE_RUNS,
        esker::Error::Io { path, source, .. } if crate::backup::scheme_of(path).is_none() => {
            match source.kind() {
                io::ErrorKind::PermissionDenied => "; check the owner and the permissions of the directory",
                io::ErrorKind::ReadOnlyFilesystem => "; write to another place, or make this one writable",
                _ => "",
            }
        }
        _ => "",
    }
}

/// Whether a file is one of LevelDB or RocksDB. A table that was attached has become Esker's.
fn is_of_other_engine(file: &Path) -> bool {
    let dir = file.parent().filter(|dir| !dir.as_os_str().is_empty()).unwrap_or(Path::new("."));
    Source::recognizes(dir) || (Source::recognizes(file) && !dir.join("CURRENT").exists())
}

impl From<StoreFailure> for Failure {
    fn from(failure: StoreFailure) -> Failure {
        Failure::new(format!(
            "{failure}; the other nodes have copies: empty this node's directory and start it to get them"
        ))
    }
}

impl From<OpenError> for Failure {
    fn from(error: OpenError) -> Failure {
        match error {
            OpenError::Engine(error) => error.into(),
            other => Failure::new(other.to_string()),
        }
    }
}

/// What a command returns.
pub(crate) type RunResult = Result<Outcome, Failure>;
