//! [`Sibling`]: a value, or a tombstone, that no known write has replaced.

use super::dot::Dot;
use esker::Slice;
use xxhash_rust::xxh3::xxh3_64;

/// Whether the bytes of a value are loaded.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Body {
    /// The bytes are loaded.
    Here(Slice),
    /// The bytes are stored outside the key's record, and were not read or not sent.
    Elsewhere,
}

/// What a write stored.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Content {
    /// A value.
    Value {
        /// The XXH3 hash (64 bits) of its bytes.
        hash: u64,
        /// Its length in bytes.
        len: u32,
        /// Its bytes, if they are loaded.
        body: Body,
    },
    /// A delete. It is kept so that older values do not return.
    Tombstone,
}

/// A value or a tombstone, with the write that made it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Sibling {
    /// The identifier of the write that made this sibling.
    pub dot: Dot,
    /// What the write stored.
    pub content: Content,
    /// When the value expires, in milliseconds since 1970.
    pub expires_at: Option<u64>,
    /// The dot that the write had first, if a proposer of a linearizable keyspace has stored it again.
    pub origin: Option<Dot>,
}

impl Sibling {
    /// Creates a sibling for a value whose `bytes` are in memory.
    pub fn value(dot: Dot, bytes: Slice, expires_at: Option<u64>) -> Sibling {
        let (hash, len) = (xxh3_64(&bytes), u32::try_from(bytes.len()).unwrap_or(u32::MAX));
        Sibling {
            dot,
            content: Content::Value { hash, len, body: Body::Here(bytes) },
            expires_at,
            origin: None,
        }
    }

    /// A tombstone.
    pub fn tombstone(dot: Dot) -> Sibling {
        Sibling { dot, content: Content::Tombstone, expires_at: None, origin: None }
    }

    /// The dot by which clients know the write. Only another write of a client changes it.
    pub fn first_dot(&self) -> Dot {
        self.origin.unwrap_or(self.dot)
    }

    /// Whether it is a tombstone.
    pub(crate) fn is_tombstone(&self) -> bool {
        matches!(self.content, Content::Tombstone)
    }

    /// The bytes of the value, if they are loaded.
    pub fn bytes(&self) -> Option<&Slice> {
        match &self.content {
            Content::Value { body: Body::Here(bytes), .. } => Some(bytes),
            _ => None,
        }
    }

    /// The length of the value, whether its bytes are loaded or not. 0 for a tombstone.
    pub(crate) fn value_len(&self) -> usize {
        match self.content {
            Content::Value { len, .. } => len as usize,
            Content::Tombstone => 0,
        }
    }

    /// Returns whether the sibling is a value that has expired at the time `wall_millis`.
    pub(crate) fn has_expired(&self, wall_millis: u64) -> bool {
        self.expires_at.is_some_and(|end| end <= wall_millis)
    }

    /// Returns whether readers see the sibling at the time `wall_millis`: it is not a tombstone and has not
    /// expired.
    pub fn is_visible(&self, wall_millis: u64) -> bool {
        !self.is_tombstone() && self.expires_at.is_none_or(|end| end > wall_millis)
    }
}
