//! The records of `__consumer_offsets` that the group coordinator reads and writes: committed offsets and groups.

use super::modern::{
    Change, Consumer, Share, Streams, decode_consumer, decode_share, decode_streams, encode_consumer, encode_share,
    encode_streams,
};
use crate::runtime::EncodedRecord;
use crate::transaction_terms::ProducerIdentity;
use base::{LeaderEpoch, Offset, PartitionIndex, ProducerId, TopicId, Uuid, WallMillis};
use batch::control::EndTransaction;
use bytes::{Bytes, BytesMut};
use wire::messages::{GroupMetadataKey, GroupMetadataValue, OffsetCommitKey, OffsetCommitValue};
use wire::{DecodeError, Decoder, EncodeError, GroupRecordKey, GroupRecordValue, KafkaString};

/// An offset that a group committed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Commit {
    pub offset: i64,
    pub leader_epoch: Option<LeaderEpoch>,
    pub metadata: KafkaString,
    pub committed_at: WallMillis,
    /// Set if an old client requested its own retention time.
    pub expires_at: Option<WallMillis>,
    /// The topic id. Kafka before 4.1 did not write it.
    pub topic: Option<TopicId>,
    /// The offset of the record in the log. Of two commits, the one with the later record counts.
    pub record: Offset,
}

/// The group and the partition of a commit.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct CommitKey {
    pub group: KafkaString,
    pub topic: KafkaString,
    pub partition: PartitionIndex,
}

/// A record without a value is a tombstone.
#[derive(Clone, Debug, PartialEq)]
pub(crate) enum GroupRecord {
    Commit(CommitKey, Option<Commit>),
    /// A classic group.
    Group(KafkaString, Option<GroupMetadataValue>),
    Consumer(KafkaString, Change<Consumer>),
    Streams(KafkaString, Change<Streams>),
    Share(KafkaString, Change<Share>),
    /// A commit that counts when this producer's transaction is committed.
    PendingCommit(ProducerIdentity, CommitKey, Commit),
    /// The control record that ends a producer's transaction.
    Marker(ProducerId, EndTransaction),
}

/// The version in which Kafka 4.4 writes classic groups.
const GROUP_VERSION: i16 = 3;
/// The only version of the records of modern groups.
const MODERN_VERSION: i16 = 0;
/// The version of commits, which has the topic id.
const COMMIT_VERSION: i16 = 4;
/// The version of commits with their own expiration time.
const COMMIT_EXPIRING_VERSION: i16 = 1;

impl GroupRecord {
    pub fn encode(&self) -> Result<EncodedRecord, EncodeError> {
        let modern = |(key, value): (_, Option<GroupRecordValue>)| (key, value.map(|value| (value, MODERN_VERSION)));
        let (key, value) = match self {
            GroupRecord::Consumer(group, change) => modern(encode_consumer(group.clone(), change)),
            GroupRecord::Streams(group, change) => modern(encode_streams(group.clone(), change)),
            GroupRecord::Share(group, change) => modern(encode_share(group.clone(), change)),
            GroupRecord::Commit(key, commit) => (key.to_key(), commit.as_ref().map(Commit::to_versioned_value)),
            GroupRecord::PendingCommit(_, key, commit) => (key.to_key(), Some(commit.to_versioned_value())),
            GroupRecord::Marker(_, end) => {
                let (key, value) = (Bytes::copy_from_slice(&end.kind().key()), Bytes::copy_from_slice(&end.value()));
                return Ok(EncodedRecord { key, value: Some(value) });
            }
            GroupRecord::Group(group, value) => {
                let key = GroupMetadataKey { group: group.clone() };
                let value = value.clone().map(|value| (GroupRecordValue::GroupMetadata(value), GROUP_VERSION));
                (GroupRecordKey::GroupMetadata(key), value)
            }
        };
        let mut key_bytes = BytesMut::new();
        key.encode(&mut key_bytes)?;
        let encode = |(value, version): (GroupRecordValue, i16)| {
            let mut bytes = BytesMut::new();
            value.encode(&mut bytes, version).map(|()| bytes.freeze())
        };
        Ok(EncodedRecord { key: key_bytes.freeze(), value: value.map(encode).transpose()? })
    }
}

impl CommitKey {
    fn to_key(&self) -> GroupRecordKey {
        OffsetCommitKey { group: self.group.clone(), topic: self.topic.clone(), partition: self.partition.0 }.into()
    }
}

impl Commit {
    fn to_versioned_value(&self) -> (GroupRecordValue, i16) {
        let version = if self.expires_at.is_some() { COMMIT_EXPIRING_VERSION } else { COMMIT_VERSION };
        (GroupRecordValue::OffsetCommit(self.to_value()), version)
    }

    fn to_value(&self) -> OffsetCommitValue {
        OffsetCommitValue {
            offset: self.offset,
            leader_epoch: self.leader_epoch.map_or(-1, |epoch| epoch.0),
            metadata: self.metadata.clone(),
            commit_timestamp: self.committed_at.0,
            expire_timestamp: self.expires_at.map_or(-1, |at| at.0),
            topic_id: self.topic.map_or(Uuid::ZERO, |id| id.0),
            ..Default::default()
        }
    }

    fn from_value(record: Offset, value: OffsetCommitValue) -> Commit {
        Commit {
            offset: value.offset,
            leader_epoch: (value.leader_epoch >= 0).then_some(LeaderEpoch(value.leader_epoch)),
            metadata: value.metadata,
            committed_at: WallMillis(value.commit_timestamp),
            expires_at: (value.expire_timestamp >= 0).then_some(WallMillis(value.expire_timestamp)),
            topic: (!value.topic_id.is_zero()).then_some(TopicId(value.topic_id)),
            record,
        }
    }
}

/// `None` for types of later versions. Kafka skips unknown types, too.
pub(crate) fn decode(offset: Offset, key: &[u8], value: Option<&[u8]>) -> Result<Option<GroupRecord>, DecodeError> {
    let key = match GroupRecordKey::decode(&mut Decoder::new(key)) {
        Ok(key) => key,
        Err(DecodeError::UnknownRecordType(_)) => return Ok(None),
        Err(error) => return Err(error),
    };
    let id = key.id();
    let value = value.map(|value| GroupRecordValue::decode(id, &mut Decoder::new(value))).transpose()?;
    let value = value.map(|(value, _)| value);
    Ok(match (key, value) {
        (GroupRecordKey::OffsetCommit(key), value) => commit(offset, key.group, key.topic, key.partition, value),
        (GroupRecordKey::LegacyOffsetCommit(key), value) => commit(offset, key.group, key.topic, key.partition, value),
        (GroupRecordKey::GroupMetadata(key), value) => Some(GroupRecord::Group(
            key.group,
            match value {
                Some(GroupRecordValue::GroupMetadata(value)) => Some(value),
                _ => None,
            },
        )),
        (key, mut value) => decode_consumer(&key, &mut value)
            .map(|(group, change)| GroupRecord::Consumer(group, change))
            .or_else(|| decode_share(&key, &mut value).map(|(group, change)| GroupRecord::Share(group, change)))
            .or_else(|| decode_streams(key, value).map(|(group, change)| GroupRecord::Streams(group, change))),
    })
}

fn commit(
    record: Offset,
    group: KafkaString,
    topic: KafkaString,
    partition: i32,
    value: Option<GroupRecordValue>,
) -> Option<GroupRecord> {
    let key = CommitKey { group, topic, partition: PartitionIndex(partition) };
    let value = match value {
        Some(GroupRecordValue::OffsetCommit(value)) => Some(value),
        Some(GroupRecordValue::LegacyOffsetCommit(old)) => Some(OffsetCommitValue {
            offset: old.offset,
            metadata: old.metadata,
            commit_timestamp: old.commit_timestamp,
            ..Default::default()
        }),
        _ => None,
    };
    Some(GroupRecord::Commit(key, value.map(|value| Commit::from_value(record, value))))
}

#[cfg(test)]
mod tests {
    use super::*;
    use batch::Batches;

    /// A log that Apache Kafka 4.4 wrote.
    const LOG: &[u8] = include_bytes!("../../../../../tests/golden/groups/consumer_offsets.log");

    /// Calls `visit` with the key, value and offset of each record, except control records.
    fn for_each_record(mut visit: impl FnMut(&[u8], Option<&[u8]>, Offset)) {
        for view in Batches::new(LOG) {
            let view = view.expect("a good batch");
            if view.is_control() {
                continue;
            }
            for record in view.records().expect("no compression") {
                let record = record.expect("a good record");
                visit(record.key.expect("a key"), record.value, view.header().offset_at(record.offset_delta));
            }
        }
    }

    #[test]
    fn records_of_kafka_are_read_and_written_byte_for_byte() {
        let mut counts = [0; 5];
        for_each_record(|key, value, offset| {
            let record = decode(offset, key, value).expect("a valid record").expect("a known type");
            let kind = match &record {
                GroupRecord::Commit(_, Some(commit)) if commit.expires_at.is_some() => 0,
                GroupRecord::Commit(_, value) => 1 + usize::from(value.is_none()),
                GroupRecord::Group(..) => 3,
                GroupRecord::Consumer(..) => 4,
                other => panic!("{other:?} is not decoded from a record"),
            };
            counts[kind] += 1;
            let written = record.encode().expect("the record can be encoded");
            assert_eq!((&written.key[..], written.value.as_deref()), (key, value), "{record:?}");
        });
        assert!(counts[0] == 1 && counts[1] > 10 && counts[2] > 4 && counts[3] >= 5 && counts[4] >= 8, "{counts:?}");
    }

    #[test]
    fn a_group_writes_the_same_record_as_kafka() {
        let memory = crate::group::state::members_memory::MembersMemory::new(1 << 20);
        let mut groups = 0;
        for_each_record(|key, value, offset| {
            if let Some(GroupRecord::Group(id, Some(value))) = decode(offset, key, value).expect("a valid record") {
                let group = crate::group::state::classic_group::ClassicGroup::from_record(id, value.clone(), &memory);
                assert_eq!(group.to_record(|member| member.assignment.clone()), value);
                groups += 1;
            }
        });
        assert!(groups >= 4);
    }

    #[test]
    fn a_name_that_is_too_long_cannot_be_encoded() {
        let key = CommitKey { group: "x".repeat(40_000).into(), topic: "t".into(), partition: PartitionIndex(0) };
        assert!(GroupRecord::Commit(key, None).encode().is_err());
    }

    #[test]
    fn unknown_types_are_skipped_and_damaged_records_are_refused() {
        assert_eq!(decode(Offset(0), &[0, 99, 1], Some(b"x")), Ok(None), "a record type of a later version");
        assert!(decode(Offset(0), &[0], None).is_err() && decode(Offset(0), &[0, 2, 0, 9], None).is_err());
        assert!(decode(Offset(0), &[0, 2, 0, 1, b'g'], Some(&[0, 3])).is_err());
    }
}
