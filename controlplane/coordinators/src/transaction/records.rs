//! The records of `__transaction_state`, in Kafka's format. The key is the transactional id.

use super::metadata::TransactionMetadata;
use super::table::TransactionState::{self, CompleteAbort, Empty, PrepareAbort};
use crate::runtime::EncodedRecord;
use crate::transaction_terms::{PartitionName, PartitionNames, ProducerIdentity, TRANSACTION_VERSION_2, by_topic};
use base::{ProducerEpoch, ProducerId, WallMillis};
use bytes::{Bytes, BytesMut};
use wire::messages::transaction_log_value::PartitionsSchema;
use wire::messages::{TransactionLogKey, TransactionLogValue};
use wire::{DecodeError, Decoder, EncodeError, KafkaString, TransactionRecordKey, TransactionRecordValue};

/// The version of values that has tagged fields. Clusters write it from `transaction.version` 1 on.
const TAGGED_VERSION: i16 = 1;
/// A tagged field of our own, which Kafka skips (KIP-482). It holds the epoch that the producer had before
/// InitProducerId or an abort raised it. With it, the producer may repeat InitProducerId after a restart of the node.
/// Kafka keeps that epoch only in memory, and fences such a producer.
const LAST_EPOCH_TAG: u32 = 10_000;
/// More than a record and its batch take besides the id, the names of topics and the indexes of partitions.
const FIXED_BYTES_MAX: usize = 256;
/// More than a topic takes besides its name and its indexes.
const TOPIC_BYTES_MAX: usize = 8;
/// The key has a length of 16 bits.
const ID_BYTES_MAX: usize = i16::MAX as usize;

/// Whether each record of a transaction with these partitions fits into a batch, whatever its state is. A transaction
/// that could be begun but not ended would hold up its consumers forever.
pub(super) fn fits(id: &str, partitions: &PartitionNames, batch_bytes_max: usize) -> bool {
    let topics = by_topic(partitions);
    let names: usize = topics.iter().map(|(topic, _)| topic.len() + TOPIC_BYTES_MAX).sum();
    let bytes = FIXED_BYTES_MAX + id.len() + names + partitions.len() * size_of::<i32>();
    id.len() <= ID_BYTES_MAX && bytes <= batch_bytes_max
}

/// Encodes a record as a cluster with this level of `transaction.version` does. Without metadata it is a tombstone.
pub(super) fn encode(
    id: &KafkaString,
    metadata: Option<&TransactionMetadata>,
    level: i16,
) -> Result<EncodedRecord, EncodeError> {
    let mut key = BytesMut::new();
    TransactionRecordKey::from(TransactionLogKey { transactional_id: id.clone() }).encode(&mut key)?;
    let encode = |metadata: &TransactionMetadata| {
        // A producer that has been told its next id must find it after a restart, at any level.
        let version = if metadata.next_id.is_some() { TAGGED_VERSION } else { level.min(TAGGED_VERSION) };
        let mut bytes = BytesMut::new();
        TransactionRecordValue::from(to_value(metadata, version)).encode(&mut bytes, version).map(|()| bytes.freeze())
    };
    Ok(EncodedRecord { key: key.freeze(), value: metadata.map(encode).transpose()? })
}

fn to_value(metadata: &TransactionMetadata, version: i16) -> TransactionLogValue {
    let schema = |(topic, partition_ids)| PartitionsSchema { topic, partition_ids, ..Default::default() };
    let is_empty = metadata.state == Empty;
    let mut value = TransactionLogValue {
        producer_id: metadata.producer.id.0,
        producer_epoch: metadata.producer.epoch.0,
        transaction_timeout_ms: metadata.timeout_ms,
        transaction_status: metadata.state as i8,
        transaction_partitions: (!is_empty).then(|| by_topic(&metadata.partitions).into_iter().map(schema).collect()),
        transaction_last_update_timestamp_ms: metadata.updated.0,
        transaction_start_timestamp_ms: metadata.started.map_or(-1, |at| at.0),
        ..Default::default()
    };
    if version >= TAGGED_VERSION {
        value.previous_producer_id = metadata.previous_id.map_or(-1, |id| id.0);
        value.next_producer_id = metadata.next_id.map_or(-1, |id| id.0);
        value.client_transaction_version = if metadata.is_version_2 { TRANSACTION_VERSION_2 } else { 0 };
        // InitProducerId leads to these states. The producer also sends it after an abort that it has not asked for.
        let may_be_asked = matches!(metadata.state, Empty | PrepareAbort | CompleteAbort);
        if let Some(epoch) = metadata.last_epoch.filter(|_| may_be_asked) {
            value.unknown_tags.push(LAST_EPOCH_TAG, Bytes::copy_from_slice(&epoch.0.to_be_bytes()));
        }
    }
    value
}

/// The id of a record, with its metadata unless it is a tombstone. `None` for the types and versions of later releases,
/// which Kafka skips, too.
pub(super) fn decode(
    key: &[u8],
    value: Option<&[u8]>,
) -> Result<Option<(KafkaString, Option<TransactionMetadata>)>, DecodeError> {
    let key = match TransactionRecordKey::decode(&mut Decoder::new(key)) {
        Err(DecodeError::UnknownRecordType(_)) => return Ok(None),
        other => other?,
    };
    let record_type = key.id();
    let TransactionRecordKey::TransactionLog(TransactionLogKey { transactional_id }) = key;
    let Some(value) = value else { return Ok(Some((transactional_id, None))) };
    if !(0..=TAGGED_VERSION).contains(&Decoder::new(value).i16()?) {
        return Ok(None);
    }
    let (TransactionRecordValue::TransactionLog(value), _) =
        TransactionRecordValue::decode(record_type, &mut Decoder::new(value))?;
    Ok(Some((transactional_id, Some(from_value(&value)?))))
}

fn from_value(value: &TransactionLogValue) -> Result<TransactionMetadata, DecodeError> {
    let status = value.transaction_status;
    let state = TransactionState::ALL.into_iter().find(|state| *state as i8 == status);
    let topics = value.transaction_partitions.iter().flatten();
    let partitions =
        topics.flat_map(|one| one.partition_ids.iter().map(|index| PartitionName::new(&one.topic, *index)));
    let id = |id: i64| (id >= 0).then_some(ProducerId(id));
    let last_epoch =
        value.unknown_tags.iter().find(|(tag, _)| *tag == LAST_EPOCH_TAG).and_then(|(_, bytes)| bytes.first_chunk());
    let started = value.transaction_start_timestamp_ms;
    Ok(TransactionMetadata {
        state: state.ok_or(DecodeError::UnknownRecordType(status.into()))?,
        producer: ProducerIdentity::new(value.producer_id, value.producer_epoch),
        previous_id: id(value.previous_producer_id),
        next_id: id(value.next_producer_id),
        last_epoch: last_epoch.map(|bytes| ProducerEpoch(i16::from_be_bytes(*bytes))),
        timeout_ms: value.transaction_timeout_ms,
        partitions: partitions.collect(),
        started: (started != -1).then_some(WallMillis(started)),
        updated: WallMillis(value.transaction_last_update_timestamp_ms),
        is_version_2: value.client_transaction_version >= TRANSACTION_VERSION_2,
    })
}
