//! CRC-32C: of bytes, and of bytes that consist of parts with known CRCs.
//!
//! To append `n` bytes means to multiply the CRC of the bytes before by x^8n, modulo the polynomial, and to add the CRC
//! of the new ones. The log combines CRCs in this way, so that it reads a record's bytes only once. Libraries read long
//! inputs. The tests compare every way with the crate crc32c.
//!
//! `word_sum` is the inner loop of the checksum of TCP. It is here because it also chooses instructions at run time.
#![deny(unsafe_code)]

mod polynomial;
mod tables;
mod word_sum;
#[cfg(target_arch = "x86_64")]
mod x86;

use polynomial::PERIOD;
pub use word_sum::word_sum;

/// From this length on, crc-fast is quicker with wide multiplications.
const LONG: usize = 1024;
/// The same with AVX-512 alone (Intel Skylake).
const VERY_LONG: usize = 4096;

/// Returns whether crc-fast is the quickest for long inputs. With AVX-512 and wide multiplications, it takes 42 ns for
/// 1 KiB and 1.2 us for 64 KiB, and the instruction `crc32` 2.6 us. With AVX2 alone, they take 3.8 and 3.0 us (AMD EPYC).
#[inline]
fn has_wide_multiplications() -> bool {
    #[cfg(target_arch = "x86_64")]
    return std::arch::is_x86_feature_detected!("avx512vl") && std::arch::is_x86_feature_detected!("vpclmulqdq");
    #[cfg(not(target_arch = "x86_64"))]
    true
}

/// Returns whether crc-fast is the quickest for an input of this length.
#[inline]
fn is_long(len: usize) -> bool {
    #[cfg(target_arch = "x86_64")]
    let has_wide_registers = || std::arch::is_x86_feature_detected!("avx512vl");
    #[cfg(not(target_arch = "x86_64"))]
    let has_wide_registers = || true;
    len >= LONG && (has_wide_multiplications() || (len >= VERY_LONG && has_wide_registers()))
}

/// Multiplies a CRC by x^8n.
#[inline]
fn multiply(crc: u32, n: u64) -> u32 {
    let n = if n < PERIOD { n } else { n % PERIOD };
    #[cfg(target_arch = "x86_64")]
    if let Some(instructions) = x86::Instructions::detect() {
        return instructions.multiply(crc, n as u32);
    }
    tables::multiply(crc, n)
}

/// Returns the CRC of the bytes.
#[inline]
pub fn crc32c(bytes: &[u8]) -> u32 {
    if is_long(bytes.len()) || !cfg!(target_arch = "x86_64") {
        crc_fast::crc32_iscsi(bytes)
    } else {
        append_short(0, bytes)
    }
}

/// Returns the CRC of bytes with the CRC `before`, followed by these.
#[inline(always)]
pub fn append_bytes(before: u32, bytes: &[u8]) -> u32 {
    if is_long(bytes.len()) {
        return append_crc(before, crc_fast::crc32_iscsi(bytes), bytes.len());
    }
    append_short(before, bytes)
}

#[inline]
fn append_short(before: u32, bytes: &[u8]) -> u32 {
    #[cfg(target_arch = "x86_64")]
    if let Some(instructions) = x86::Instructions::detect() {
        return instructions.append_bytes(before, bytes);
    }
    crc32c::crc32c_append(before, bytes)
}

/// Returns the CRC of bytes with the CRC `before`, followed by `len` bytes with the CRC `next`.
#[inline]
pub fn append_crc(before: u32, next: u32, len: usize) -> u32 {
    multiply(before, len as u64) ^ next
}

/// Returns the CRC of bytes without their last `len`. `whole` is the CRC of all, and `end` that of the last.
pub fn remove_end(whole: u32, end: u32, len: usize) -> u32 {
    multiply(whole ^ end, PERIOD - len as u64 % PERIOD)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Numbers without a pattern that matters here.
    fn scattered() -> impl Iterator<Item = u32> {
        (0u64..).map(|index| crc32c::crc32c(&(index * index).to_le_bytes()))
    }

    #[test]
    fn every_short_length_and_place_has_the_crc_of_the_library() {
        let count = if cfg!(miri) { 220 } else { 140_000 };
        let bytes: Vec<u8> = scattered().map(|number| number as u8).take(count).collect();
        for len in (0..2200).chain(65_400..65_800).chain([12_345, 139_000]).filter(|len| len + 9 < count) {
            let (part, before) = (&bytes[len % 9..][..len], len as u32 * 77);
            assert_eq!(append_short(before, part), crc32c::crc32c_append(before, part), "{len}");
        }
    }

    #[test]
    #[cfg_attr(miri, ignore = "reads megabytes")]
    fn parts_have_the_crc_of_the_whole() {
        let bytes: Vec<u8> = scattered().map(|number| number as u8).take(300_000).collect();
        assert_eq!(crc32c(b"123456789"), 0xE306_9283, "the check value of CRC-32C");
        let lengths = [0, 1, 15, 16, 17, 255, 256, 257, 1023, 1024, 4096, 65_535, 65_536, 200_000];
        for first in lengths {
            for second in lengths.into_iter().filter(|second| first + second <= bytes.len()) {
                let (whole, before) = (&bytes[..first + second], crc32c::crc32c(&bytes[..first]));
                let (wanted, next) = (crc32c::crc32c(whole), crc32c(&whole[first..]));
                assert_eq!(crc32c(whole), wanted);
                assert_eq!(append_bytes(before, &whole[first..]), wanted, "{first} and {second}");
                assert_eq!(append_crc(before, next, second), wanted, "{first} and {second}");
                assert_eq!(remove_end(wanted, next, second), before, "{first} and {second}");
            }
        }
    }

    #[test]
    fn a_product_depends_only_on_the_sum_of_the_lengths() {
        let numbers: Vec<u32> = scattered().take(if cfg!(miri) { 6 } else { 3000 }).collect();
        for &[crc, a, b] in numbers.as_chunks().0 {
            let (a, b) = (u64::from(a >> (crc % 32)), u64::from(b));
            assert_eq!(multiply(crc, a), tables::multiply(crc, a));
            assert_eq!(multiply(multiply(crc, a), b), multiply(crc, a + b));
            assert_eq!(multiply(crc, PERIOD), crc);
        }
    }
}
