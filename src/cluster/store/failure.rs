//! Translates errors of the engine into [`StoreFailure`]s.

use super::operation::StoreFailure;
use esker::Error;

/// Converts an engine error from a write or a sync into a `StoreFailure`.
pub(super) fn of_write(error: Error) -> StoreFailure {
    match error {
        Error::ReadOnly { reason } => StoreFailure::ReadOnly(reason),
        // After these errors the engine accepts no writes until it is opened again.
        Error::Io { .. } | Error::Closed | Error::Panicked { .. } => {
            StoreFailure::ReadOnly(error.to_string())
        }
        Error::KeyTooLong { .. } | Error::ValueTooLong { .. } | Error::BatchTooLarge { .. } => {
            StoreFailure::TooLong(error.to_string())
        }
        Error::Busy { .. } => StoreFailure::Busy(error.to_string()),
        other => StoreFailure::Engine(other.to_string()),
    }
}

/// Converts an engine error from a read into a `StoreFailure`. Only proven damage becomes `Unreadable`, which makes the node heal
/// the record from other replicas. After any other error a later read may succeed.
pub(super) fn of_read(error: Error) -> StoreFailure {
    match error {
        Error::Corruption { .. } | Error::MissingFile { .. } => StoreFailure::Unreadable(error.to_string()),
        other => StoreFailure::Engine(other.to_string()),
    }
}

/// Returns the failure for stored bytes that cannot be decoded. `what` names the bytes in the message.
pub(super) fn of_record(what: &str, error: &dyn std::error::Error) -> StoreFailure {
    StoreFailure::Unreadable(format!("{what}: {error}"))
}
