//! Keys, values, ranges and writes. No two drawn values are equal, except empty ones. So a wrong result shows
//! from which moment it is.

use esker::layers::random::Random;
use std::fmt;
use std::ops::Bound;
use std::sync::{Arc, LazyLock};

/// The most keyspaces that exist at the same time. Number 0 is the default keyspace.
pub const KEYSPACES: usize = 4;

/// A key.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct Key(pub Vec<u8>);

impl AsRef<[u8]> for Key {
    fn as_ref(&self) -> &[u8] {
        &self.0
    }
}

impl fmt::Debug for Key {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if self.0.len() > 24 {
            return write!(f, "\"{}…\"*{}", self.0[..2].escape_ascii(), self.0.len());
        }
        write!(f, "\"{}\"", self.0.escape_ascii())
    }
}

impl Key {
    /// One of many keys that lie in no order.
    pub fn scattered(index: usize) -> Key {
        Key(format!("key/{:03}/{index}", index * 73 % 200).into_bytes())
    }
}

/// A value or an operand.
#[derive(Clone, PartialEq, Eq)]
pub struct Value {
    /// Unique among the writes of the case.
    pub number: u32,
    /// The bytes.
    pub bytes: Arc<[u8]>,
}

/// Bytes that do not compress. Longer than any value.
static NOISE: LazyLock<Vec<u8>> = LazyLock::new(|| Random::new(0).bytes(4 << 20));

impl Value {
    /// A value that begins with its number. Those with even numbers compress well.
    pub fn new(number: u32, len: usize) -> Value {
        let mut bytes = format!("v{number}.").into_bytes();
        if number.is_multiple_of(2) {
            bytes.extend_from_slice(&vec![b'.'; len]);
        } else {
            let start = Random::new(number.into()).index(NOISE.len() - len);
            bytes.extend_from_slice(&NOISE[start..start + len]);
        }
        Value { number, bytes: bytes[..len].into() }
    }
}

impl AsRef<[u8]> for Value {
    fn as_ref(&self) -> &[u8] {
        &self.bytes
    }
}

impl fmt::Debug for Value {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "v{}*{}", self.number, self.bytes.len())
    }
}

/// A range of keys.
#[derive(Clone, PartialEq, Eq)]
pub struct Span {
    /// The lower bound.
    pub start: Bound<Key>,
    /// The upper bound.
    pub end: Bound<Key>,
}

impl Span {
    /// All keys.
    pub const ALL: Span = Span { start: Bound::Unbounded, end: Bound::Unbounded };

    /// The bounds as the engine takes them.
    pub fn bounds(&self) -> (Bound<&[u8]>, Bound<&[u8]>) {
        fn slice(bound: &Bound<Key>) -> Bound<&[u8]> {
            bound.as_ref().map(|key| key.0.as_slice())
        }
        (slice(&self.start), slice(&self.end))
    }

    /// Whether no key can lie in the range.
    pub fn is_empty(&self) -> bool {
        let least = match &self.start {
            Bound::Included(key) => key.0.clone(),
            Bound::Excluded(key) => [&key.0[..], &[0]].concat(),
            Bound::Unbounded => Vec::new(),
        };
        !self.contains(&least)
    }

    /// Whether the range contains the key.
    pub fn contains(&self, key: &[u8]) -> bool {
        std::ops::RangeBounds::<[u8]>::contains(&self.bounds(), key)
    }
}

impl fmt::Debug for Span {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.start {
            Bound::Included(key) => write!(f, "[{key:?}")?,
            Bound::Excluded(key) => write!(f, "({key:?}")?,
            Bound::Unbounded => write!(f, "(")?,
        }
        f.write_str(" .. ")?;
        match &self.end {
            Bound::Included(key) => write!(f, "{key:?}]"),
            Bound::Excluded(key) => write!(f, "{key:?})"),
            Bound::Unbounded => write!(f, ")"),
        }
    }
}

/// A change of the keyspace with this number.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Write(pub usize, pub Edit);

/// A change of a keyspace.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Edit {
    /// Writes a key.
    Put(Key, Value),
    /// Writes a key that expires after this many seconds.
    PutExpiring(Key, Value, u64),
    /// Appends to a value.
    Merge(Key, Value),
    /// Deletes a key.
    Delete(Key),
    /// Deletes a range.
    DeleteRange(Span),
    /// Deletes the keys with a prefix.
    DeletePrefix(Key),
}

impl Edit {
    /// The key, if there is exactly one.
    pub fn key(&self) -> Option<&Key> {
        match self {
            Edit::Put(key, _) | Edit::PutExpiring(key, ..) | Edit::Merge(key, _) | Edit::Delete(key) => {
                Some(key)
            }
            Edit::DeleteRange(_) | Edit::DeletePrefix(_) => None,
        }
    }

    /// The bytes of its keys and its value.
    pub fn size(&self) -> usize {
        let of_bound = |bound: &Bound<Key>| match bound {
            Bound::Included(key) | Bound::Excluded(key) => key.0.len(),
            Bound::Unbounded => 0,
        };
        match self {
            Edit::Put(key, value) | Edit::PutExpiring(key, value, _) | Edit::Merge(key, value) => {
                key.0.len() + value.bytes.len()
            }
            Edit::Delete(key) | Edit::DeletePrefix(key) => key.0.len(),
            Edit::DeleteRange(span) => of_bound(&span.start) + of_bound(&span.end),
        }
    }
}
