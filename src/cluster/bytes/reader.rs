//! [`Reader`]: decodes the parts of stored bytes, which may be damaged.
//!
//! Invariants:
//! - Nothing is allocated for a length or a count that the remaining input cannot hold.
//! - Each value has exactly one encoding, so a number that is longer than necessary is rejected.

use crate::id::NodeId;

const ENDS_EARLY: &str = "it ends too early";

/// The largest size of a varint.
const VARINT_MAX: usize = 10;

/// What is wrong with the input, and at which offset.
#[derive(Clone, Copy)]
pub(crate) struct Flaw {
    pub(crate) what: &'static str,
    pub(crate) at: usize,
}

/// Decodes parts from the front of the input. A method returns `None` if the input is too short or malformed,
/// and [`Reader::whole`] then says why.
pub(crate) struct Reader<'a> {
    len: usize,
    rest: &'a [u8],
    flaw: Flaw,
}

impl<'a> Reader<'a> {
    pub(crate) fn new(bytes: &'a [u8]) -> Reader<'a> {
        Reader { len: bytes.len(), rest: bytes, flaw: Flaw { what: ENDS_EARLY, at: 0 } }
    }

    /// Decodes all remaining input with `read`.
    pub(crate) fn whole<T>(mut self, read: impl FnOnce(&mut Self) -> Option<T>) -> Result<T, Flaw> {
        let value = read(&mut self).ok_or(self.flaw)?;
        match self.left() {
            0 => Ok(value),
            _ => Err(Flaw { what: "it goes on after its end", at: self.offset() }),
        }
    }

    /// Records what is wrong at the current offset, and returns `None`.
    pub(crate) fn wrong<T>(&mut self, what: &'static str) -> Option<T> {
        self.wrong_after(0, what)
    }

    fn wrong_after<T>(&mut self, n: usize, what: &'static str) -> Option<T> {
        self.flaw = Flaw { what, at: self.offset() + n };
        None
    }

    /// The number of bytes consumed.
    pub(crate) fn offset(&self) -> usize {
        self.len - self.rest.len()
    }

    pub(crate) fn left(&self) -> usize {
        self.rest.len()
    }

    pub(crate) fn take(&mut self, n: usize) -> Option<&'a [u8]> {
        let Some((taken, rest)) = self.rest.split_at_checked(n) else { return self.wrong(ENDS_EARLY) };
        self.rest = rest;
        Some(taken)
    }

    pub(crate) fn array<const N: usize>(&mut self) -> Option<[u8; N]> {
        self.take(N)?.try_into().ok()
    }

    pub(crate) fn u8(&mut self) -> Option<u8> {
        self.array().map(u8::from_le_bytes)
    }

    pub(crate) fn u32(&mut self) -> Option<u32> {
        self.array().map(u32::from_le_bytes)
    }

    pub(crate) fn u64(&mut self) -> Option<u64> {
        self.array().map(u64::from_le_bytes)
    }

    pub(crate) fn u128(&mut self) -> Option<u128> {
        self.array().map(u128::from_le_bytes)
    }

    pub(crate) fn node(&mut self) -> Option<NodeId> {
        self.u64().map(NodeId)
    }

    pub(crate) fn flag(&mut self) -> Option<bool> {
        match self.u8()? {
            0 => Some(false),
            1 => Some(true),
            _ => self.wrong("a flag is neither 0 nor 1"),
        }
    }

    /// Decodes a varint, which must have its shortest form.
    #[inline]
    pub(crate) fn varint(&mut self) -> Option<u64> {
        let mut number = 0u64;
        for i in 0..VARINT_MAX {
            let Some(&byte) = self.rest.get(i) else { return self.wrong_after(i, ENDS_EARLY) };
            if i == VARINT_MAX - 1 && byte > 1 {
                break;
            }
            number |= u64::from(byte & 0x7f) << (7 * i);
            if byte < 0x80 {
                self.rest = &self.rest[i + 1..];
                let is_padded = byte == 0 && i > 0;
                return if is_padded {
                    self.wrong("a number is longer than it need be")
                } else {
                    Some(number)
                };
            }
        }
        self.wrong_after(VARINT_MAX, "a number does not fit 64 bits")
    }

    /// Decodes a varint that must fit a smaller type.
    pub(crate) fn number<T: TryFrom<u64>>(&mut self) -> Option<T> {
        T::try_from(self.varint()?).ok().or_else(|| self.wrong("a number is too large for what it counts"))
    }

    /// Decodes the number of items that follow. Each takes at least `least` bytes, and the remaining input
    /// must hold them.
    pub(crate) fn count(&mut self, least: usize) -> Option<usize> {
        match self.varint()? {
            count if count > (self.left() / least) as u64 => {
                self.wrong("a count is more than the rest can hold")
            }
            count => Some(count as usize),
        }
    }

    /// Decodes a [count](Reader::count), and that many items.
    pub(crate) fn list<T>(
        &mut self,
        least: usize,
        mut read: impl FnMut(&mut Self) -> Option<T>,
    ) -> Option<Vec<T>> {
        let count = self.count(least)?;
        let mut items = Vec::with_capacity(count);
        for _ in 0..count {
            items.push(read(self)?);
        }
        Some(items)
    }

    /// Decodes a length, and takes that many bytes.
    pub(crate) fn bytes(&mut self) -> Option<&'a [u8]> {
        let len = self.number()?;
        self.take(len)
    }

    pub(crate) fn text(&mut self) -> Option<String> {
        String::from_utf8(self.bytes()?.to_vec()).ok().or_else(|| self.wrong("a text is not UTF-8"))
    }
}
