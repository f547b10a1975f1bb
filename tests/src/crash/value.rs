//! Values that say which record they belong to.

use base::Random;

const VALUE_MAX: u64 = 3000;

/// The value of a record: partition, number, and random bytes that are computed from both.
pub fn value_of(partition: i32, number: u64) -> Vec<u8> {
    let mut random = Random::from_seed((partition as u64) << 40 ^ number);
    let mut value = vec![0u8; 12 + random.below(VALUE_MAX) as usize];
    random.fill(&mut value);
    value[..4].copy_from_slice(&partition.to_be_bytes());
    value[4..12].copy_from_slice(&number.to_be_bytes());
    value
}
