//! [`Alphabet`]: packs literals that consist of digits into four bits each.
//!
//! Numbers, times and hashes seldom repeat, so they are much of what matching leaves of real values.

/// Sixteen characters.
pub(super) struct Alphabet {
    /// Stands for the alphabet in a token. 0 is for literals that are not packed.
    pub(super) number: usize,
    /// The position of each character in the alphabet.
    digits: [u8; 256],
    /// The two characters of each packed byte.
    pairs: [[u8; 2]; 256],
}

const CHARACTERS: [&[u8; 16]; 3] = [b",-./0123456789:;", b"0123456789abcdef", b"0123456789ABCDEF"];

static ALPHABETS: [Alphabet; 3] = [Alphabet::new(1), Alphabet::new(2), Alphabet::new(3)];

/// For each character, bit `i` says whether `ALPHABETS[i]` has it.
static MEMBERSHIP: [u8; 256] = {
    let (mut table, mut i) = ([0; 256], 0);
    while i < CHARACTERS.len() * 16 {
        table[CHARACTERS[i / 16][i % 16] as usize] |= 1 << (i / 16);
        i += 1;
    }
    table
};

/// So many characters are unpacked at once.
const AT_ONCE: usize = 8;

/// A number of characters, and the alphabets that have them all.
#[derive(Clone, Copy, Default)]
pub(super) struct Digits {
    pub(super) len: usize,
    alphabets: u8,
}

impl Digits {
    /// The alphabet in which to pack the first `len` characters, if there is one and that saves a byte.
    #[inline(always)]
    pub(super) fn alphabet_for(self, len: usize) -> Option<&'static Alphabet> {
        if (2..=self.len).contains(&len) {
            ALPHABETS.get(self.alphabets.trailing_zeros() as usize)
        } else {
            None
        }
    }
}

impl Alphabet {
    const fn new(number: usize) -> Alphabet {
        let characters = CHARACTERS[number - 1];
        let (mut digits, mut pairs, mut byte) = ([0; 256], [[0; 2]; 256], 0);
        while byte < 256 {
            digits[characters[byte % 16] as usize] = byte as u8 % 16;
            pairs[byte] = [characters[byte % 16], characters[byte / 16]];
            byte += 1;
        }
        Alphabet { number, digits, pairs }
    }

    /// The alphabet with this number.
    #[inline(always)]
    pub(super) fn numbered(number: usize) -> Option<&'static Alphabet> {
        ALPHABETS.get(number.wrapping_sub(1))
    }

    /// The longest beginning of `text` whose characters are all in one alphabet.
    #[inline(always)]
    pub(super) fn digits_of(text: &[u8]) -> Digits {
        let mut digits = Digits { len: 0, alphabets: u8::MAX };
        for &character in text {
            let alphabets = digits.alphabets & MEMBERSHIP[usize::from(character)];
            if alphabets == 0 {
                break;
            }
            digits = Digits { len: digits.len + 1, alphabets };
        }
        digits
    }

    /// Writes `text`, which must be of this alphabet, to the front of `out`. Returns the length there.
    #[inline(always)]
    pub(super) fn pack(&self, text: &[u8], out: &mut [u8]) -> usize {
        let digit = |character: u8| self.digits[usize::from(character)];
        let (pairs, odd) = text.as_chunks();
        for (byte, &[low, high]) in out.iter_mut().zip(pairs) {
            *byte = digit(low) | digit(high) << 4;
        }
        if let [last] = *odd {
            out[pairs.len()] = digit(last);
        }
        text.len().div_ceil(2)
    }

    /// Unpacks `n` characters, and may write up to seven more. Returns their packed length, or `None` if a
    /// slice is too short.
    #[inline(always)]
    pub(super) fn unpack(&self, from: &[u8], to: &mut [u8], n: usize) -> Option<usize> {
        let (len, parts) = (n.div_ceil(2), n.div_ceil(AT_ONCE));
        let pair = |byte: u8| self.pairs[usize::from(byte)];
        let Some(whole) = from.as_chunks::<{ AT_ONCE / 2 }>().0.get(..parts) else {
            // The very end of a body.
            let pairs = to.as_chunks_mut().0.get_mut(..len)?;
            pairs.iter_mut().zip(from.get(..len)?).for_each(|(two, &byte)| *two = pair(byte));
            return Some(len);
        };
        for (text, &[a, b, c, d]) in to.as_chunks_mut::<AT_ONCE>().0.get_mut(..parts)?.iter_mut().zip(whole) {
            text.copy_from_slice([pair(a), pair(b), pair(c), pair(d)].as_flattened());
        }
        Some(len)
    }
}
