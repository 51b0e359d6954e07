//! The hash of RocksDB's newer filters: XXH3 as its preview in xxHash 0.7.2 computed it. The final XXH3 gives
//! other results, and shares only the constants.

const SECRET: [u8; 192] = xxhash_rust::const_xxh3::const_custom_default_secret(0);
const PRIMES: [u64; 3] = [0x9e37_79b1_85eb_ca87, 0xc2b2_ae3d_27d4_eb4f, 0x1656_67b1_9e37_79f9];
const PRIME_32: u64 = 0x9e37_79b1;

/// The bytes that one step of [`mix`] takes.
const STRIPE: usize = 16;

/// How many stripes get the secret from its start. The later ones get it again from [`LATER_SECRET`] on.
const FIRST_STRIPES: usize = 8;
const LATER_SECRET: usize = 3;
/// The place in the secret for the last stripe of a long key.
const LAST_SECRET: usize = 119;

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

fn avalanche(hash: u64) -> u64 {
    let hash = (hash ^ hash >> 37).wrapping_mul(PRIMES[2]);
    hash ^ hash >> 32
}

/// Eight bytes of the key, combined with eight of the secret.
fn keyed(key: &[u8], at: usize, secret_at: usize) -> u64 {
    number(key, at, 8) ^ number(&SECRET, secret_at, 8)
}

/// Adds the stripe at `at` to the sum.
fn mix(sum: u64, key: &[u8], at: usize, secret_at: usize) -> u64 {
    sum.wrapping_add(fold(keyed(key, at, secret_at), keyed(key, at + 8, secret_at + 8)))
}

/// Returns `None` for a key of more than 240 bytes, which would take another algorithm.
pub(super) fn preview_xxh3(key: &[u8]) -> Option<u64> {
    let sum = match key.len() {
        0 => return Some(fold(number(&SECRET, 0, 8), PRIMES[1])),
        1..=3 => up_to_3(key),
        4..=8 => up_to_8(key),
        9..=16 => up_to_16(key),
        17..=128 => up_to_128(key),
        129..=240 => up_to_240(key),
        _ => return None,
    };
    Some(avalanche(sum))
}

fn up_to_3(key: &[u8]) -> u64 {
    let len = key.len();
    let bytes = [key[0], key[len / 2], key[len - 1], len as u8];
    (number(&bytes, 0, 4) ^ number(&SECRET, 0, 4)).wrapping_mul(PRIMES[0])
}

fn up_to_8(key: &[u8]) -> u64 {
    let ends = (number(key, 0, 4) | number(key, key.len() - 4, 4) << 32) ^ number(&SECRET, 0, 8);
    let mixed = (ends ^ ends >> 51).wrapping_mul(PRIME_32).wrapping_add(key.len() as u64);
    (mixed ^ mixed >> 47).wrapping_mul(PRIMES[1])
}

fn up_to_16(key: &[u8]) -> u64 {
    let low = keyed(key, 0, 0);
    let high = keyed(key, key.len() - 8, 8);
    (key.len() as u64).wrapping_add(low).wrapping_add(high).wrapping_add(fold(low, high))
}

/// Takes stripes from both ends, until they meet.
fn up_to_128(key: &[u8]) -> u64 {
    let mut sum = (key.len() as u64).wrapping_mul(PRIMES[0]);
    for pair in 0..key.len().div_ceil(2 * STRIPE) {
        sum = mix(sum, key, pair * STRIPE, 2 * pair * STRIPE);
        sum = mix(sum, key, key.len() - (pair + 1) * STRIPE, (2 * pair + 1) * STRIPE);
    }
    sum
}

fn up_to_240(key: &[u8]) -> u64 {
    let mut sum = (key.len() as u64).wrapping_mul(PRIMES[0]);
    for stripe in 0..FIRST_STRIPES {
        sum = mix(sum, key, stripe * STRIPE, stripe * STRIPE);
    }
    sum = avalanche(sum);
    for stripe in FIRST_STRIPES..key.len() / STRIPE {
        sum = mix(sum, key, stripe * STRIPE, (stripe - FIRST_STRIPES) * STRIPE + LATER_SECRET);
    }
    mix(sum, key, key.len() - STRIPE, LAST_SECRET)
}
