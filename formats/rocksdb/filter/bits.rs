//! The bits of a filter. Its last five bytes say what kind it is:
//!
//! | first of them | kind | the other four |
//! |---|---|---|
//! | 1 to 127 | the older Bloom filter, with so many probes | the number of lines |
//! | 255 | the newer Bloom filter | 0, the number of probes, 0, 0 |
//! | 254 | Ribbon | a seed, and the number of blocks in three bytes |
//!
//! Both Bloom filters set all bits of a key in one cache line. The algorithms are those of
//! `util/bloom_impl.h` and `util/ribbon_impl.h` in RocksDB. A filter of an unknown kind passes every key.

use super::hash::preview_xxh3;
use esker_format_leveldb::{Tail, bloom_hash};

const LINE: usize = 64;

/// Whether a filter may have the key.
pub(super) fn may_have(filter: &[u8], key: &[u8]) -> bool {
    let Some((bits, &[kind, a, b, c, d])) = filter.split_last_chunk() else { return true };
    let answer = match (kind, a, b, c, d) {
        (1..=127, ..) => older_bloom(bits, u32::from_le_bytes([a, b, c, d]) as usize, kind, key),
        (255, 0, probes @ 1..=30, 0, 0) => preview_xxh3(key).and_then(|hash| newer_bloom(bits, probes, hash)),
        (254, seed, ..) => preview_xxh3(key)
            .and_then(|hash| ribbon(bits, seed, u32::from_le_bytes([b, c, d, 0]) as usize, hash)),
        _ => None,
    };
    answer.unwrap_or(true)
}

fn are_set(bits: &[u8], mut probes: impl Iterator<Item = usize>) -> bool {
    probes.all(|bit| bits[bit / 8] >> (bit % 8) & 1 == 1)
}

/// The bits that a key sets in the older Bloom filter.
fn older_probes(hash: u32, count: u8, lines: usize, line_bytes: usize) -> impl Iterator<Item = usize> {
    let (line_bits, step) = (line_bytes * 8, hash.rotate_right(17));
    (0..count).map(move |i| {
        hash as usize % lines * line_bits
            + hash.wrapping_add(step.wrapping_mul(i.into())) as usize % line_bits
    })
}

fn older_bloom(bits: &[u8], lines: usize, count: u8, key: &[u8]) -> Option<bool> {
    // The length of a line was that of the writer's processor.
    let line_bytes =
        bits.len().checked_div(lines).filter(|len| len.is_power_of_two() && len * lines == bits.len())?;
    Some(are_set(bits, older_probes(bloom_hash(key, Tail::Signed), count, lines, line_bytes)))
}

fn newer_bloom(bits: &[u8], count: u8, hash: u64) -> Option<bool> {
    let lines = bits.as_chunks::<LINE>().0;
    let line = lines.get((((hash & 0xffff_ffff) * lines.len() as u64) >> 32) as usize)?;
    let probes =
        std::iter::successors(Some((hash >> 32) as u32), |probe| Some(probe.wrapping_mul(0x9e37_79b9)));
    Some(are_set(line, probes.take(count.into()).map(|probe| (probe >> 23) as usize)))
}

/// A Ribbon filter is the solution of linear equations over bits, one for each key. An equation covers 128
/// slots from a start on. The solution lies in blocks of 128 slots, with one 128-bit word for each column.
/// The first blocks may have one column less.
fn ribbon(bits: &[u8], seed: u8, blocks: usize, hash: u64) -> Option<bool> {
    let words = bits.as_chunks::<16>().0;
    let max_columns = Some(words.len().div_ceil(blocks.max(1)))
        .filter(|columns| blocks >= 2 && (1..=32).contains(columns))?;
    let narrow_blocks = max_columns * blocks - words.len();
    let seed = u64::from(seed).wrapping_mul(0xc782_19a2_3eea_dd03);
    let hash = (hash ^ (seed ^ (seed & 0xf0f0_f0f0_f0f0_f0f0) >> 4) & 0xffff_ffff)
        .wrapping_mul(0x6193_d459_236a_3a0d);
    let start = ((u128::from(hash) * (blocks as u128 * 128 - 127)) >> 64) as usize;
    let (block, shift) = (start / 128, (start % 128) as u32);
    let (first, columns) =
        (block * max_columns - block.min(narrow_blocks), max_columns - usize::from(block < narrow_blocks));
    let mixed = hash.wrapping_mul(0xc28f_8282_2b65_0bed);
    let coefficients = u128::from(mixed) << 64 | u128::from(mixed ^ 0xc367_844a_6e52_731d) | 1;
    let word = |at: usize| words.get(at).copied().map(u128::from_le_bytes);
    for column in 0..columns {
        let in_next =
            if shift == 0 { 0 } else { word(first + columns + column)? & coefficients >> (128 - shift) };
        let parity = (word(first + column)? & coefficients << shift ^ in_next).count_ones() & 1;
        if u64::from(parity) != mixed.swap_bytes() >> column & 1 {
            return Some(false);
        }
    }
    Some(true)
}

/// Builds the older Bloom filter from the [hashes](bloom_hash) of the keys. Every version of RocksDB reads
/// it, for keys of any length.
pub(crate) fn build(hashes: &[u32], bits_per_key: u32) -> Vec<u8> {
    // An odd number of lines lets all bits of the hash take part in the choice of the line.
    let lines = (hashes.len() * bits_per_key as usize).div_ceil(LINE * 8) | 1;
    let count = (bits_per_key * 69 / 100).clamp(1, 30) as u8;
    let mut bits = vec![0; lines * LINE];
    for bit in hashes.iter().flat_map(|&hash| older_probes(hash, count, lines, LINE)) {
        bits[bit / 8] |= 1 << (bit % 8);
    }
    bits.push(count);
    bits.extend((lines as u32).to_le_bytes());
    bits
}
