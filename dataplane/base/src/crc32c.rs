//! CRC-32C: of bytes, and of bytes that consist of parts with known CRCs.
//!
//! To append `n` bytes means to multiply the CRC of the bytes before by x^8n, modulo the polynomial, and to add the CRC
//! of the new ones. For each digit of `n` in hexadecimal, a table does the multiplication: 12 ns for a length of three
//! digits, where reading 1 KiB takes 70.

/// The polynomial. The lowest bit belongs to x^31.
const POLYNOMIAL: u32 = 0x82F6_3B78;
/// x^8n is the same for `n` and `n + PERIOD`.
const PERIOD: u64 = (1 << 31) - 1;
/// Up to this length, crc-fast is quicker on all machines: 11 ns instead of 16 for 100 bytes.
const SHORT: usize = 256;
/// From this length on, crc-fast is quicker with wide multiplications, also if its CRC has to be appended to another.
const LONG: usize = 1024;
/// The same with AVX-512 alone: 360 ns instead of 670 for 8 KiB, but 150 instead of 90 for 1 KiB (Intel Skylake).
const VERY_LONG: usize = 4096;

/// Multiplies a CRC by a power of x: for each of its eight digits, the sixteen products.
type Multiplication = [[u32; 16]; 8];

/// For each digit of a length, and for each of its values from 1 on.
#[repr(align(64))]
struct Multiplications([[Multiplication; 15]; 8]);

static BY_DIGIT: Multiplications = Multiplications(multiplications());

const fn apply(by: &Multiplication, crc: u32) -> u32 {
    let (mut product, mut digit) = (0, 0);
    while digit < 8 {
        product ^= by[digit][(crc >> (4 * digit) & 15) as usize];
        digit += 1;
    }
    product
}

/// Returns the table for the power by which the lowest 32 powers have these products.
const fn multiplication(products: &[u32; 32]) -> Multiplication {
    let mut table = [[0; 16]; 8];
    let mut bit = 0;
    while bit < 32 {
        let (digit, step) = (bit / 4, 1 << (bit % 4));
        let mut value = 0;
        while value < step {
            table[digit][step + value] = table[digit][value] ^ products[bit];
            value += 1;
        }
        bit += 1;
    }
    table
}

/// Returns the table for the product of both powers.
const fn both(first: &Multiplication, second: &Multiplication) -> Multiplication {
    let mut products = [0; 32];
    let mut bit = 0;
    while bit < 32 {
        products[bit] = apply(second, apply(first, 1 << bit));
        bit += 1;
    }
    multiplication(&products)
}

const fn multiplications() -> [[Multiplication; 15]; 8] {
    let mut products = [0; 32];
    let mut bit = 0;
    while bit < 32 {
        let (mut product, mut step) = (1u32 << bit, 0);
        while step < 8 {
            product = if product & 1 == 0 { product >> 1 } else { product >> 1 ^ POLYNOMIAL };
            step += 1;
        }
        products[bit] = product;
        bit += 1;
    }
    let mut unit = multiplication(&products);
    let mut tables = [[[[0; 16]; 8]; 15]; 8];
    let mut digit = 0;
    while digit < 8 {
        let (mut table, mut value) = (unit, 0);
        while value < 15 {
            tables[digit][value] = table;
            table = both(&table, &unit);
            value += 1;
        }
        unit = table;
        digit += 1;
    }
    tables
}

/// Multiplies a CRC by x^8n.
fn multiply(mut crc: u32, mut n: u64) -> u32 {
    for tables in &BY_DIGIT.0 {
        if let Some(table) = tables.get(((n & 15) as usize).wrapping_sub(1)) {
            crc = apply(table, crc);
        }
        n >>= 4;
        if n == 0 {
            break;
        }
    }
    crc
}

/// Returns whether crc-fast is the quickest for long inputs. With AVX-512 and wide multiplications, it takes 42 ns for
/// 1 KiB and 1.2 us for 64 KiB, and the crate crc32c 60 ns and 2.6 us. Without them, it is the other way round: 159 ns
/// and 3.8 us, and 93 ns and 3.0 us (AMD EPYC with AVX2).
#[inline]
fn has_wide_multiplications() -> bool {
    #[cfg(target_arch = "x86_64")]
    return std::arch::is_x86_feature_detected!("avx512vl") && std::arch::is_x86_feature_detected!("vpclmulqdq");
    #[cfg(not(target_arch = "x86_64"))]
    true
}

/// Returns whether crc-fast is quicker than the crate crc32c for an input of at least `LONG` bytes.
#[inline]
fn is_long(len: usize) -> bool {
    #[cfg(target_arch = "x86_64")]
    let has_wide_registers = || std::arch::is_x86_feature_detected!("avx512vl");
    #[cfg(not(target_arch = "x86_64"))]
    let has_wide_registers = || true;
    len >= LONG && (has_wide_multiplications() || (len >= VERY_LONG && has_wide_registers()))
}

fn crc_fast(bytes: &[u8]) -> u32 {
    crc_fast::crc32_iscsi(bytes)
}

/// Returns the CRC of the bytes.
pub fn crc32c(bytes: &[u8]) -> u32 {
    let is_quicker = bytes.len() <= SHORT || has_wide_multiplications() || is_long(bytes.len());
    if is_quicker { crc_fast(bytes) } else { crc32c::crc32c(bytes) }
}

/// Returns the CRC of bytes with the CRC `before`, followed by these.
pub fn append_bytes(before: u32, bytes: &[u8]) -> u32 {
    if is_long(bytes.len()) {
        return append_crc(before, crc_fast(bytes), bytes.len());
    }
    crc32c::crc32c_append(before, bytes)
}

/// Returns the CRC of bytes with the CRC `before`, followed by `len` bytes with the CRC `next`.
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
    use crate::Random;

    #[test]
    fn parts_have_the_crc_of_the_whole() {
        let mut random = Random::from_seed(1);
        let mut bytes = vec![0; 300_000];
        random.fill(&mut bytes);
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
        let mut random = Random::from_seed(2);
        for _ in 0..1000 {
            let crc = random.next_u64() as u32;
            let (a, b) = (random.below(1 << 31), random.below(1 << 31));
            assert_eq!(multiply(multiply(crc, a), b), multiply(crc, a + b));
            assert_eq!(multiply(crc, PERIOD), crc);
        }
    }
}
