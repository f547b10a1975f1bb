//! The sum of 32-bit words, from which `dataplane/packet` makes the checksum of TCP (RFC 1071).

/// Returns the sum of the little-endian 32-bit words in `pairs`. It is exact for less than 16 GiB.
#[inline]
pub fn word_sum(pairs: &[[u8; 8]]) -> u64 {
    #[cfg(target_arch = "x86_64")]
    if std::arch::is_x86_feature_detected!("avx2") {
        #[allow(unsafe_code)]
        // SAFETY: The processor has AVX2, which is all that the function requires.
        return unsafe { sum_with_avx2(pairs) };
    }
    sum(pairs)
}

#[cfg(target_arch = "x86_64")]
#[target_feature(enable = "avx2")]
fn sum_with_avx2(pairs: &[[u8; 8]]) -> u64 {
    sum(pairs)
}

/// The compiler turns this loop into the vector instructions that the caller may use. It adds whole pairs, so no word
/// has to be widened first.
#[inline(always)]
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
        let mixed: Vec<u8> = (0..70_000u32).map(|at| (at.wrapping_mul(0x9e37_79b9) >> 24) as u8).collect();
        for bytes in [mixed, vec![0xff; 70_000]] {
            for count in (0..200).chain([8192]) {
                let bytes = &bytes[count % 32..][..8 * count];
                let expected: u64 = bytes.as_chunks().0.iter().map(|word| u64::from(u32::from_le_bytes(*word))).sum();
                assert_eq!(word_sum(bytes.as_chunks().0), expected);
                assert_eq!(sum(bytes.as_chunks().0), expected);
            }
        }
    }
}
