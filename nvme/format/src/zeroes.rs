//! Recognizes blocks that hold nothing.

use base::BLOCK_SIZE;

/// Compares whole blocks, which is many times faster than looking at each byte.
pub fn is_zeroes(bytes: &[u8]) -> bool {
    bytes.chunks(BLOCK_SIZE).all(|block| block == &[0; BLOCK_SIZE][..block.len()])
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn one_byte_counts_in_any_block_and_in_a_short_rest() {
        for at in [0, BLOCK_SIZE - 1, BLOCK_SIZE, 2 * BLOCK_SIZE] {
            let mut bytes = vec![0; 2 * BLOCK_SIZE + 1];
            assert!(is_zeroes(&bytes));
            bytes[at] = 1;
            assert!(!is_zeroes(&bytes), "{at}");
        }
    }
}
