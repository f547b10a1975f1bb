//! Short inputs and products on x86-64, with the instructions `crc32` and `pclmulqdq`.
//!
//! The libraries need 900 instructions or 150 ns for the CRC of 1 KiB, and combine two CRCs in microseconds. A small
//! append needs one such CRC and two products. This file takes 230 instructions for the CRC, and 20 for a product.
#![allow(unsafe_code)]

use crate::polynomial::{PERIOD, POLYNOMIAL};
use std::arch::x86_64::{_mm_clmulepi64_si128, _mm_cvtsi32_si128, _mm_cvtsi128_si64};
use std::arch::x86_64::{_mm_crc32_u8, _mm_crc32_u16, _mm_crc32_u32, _mm_crc32_u64};
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};

/// `crc32` has a latency of three cycles, so three lanes of the input are read side by side, in steps of so many bytes.
const STEP: usize = 32;
/// The CRCs of the three lanes are combined after at most this many steps, which cover about 64 KiB together. Long lanes
/// help the processor to prefetch bytes from main memory.
const STEPS_MAX: usize = (64 << 10) / (3 * STEP);
/// Shorter inputs are read in one lane.
const LANES_FROM: usize = 6 * STEP;
/// The CRC of the polynomial 1.
const ONE: u32 = 1 << 31;

/// The factor for each byte of a length, and for each of its values.
static BY_BYTE: [[u32; 256]; 4] = [factors(1), factors(1 << 8), factors(1 << 16), factors(1 << 24)];
/// The factor for each number of steps.
static BY_STEPS: [u32; 2 * STEPS_MAX + 1] = factors(STEP as u64);

const fn product(mut a: u32, b: u32) -> u32 {
    let mut product = 0;
    let mut bit = ONE;
    while bit > 0 {
        if b & bit != 0 {
            product ^= a;
        }
        a = if a & 1 == 0 { a >> 1 } else { a >> 1 ^ POLYNOMIAL };
        bit >>= 1;
    }
    product
}

const fn power_of_x(mut exponent: u64) -> u32 {
    let mut power = ONE;
    let mut square = ONE >> 1;
    while exponent > 0 {
        if exponent & 1 == 1 {
            power = product(power, square);
        }
        square = product(square, square);
        exponent >>= 1;
    }
    power
}

/// Returns the factors with which `times` multiplies by x^8n, where `n` is a multiple of `unit`.
const fn factors<const COUNT: usize>(unit: u64) -> [u32; COUNT] {
    let mut factors = [power_of_x(PERIOD - 33); COUNT];
    let step = power_of_x(8 * unit);
    let mut index = 1;
    while index < factors.len() {
        factors[index] = product(factors[index - 1], step);
        index += 1;
    }
    factors
}

static IS_DETECTED: AtomicBool = AtomicBool::new(false);

/// Proves that the processor has both instructions.
#[derive(Clone, Copy)]
pub(crate) struct Instructions(());

impl Instructions {
    #[inline]
    pub(crate) fn detect() -> Option<Instructions> {
        (IS_DETECTED.load(Relaxed) || Instructions::ask_processor()).then_some(Instructions(()))
    }

    #[cold]
    fn ask_processor() -> bool {
        let has_both = is_x86_feature_detected!("sse4.2") && is_x86_feature_detected!("pclmulqdq");
        if has_both {
            IS_DETECTED.store(true, Relaxed);
        }
        has_both
    }

    /// Returns the CRC of bytes with the CRC `before`, followed by these.
    #[inline]
    pub(crate) fn append_bytes(self, before: u32, bytes: &[u8]) -> u32 {
        // SAFETY: only `detect` makes a value of this type, so the processor has the instructions.
        !unsafe { if bytes.len() < LANES_FROM { read_short(!before, bytes) } else { read(!before, bytes) } }
    }

    /// Multiplies a CRC by x^8n.
    #[inline]
    pub(crate) fn multiply(self, crc: u32, n: u32) -> u32 {
        // SAFETY: only `detect` makes a value of this type, so the processor has the instructions.
        unsafe { multiply(crc, n) }
    }
}

/// Returns the product of both and x^33.
#[target_feature(enable = "sse4.2,pclmulqdq")]
fn times(crc: u32, factor: u32) -> u32 {
    let wide = _mm_clmulepi64_si128(_mm_cvtsi32_si128(crc as i32), _mm_cvtsi32_si128(factor as i32), 0);
    _mm_crc32_u64(0, _mm_cvtsi128_si64(wide) as u64) as u32
}

#[target_feature(enable = "sse4.2,pclmulqdq")]
fn multiply(mut crc: u32, mut n: u32) -> u32 {
    for factors in &BY_BYTE {
        crc = times(crc, factors[(n & 255) as usize]);
        n >>= 8;
        if n == 0 {
            break;
        }
    }
    crc
}

#[target_feature(enable = "sse4.2,pclmulqdq")]
fn read_words(mut state: u64, words: &[[u8; 8]]) -> u64 {
    for word in words {
        state = _mm_crc32_u64(state, u64::from_le_bytes(*word));
    }
    state
}

/// Returns the state of the CRC after the bytes.
#[target_feature(enable = "sse4.2,pclmulqdq")]
fn read(mut state: u32, mut bytes: &[u8]) -> u32 {
    while bytes.len() >= LANES_FROM {
        let steps = bytes.as_chunks::<STEP>().0;
        let count = (steps.len() / 3).min(STEPS_MAX);
        let (first, second, third) = (&steps[..count], &steps[count..2 * count], &steps[2 * count..3 * count]);
        let mut states = [u64::from(state), 0, 0];
        for ((first, second), third) in first.iter().zip(second).zip(third) {
            states[0] = read_words(states[0], first.as_chunks().0);
            states[1] = read_words(states[1], second.as_chunks().0);
            states[2] = read_words(states[2], third.as_chunks().0);
        }
        let [first, second, third] = states.map(|state| state as u32);
        state = times(first, BY_STEPS[2 * count]) ^ times(second, BY_STEPS[count]) ^ third;
        bytes = &bytes[3 * count * STEP..];
    }
    read_short(state, bytes)
}

/// As `read`, for fewer than `LANES_FROM` bytes. Each bit of the length has its part, so there is no loop.
#[target_feature(enable = "sse4.2,pclmulqdq")]
fn read_short(state: u32, mut bytes: &[u8]) -> u32 {
    let mut state = u64::from(state);
    if bytes.len() >= STEP {
        state = read_part::<128>(state, &mut bytes);
        state = read_part::<64>(state, &mut bytes);
        state = read_part::<32>(state, &mut bytes);
    }
    state = read_part::<16>(state, &mut bytes);
    let mut state = read_part::<8>(state, &mut bytes) as u32;
    if let Some((part, rest)) = bytes.split_first_chunk() {
        (state, bytes) = (_mm_crc32_u32(state, u32::from_le_bytes(*part)), rest);
    }
    if let Some((part, rest)) = bytes.split_first_chunk() {
        (state, bytes) = (_mm_crc32_u16(state, u16::from_le_bytes(*part)), rest);
    }
    debug_assert!(bytes.len() <= 1, "the input was short");
    bytes.first().map_or(state, |byte| _mm_crc32_u8(state, *byte))
}

/// Takes the first `LEN` bytes, if there are so many.
#[inline]
#[target_feature(enable = "sse4.2,pclmulqdq")]
fn read_part<const LEN: usize>(state: u64, bytes: &mut &[u8]) -> u64 {
    let Some((part, rest)) = bytes.split_first_chunk::<LEN>() else { return state };
    *bytes = rest;
    read_words(state, part.as_chunks().0)
}
