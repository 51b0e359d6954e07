//! Compresses one short value at a time, against the dictionary of its block.
//!
//! ```text
//!   a value    saved varint │ step │ step │ ... │ literals        empty for an empty value
//!   a step     token u24 │ more literals varint * │ more match varint * │ literals       * if the token's field is all ones
//!   a token    bits 0..5 literals, bits 5..11 match length − 4, bits 11..24 address
//!   an address below 4096: bits 0..10 offset in the dictionary, bits 10..12 alphabet of the literals
//! ```
//!
//! `saved` is the length of the value minus the length of what follows `saved`. Each step saves at least one
//! byte, so the steps end when the rest of the input is as long as the rest of the value. A value that did
//! not shrink has no steps, and is used in place.

use super::alphabet::{Alphabet, Digits};
use esker_table::codec::varint;
use esker_table::cursor::DecodeBuffer;
use std::ops::Range;

/// The longest value. An address below this has an offset in the dictionary. A greater one is `LONGEST - 1`
/// plus a distance back in the value.
pub(crate) const LONGEST: usize = 4096;

/// The longest dictionary.
pub(crate) const MAX_DICTIONARY: usize = 1024;

/// The offset of a step that has packed literals, and no match. No match would fit there.
const NO_MATCH: usize = MAX_DICTIONARY - 1;

/// Fewer literals would not pay for a step of their own.
const MIN_PACKED_ALONE: usize = 2 * (TOKEN + 1);

/// Usual literals and matches are copied as this many bytes, which needs no call and no branch.
const LITERALS: usize = 32;
const MATCH: usize = 64;

/// The decoder may write this far beyond a value.
pub(crate) const SLACK: usize = LITERALS + MATCH;

const TOKEN: usize = 3;
const SHORTEST: usize = 4;
const MORE_LITERALS: usize = 31;
const MORE_MATCH: usize = 63;

/// A value in the body of a block.
pub(crate) struct Coded {
    /// The steps and the last literals.
    pub(crate) payload: Range<usize>,
    /// The length of the value.
    pub(crate) len: usize,
}

impl Coded {
    /// Reads the header of the value at `stored`.
    #[inline(always)]
    pub(crate) fn parse(body: &[u8], stored: Range<usize>) -> Option<Coded> {
        let mut at = stored.start;
        let saved = if stored.is_empty() { 0 } else { number(body, &mut at)? };
        let len = stored.end.checked_sub(at)? + saved;
        (len <= LONGEST && stored.end <= body.len()).then_some(Coded { payload: at..stored.end, len })
    }

    /// Whether the payload is the value itself.
    #[inline]
    pub(crate) fn is_plain(&self) -> bool {
        self.payload.len() == self.len
    }

    /// Writes the value to the front of `out`, which must have [`SLACK`] more bytes. Returns `None` if the
    /// value is malformed.
    #[inline(always)]
    pub(crate) fn decode(&self, body: &[u8], dictionary: &Range<usize>, out: &mut [u8]) -> Option<()> {
        let (known, known_len) = (body.get(dictionary.start..)?, dictionary.len());
        let (mut input, mut saved, mut done) =
            (body.get(self.payload.start..)?, self.len - self.payload.len(), 0);
        // A match that ends here can be copied with a fixed length.
        let quick_end = known_len.min(known.len().saturating_sub(MATCH));
        while saved > 0 {
            // The usual step: it has no varints, its match is in the dictionary, and it is not at the very
            // end of the body.
            if let Some(step) = input.first_chunk::<{ TOKEN + LITERALS }>()
                && let (literals, matched, address) = fields(u32::from_le_bytes(*step.first_chunk()?))
                && literals < MORE_LITERALS
                && matched <= MATCH
                && address < LONGEST
                && let offset = address % MAX_DICTIONARY
                && offset + matched <= quick_end
            {
                let window = out.get_mut(done..done + SLACK)?;
                let read = if let Some(alphabet) = Alphabet::numbered(address / MAX_DICTIONARY) {
                    TOKEN + alphabet.unpack(&step[TOKEN..], window, literals)?
                } else {
                    window[..LITERALS].copy_from_slice(&step[TOKEN..]);
                    TOKEN + literals
                };
                window[literals..literals + MATCH].copy_from_slice(known.get(offset..offset + MATCH)?);
                (input, done) = (&input[read..], done + literals + matched);
                saved = saved.checked_sub(literals + matched - read)?;
            } else {
                let (read, written) = any_step(input, known.get(..known_len)?, out, done)?;
                (input, done) = (&input[read..], done + written);
                saved = (saved + read).checked_sub(written).filter(|less| *less < saved)?;
            }
        }
        copy_literals(input, out.get_mut(done..)?, self.len.checked_sub(done)?)
    }
}

/// Decodes the value at `stored`, for a [`Coding`](esker_table::cursor::Coding).
pub(super) fn decode(
    body: &[u8],
    dictionary: &Range<usize>,
    stored: Range<usize>,
    out: &mut DecodeBuffer,
) -> Option<usize> {
    let coded = Coded::parse(body, stored)?;
    coded.decode(body, dictionary, out).map(|()| coded.len)
}

/// The number of literals, the length of the match and its address, as far as the token in the low `bytes`
/// has them.
#[inline(always)]
fn fields(bytes: u32) -> (usize, usize, usize) {
    let token = (bytes & 0xff_ffff) as usize;
    (token & MORE_LITERALS, (token >> 5 & MORE_MATCH) + SHORTEST, token >> 11)
}

/// Runs the step at the front of `input`, after `done` bytes of `out`. Returns how many bytes it has read and
/// written.
fn any_step(input: &[u8], dictionary: &[u8], out: &mut [u8], done: usize) -> Option<(usize, usize)> {
    let [a, b, c] = *input.first_chunk()?;
    let ((mut literals, mut matched, address), mut at) = (fields(u32::from_le_bytes([a, b, c, 0])), TOKEN);
    if literals == MORE_LITERALS {
        literals += number(input, &mut at)?;
    }
    if matched == MORE_MATCH + SHORTEST {
        matched += number(input, &mut at)?;
    }
    if let Some(alphabet) = Alphabet::numbered(address / MAX_DICTIONARY) {
        at += alphabet.unpack(&input[at..], out.get_mut(done..)?, literals)?;
        if address % MAX_DICTIONARY == NO_MATCH {
            return Some((at, literals));
        }
    } else {
        copy_literals(&input[at..], out.get_mut(done..)?, literals)?;
        at += literals;
    }
    let out = out.get_mut(..done + literals + matched + SLACK)?;
    match address.checked_sub(LONGEST) {
        None => {
            let known = dictionary.get(address % MAX_DICTIONARY..)?.get(..matched)?;
            out[done + literals..][..matched].copy_from_slice(known);
        }
        Some(back) => repeat(out, done + literals, back + 1, matched)?,
    }
    Some((at, literals + matched))
}

/// Reads a varint of at most three bytes at `at`, and moves `at` past it.
#[inline(always)]
pub(crate) fn number(bytes: &[u8], at: &mut usize) -> Option<usize> {
    let mut number = 0;
    for shift in [0, 7, 14] {
        let byte = usize::from(*bytes.get(*at)?);
        *at += 1;
        number |= (byte & 0x7f) << shift;
        if byte < 0x80 {
            return Some(number);
        }
    }
    None
}

/// Copies at least `n` bytes.
#[inline(always)]
fn copy_literals(from: &[u8], to: &mut [u8], n: usize) -> Option<()> {
    // Not inlined, or the compiler joins both copies to one call.
    #[inline(never)]
    fn exactly(from: &[u8], to: &mut [u8], n: usize) -> Option<()> {
        to.get_mut(..n)?.copy_from_slice(from.get(..n)?);
        Some(())
    }
    match (from.first_chunk::<LITERALS>(), to.first_chunk_mut::<LITERALS>()) {
        (Some(from), Some(to)) if n <= LITERALS => *to = *from,
        _ => exactly(from, to, n)?,
    }
    Some(())
}

/// Fills `n` bytes at `at` by repeating the `distance` bytes before.
#[inline(always)]
fn repeat(out: &mut [u8], mut at: usize, distance: usize, n: usize) -> Option<()> {
    const WORD: usize = 8;
    let (from, end) = (at.checked_sub(distance)?, at + n);
    if distance >= WORD && n <= 8 * WORD {
        while at < end {
            out.copy_within(at - distance..at - distance + WORD, at);
            at += WORD;
        }
    }
    // Each copy doubles the bytes that the next one can take.
    while at < end {
        let n = (at - from).min(end - at);
        out.copy_within(from..from + n, at);
        at += n;
    }
    Some(())
}

/// The number of slots in the hash table.
const SLOTS: usize = 4096;

/// The bytes that are hashed to find a match. Four would mostly find the quotes and colons of another field.
const HASHED: usize = 5;

/// The most digits that are packed before a match. A long hash fits.
const MAX_DIGITS: usize = 128;

/// Digits seldom repeat, so only one in this many is searched for. A match also grows backwards.
const DIGIT_STRIDE: usize = 4;

/// Bytes in an array that is long enough for any position in a dictionary and a value, so that no access
/// needs a check.
struct Buffer([u8; 2 * LONGEST + SLACK]);

impl Buffer {
    #[inline(always)]
    fn from(&self, at: usize) -> &[u8] {
        &self.0[at % (2 * LONGEST)..]
    }

    #[inline(always)]
    fn word(&self, at: usize) -> u64 {
        self.from(at).first_chunk().map_or(0, |word| u64::from_le_bytes(*word))
    }

    /// How many of `most` bytes are equal at two positions.
    #[inline(always)]
    fn common_len(&self, a: usize, b: usize, most: usize) -> usize {
        let mut len = 0;
        loop {
            let differing = self.word(a + len) ^ self.word(b + len);
            len += differing.trailing_zeros() as usize / 8;
            if differing != 0 || len >= most {
                return len.min(most);
            }
        }
    }
}

/// The dictionary of one block, and the hash table that finds matches.
pub(crate) struct Encoder {
    /// The dictionary, and from [`LONGEST`] on the value.
    text: Buffer,
    known: usize,
    /// Positions in `text`. Those of the dictionary are not replaced. A stale one does no harm, because every
    /// match is compared.
    slots: [u16; SLOTS],
    steps: Buffer,
    /// The bytes that matches have taken from the dictionary.
    pub(crate) borrowed: usize,
}

#[inline(always)]
fn hashed(word: u64) -> u64 {
    word << (64 - 8 * HASHED)
}

#[inline(always)]
fn slot(word: u64) -> usize {
    (hashed(word).wrapping_mul(0x9e37_79b9_7f4a_7c15) >> (64 - SLOTS.ilog2())) as usize
}

impl Encoder {
    pub(crate) fn new() -> Box<Encoder> {
        let buffer = || Buffer([0; 2 * LONGEST + SLACK]);
        Box::new(Encoder { text: buffer(), known: 0, slots: [u16::MAX; SLOTS], steps: buffer(), borrowed: 0 })
    }

    pub(crate) fn dictionary(&self) -> &[u8] {
        &self.text.0[..self.known]
    }

    /// Empties the dictionary.
    pub(crate) fn clear(&mut self) {
        if self.known > 0 {
            self.slots.fill(u16::MAX);
        }
        (self.known, self.borrowed) = (0, 0);
    }

    /// Appends bytes to the dictionary, which must stay within [`MAX_DICTIONARY`].
    pub(crate) fn learn(&mut self, bytes: &[u8]) {
        let from = self.known;
        self.known += bytes.len();
        self.text.0[from..self.known].copy_from_slice(bytes);
        // Backwards, so that the first of equal places stays.
        for at in (from..(self.known + 1).saturating_sub(HASHED)).rev() {
            self.slots[slot(self.text.word(at))] = at as u16;
        }
    }

    /// Appends a value of at most [`LONGEST`] bytes to `out`.
    pub(crate) fn encode(&mut self, value: &[u8], out: &mut Vec<u8>) {
        let (done, steps) = self.find_steps(value);
        if !value.is_empty() {
            varint::put(out, (done - steps) as u64);
            out.extend_from_slice(&self.steps.0[..steps]);
            out.extend_from_slice(&value[done..]);
        }
    }

    /// Writes the steps of a value. Returns how many bytes of it they cover, and their own length.
    fn find_steps(&mut self, value: &[u8]) -> (usize, usize) {
        let end = LONGEST + value.len();
        self.text.0[LONGEST..end].copy_from_slice(value);
        let (mut at, mut done, mut steps) = (LONGEST, LONGEST, 0);
        let mut digits = Digits::default();
        while at + HASHED <= end {
            let here = self.text.word(at);
            let slot = &mut self.slots[slot(here)];
            let from = usize::from(*slot);
            let is_known = from < LONGEST;
            *slot = std::hint::select_unpredictable(is_known, from, at) as u16;
            if (hashed(self.text.word(from) ^ here) != 0) | (from >= at) {
                if at == done {
                    digits = Alphabet::digits_of(&self.text.0[at..end.min(at + MAX_DIGITS)]);
                }
                // The longer nothing matches, the more bytes are skipped.
                let digits_ahead = (done + digits.len).saturating_sub(at);
                at += digits_ahead.min(DIGIT_STRIDE).max(1 + (at - done) / 16);
                continue;
            }
            let (first, most) =
                if is_known { (0, (self.known - from).min(end - at)) } else { (LONGEST, end - at) };
            let mut back = 0;
            while back < (from - first).min(at - done)
                && self.text.from(from - back - 1)[0] == self.text.from(at - back - 1)[0]
            {
                back += 1;
            }
            let (literals, matched) = (at - back - done, back + self.text.common_len(from, at, most));
            // A step must save a byte, even with two bytes for the number of its literals.
            if literals >= MORE_LITERALS && matched <= TOKEN + 2 {
                at += 1;
                continue;
            }
            let address = if is_known { from - back } else { LONGEST - 1 + (at - from) };
            self.borrowed += if is_known { matched } else { 0 };
            let text = self.text.from(done);
            let alphabet = digits.alphabet_for(literals).filter(|_| is_known);
            steps += Step { literals, alphabet, matched, address }.put(text, &mut self.steps.0[steps..]);
            done += literals + matched;
            (at, digits) = (done, Digits::default());
        }
        let rest = &value[done - LONGEST..];
        if rest.len() >= MIN_PACKED_ALONE
            && let alphabet @ Some(_) = Alphabet::digits_of(rest).alphabet_for(rest.len())
        {
            let step = Step { literals: rest.len(), alphabet, matched: SHORTEST, address: NO_MATCH };
            steps += step.put(rest, &mut self.steps.0[steps..]);
            done = end;
        }
        (done - LONGEST, steps)
    }
}

/// A step on its way into a value.
struct Step {
    literals: usize,
    /// Only if the address is an offset in the dictionary.
    alphabet: Option<&'static Alphabet>,
    matched: usize,
    address: usize,
}

impl Step {
    /// Writes the step, whose literals begin `text`. Returns its length.
    #[inline(always)]
    fn put(self, text: &[u8], out: &mut [u8]) -> usize {
        let Step { literals, alphabet, matched, address } = self;
        let address = address + alphabet.map_or(0, |alphabet| alphabet.number * MAX_DICTIONARY);
        let fields = [(literals, MORE_LITERALS), (matched - SHORTEST, MORE_MATCH)];
        let token = literals.min(MORE_LITERALS) | (matched - SHORTEST).min(MORE_MATCH) << 5 | address << 11;
        out[..4].copy_from_slice(&(token as u32).to_le_bytes());
        let mut at = TOKEN;
        for (field, most) in fields {
            if let Some(more) = field.checked_sub(most) {
                // A varint of one or two bytes.
                out[at..at + 2]
                    .copy_from_slice(&[more as u8 | u8::from(more >= 0x80) << 7, (more >> 7) as u8]);
                at += 1 + usize::from(more >= 0x80);
            }
        }
        if let Some(alphabet) = alphabet {
            return at + alphabet.pack(&text[..literals], &mut out[at..]);
        }
        copy_literals(text, &mut out[at..], literals);
        at + literals
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use esker_table::random::Random;

    const ALPHABETS: [&[u8; 16]; 3] = [b",-./0123456789:;", b"0123456789abcdef", b"0123456789ABCDEF"];

    /// A value of noise, of digits, of parts of `dictionary`, and of repetitions at many distances.
    fn mixture(random: &mut Random, dictionary: &[u8]) -> Vec<u8> {
        let longest = [20, 300, LONGEST + 1][random.index(3)];
        let (len, mut value) = (random.index(longest), Vec::new());
        while value.len() < len {
            let (longest, farthest) = ([8, 40, 300][random.index(3)], [9, 40, LONGEST][random.index(3)]);
            let n = 1 + random.index(longest);
            match random.index(3) {
                0 if !dictionary.is_empty() => {
                    value.extend(dictionary.iter().skip(random.index(dictionary.len())).take(n))
                }
                1 if !value.is_empty() => {
                    let distance = 1 + random.index(value.len().min(farthest));
                    (0..n).for_each(|_| value.push(value[value.len() - distance]));
                }
                _ if random.one_in(2) => {
                    let alphabet = ALPHABETS[random.index(ALPHABETS.len())];
                    value.extend((0..n).map(|_| alphabet[random.index(alphabet.len())]));
                }
                _ => value.extend((0..n).map(|_| random.index(256) as u8)),
            }
        }
        value.truncate(len);
        value
    }

    fn decode(body: &[u8], dictionary: usize) -> Option<Vec<u8>> {
        let coded = Coded::parse(body, dictionary..body.len())?;
        let mut out = vec![0; coded.len + SLACK];
        coded.decode(body, &(0..dictionary), &mut out)?;
        Some(out[..coded.len].to_vec())
    }

    #[test]
    fn digits_take_half_their_bytes() {
        let (mut random, mut encoder) = (Random::new(2), Encoder::new());
        encoder.learn(b"{'field':'','other':''}");
        for (alphabet, len) in
            ALPHABETS.into_iter().flat_map(|alphabet| (8..80).map(move |len| (alphabet, len)))
        {
            let digits = Vec::from_iter((0..len).map(|_| alphabet[random.index(alphabet.len())]));
            // The overhead is `saved`, one varint, the tokens and the last literals.
            let field = [b"{'field':'", &digits[..], b"','other':'", &digits[..1], b"'}"].concat();
            for (value, overhead) in [(&digits, 5), (&field, 11)] {
                let mut body = encoder.dictionary().to_vec();
                encoder.encode(value, &mut body);
                let known = encoder.dictionary().len();
                assert!(decode(&body, known).unwrap() == *value);
                assert!(body.len() - known <= overhead + usize::div_ceil(len, 2), "{}", value.escape_ascii());
            }
        }
    }

    #[test]
    fn digits_that_repeat_are_matched() {
        for period in 1..=12 {
            let (value, mut body) = (b"31415926:58a"[..period].repeat(120 / period), Vec::new());
            Encoder::new().encode(&value, &mut body);
            assert!(decode(&body, 0).unwrap() == value);
            // The first match may reach back several periods.
            assert!(
                body.len() <= DIGIT_STRIDE * period + 6,
                "{} bytes with a period of {period}",
                body.len()
            );
        }
    }

    #[test]
    fn values_come_back_and_damage_is_no_panic() {
        let (mut random, mut encoder, mut sizes, mut refused) = (Random::new(1), Encoder::new(), (0, 0), 0);
        for _ in 0..2000 {
            encoder.clear();
            let mut dictionary = mixture(&mut random, &[]);
            dictionary.truncate(MAX_DICTIONARY);
            encoder.learn(&dictionary);
            let (value, mut body) =
                (mixture(&mut random, encoder.dictionary()), encoder.dictionary().to_vec());
            let known = body.len();
            encoder.encode(&value, &mut body);
            assert!(body.len() - known <= value.len() + 1);
            assert!(decode(&body, known).unwrap() == value);
            sizes = (sizes.0 + body.len() - known, sizes.1 + value.len());
            if !value.is_empty() {
                let at = known + random.index((body.len() - known).min(20));
                body[at] = random.index(256) as u8;
                refused += usize::from(decode(&body, known).is_none());
            }
        }
        assert!(sizes.0 < sizes.1 * 6 / 10 && refused > 200, "{sizes:?} {refused}");
    }
}
