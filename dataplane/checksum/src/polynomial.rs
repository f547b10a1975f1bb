//! The polynomial of CRC-32C.

/// The polynomial. The lowest bit belongs to x^31.
pub(crate) const POLYNOMIAL: u32 = 0x82F6_3B78;
/// x^8n is the same for `n` and `n + PERIOD`.
pub(crate) const PERIOD: u64 = (1 << 31) - 1;
