//! What commands ask of a whole keyspace, and what they get: pages, matching keys and counts.

use super::cursors::{ScanPosition, ScanPositions};
use super::glob::Glob;
use crate::reply::Reply;
use crate::value::type_name;
use std::sync::Arc;

/// A call of `SCAN`.
#[derive(Debug)]
pub struct Scan {
    /// Where the page begins.
    pub position: ScanPosition,
    /// Which keys it has.
    pub wanted: ScanFilter,
    pub(crate) positions: Arc<ScanPositions>,
    pub(crate) database: usize,
}

/// Which keys a scan returns.
#[derive(Clone, Debug)]
pub struct ScanFilter {
    pub(crate) pattern: Option<Glob>,
    /// How many keys a page looks at, including those that do not match.
    pub count: usize,
    /// The type that the values must have, such as `string`. The comparison ignores case.
    pub type_name: Option<Vec<u8>>,
}

impl ScanFilter {
    /// Returns the prefix that all matching keys share.
    pub(crate) fn prefix(&self) -> &[u8] {
        self.pattern.as_ref().map_or(&[][..], |glob| glob.prefix())
    }

    /// Whether a key matches the pattern.
    pub fn is_wanted(&self, key: &[u8]) -> bool {
        self.pattern.as_ref().is_none_or(|glob| glob.matches(key))
    }

    /// Whether a value has the wanted type.
    pub fn is_wanted_value(&self, value: &[u8]) -> bool {
        self.type_name.as_ref().is_none_or(|name| name.eq_ignore_ascii_case(type_name(value).as_bytes()))
    }
}

/// One page of a scan.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ScanPage {
    /// The wanted keys.
    pub keys: Vec<Vec<u8>>,
    /// Where the next page begins. After the last page, this is [`ScanPosition::Start`].
    pub next: ScanPosition,
}

/// The keys that match a pattern, for `KEYS`. Each is encoded as it is read, so that the keys are not in
/// memory twice.
#[derive(Debug)]
pub struct Matches {
    pub(crate) pattern: Glob,
    /// The most bytes of `encoded`.
    pub(crate) limit: usize,
    /// Sorted keys that are left out.
    pub(crate) skipped: Vec<Vec<u8>>,
    pub(crate) count: usize,
    pub(crate) encoded: Vec<u8>,
}

impl Matches {
    /// Adds a key if it matches. Returns whether there is room for more.
    pub fn offer(&mut self, key: &[u8]) -> bool {
        if self.pattern.matches(key) && self.skipped.binary_search_by(|other| other[..].cmp(key)).is_err() {
            self.count += 1;
            Reply::new(&mut self.encoded, false).bulk(key);
        }
        self.encoded.len() <= self.limit
    }
}

/// How many keys there are.
#[derive(Clone, Copy, Debug, Default)]
pub struct KeyCounts {
    /// All keys.
    pub keys: u64,
    /// The keys with an expiry, or 0 if that is not known.
    pub expiring: u64,
}
