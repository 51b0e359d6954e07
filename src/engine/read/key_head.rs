//! [`KeyHead`]: the first bytes of a key and its length, as a few words for a merge to compare.

use esker_table::key::head;

const WORD: usize = size_of::<u64>();
const WORDS: usize = 4;

/// A head has all bytes of a key up to this length.
const WHOLE: usize = WORDS * WORD - 1;

/// The bytes are padded with zeros. The last one is the length plus one, so it is never 0, or 255.
#[derive(Clone, Copy, Debug)]
pub(super) struct KeyHead([u64; WORDS]);

impl KeyHead {
    /// Comes after the heads of all keys, in both directions.
    pub(super) const END: KeyHead = KeyHead([u64::MAX; WORDS]);

    /// The heads of keys ascend in the direction of the scan.
    #[inline(always)]
    pub(super) fn of(key: &[u8], forward: bool) -> KeyHead {
        // A word that would pass the end is read from further left, and shifted.
        let word_at = |at: usize| {
            let from = at.min(key.len() - WORD);
            head(&key[from..from + WORD]).unbounded_shl(u8::BITS * (at - from) as u32)
        };
        let mut words = match key.len().saturating_sub(1) / WORD {
            0 => [head(key), 0, 0, 0],
            1 => [word_at(0), word_at(WORD), 0, 0],
            2 => [word_at(0), word_at(WORD), word_at(2 * WORD), 0],
            _ => [word_at(0), word_at(WORD), word_at(2 * WORD), word_at(3 * WORD) & !0xff],
        };
        words[WORDS - 1] |= key.len().min(WHOLE + 1) as u64 + 1;
        KeyHead(if forward { words } else { words.map(|word| !word) })
    }

    /// Whether no other key has the same head as this one.
    #[inline]
    pub(super) fn is_whole(key: &[u8]) -> bool {
        key.len() <= WHOLE
    }

    /// Whether this head comes before `other`. `None` if they are equal.
    #[inline(always)]
    pub(super) fn is_before(&self, other: &KeyHead) -> Option<bool> {
        self.0.iter().zip(&other.0).find(|(mine, other)| mine != other).map(|(mine, other)| mine < other)
    }
}

#[cfg(all(test, not(loom)))]
mod tests {
    use super::*;

    #[test]
    fn heads_sort_like_their_keys() {
        let mut keys = vec![Vec::new()];
        for len in 0..WHOLE + 3 {
            for (filler, last) in [(0, 0), (0, 1), (0xff, 0xfe), (0xff, 0xff)] {
                keys.push([vec![filler; len], vec![last]].concat());
            }
        }
        for forward in [true, false] {
            for a in &keys {
                let head = KeyHead::of(a, forward);
                assert_eq!(head.is_before(&KeyHead::END), Some(true));
                for b in &keys {
                    match head.is_before(&KeyHead::of(b, forward)) {
                        Some(is_before) => {
                            assert!(a != b && is_before == ((a < b) == forward), "{a:?} {b:?}")
                        }
                        None => assert!(a == b || !KeyHead::is_whole(a), "{a:?} {b:?}"),
                    }
                }
            }
        }
    }
}
