//! The values of `__remote_log_metadata`, in Kafka's format. The records have no key.

use base::{ColdSort, LeaderEpoch, NodeId, Offset, PartitionId, PartitionIndex, TopicId, Uuid, is_valid_topic_name};
use bytes::{Bytes, BytesMut};
use tier_link::{EpochOffset, RemoteSegment, SegmentId, SegmentOrigin};
use wire::messages::{
    RemoteLogRecordKind, RemoteLogSegmentMetadataRecord, RemoteLogSegmentMetadataSnapshotRecord,
    RemoteLogSegmentMetadataUpdateRecord, RemotePartitionDeleteMetadataRecord,
    remote_log_segment_metadata_record as segment_record, remote_log_segment_metadata_update_record as update_record,
};
use wire::{DecodeError, Decoder, KafkaString};

/// The custom metadata of Pollux is one tagged field: the count 1, the tag 20556, and the size 1. The origin follows.
/// Aiven's plugin reads custom metadata as tagged fields, and skips a tag that it does not know.
const ORIGIN_PREFIX: [u8; 5] = [1, 0xCC, 0xA0, 0x01, 1];

/// A segment with this many leader epochs still fits into a batch of Kafka's default size.
const SEGMENT_EPOCHS_MAX: usize = 80_000;

/// The numbers are Kafka's.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SegmentState {
    CopyStarted = 0,
    CopyFinished = 1,
    DeleteStarted = 2,
    DeleteFinished = 3,
}

#[derive(Clone, Debug, PartialEq)]
pub enum TierRecord {
    /// A copy has started.
    Segment(RemoteSegment),
    Update(SegmentUpdate),
    /// Kafka defines these two types, but no broker writes them to the topic.
    PartitionDeletion(RemotePartitionDeleteMetadataRecord),
    Snapshot(RemoteLogSegmentMetadataSnapshotRecord),
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SegmentUpdate {
    pub id: SegmentId,
    pub topic_name: String,
    pub partition: PartitionId,
    pub state: SegmentState,
    pub broker: NodeId,
    /// Milliseconds since 1970.
    pub time: i64,
    /// Kafka replaces the custom metadata with that of each update, so each one repeats the origin.
    pub origin: SegmentOrigin,
}

#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum TierRecordError {
    #[error(transparent)]
    Malformed(#[from] DecodeError),
    #[error("the record has an invalid {0}")]
    Invalid(&'static str),
}

impl TierRecord {
    pub fn update(segment: &RemoteSegment, state: SegmentState, broker: NodeId, time: i64) -> TierRecord {
        let RemoteSegment { id, partition, origin, .. } = *segment;
        let topic_name = segment.topic_name.clone();
        TierRecord::Update(SegmentUpdate { id, topic_name, partition, state, broker, time, origin })
    }

    /// The partition that the record is about.
    pub fn partition(&self) -> Option<PartitionId> {
        match self {
            TierRecord::Segment(segment) => Some(segment.partition),
            TierRecord::Update(update) => Some(update.partition),
            TierRecord::PartitionDeletion(record) => {
                Some(partition_id(record.topic_id_partition.id, record.topic_id_partition.partition))
            }
            TierRecord::Snapshot(_) => None,
        }
    }

    pub fn encode(&self) -> Vec<u8> {
        let record: RemoteLogRecordKind = match self {
            TierRecord::Segment(segment) => write_segment(segment).into(),
            TierRecord::Update(update) => write_update(update).into(),
            TierRecord::PartitionDeletion(record) => record.clone().into(),
            TierRecord::Snapshot(record) => record.clone().into(),
        };
        let mut out = BytesMut::new();
        record.encode(&mut out, 0).expect("version 0 has every field, and no name is too long");
        out.into()
    }

    pub fn decode(value: &[u8]) -> Result<TierRecord, TierRecordError> {
        let (record, _) = RemoteLogRecordKind::decode(&mut Decoder::new(value))?;
        Ok(match record {
            RemoteLogRecordKind::RemoteLogSegmentMetadata(record) => TierRecord::Segment(read_segment(&record)?),
            RemoteLogRecordKind::RemoteLogSegmentMetadataUpdate(record) => TierRecord::Update(read_update(&record)?),
            RemoteLogRecordKind::RemotePartitionDeleteMetadata(record) => TierRecord::PartitionDeletion(record),
            RemoteLogRecordKind::RemoteLogSegmentMetadataSnapshot(record) => TierRecord::Snapshot(record),
        })
    }
}

fn write_segment(segment: &RemoteSegment) -> RemoteLogSegmentMetadataRecord {
    let topic_id_partition = segment_record::TopicIdPartitionEntry {
        name: KafkaString::truncated(&segment.topic_name),
        id: segment.partition.topic.0,
        partition: segment.partition.index.0,
        ..Default::default()
    };
    let epochs = segment.epochs.iter().map(|entry| segment_record::SegmentLeaderEpochEntry {
        leader_epoch: entry.epoch.0,
        offset: entry.offset.0,
        ..Default::default()
    });
    let id = segment.id.0;
    RemoteLogSegmentMetadataRecord {
        remote_log_segment_id: segment_record::RemoteLogSegmentIdEntry { topic_id_partition, id, ..Default::default() },
        start_offset: segment.base.0,
        end_offset: segment.end.0 - 1,
        broker_id: segment.broker.0,
        max_timestamp_ms: segment.largest_timestamp,
        event_timestamp_ms: segment.copied_at,
        segment_leader_epochs: epochs.collect(),
        segment_size_in_bytes: segment.bytes.cast_signed(),
        custom_metadata: write_origin(segment.origin),
        remote_log_segment_state: SegmentState::CopyStarted as i8,
        txn_index_empty: !segment.may_have_aborts,
        ..Default::default()
    }
}

fn read_segment(record: &RemoteLogSegmentMetadataRecord) -> Result<RemoteSegment, TierRecordError> {
    let check = |is_valid: bool, what| if is_valid { Ok(()) } else { Err(TierRecordError::Invalid(what)) };
    let place = &record.remote_log_segment_id.topic_id_partition;
    // The name becomes a part of the keys of objects, and so of paths.
    check(is_valid_topic_name(&place.name) && place.partition >= 0, "topic name or partition")?;
    check(record.remote_log_segment_state == SegmentState::CopyStarted as i8, "state")?;
    check((0..=record.end_offset).contains(&record.start_offset) && record.end_offset < i64::MAX, "range of offsets")?;
    check(record.segment_size_in_bytes >= 0, "size")?;
    let entries = record.segment_leader_epochs.iter();
    let mut epochs: Vec<EpochOffset> =
        entries.map(|it| EpochOffset { epoch: LeaderEpoch(it.leader_epoch), offset: Offset(it.offset) }).collect();
    epochs.cold_sort_by_key(|entry| entry.epoch);
    let ascend = epochs.is_sorted_by(|one, next| one.epoch < next.epoch && one.offset <= next.offset);
    check(ascend && (1..=SEGMENT_EPOCHS_MAX).contains(&epochs.len()), "list of leader epochs")?;
    Ok(RemoteSegment {
        id: SegmentId(record.remote_log_segment_id.id),
        topic_name: place.name.to_string(),
        partition: partition_id(place.id, place.partition),
        base: Offset(record.start_offset),
        end: Offset(record.end_offset + 1),
        bytes: record.segment_size_in_bytes.cast_unsigned(),
        largest_timestamp: record.max_timestamp_ms,
        epochs,
        may_have_aborts: !record.txn_index_empty,
        broker: NodeId(record.broker_id),
        copied_at: record.event_timestamp_ms,
        origin: read_origin(record.custom_metadata.as_deref()),
    })
}

fn write_update(update: &SegmentUpdate) -> RemoteLogSegmentMetadataUpdateRecord {
    let topic_id_partition = update_record::TopicIdPartitionEntry {
        name: KafkaString::truncated(&update.topic_name),
        id: update.partition.topic.0,
        partition: update.partition.index.0,
        ..Default::default()
    };
    let id = update.id.0;
    RemoteLogSegmentMetadataUpdateRecord {
        remote_log_segment_id: update_record::RemoteLogSegmentIdEntry { topic_id_partition, id, ..Default::default() },
        broker_id: update.broker.0,
        event_timestamp_ms: update.time,
        custom_metadata: write_origin(update.origin),
        remote_log_segment_state: update.state as i8,
        ..Default::default()
    }
}

fn read_update(record: &RemoteLogSegmentMetadataUpdateRecord) -> Result<SegmentUpdate, TierRecordError> {
    let place = &record.remote_log_segment_id.topic_id_partition;
    let states = [SegmentState::CopyFinished, SegmentState::DeleteStarted, SegmentState::DeleteFinished];
    let state = states.into_iter().find(|state| *state as i8 == record.remote_log_segment_state);
    Ok(SegmentUpdate {
        id: SegmentId(record.remote_log_segment_id.id),
        topic_name: place.name.to_string(),
        partition: partition_id(place.id, place.partition),
        state: state.ok_or(TierRecordError::Invalid("state"))?,
        broker: NodeId(record.broker_id),
        time: record.event_timestamp_ms,
        origin: read_origin(record.custom_metadata.as_deref()),
    })
}

fn partition_id(topic: Uuid, index: i32) -> PartitionId {
    PartitionId { topic: TopicId(topic), index: PartitionIndex(index) }
}

fn write_origin(origin: SegmentOrigin) -> Option<Bytes> {
    let code = match origin {
        SegmentOrigin::Kafka => return None,
        SegmentOrigin::Pollux => 0,
        SegmentOrigin::Restored { is_last: false } => 1,
        SegmentOrigin::Restored { is_last: true } => 2,
    };
    Some(ORIGIN_PREFIX.into_iter().chain([code]).collect())
}

/// A later release may add codes, and fields with higher tags. So this ignores the count and what follows the code.
fn read_origin(custom: Option<&[u8]>) -> SegmentOrigin {
    match custom.and_then(|custom| custom.get(1..)?.strip_prefix(&ORIGIN_PREFIX[1..])?.first()) {
        None => SegmentOrigin::Kafka,
        Some(1) => SegmentOrigin::Restored { is_last: false },
        Some(2) => SegmentOrigin::Restored { is_last: true },
        Some(_) => SegmentOrigin::Pollux,
    }
}
