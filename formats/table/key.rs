//! Internal keys: a user key, a sequence number and a kind.
//!
//! All interfaces pass an internal key as two values: `(user_key: &[u8], trailer: Trailer)`. The order is
//! user key ascending by bytes, then trailer descending. So the newest version of a key comes first.

use std::cmp::Ordering;
use std::fmt;

/// The longest user key, in bytes.
pub const MAX_KEY_LEN: usize = 65_535;

/// The longest value, in bytes (64 MiB).
pub const MAX_VALUE_LEN: usize = 64 << 20;

/// A sequence number: the position of a write in the global order of writes. It has 56 bits, see
/// [`MAX_SEQNO`].
pub type SeqNo = u64;

/// The largest sequence number. A snapshot at `MAX_SEQNO` sees everything.
pub const MAX_SEQNO: SeqNo = (1 << 56) - 1;

/// The kind of an entry.
///
/// The numbers are part of every format on disk and never change. If two entries had the same user key and
/// the same sequence number, the higher kind would sort first; the engine never writes such entries.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
#[repr(u8)]
#[non_exhaustive]
pub enum Kind {
    /// The key is deleted.
    Delete = 0,
    /// The key has this value.
    Put = 1,
    /// A merge operand, which the engine applies to the older value of the key.
    Merge = 2,
    /// A value, followed by the time at which it expires: a little-endian `u64` in milliseconds since 1970.
    PutExpiry = 3,
    /// A pointer to a value that another table holds. The engine defines its bytes. Only tables have such
    /// entries.
    ValuePointer = 4,
    /// A merge operand that combines several others. It is followed by the sequence number of the oldest
    /// combined operand, as a little-endian `u64`. Only tables have such entries.
    Combined = 5,
    /// Every key from the entry's key (inclusive) to its value (exclusive) is deleted. Only logs and
    /// memtables have such entries. In tables a range delete is a [`crate::RangeTombstone`].
    RangeDelete = 15,
}

impl Kind {
    /// The kind with this number, if it is known.
    #[inline]
    pub fn from_u8(number: u8) -> Option<Kind> {
        Some(match number {
            0 => Kind::Delete,
            1 => Kind::Put,
            2 => Kind::Merge,
            3 => Kind::PutExpiry,
            4 => Kind::ValuePointer,
            5 => Kind::Combined,
            15 => Kind::RangeDelete,
            _ => return None,
        })
    }

    /// Whether the engine writes entries of this kind to tables.
    pub fn is_in_tables(self) -> bool {
        self != Kind::RangeDelete
    }
}

/// A sequence number and a kind in one word: `seqno << 8 | kind`.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Default)]
#[repr(transparent)]
pub struct Trailer(pub u64);

impl Trailer {
    /// The trailer that sorts before every entry of its user key.
    pub const FIRST: Trailer = Trailer(u64::MAX);
    /// The trailer that sorts last among all trailers of a user key.
    pub const LAST: Trailer = Trailer(0);

    /// Joins a sequence number (at most [`MAX_SEQNO`]) and a kind.
    #[inline]
    pub fn new(seqno: SeqNo, kind: Kind) -> Trailer {
        debug_assert!(seqno <= MAX_SEQNO);
        Trailer(seqno << 8 | kind as u64)
    }

    /// Returns the seek target for a lookup at `snapshot`. Among the entries of one user key, it sorts after
    /// those that are too new for the snapshot, and before those that the snapshot sees.
    #[inline]
    pub fn lookup(snapshot: SeqNo) -> Trailer {
        Trailer(snapshot << 8 | 0xff)
    }

    /// The sequence number.
    #[inline]
    pub fn seqno(self) -> SeqNo {
        self.0 >> 8
    }

    /// The kind, if its number is known.
    #[inline]
    pub fn kind(self) -> Option<Kind> {
        Kind::from_u8(self.0 as u8)
    }

    /// The kind's number as stored.
    #[inline]
    pub fn kind_number(self) -> u8 {
        self.0 as u8
    }

    /// The same kind with another sequence number.
    #[inline]
    pub fn with_seqno(self, seqno: SeqNo) -> Trailer {
        Trailer(seqno << 8 | (self.0 & 0xff))
    }
}

impl fmt::Debug for Trailer {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.kind() {
            Some(kind) => write!(f, "{kind:?}@{}", self.seqno()),
            None => write!(f, "kind{}@{}", self.kind_number(), self.seqno()),
        }
    }
}

/// Compares two internal keys: user key ascending, trailer descending.
#[inline]
pub fn compare(a_key: &[u8], a: Trailer, b_key: &[u8], b: Trailer) -> Ordering {
    compare_bytes(a_key, b_key).then_with(|| b.cmp(&a))
}

/// Compares two user keys, like `a.cmp(b)`. It is faster for keys of a few words, because it calls no
/// `memcmp`.
#[inline(always)]
pub fn compare_bytes(a: &[u8], b: &[u8]) -> Ordering {
    const WORD: usize = size_of::<u64>();
    let len = a.len().min(b.len());
    if !(WORD..=3 * WORD).contains(&len) {
        return a.cmp(b);
    }
    // The words may overlap.
    for at in [0, WORD.min(len - WORD), len - WORD] {
        let (of_a, of_b) = (head(&a[at..at + WORD]), head(&b[at..at + WORD]));
        if of_a != of_b {
            return of_a.cmp(&of_b);
        }
    }
    a.len().cmp(&b.len())
}

/// The first eight bytes of a key as a big-endian number, padded with zero bytes.
///
/// If `head(a) < head(b)`, then `a < b`. If the heads are equal, compare the whole keys.
#[inline]
pub fn head(key: &[u8]) -> u64 {
    if let Some(first) = key.first_chunk::<8>() {
        return u64::from_be_bytes(*first);
    }
    let mut bytes = [0u8; 8];
    bytes[..key.len()].copy_from_slice(key);
    u64::from_be_bytes(bytes)
}

/// The length of the longest common prefix of two keys.
#[inline]
pub fn common_len(a: &[u8], b: &[u8]) -> usize {
    let mut len = 0;
    for (a, b) in a.as_chunks::<8>().0.iter().zip(b.as_chunks::<8>().0) {
        let differing = u64::from_le_bytes(*a) ^ u64::from_le_bytes(*b);
        if differing != 0 {
            return len + differing.trailing_zeros() as usize / 8;
        }
        len += 8;
    }
    len + a[len..].iter().zip(&b[len..]).take_while(|(a, b)| a == b).count()
}

/// The hash of a user key for filters and hash indexes: XXH3, 64 bits, seed 0.
#[inline]
pub fn filter_hash(user_key: &[u8]) -> u64 {
    xxhash_rust::xxh3::xxh3_64(user_key)
}

/// A user key to look up. Its head (first eight bytes) and its hash are computed once and reused for every
/// table.
#[derive(Clone, Copy, Debug)]
pub struct LookupKey<'a> {
    /// The key that is looked up.
    pub user_key: &'a [u8],
    /// [`head`] of the key.
    pub head: u64,
    /// [`filter_hash`] of the key.
    pub hash: u64,
    /// The newest sequence number that the lookup sees.
    pub snapshot: SeqNo,
}

impl<'a> LookupKey<'a> {
    /// A lookup of `user_key` that sees sequence numbers up to `snapshot`.
    #[inline]
    pub fn new(user_key: &'a [u8], snapshot: SeqNo) -> LookupKey<'a> {
        LookupKey { user_key, head: head(user_key), hash: filter_hash(user_key), snapshot }
    }

    /// The trailer to seek to.
    #[inline]
    pub fn trailer(&self) -> Trailer {
        Trailer::lookup(self.snapshot)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn words_give_the_order_of_bytes() {
        let keys =
            (0..28).flat_map(|len| (0..=len).map(move |at| (0..len).map(move |i| u8::from(i == at) << 7)));
        let keys = Vec::from_iter(keys.map(Vec::from_iter));
        for a in &keys {
            assert!(keys.iter().all(|b| compare_bytes(a, b) == a.cmp(b)), "{a:?}");
        }
    }

    #[test]
    fn newest_version_sorts_first() {
        let old = Trailer::new(7, Kind::Put);
        let new = Trailer::new(8, Kind::Delete);
        assert_eq!(compare(b"k", new, b"k", old), Ordering::Less);
        assert_eq!(compare(b"k", old, b"l", new), Ordering::Less);
        assert_eq!(compare(b"k", Trailer::lookup(8), b"k", new), Ordering::Less);
        assert_eq!(compare(b"k", Trailer::lookup(7), b"k", new), Ordering::Greater);
    }

    #[test]
    fn heads_never_contradict_the_order() {
        let keys: [&[u8]; 8] = [
            b"",
            b"\0",
            b"\0\0",
            b"a",
            b"aaaaaaaa",
            b"aaaaaaaab",
            b"aaaaaaab",
            b"\xff\xff\xff\xff\xff\xff\xff\xff\xff",
        ];
        for a in keys {
            for b in keys {
                if head(a) != head(b) {
                    assert_eq!(head(a).cmp(&head(b)), a.cmp(b), "{a:?} {b:?}");
                }
            }
        }
    }

    #[test]
    fn kinds_keep_their_numbers() {
        for number in 0..=255u8 {
            if let Some(kind) = Kind::from_u8(number) {
                assert_eq!(kind as u8, number);
            }
        }
    }
}
