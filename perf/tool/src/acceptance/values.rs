//! The value of each record follows from its number, so a consumer can compare every byte without keeping a copy.

use crate::payload::fill_with_letters;
use base::Random;

const NUMBER_SIZE: usize = 8;
/// The number, and enough letters to notice a wrong number.
pub(super) const VALUE_SIZE_MIN: u64 = 2 * NUMBER_SIZE as u64;
/// So many records in a row have different letters.
const STARTS: u64 = 1 << 20;
/// It is odd, so its multiples reach all starts. It is large, so the records of a batch share no letters.
const STRIDE: u64 = 648_055;

/// A value is the record's number, and then a cut from random letters.
pub(super) struct Values {
    letters: Vec<u8>,
    letters_in_value: usize,
}

impl Values {
    pub fn new(size: usize, seed: u64) -> Values {
        assert!(size as u64 >= VALUE_SIZE_MIN);
        let mut letters = vec![0; STARTS as usize + size];
        fill_with_letters(&mut letters, &mut Random::from_seed(seed));
        Values { letters, letters_in_value: size - NUMBER_SIZE }
    }

    fn letters_of(&self, number: u64) -> &[u8] {
        &self.letters[(number.wrapping_mul(STRIDE) % STARTS) as usize..][..self.letters_in_value]
    }

    pub fn write(&self, number: u64, value: &mut Vec<u8>) {
        value.clear();
        value.extend_from_slice(&number.to_be_bytes());
        value.extend_from_slice(self.letters_of(number));
    }

    /// The number of a value whose bytes are all right.
    pub fn number_of(&self, value: &[u8]) -> Option<u64> {
        let (number, letters) = value.split_first_chunk::<NUMBER_SIZE>()?;
        Some(u64::from_be_bytes(*number)).filter(|number| letters == self.letters_of(*number))
    }
}
