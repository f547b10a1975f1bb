//! Random texts, and comparisons that reveal nothing by their duration.

use aws_lc_rs::constant_time::verify_slices_are_equal;
use aws_lc_rs::digest::{SHA256, digest};

/// Compares digests, so the time shows neither the first difference nor whether the lengths are equal.
pub(crate) fn secrets_are_equal(one: &[u8], other: &[u8]) -> bool {
    verify_slices_are_equal(digest(&SHA256, one).as_ref(), digest(&SHA256, other).as_ref()).is_ok()
}

/// 128 bits from the operating system as hexadecimal digits, for a nonce or a salt.
pub fn random_text() -> String {
    let mut bytes = [0; 16];
    getrandom::fill(&mut bytes).expect("the operating system has random bytes");
    format!("{:032x}", u128::from_be_bytes(bytes))
}
