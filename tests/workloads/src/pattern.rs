//! The content of records. The value starts with the partition, the batch and the number of the record, and continues
//! with bytes that are computed from them. So a record shows by itself whether it is complete and in the right place.

use base::{PartitionId, PartitionIndex, TopicId, Uuid};
use batch::BatchView;

/// Identifies a record.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Tag {
    pub partition: PartitionId,
    pub batch: u64,
    pub record: u32,
}

/// Topic id, partition, batch, record and length.
const LENGTH_MIN: usize = 16 + 4 + 8 + 4 + 4;

/// The bytes behind the tag, eight at a time.
fn pattern(tag: Tag) -> impl Iterator<Item = [u8; 8]> {
    let mut state = tag.batch.wrapping_mul(0x9E37_79B9_7F4A_7C15) ^ u64::from(tag.record) << 32 | 1;
    std::iter::repeat_with(move || {
        state ^= state << 13;
        state ^= state >> 7;
        state ^= state << 17;
        state.to_le_bytes()
    })
}

/// The key of a record in a compacted topic. Half of the records share 16 keys, and the others have 4,096.
pub fn key(batch: u64, record: u32) -> [u8; 2] {
    let mixed = (batch << 10 | u64::from(record)).wrapping_mul(0x9E37_79B9_7F4A_7C15);
    ((mixed >> 48) as u16 % if mixed >> 47 & 1 == 0 { 16 } else { 4096 }).to_be_bytes()
}

pub fn value(tag: Tag, length: usize) -> Vec<u8> {
    let length = length.max(LENGTH_MIN);
    let mut bytes = Vec::with_capacity(length + 8);
    bytes.extend_from_slice(&tag.partition.topic.0.0.to_be_bytes());
    bytes.extend_from_slice(&tag.partition.index.0.to_be_bytes());
    bytes.extend_from_slice(&tag.batch.to_be_bytes());
    bytes.extend_from_slice(&tag.record.to_be_bytes());
    bytes.extend_from_slice(&(length as u32).to_be_bytes());
    pattern(tag).take((length - LENGTH_MIN).div_ceil(8)).for_each(|part| bytes.extend_from_slice(&part));
    bytes.truncate(length);
    bytes
}

/// Reads a value and checks every byte.
pub fn tag_of(bytes: &[u8]) -> Result<Tag, String> {
    let number = |range: std::ops::Range<usize>| {
        let bytes = bytes.get(range).ok_or_else(|| format!("a record of {} bytes", bytes.len()))?;
        Ok::<u128, String>(bytes.iter().fold(0, |number, byte| number << 8 | u128::from(*byte)))
    };
    let partition = PartitionId { topic: TopicId(Uuid(number(0..16)?)), index: PartitionIndex(number(16..20)? as i32) };
    let tag = Tag { partition, batch: number(20..28)? as u64, record: number(28..32)? as u32 };
    let length = number(32..36)? as usize;
    if length != bytes.len() {
        return Err(format!("{tag:?} has {} bytes and should have {length}", bytes.len()));
    }
    match pattern(tag).zip(bytes[LENGTH_MIN..].chunks(8)).position(|(wanted, found)| wanted[..found.len()] != *found) {
        Some(part) => Err(format!("{tag:?} has another byte within 8 of {}", part * 8 + LENGTH_MIN)),
        None => Ok(tag),
    }
}

/// The records of a batch, decompressed. `None` if the batch is damaged or too large.
pub(crate) fn checked_body(batch: &BatchView<'_>, bytes_max: usize) -> Option<Vec<u8>> {
    batch.check_crc().ok()?;
    batch::inflate(batch.codec().ok()?, batch.body(), bytes_max).ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_value_reads_back_and_any_changed_byte_shows() {
        let partition = PartitionId { topic: TopicId(Uuid(77)), index: PartitionIndex(3) };
        let tag = Tag { partition, batch: 9, record: 1 };
        let bytes = value(tag, 100);
        assert_eq!(tag_of(&bytes), Ok(tag));
        for at in 0..bytes.len() {
            let mut changed = bytes.clone();
            changed[at] ^= 4;
            assert_ne!(tag_of(&changed), Ok(tag));
        }
        assert!(tag_of(&bytes[..99]).is_err() && tag_of(&bytes[..10]).is_err());
    }
}
