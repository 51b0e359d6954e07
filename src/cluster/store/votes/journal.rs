//! The encoding of a *journal*: a hidden key whose value lists changes to several keys that take effect
//! together. See [`crate::consensus`].
//!
//! ```text
//! ┌───────────┬──────────────┬─────┬────────┬────────────┬───────┐
//! │ version 1 │ count varint │ key │ kind 1 │ expires at │ value │ ... count times
//! └───────────┴──────────────┴─────┴────────┴────────────┴───────┘
//! ```
//! The kind is 0 for a delete, 1 for a value, and 2 for a value that expires. Only kind 2 has the field
//! `expires at`, a varint of milliseconds since 1970. Keys and values begin with their length, a varint.

use crate::bytes::{Reader, Writer};
use crate::causality::{Dot, Sibling};
use crate::consensus::is_of_ballot;
use crate::store::operation::Change;
use esker::Slice;

const VERSION: u8 = 1;

pub(crate) fn encode(changes: &[(Slice, Change)]) -> Slice {
    let mut out = vec![VERSION];
    Writer::new(&mut out).list(changes, |writer, (key, change)| {
        writer.bytes(key);
        let Change::Put { value, expires_at } = change else { return writer.u8(0) };
        writer.u8(1 + u8::from(expires_at.is_some()));
        expires_at.iter().for_each(|at| writer.varint(*at));
        writer.bytes(value);
    });
    Slice::from(out)
}

/// Decodes a journal. Returns `None` if the bytes are malformed.
pub(crate) fn decode(bytes: &[u8]) -> Option<Vec<(Slice, Change)>> {
    let change = |reader: &mut Reader<'_>| {
        let key = Slice::copy_from(reader.bytes()?);
        let expires_at = match reader.u8()? {
            0 => return Some((key, Change::Delete)),
            1 => None,
            2 => Some(reader.varint()?),
            _ => return None,
        };
        Some((key, Change::Put { value: Slice::copy_from(reader.bytes()?), expires_at }))
    };
    // The count comes from another node, so the list grows only with the changes that are really there.
    let changes = |reader: &mut Reader<'_>| (0..reader.count(2)?).map(|_| change(reader)).collect();
    Reader::new(bytes.strip_prefix(&[VERSION])?).whole(changes).ok()
}

/// Returns whether a change in the journal with the dot `journal` replaces `held`, the current sibling of the
/// changed key. One-node clusters and the other conflict modes write keys without reading journals. The
/// journal must not replace such a write if that write is newer.
pub(crate) fn replaces(journal: Dot, held: Option<&Sibling>) -> bool {
    held.is_none_or(|held| is_of_ballot(held.dot) || held.dot.counter < journal.counter)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_journal_has_the_specified_bytes() {
        let slice = |text: &str| Slice::copy_from(text.as_bytes());
        let put = |value, expires_at| Change::Put { value: slice(value), expires_at };
        let changes = vec![
            (slice("a"), Change::Delete),
            (slice("b"), put("", None)),
            (slice("c"), put("v", Some(300))),
        ];
        let bytes = b"\x01\x03\x01a\x00\x01b\x01\x00\x01c\x02\xac\x02\x01v";
        assert_eq!(&encode(&changes)[..], bytes);
        assert_eq!(decode(bytes), Some(changes));
        assert!((0..bytes.len()).all(|len| decode(&bytes[..len]).is_none()));
    }
}
