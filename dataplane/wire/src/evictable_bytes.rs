//! A tagged field of Pollux in DescribeLogDirs. Apache Kafka ignores it.

use bytes::Bytes;
use codec::UnknownTags;

/// Kafka numbers its own tags from 0.
const TAG: u32 = 10_000;

/// The bytes of local segments that the object store has too. A node deletes them when it needs room.
///
/// A request asks for them with the same field. A node with tiered storage then adds it to each partition, and adds
/// the sum to the directory. Other clients never get it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct EvictableBytes(pub u64);

impl EvictableBytes {
    pub fn from_tags(tags: &UnknownTags) -> Option<EvictableBytes> {
        let (_, value) = tags.iter().find(|(tag, _)| *tag == TAG)?;
        Some(EvictableBytes(u64::from_be_bytes(value[..].try_into().ok()?)))
    }

    pub fn to_tags(self) -> UnknownTags {
        let mut tags = UnknownTags::NONE;
        tags.push(TAG, Bytes::copy_from_slice(&self.0.to_be_bytes()));
        tags
    }
}
