//! [`Change`]: what a read-modify-write does to a key.

use super::stored::StoredValue;
use std::borrow::Cow;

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

impl Expiry {
    /// When a key that held `stored` expires after the write.
    pub(crate) fn after(self, stored: Option<&StoredValue>) -> Option<u64> {
        match self {
            Expiry::Never => None,
            Expiry::Keep => stored.and_then(|stored| stored.expires_at),
            Expiry::At(at) => Some(at),
        }
    }
}

/// How a read-modify-write changes a key.
pub(crate) enum Change<'a> {
    /// Leaves the key unchanged.
    None,
    /// Writes a string.
    Put(Cow<'a, [u8]>, Expiry),
    /// Changes only the expiry.
    Expire(Expiry),
    /// Deletes the key.
    Delete,
}
