//! Variable-length numbers (LEB128): seven bits in each byte, low bits first. The high bit says that more
//! bytes follow.

/// The length of the longest encoding.
pub const MAX_LEN: usize = 10;

/// Appends `number`.
#[inline]
pub fn put(out: &mut Vec<u8>, mut number: u64) {
    while number >= 0x80 {
        out.push(number as u8 | 0x80);
        number >>= 7;
    }
    out.push(number as u8);
}

/// Writes `number` to the front of `out`, and returns the rest.
///
/// # Panics
/// If `out` is shorter than the number's [`len`].
#[inline]
pub fn write(mut out: &mut [u8], mut number: u64) -> &mut [u8] {
    while number >= 0x80 {
        out[0] = number as u8 | 0x80;
        (out, number) = (&mut out[1..], number >> 7);
    }
    out[0] = number as u8;
    &mut out[1..]
}

/// Appends the length of `bytes`, then the bytes.
#[inline]
pub fn put_bytes(out: &mut Vec<u8>, bytes: &[u8]) {
    put(out, bytes.len() as u64);
    out.extend_from_slice(bytes);
}

/// The length of the encoding of `number`.
#[inline]
pub fn len(number: u64) -> usize {
    (64 - (number | 1).leading_zeros() as usize).div_ceil(7)
}

/// Reads numbers and byte strings from the front of a slice. Every method returns `None` if there are too few
/// bytes.
#[derive(Clone, Debug)]
pub struct Reader<'a> {
    bytes: &'a [u8],
}

impl<'a> Reader<'a> {
    /// Reads from the front of `bytes`.
    pub fn new(bytes: &'a [u8]) -> Reader<'a> {
        Reader { bytes }
    }

    /// Whether everything has been read.
    pub fn is_empty(&self) -> bool {
        self.bytes.is_empty()
    }

    /// The bytes that were not read yet.
    pub fn rest(&self) -> &'a [u8] {
        self.bytes
    }

    /// The next `n` bytes.
    #[inline]
    pub fn take(&mut self, n: usize) -> Option<&'a [u8]> {
        let (taken, rest) = self.bytes.split_at_checked(n)?;
        self.bytes = rest;
        Some(taken)
    }

    /// The next byte.
    #[inline]
    pub fn u8(&mut self) -> Option<u8> {
        let (&first, rest) = self.bytes.split_first()?;
        self.bytes = rest;
        Some(first)
    }

    /// The next two bytes, little-endian.
    #[inline]
    pub fn u16(&mut self) -> Option<u16> {
        let (first, rest) = self.bytes.split_first_chunk()?;
        self.bytes = rest;
        Some(u16::from_le_bytes(*first))
    }

    /// The next four bytes, little-endian.
    #[inline]
    pub fn u32(&mut self) -> Option<u32> {
        let (first, rest) = self.bytes.split_first_chunk()?;
        self.bytes = rest;
        Some(u32::from_le_bytes(*first))
    }

    /// The next eight bytes, little-endian.
    #[inline]
    pub fn u64(&mut self) -> Option<u64> {
        let (first, rest) = self.bytes.split_first_chunk()?;
        self.bytes = rest;
        Some(u64::from_le_bytes(*first))
    }

    /// The next variable-length number. `None` also if it does not fit into 64 bits.
    #[inline(always)]
    pub fn varint(&mut self) -> Option<u64> {
        let [byte @ ..0x80, rest @ ..] = self.bytes else { return self.long_varint() };
        self.bytes = rest;
        Some(u64::from(*byte))
    }

    #[inline]
    fn long_varint(&mut self) -> Option<u64> {
        let mut number = 0u64;
        for (i, &byte) in self.bytes.iter().enumerate().take(MAX_LEN) {
            if i == MAX_LEN - 1 && byte > 1 {
                return None;
            }
            number |= u64::from(byte & 0x7f) << (7 * i);
            if byte < 0x80 {
                self.bytes = &self.bytes[i + 1..];
                return Some(number);
            }
        }
        None
    }

    /// The next byte string: its length as a variable-length number, then its bytes.
    #[inline]
    pub fn bytes(&mut self) -> Option<&'a [u8]> {
        let len = usize::try_from(self.varint()?).ok()?;
        self.take(len)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn round_trip() {
        for shift in 0..64 {
            for number in [1u64 << shift, (1 << shift) - 1, u64::MAX >> shift] {
                let mut out = Vec::new();
                put(&mut out, number);
                assert_eq!(out.len(), len(number));
                let mut reader = Reader::new(&out);
                assert_eq!(reader.varint(), Some(number));
                assert!(reader.is_empty());
                assert_eq!(Reader::new(&out[..out.len() - 1]).varint(), None);
            }
        }
        assert_eq!(Reader::new(&[0xff; 10]).varint(), None);
        assert_eq!(Reader::new(&[5, 1, 2]).bytes(), None);
    }
}
