//! A blocked Bloom filter: all probes for a key lie in one cache line.
//!
//! ```text
//!   ┌──────────┬──────────┬─────┬──────────────┐
//!   │ line 64B │ line 64B │ ... │ probes k  u8 │      no keys: no bytes
//!   └──────────┴──────────┴─────┴──────────────┘
//!   line  = (high half of the hash × number of lines) >> 32
//!   probe = (low half × bits of a line) >> 32; after each probe the low half is multiplied by 0x9e3779b9
//! ```
//!
//! So a lookup has one cache miss instead of k. For the same rate of false positives, the filter needs about
//! a third of a bit more for each key than a plain Bloom filter (Putze, Sanders, Singler: Cache-, Hash- and
//! Space-Efficient Bloom Filters, 2007).

pub use crate::layout::lines::LINE;

const MULTIPLIER: u32 = 0x9e37_79b9;
const MAX_PROBES: u32 = 16;

/// Collects hashes and builds the filter at the end, when the number of keys is known.
#[derive(Clone, Debug, Default)]
pub struct BloomBuilder {
    hashes: Vec<u64>,
}

impl BloomBuilder {
    /// A builder without keys.
    pub fn new() -> BloomBuilder {
        BloomBuilder::default()
    }

    /// Adds a key, given as its [`crate::key::filter_hash`]. Ignores a hash that equals the previous one.
    #[inline]
    pub fn add(&mut self, hash: u64) {
        if self.hashes.last() != Some(&hash) {
            self.hashes.push(hash);
        }
    }

    /// The number of keys.
    pub fn len(&self) -> usize {
        self.hashes.len()
    }

    /// Whether there are no keys.
    pub fn is_empty(&self) -> bool {
        self.hashes.is_empty()
    }

    /// The length of the filter that [`build`](BloomBuilder::build) returns.
    pub fn built_len(&self, bits_per_key: u32) -> usize {
        if self.hashes.is_empty() || bits_per_key == 0 {
            0
        } else {
            lines(self.hashes.len(), bits_per_key, LINE) * LINE + 1
        }
    }

    /// Builds the filter.
    pub fn build(&self, bits_per_key: u32) -> Vec<u8> {
        let Some((lines, probes)) = self.build_lines(bits_per_key, LINE) else { return Vec::new() };
        let mut filter = lines.into_flattened();
        filter.push(probes as u8);
        filter
    }

    /// Builds lines of which only the first `used` bytes have bits, and returns them with the number of
    /// probes. `None` if there are no keys or no bits.
    pub fn build_lines(&self, bits_per_key: u32, used: usize) -> Option<(Vec<[u8; LINE]>, u32)> {
        if self.hashes.is_empty() || bits_per_key == 0 {
            return None;
        }
        let count = lines(self.hashes.len(), bits_per_key, used);
        let probes = probes(bits_per_key);
        let mut lines = vec![[0; LINE]; count];
        for &hash in &self.hashes {
            let line = &mut lines[line_of(hash, count as u32) as usize];
            for bit in bits_of(hash, probes, used) {
                line[bit / 8] |= 1 << (bit % 8);
            }
        }
        Some((lines, probes))
    }
}

/// The bits that stand for a key in a line of `bytes` bytes.
#[inline(always)]
fn bits_of(hash: u64, probes: u32, bytes: usize) -> impl Iterator<Item = usize> {
    let mut low = hash as u32;
    (0..probes).map(move |_| {
        let bit = (u64::from(low) * (bytes as u64 * 8)) >> 32;
        low = low.wrapping_mul(MULTIPLIER);
        bit as usize
    })
}

fn lines(keys: usize, bits_per_key: u32, used: usize) -> usize {
    (keys as u64 * u64::from(bits_per_key)).div_ceil(used as u64 * 8).clamp(1, u64::from(u32::MAX)) as usize
}

/// Returns the number of probes per key. The optimum is `bits_per_key` × ln 2 for a classic Bloom filter, and
/// slightly less when all probes fall into one 512-bit line.
fn probes(bits_per_key: u32) -> u32 {
    (bits_per_key * 6 / 10).clamp(1, MAX_PROBES)
}

/// Returns which line holds the key with `hash`, in a filter of `lines` cache lines. This is for formats that
/// store the lines in pages.
#[inline]
pub fn line_of(hash: u64, lines: u32) -> u32 {
    (((hash >> 32) * u64::from(lines)) >> 32) as u32
}

/// Returns whether a key with `hash` may have been added. `line` is the filter line that `line_of` chose for
/// the hash. Always returns `true` if `probes` is larger than any builder would use.
#[inline]
pub fn line_may_contain<const BYTES: usize>(line: &[u8; BYTES], probes: u32, hash: u64) -> bool {
    if probes > MAX_PROBES {
        return true;
    }
    // Without an early end, which the processor cannot predict.
    bits_of(hash, probes, BYTES).fold(1, |all, bit| all & line[bit / 8] >> (bit % 8)) == 1
}

/// Whether a key with this hash may have been added. `true` for a filter that is empty or malformed.
#[inline]
pub fn may_contain(filter: &[u8], hash: u64) -> bool {
    let Some((&probes, lines)) = filter.split_last() else { return true };
    let (lines, []) = lines.as_chunks::<LINE>() else { return true };
    let Ok(count) = u32::try_from(lines.len()) else { return true };
    match lines.get(line_of(hash, count) as usize) {
        Some(line) => line_may_contain(line, u32::from(probes), hash),
        None => true,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::key::filter_hash;

    #[test]
    fn every_key_is_found_and_few_others() {
        for (bits, most) in [(4, 0.20), (8, 0.035), (10, 0.014), (16, 0.003)] {
            let mut builder = BloomBuilder::new();
            let n = 20_000u32;
            for i in 0..n {
                builder.add(filter_hash(&i.to_be_bytes()));
            }
            let filter = builder.build(bits);
            assert_eq!(filter.len(), builder.built_len(bits));
            assert!((0..n).all(|i| may_contain(&filter, filter_hash(&i.to_be_bytes()))));
            let wrong = (n..11 * n).filter(|i| may_contain(&filter, filter_hash(&i.to_be_bytes()))).count();
            let rate = wrong as f64 / f64::from(10 * n);
            assert!(rate < most, "{bits} bits a key: {rate}");
        }
    }

    #[test]
    fn an_empty_or_broken_filter_says_yes() {
        assert!(may_contain(&[], 1));
        assert!(may_contain(&[0; 64], 1));
        assert!(may_contain(&[255; 65], 1));
        assert!(!may_contain(
            &{
                let mut f = [0u8; 65];
                f[64] = 6;
                f
            },
            1
        ));
    }
}
