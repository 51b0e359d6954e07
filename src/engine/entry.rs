//! [`Entry`]: what a stored entry says about its key.
//!
//! Logs, memtables and tables store an entry as a [`Kind`] and some bytes. This file translates between the
//! two forms. The rest of the engine passes kinds along, but does not look at them.
//!
//! | kind | stored bytes | entry |
//! |---|---|---|
//! | `Put` | the value | [`Value`](Entry::Value) |
//! | `PutExpiry` | the value, then `expires_at` | [`Value`](Entry::Value) |
//! | `ValuePointer` | `table`, `bytes`, and `expires_at` if there is one | [`Pointer`](Entry::Pointer) |
//! | `Merge` | the operand | [`Operand`](Entry::Operand) |
//! | `Combined` | the operand, then `oldest` | [`Operand`](Entry::Operand) |
//! | `Delete` | none | [`Delete`](Entry::Delete) |
//! | `RangeDelete` | the end of the range | [`RangeDelete`](Entry::RangeDelete) |
//!
//! Numbers are little-endian. `bytes` is a `u32`, and the others are `u64`.

use esker_table::codec::varint::Reader;
use esker_table::key::MAX_VALUE_LEN;
use esker_table::{Found, Kind, SeqNo, Slice, Trailer};
use std::borrow::Cow;

/// The longest value that can have an expiry.
pub(crate) const MAX_EXPIRING_LEN: usize = MAX_VALUE_LEN - size_of::<u64>();

/// Where a long value is. The *value table* holds it under the key and the sequence number of the entry that
/// points to it, or under the sequence number 0 if it was ingested.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct ValuePlace {
    /// The number of the value table.
    pub(crate) table: u64,
    /// How many bytes the value takes there.
    pub(crate) bytes: u32,
}

/// A decoded entry. `B` holds its bytes: borrowed ones, or a [`Slice`] that shares them.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Entry<B> {
    /// The key has this value. From `expires_at` on, in milliseconds since 1970, the entry counts as a
    /// delete.
    Value { bytes: B, expires_at: Option<u64> },
    /// The same for a value that is kept apart. Only tables have such entries.
    Pointer { to: ValuePlace, expires_at: Option<u64> },
    /// A change of the key's older value. If it combines several writes, `oldest` is the sequence number of
    /// the first.
    Operand { bytes: B, oldest: Option<SeqNo> },
    /// The key has no value.
    Delete,
    /// No key from the entry's key up to `end` (exclusive) has a value. Only logs and memtables have such
    /// entries.
    RangeDelete { end: B },
}

impl<'a> Entry<&'a [u8]> {
    /// A value that never expires.
    #[inline]
    pub(crate) fn lasting(bytes: &'a [u8]) -> Self {
        Entry::Value { bytes, expires_at: None }
    }

    /// Returns `None` if this version does not know the kind, or if the bytes are too short for their number.
    #[inline]
    pub(crate) fn decode(trailer: Trailer, stored: &'a [u8]) -> Option<Self> {
        let numbered = || stored.split_last_chunk().map(|(bytes, last)| (bytes, u64::from_le_bytes(*last)));
        Some(match trailer.kind()? {
            Kind::Put => Entry::lasting(stored),
            Kind::PutExpiry => numbered().map(|(bytes, at)| Entry::Value { bytes, expires_at: Some(at) })?,
            Kind::ValuePointer => Entry::pointer(stored)?,
            Kind::Merge => Entry::Operand { bytes: stored, oldest: None },
            Kind::Combined => numbered().map(|(bytes, at)| Entry::Operand { bytes, oldest: Some(at) })?,
            Kind::Delete => Entry::Delete,
            Kind::RangeDelete => Entry::RangeDelete { end: stored },
            _ => return None,
        })
    }

    #[inline(never)]
    fn pointer(stored: &[u8]) -> Option<Self> {
        let mut reader = Reader::new(stored);
        let to = ValuePlace { table: reader.u64()?, bytes: reader.u32()? };
        let expires_at = reader.u64();
        reader.is_empty().then_some(Entry::Pointer { to, expires_at })
    }

    /// The kind and the bytes to store. Always inlined, because most callers pass a constant variant.
    #[inline(always)]
    pub(crate) fn encode(self) -> (Kind, Cow<'a, [u8]>) {
        let numbered = |bytes: &[u8], number: u64| [bytes, &number.to_le_bytes()].concat().into();
        match self {
            Entry::Value { bytes, expires_at: None } => (Kind::Put, bytes.into()),
            Entry::Value { bytes, expires_at: Some(at) } => (Kind::PutExpiry, numbered(bytes, at)),
            Entry::Pointer { to, expires_at } => {
                let mut stored = [&to.table.to_le_bytes()[..], &to.bytes.to_le_bytes()].concat();
                stored.extend(expires_at.into_iter().flat_map(u64::to_le_bytes));
                (Kind::ValuePointer, stored.into())
            }
            Entry::Operand { bytes, oldest: None } => (Kind::Merge, bytes.into()),
            Entry::Operand { bytes, oldest: Some(at) } => (Kind::Combined, numbered(bytes, at)),
            Entry::Delete => (Kind::Delete, Cow::Borrowed(&[])),
            Entry::RangeDelete { end } => (Kind::RangeDelete, end.into()),
        }
    }
}

impl Entry<Slice> {
    /// Like [`decode`](Entry::decode). The entry shares the memory of the stored bytes.
    pub(crate) fn shared(Found { trailer, value }: Found) -> Option<Self> {
        let lengths = Entry::decode(trailer, &value)?.map(<[u8]>::len);
        Some(lengths.map(|len| value.into_part(0..len)))
    }
}

impl<B> Entry<B> {
    /// The value or the operand.
    #[inline]
    pub(crate) fn bytes(self) -> Option<B> {
        if let Entry::Value { bytes, .. } | Entry::Operand { bytes, .. } = self { Some(bytes) } else { None }
    }

    #[inline]
    pub(crate) fn expires_at(&self) -> Option<u64> {
        if let Entry::Value { expires_at, .. } | Entry::Pointer { expires_at, .. } = self {
            *expires_at
        } else {
            None
        }
    }

    /// The same entry, with its bytes in another form.
    pub(crate) fn map<C>(self, convert: impl FnOnce(B) -> C) -> Entry<C> {
        match self {
            Entry::Value { bytes, expires_at } => Entry::Value { bytes: convert(bytes), expires_at },
            Entry::Pointer { to, expires_at } => Entry::Pointer { to, expires_at },
            Entry::Operand { bytes, oldest } => Entry::Operand { bytes: convert(bytes), oldest },
            Entry::Delete => Entry::Delete,
            Entry::RangeDelete { end } => Entry::RangeDelete { end: convert(end) },
        }
    }
}

/// Whether the stored bytes are the key's value as they are, for ever. Hot paths ask this first, and then
/// need not decode.
#[inline]
pub(crate) fn is_lasting(trailer: Trailer) -> bool {
    trailer.kind_number() == Kind::Put as u8
}

#[inline]
pub(crate) fn is_delete(trailer: Trailer) -> bool {
    trailer.kind_number() == Kind::Delete as u8
}

#[inline]
pub(crate) fn is_range_delete(trailer: Trailer) -> bool {
    trailer.kind_number() == Kind::RangeDelete as u8
}

#[inline]
pub(crate) fn is_pointer(trailer: Trailer) -> bool {
    trailer.kind_number() == Kind::ValuePointer as u8
}

/// Where the value is, if the entry is a pointer.
#[inline]
pub(crate) fn place_of(trailer: Trailer, stored: &[u8]) -> Option<ValuePlace> {
    match is_pointer(trailer).then(|| Entry::pointer(stored))?? {
        Entry::Pointer { to, .. } => Some(to),
        _ => None,
    }
}

#[inline]
pub(crate) fn is_operand(trailer: Trailer) -> bool {
    matches!(trailer.kind(), Some(Kind::Merge | Kind::Combined))
}

/// Whether this version writes entries of this kind to tables.
pub(crate) fn is_in_tables(trailer: Trailer) -> bool {
    trailer.kind().is_some_and(Kind::is_in_tables)
}

/// The trailer of a range delete.
pub(crate) fn range_delete(seqno: SeqNo) -> Trailer {
    Trailer::new(seqno, Kind::RangeDelete)
}

/// The sequence number of the oldest write that an entry contains. A value or a delete contains all earlier
/// writes of its key.
pub(crate) fn oldest_seqno(trailer: Trailer, stored: &[u8]) -> SeqNo {
    match Entry::decode(trailer, stored) {
        Some(Entry::Operand { oldest, .. }) => oldest.unwrap_or(trailer.seqno()),
        _ => 0,
    }
}

#[cfg(test)]
#[cfg(not(loom))]
mod tests {
    use super::*;

    #[test]
    fn each_entry_has_one_stored_form() {
        let (bytes, numbered) = (&b"v"[..], &b"v\x01\x02\0\0\0\0\0\0"[..]);
        let (to, pointer) =
            (ValuePlace { table: 7, bytes: 258 }, b"\x07\0\0\0\0\0\0\0\x02\x01\0\0\x01\x02\0\0\0\0\0\0");
        for (entry, kind, stored) in [
            (Entry::lasting(bytes), Kind::Put, bytes),
            (Entry::Value { bytes, expires_at: Some(513) }, Kind::PutExpiry, numbered),
            (Entry::Pointer { to, expires_at: None }, Kind::ValuePointer, &pointer[..12]),
            (Entry::Pointer { to, expires_at: Some(513) }, Kind::ValuePointer, pointer),
            (Entry::Operand { bytes, oldest: None }, Kind::Merge, bytes),
            (Entry::Operand { bytes, oldest: Some(513) }, Kind::Combined, numbered),
            (Entry::Delete, Kind::Delete, b""),
            (Entry::RangeDelete { end: bytes }, Kind::RangeDelete, bytes),
        ] {
            let trailer = Trailer::new(600, kind);
            assert_eq!(entry.encode(), (kind, stored.into()));
            assert_eq!(Entry::decode(trailer, stored), Some(entry));
            assert_eq!(Entry::shared(Found { trailer, value: stored.into() }), Some(entry.map(Slice::from)));
        }
    }

    #[test]
    fn an_unknown_kind_or_a_cut_number_is_no_entry() {
        for trailer in [Trailer::new(1, Kind::ValuePointer), Trailer::new(1, Kind::PutExpiry), Trailer(0x109)]
        {
            assert_eq!(Entry::decode(trailer, b"short"), None, "{trailer:?}");
        }
    }
}
