//! [`Advice`]: what a program can do about an error, and the conversion to `io::Error`.

use crate::error::{Error, OPEN_AGAIN};
use std::io::{self, ErrorKind};

/// What a program can do about an [`Error`]. The message of the error has the details for a person.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Advice {
    /// Another transaction was in the way. Run this one again from its beginning.
    Retry,
    /// Repeat the call after a while. It lacked something that comes back, such as space, a lock, or the
    /// progress of a compaction.
    Wait,
    /// This handle may be of no more use. Drop all handles of the store, and open it again.
    Reopen,
    /// A file is damaged or missing. Restore a backup, or run [`repair`](crate::tools::repair()).
    Repair,
    /// The change may or may not take effect. Open the store again, and look before you repeat it.
    OutcomeUnknown,
    /// The program cannot mend it. Its arguments, its options, the permissions or the device need a person.
    GiveUp,
}

impl Error {
    /// What a program can do about this error.
    ///
    /// ```
    /// # let db = esker::Db::in_memory()?;
    /// let tx = db.begin();
    /// tx.get("seat/12").and_then(|_| tx.put("seat/12", "ada"))?;
    /// db.put("seat/12", "alan")?;
    /// assert_eq!(tx.commit().unwrap_err().advice(), esker::Advice::Retry);
    /// # Ok::<(), esker::Error>(())
    /// ```
    #[doc(alias = "is_retryable")]
    pub fn advice(&self) -> Advice {
        match self {
            _ if self.is_outcome_unknown() => Advice::OutcomeUnknown,
            _ if self.is_shortage() => Advice::Wait,
            Error::Conflict { .. } | Error::Deadlock { .. } | Error::LockTimeout { .. } => Advice::Retry,
            Error::Busy { .. } | Error::Locked { .. } => Advice::Wait,
            Error::Io { source, .. } if may_pass(source.kind()) => Advice::Wait,
            _ if self.is_corruption() => Advice::Repair,
            // Not so if the store's files were removed, or another process has taken it over.
            Error::ReadOnly { reason: what } | Error::Invalid { what, .. } if what.contains(OPEN_AGAIN) => {
                Advice::Reopen
            }
            Error::Closed | Error::Panicked { .. } | Error::Forked => Advice::Reopen,
            _ => Advice::GiveUp,
        }
    }

    fn io_kind(&self) -> ErrorKind {
        match self {
            Error::Io { source, .. } => source.kind(),
            _ if self.is_out_of_space() => ErrorKind::StorageFull,
            Error::Corruption { .. } | Error::MissingFile { .. } => ErrorKind::InvalidData,
            Error::Undecodable { .. } | Error::Unmergeable { .. } => ErrorKind::InvalidData,
            Error::NoStore { .. } | Error::NoSuchKeyspace { .. } => ErrorKind::NotFound,
            Error::NotEmpty { .. } | Error::KeyspaceExists { .. } => ErrorKind::AlreadyExists,
            Error::Locked { .. } | Error::Busy { .. } | Error::Conflict { .. } => ErrorKind::ResourceBusy,
            Error::KeyTooLong { .. } | Error::ValueTooLong { .. } | Error::BatchTooLarge { .. } => {
                ErrorKind::InvalidInput
            }
            Error::Invalid { .. } | Error::WrongTypes { .. } => ErrorKind::InvalidInput,
            Error::Unsupported { .. } => ErrorKind::Unsupported,
            Error::Full { .. } => ErrorKind::StorageFull,
            Error::Deadlock { .. } => ErrorKind::Deadlock,
            Error::LockTimeout { .. } => ErrorKind::TimedOut,
            Error::WrongKey { .. } => ErrorKind::PermissionDenied,
            _ => ErrorKind::Other,
        }
    }
}

fn may_pass(kind: ErrorKind) -> bool {
    matches!(
        kind,
        ErrorKind::TimedOut | ErrorKind::Interrupted | ErrorKind::ResourceBusy | ErrorKind::WouldBlock
    )
}

/// Keeps the error, which `io::Error::downcast` returns. A missing file of a store is damage, so its kind
/// is `InvalidData`, and not `NotFound`.
impl From<Error> for io::Error {
    fn from(error: Error) -> io::Error {
        io::Error::new(error.io_kind(), error)
    }
}
