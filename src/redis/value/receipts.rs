//! [`Receipted`]: a header together with the receipts of the pops that have changed it.
//! `collection/FORMAT.md` has the bytes.

use super::kind::{Kind, MARK};

/// Names one round of consensus of one process.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Receipt {
    /// A number that no other process has or had.
    pub writer: u64,
    /// It grows with each round of the writer.
    pub number: u64,
}

/// A stored value, split into its receipts and the rest. Only collections in linearizable keyspaces have
/// receipts.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Receipted<'a> {
    /// At most 255, oldest first.
    pub receipts: Vec<Receipt>,
    /// Whether the round of the last receipt takes all elements. Readers still see them, and the next writer
    /// must delete the key.
    pub is_doomed: bool,
    /// The value without receipts. It is the end of the stored one.
    pub value: &'a [u8],
}

impl<'a> Receipted<'a> {
    /// Splits any stored value.
    pub fn of(stored: &'a [u8]) -> Receipted<'a> {
        Receipted::decode(stored).unwrap_or(Receipted {
            receipts: Vec::new(),
            is_doomed: false,
            value: stored,
        })
    }

    fn decode(stored: &'a [u8]) -> Option<Receipted<'a>> {
        let (&[kind, is_doomed, count], mut rest) = stored.strip_prefix(MARK)?.split_first_chunk()?;
        if !kind.is_ascii_uppercase() {
            return None;
        }
        let mut number = || Some(u64::from_le_bytes(rest.split_off(..size_of::<u64>())?.try_into().ok()?));
        let receipts = (0..count).map(|_| Some(Receipt { writer: number()?, number: number()? }));
        let receipts = receipts.collect::<Option<_>>()?;
        Some(Receipted { receipts, is_doomed: is_doomed != 0, value: rest })
    }

    /// The stored value. A string keeps no receipts.
    pub fn encode(&self) -> Vec<u8> {
        let Some(kind) = Kind::of(self.value).filter(|_| !self.receipts.is_empty()) else {
            return self.value.to_vec();
        };
        let mut stored = MARK.to_vec();
        stored.extend([(kind as u8).to_ascii_uppercase(), self.is_doomed.into(), self.receipts.len() as u8]);
        for Receipt { writer, number } in &self.receipts {
            stored.extend(writer.to_le_bytes());
            stored.extend(number.to_le_bytes());
        }
        stored.extend_from_slice(self.value);
        stored
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::value::list;

    #[test]
    fn receipts_keep_the_type_and_come_off_again() {
        let mut value = list::MARK.to_vec();
        list::append(&mut value, b"job");
        let receipts = vec![Receipt { writer: 1, number: 2 }, Receipt { writer: u64::MAX, number: 0 }];
        let receipted = Receipted { receipts, is_doomed: true, value: &value };
        let stored = receipted.encode();
        assert_eq!(stored[MARK.len()..][..19], *b"L\x01\x02\x01\0\0\0\0\0\0\0\x02\0\0\0\0\0\0\0");
        assert_eq!((Receipted::of(&stored), Kind::of(&stored)), (receipted, Some(Kind::List)));
        for plain in [&value[..], b"text", &stored[..MARK.len() + 20]] {
            let split = Receipted::of(plain);
            assert!(split.receipts.is_empty() && !split.is_doomed && split.encode() == plain);
        }
    }
}
