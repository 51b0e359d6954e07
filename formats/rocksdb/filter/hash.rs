//! The hash of RocksDB's newer filters: XXH3 as its preview in xxHash 0.7.2 computed it. The final XXH3 gives other results, and
//! shares only the constants.

const SECRET: [u8; 192] = xxhash_rust::const_xxh3::const_custom_default_secret(0);
const PRIMES: [u64; 3] = [0x9e37_79b1_85eb_ca87, 0xc2b2_ae3d_27d4_eb4f, 0x1656_67b1_9e37_79f9];

/// The little-endian number in `len` bytes at `at`.
fn number(bytes: &[u8], at: usize, len: usize) -> u64 {
    let mut word = [0; 8];
    word[..len].copy_from_slice(&bytes[at..at + len]);
    u64::from_le_bytes(word)
}

/// Both halves of a product, folded into one.
fn fold(a: u64, b: u64) -> u64 {
    let product = u128::from(a) * u128::from(b);
    product as u64 ^ (product >> 64) as u64
}

fn spread(hash: u64) -> u64 {
    let hash = (hash ^ hash >> 37).wrapping_mul(PRIMES[2]);
    hash ^ hash >> 32
}

/// Returns `None` for a key of more than 240 bytes, which would take another algorithm.
pub(super) fn preview_xxh3(key: &[u8]) -> Option<u64> {
    let len = key.len();
    let keyed = |at, secret| number(key, at, 8) ^ number(&SECRET, secret, 8);
    let mix = |sum: u64, (at, secret)| sum.wrapping_add(fold(keyed(at, secret), keyed(at + 8, secret + 8)));
    let start = (len as u64).wrapping_mul(PRIMES[0]);
    Some(spread(match len {
        0 => return Some(fold(number(&SECRET, 0, 8), PRIMES[1])),
        1..=3 => (number(&[key[0], key[len / 2], key[len - 1], len as u8], 0, 4) ^ number(&SECRET, 0, 4))
            .wrapping_mul(PRIMES[0]),
        4..=8 => {
            let ends = (number(key, 0, 4) | number(key, len - 4, 4) << 32) ^ number(&SECRET, 0, 8);
            let mixed = (ends ^ ends >> 51).wrapping_mul(0x9e37_79b1).wrapping_add(len as u64);
            (mixed ^ mixed >> 47).wrapping_mul(PRIMES[1])
        }
        9..=16 => {
            let (low, high) = (keyed(0, 0), keyed(len - 8, 8));
            [low, high, fold(low, high)].into_iter().fold(len as u64, u64::wrapping_add)
        }
        17..=128 => (0..len.div_ceil(32))
            .flat_map(|i| [(16 * i, 32 * i), (len - 16 * (i + 1), 32 * i + 16)])
            .fold(start, mix),
        129..=240 => {
            let front = spread((0..8).map(|i| (16 * i, 16 * i)).fold(start, mix));
            (8..len / 16).map(|i| (16 * i, 16 * (i - 8) + 3)).chain([(len - 16, 119)]).fold(front, mix)
        }
        _ => return None,
    }))
}
