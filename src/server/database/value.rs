//! What a key holds, and how commands change it.

use super::list::is_list;
use esker::Slice;
use std::borrow::Cow;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

/// The current time in the unit of expiries: milliseconds since 1970 by the system's clock.
pub(crate) fn now_ms() -> u64 {
    millis_of(SystemTime::now())
}

/// Converts `time` to milliseconds since 1970.
pub(super) fn millis_of(time: SystemTime) -> u64 {
    time.duration_since(UNIX_EPOCH).map_or(0, |since| since.as_millis() as u64)
}

/// Converts milliseconds since 1970 to the engine's expiry type.
pub(super) fn time_of(millis: u64) -> esker::Expiry {
    let since = Duration::from_millis(millis);
    UNIX_EPOCH.checked_add(since).map_or(esker::Expiry::After(since), esker::Expiry::At)
}

/// The type of a stored value, as `TYPE` names it.
pub(crate) fn type_name(value: &[u8]) -> &'static str {
    if is_list(value) { "list" } else { "string" }
}

/// A value and its expiry. Expired values are never returned as a `StoredValue`.
#[derive(Clone, Debug)]
pub(crate) struct StoredValue {
    pub(crate) value: Slice,
    /// In milliseconds since 1970.
    pub(crate) expires_at: Option<u64>,
}

/// What happens to the expiry of a key when its value is written.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Expiry {
    /// Removes the expiry.
    Never,
    /// Keeps the current expiry.
    Keep,
    /// Sets the expiry to this time, in milliseconds since 1970.
    At(u64),
}

/// How a read-modify-write changes a key.
#[derive(Clone, Debug)]
pub(crate) enum Change<'a> {
    /// Leaves the key unchanged.
    None,
    /// Writes a value.
    Put(Cow<'a, [u8]>, Expiry),
    /// Changes only the expiry.
    Expire(Expiry),
    /// Deletes the key.
    Delete,
}
