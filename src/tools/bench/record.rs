//! Keys and values of the workloads. A reader can validate a value from its key alone, without knowing who
//! wrote it or when. Each value starts with a *stamp*, a number that differs for each write:
//!
//! ```text
//!   key    16 decimal digits of the record's number; a missing key has a letter after them
//!   value  ┌──────────┬───────────────────────────┬──────────────────────────┐
//!          │ stamp 8  │ from stamp, key, length   │ last 8 bytes, repeated   │
//!          └──────────┴───────────────────────────┴──────────────────────────┘
//!          the first half does not compress, the second half does; a value below 8 bytes has no stamp
//! ```

use super::choice::mix;

/// Length of a key.
pub const KEY_LEN: usize = 16;

/// The key of record `number`.
pub fn key(number: u64) -> [u8; KEY_LEN] {
    let mut key = [b'0'; KEY_LEN];
    let mut rest = number;
    for digit in key.iter_mut().rev() {
        *digit = b'0' + (rest % 10) as u8;
        rest /= 10;
    }
    key
}

/// The number of the record with this key. `None` if no record can have it.
pub fn number_of(key: &[u8]) -> Option<u64> {
    let key: &[u8; KEY_LEN] = key.try_into().ok()?;
    let (high, low) = key.split_first_chunk::<8>()?;
    Some(eight_digits(*high)? * 100_000_000 + eight_digits(*low.first_chunk()?)?)
}

/// Parses eight digits at once: neighbouring digits are combined to pairs, then to fours, then to eight.
fn eight_digits(digits: [u8; 8]) -> Option<u64> {
    const ZEROS: u64 = 0x3030_3030_3030_3030;
    let digits = u64::from_le_bytes(digits);
    let values = digits.wrapping_sub(ZEROS);
    // A byte below `0` wraps around, which sets its high bit. A byte above `9` gets the high bit when 0x76 is
    // added.
    let outside = (values | values.wrapping_add(0x7676_7676_7676_7676)) & 0x8080_8080_8080_8080;
    if outside != 0 {
        return None;
    }
    let pairs = (values * 10 + (values >> 8)) & 0x00ff_00ff_00ff_00ff;
    let fours = (pairs * 100 + (pairs >> 16)) & 0x0000_ffff_0000_ffff;
    Some((fours * 10_000 + (fours >> 32)) & 0xffff_ffff)
}

/// Replaces the content of `out` with the value of record `number` for this stamp and length.
pub(crate) fn fill_value(number: u64, stamp: u64, len: usize, out: &mut Vec<u8>) {
    out.clear();
    let mut words = Words::new(number, if len < 8 { 0 } else { stamp }, len);
    out.resize(len.next_multiple_of(8), 0);
    for (i, word) in out.as_chunks_mut::<8>().0.iter_mut().enumerate() {
        *word = if i == 0 && len >= 8 { stamp } else { words.next(8 * i) }.to_le_bytes();
    }
    out.truncate(len);
}

/// Returns whether `value` is a value that `fill_value` can produce for record `number`.
pub(crate) fn is_value_of(number: u64, value: &[u8]) -> bool {
    let (stamp, mut at) = match value.first_chunk::<8>() {
        Some(stamp) => (u64::from_le_bytes(*stamp), 8),
        None => (0, 0),
    };
    let mut words = Words::new(number, stamp, value.len());
    let (whole, rest) = value[at..].as_chunks::<8>();
    for part in whole {
        if u64::from_le_bytes(*part) != words.next(at) {
            return false;
        }
        at += part.len();
    }
    rest.is_empty() || rest == &words.next(at).to_le_bytes()[..rest.len()]
}

/// Generates a value in words of eight bytes. It has its own generator because the bytes must never change: a
/// reader also validates the values that an earlier release has stored.
struct Words {
    state: u64,
    word: u64,
    /// From this offset on, the value repeats the previous word, which makes it compressible.
    repeat_from: usize,
}

impl Words {
    fn new(number: u64, stamp: u64, len: usize) -> Words {
        let state = mix(number ^ mix(stamp ^ ((len as u64) << 32)));
        Words { state, word: state, repeat_from: len / 2 }
    }

    fn next(&mut self, at: usize) -> u64 {
        if at < self.repeat_from || at <= 8 {
            self.state =
                self.state.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1_442_695_040_888_963_407);
            self.word = self.state ^ (self.state >> 29);
        }
        self.word
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn keys_are_ordered_as_their_numbers() {
        assert_eq!(&key(42), b"0000000000000042");
        for n in [0, 1, 9, 10, 99, 123_456_789, 9_999_999_999_999_999] {
            assert_eq!(number_of(&key(n)), Some(n));
        }
        assert_eq!(number_of(b"000000000000004x"), None);
        for (at, byte) in (0..KEY_LEN).flat_map(|at| (0..=255).map(move |byte| (at, byte))) {
            let mut key = *b"0123456789012345";
            key[at] = byte;
            let expected = std::str::from_utf8(&key)
                .ok()
                .filter(|_| byte.is_ascii_digit())
                .map(|text| text.parse().unwrap());
            assert_eq!(number_of(&key), expected, "byte {byte} at {at}");
        }
    }

    #[test]
    fn a_value_is_valid_only_for_its_key() {
        let mut value = Vec::new();
        for len in [0, 1, 7, 8, 9, 15, 16, 17, 100, 1000, 4096] {
            for (number, stamp) in [(0, 0), (1, 5), (77, u64::MAX)] {
                fill_value(number, stamp, len, &mut value);
                assert_eq!(value.len(), len);
                assert!(is_value_of(number, &value), "{len} {number}");
                if len > 8 {
                    assert!(!is_value_of(number + 1, &value), "{len} {number}");
                    for at in 0..len {
                        value[at] ^= 1;
                        assert!(!is_value_of(number, &value), "{len} {number} at {at}");
                        value[at] ^= 1;
                    }
                }
                if len > 17 {
                    assert!(!is_value_of(number, &value[..len - 1]), "cut by a byte: {len}");
                }
            }
        }
    }

    #[test]
    fn half_of_a_value_repeats() {
        let mut value = Vec::new();
        fill_value(3, 4, 1000, &mut value);
        let distinct: std::collections::HashSet<&[u8; 8]> = value.as_chunks().0.iter().collect();
        assert!((60..=66).contains(&distinct.len()), "{}", distinct.len());
    }
}
