//! [`Status`]: an error as RocksDB's programs expect it. They tell errors apart by the words before the first
//! colon.

use esker::Error;
use std::fmt;
use std::path::Path;

/// The result of a call.
pub type Result<T> = std::result::Result<T, Status>;

/// The kinds of error.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Code {
    /// A backup, a savepoint or a sequence number does not exist.
    NotFound,
    /// A file is damaged, or a merge operator has failed.
    Corruption,
    /// Esker does not have this, or the store was opened read-only.
    NotSupported,
    /// An argument or an option is wrong.
    InvalidArgument,
    /// The operating system has failed, or the store is locked.
    Io,
    /// The call would have to wait, or a result would have a gap.
    Incomplete,
    /// The store is closed.
    Shutdown,
    /// A lock or a compaction took too long.
    TimedOut,
    /// A limit was reached, or something has panicked.
    Aborted,
    /// A transaction has a conflict or a deadlock.
    Busy,
    /// A transaction has outlived its expiration.
    Expired,
    /// A batch has only operands for a key, so its value depends on the store.
    MergeInProgress,
}

/// An error.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Status {
    /// Its kind.
    pub code: Code,
    /// What has failed, and what to do.
    pub message: Box<str>,
}

impl Code {
    /// An error of this kind.
    #[cold]
    pub fn with(self, message: impl Into<Box<str>>) -> Status {
        Status { code: self, message: message.into() }
    }
}

impl Status {
    /// The error for a feature that Esker does not have.
    pub fn refused(feature: &str) -> Status {
        Code::NotSupported.with(format!("Esker does not have {feature}; do without, or stay with RocksDB"))
    }

    /// Fails with all of `errors`, each once, and with the code of the first.
    pub(crate) fn join(errors: impl IntoIterator<Item = Status>) -> Result<()> {
        let mut all: Vec<Status> = Vec::new();
        for error in errors {
            if !all.contains(&error) {
                all.push(error);
            }
        }
        let Some(first) = all.first() else { return Ok(()) };
        Err(first.code.with(Vec::from_iter(all.iter().map(|error| &*error.message)).join(". Also: ")))
    }

    pub(crate) fn io(path: &Path, action: &str) -> impl FnOnce(std::io::Error) -> Status {
        move |error| Code::Io.with(format!("cannot {action} {}: {error}", path.display()))
    }
}

impl From<Error> for Status {
    #[cold]
    fn from(error: Error) -> Status {
        let text = error.to_string();
        // Programs search errors for the words that are put in front here.
        match error {
            Error::Locked { path } => {
                let (lock, is_own) = (path.join("LOCK"), text.contains("this process"));
                Code::Io.with(if is_own {
                    format!("lock hold by current process: {}: No locks available: {text}", lock.display())
                } else {
                    format!("While lock file: {}: Resource temporarily unavailable: {text}", lock.display())
                })
            }
            Error::Unmergeable { .. } => Code::Corruption.with(format!("Merge operator failed: {text}")),
            Error::NoSuchKeyspace { .. } => {
                Code::InvalidArgument.with(format!("Invalid column family: {text}"))
            }
            Error::KeyspaceExists { .. } => {
                Code::InvalidArgument.with(format!("Column family already exists: {text}"))
            }
            Error::NoStore { .. } => Code::Io.with(format!("No such file or directory: {text}")),
            Error::Busy { .. } | Error::BatchTooLarge { .. } => {
                Code::Incomplete.with(format!("Write stall: {text}"))
            }
            Error::Io { .. } | Error::ReadOnly { .. } => Code::Io.with(text),
            Error::Corruption { .. } | Error::MissingFile { .. } => Code::Corruption.with(text),
            Error::Unsupported { .. } => Code::NotSupported.with(text),
            Error::ChangesGone { .. } => Code::NotFound.with(text),
            Error::Closed => Code::Shutdown.with(text),
            Error::Panicked { .. } => Code::Aborted.with(text),
            Error::Conflict { .. } => Code::Busy.with(text),
            _ => Code::InvalidArgument.with(text),
        }
    }
}

impl fmt::Display for Status {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let code = match self.code {
            Code::NotFound => "NotFound",
            Code::Corruption => "Corruption",
            Code::NotSupported => "Not implemented",
            Code::InvalidArgument => "Invalid argument",
            Code::Io => "IO error",
            Code::Incomplete => "Result incomplete",
            Code::Shutdown => "Shutdown in progress",
            Code::TimedOut => "Operation timed out",
            Code::Aborted => "Operation aborted",
            Code::Busy => "Resource busy",
            Code::Expired => "Operation expired",
            Code::MergeInProgress => "Merge in progress",
        };
        write!(f, "{code}: {}", self.message)
    }
}

impl std::error::Error for Status {}
