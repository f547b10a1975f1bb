//! The sum of 32-bit words, from which `dataplane/packet` makes the checksum of TCP (RFC 1071).
//!
//! The vector instructions are written out. So their use depends neither on the compiler nor on the level of
//! optimisation.
#![allow(unsafe_code)]

/// Returns the sum of the little-endian 32-bit words in `pairs`. It is exact for less than 16 GiB.
#[inline]
pub fn word_sum(pairs: &[[u8; 8]]) -> u64 {
    #[cfg(target_arch = "x86_64")]
    if std::arch::is_x86_feature_detected!("avx2") {
        // SAFETY: The processor has AVX2, which is all that the function requires.
        return unsafe { sum_with_avx2(pairs) };
    }
    sum(pairs)
}

/// Adds whole pairs, and their high words apart. So no word has to be widened first.
#[cfg(target_arch = "x86_64")]
#[target_feature(enable = "avx2")]
fn sum_with_avx2(pairs: &[[u8; 8]]) -> u64 {
    use std::arch::x86_64::{_mm256_add_epi64, _mm256_slli_epi64, _mm256_srli_epi64, _mm256_sub_epi64};
    use std::arch::x86_64::{_mm256_extract_epi64, _mm256_loadu_si256, _mm256_setzero_si256};

    let mut whole = _mm256_setzero_si256();
    let mut high = _mm256_setzero_si256();
    let mut add = |vector: &[[u8; 8]; 4]| {
        // SAFETY: The reference covers the 32 bytes that are read, and this load needs no alignment.
        let vector = unsafe { _mm256_loadu_si256(vector.as_ptr().cast()) };
        whole = _mm256_add_epi64(whole, vector);
        high = _mm256_add_epi64(high, _mm256_srli_epi64::<32>(vector));
    };
    let (vectors, last_pairs) = pairs.as_chunks();
    let (steps, last_vectors) = vectors.as_chunks();
    for [first, second, third, fourth] in steps {
        add(first);
        add(second);
        add(third);
        add(fourth);
    }
    for vector in last_vectors {
        add(vector);
    }
    let low = _mm256_sub_epi64(whole, _mm256_slli_epi64::<32>(high));
    let lanes = _mm256_add_epi64(low, high);
    _mm256_extract_epi64::<0>(lanes) as u64
        + _mm256_extract_epi64::<1>(lanes) as u64
        + _mm256_extract_epi64::<2>(lanes) as u64
        + _mm256_extract_epi64::<3>(lanes) as u64
        + sum(last_pairs)
}

/// The same for any processor.
#[inline]
fn sum(pairs: &[[u8; 8]]) -> u64 {
    let mut whole = 0u64;
    let mut high = 0u64;
    for pair in pairs {
        let pair = u64::from_le_bytes(*pair);
        whole = whole.wrapping_add(pair);
        high = high.wrapping_add(pair >> 32);
    }
    let low = whole.wrapping_sub(high << 32);
    low + high
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_way_agrees_with_adding_word_by_word() {
        let len = if cfg!(miri) { 300 } else { 70_000 };
        let mixed: Vec<u8> = (0..len as u32).map(|at| (at.wrapping_mul(0x9e37_79b9) >> 24) as u8).collect();
        for bytes in [mixed, vec![0xff; len]] {
            for count in (0..200).chain([8192]).filter(|count| 32 + 8 * count <= len) {
                let bytes = &bytes[count % 32..][..8 * count];
                let expected: u64 = bytes.as_chunks().0.iter().map(|word| u64::from(u32::from_le_bytes(*word))).sum();
                assert_eq!(word_sum(bytes.as_chunks().0), expected);
                assert_eq!(sum(bytes.as_chunks().0), expected);
            }
        }
    }
}
