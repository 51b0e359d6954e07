//! The CRC32C of short arrays, several at a time. A lookup verifies about ten of them.
//!
//! The processor's instruction takes three cycles for eight bytes, but can begin a new one in each cycle. The
//! crate `crc32c` uses that only for long inputs, and first divides each input by its alignment.
//!
//! This file has `unsafe` code. It calls a function that needs SSE 4.2, after it has asked the processor.

#![allow(unsafe_code)]

use super::checksum::crc32c_append;

/// [Continues](crc32c_append) the checksum `crc` with each of the arrays. `LEN` must be a multiple of four.
#[inline]
pub fn crc32c_each<const LEN: usize, const COUNT: usize>(
    crc: u32,
    arrays: &[[u8; LEN]; COUNT],
) -> [u32; COUNT] {
    const { assert!(LEN.is_multiple_of(4)) };
    #[cfg(target_arch = "x86_64")]
    if is_x86_feature_detected!("sse4.2") {
        // SAFETY: the processor has the feature.
        return unsafe { interleaved(crc, arrays) };
    }
    arrays.each_ref().map(|array| crc32c_append(crc, array))
}

#[cfg(target_arch = "x86_64")]
#[target_feature(enable = "sse4.2")]
fn interleaved<const LEN: usize, const COUNT: usize>(crc: u32, arrays: &[[u8; LEN]; COUNT]) -> [u32; COUNT] {
    use std::arch::x86_64::{_mm_crc32_u32, _mm_crc32_u64};
    let mut registers = [u64::from(!crc); COUNT];
    for word in 0..LEN / 8 {
        for (register, array) in registers.iter_mut().zip(arrays) {
            *register = _mm_crc32_u64(*register, u64::from_le_bytes(array.as_chunks().0[word]));
        }
    }
    let mut checksums = [0; COUNT];
    for i in 0..COUNT {
        let register = registers[i] as u32;
        checksums[i] = match arrays[i].as_chunks::<8>().1.first_chunk() {
            Some(half_word) => !_mm_crc32_u32(register, u32::from_le_bytes(*half_word)),
            None => !register,
        };
    }
    checksums
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::random::Random;

    fn agrees_with_the_crate<const LEN: usize, const COUNT: usize>(random: &mut Random) {
        let arrays = [(); COUNT].map(|()| [(); LEN].map(|()| random.next_u64() as u8));
        let crc = random.next_u64() as u32;
        assert_eq!(crc32c_each(crc, &arrays), arrays.map(|array| crc32c_append(crc, &array)));
    }

    #[test]
    fn each_checksum_is_that_of_the_crate() {
        let random = &mut Random::new(1);
        agrees_with_the_crate::<4, 1>(random);
        agrees_with_the_crate::<60, 1>(random);
        agrees_with_the_crate::<60, 2>(random);
        agrees_with_the_crate::<256, 4>(random);
    }
}
