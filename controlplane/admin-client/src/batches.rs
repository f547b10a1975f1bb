//! The headers of the record batches in a partition, as a broker serves them. Nothing is decompressed.

use base::TimestampType;
use batch::{BatchError, BatchView, Batches, EndTransaction};
use client::{
    ClientError, ClientResult as Result, Cluster, ErrorKind, Subject, Target, TopicPartition, check, only_entry,
};
use serde::Serialize;
use wire::ErrorCode;
use wire::messages::FetchRequest;
use wire::messages::fetch_request::{FetchPartition, FetchTopic};

/// The last version of Fetch that names topics. A follower serves it too.
const FETCH_VERSION: i16 = 12;
/// A broker exceeds it if the first batch is larger.
const RESPONSE_BYTES_MAX: i32 = 1 << 20;
/// A broker may need a moment for the records of an object store.
const WAIT_MS: i32 = 500;

#[derive(Clone, Debug, Serialize)]
pub struct BatchFacts {
    pub base_offset: i64,
    pub last_offset: i64,
    /// Compaction leaves fewer records than offsets.
    pub record_count: i32,
    pub size_bytes: usize,
    pub codec: &'static str,
    pub timestamp_type: &'static str,
    /// Milliseconds since 1970. `None` if the batch has a `delete_horizon` in its place.
    pub base_timestamp: Option<i64>,
    pub max_timestamp: Option<i64>,
    /// From this time on, compaction may remove the batch's tombstones or its marker.
    pub delete_horizon: Option<i64>,
    pub leader_epoch: i32,
    pub producer_id: Option<i64>,
    pub producer_epoch: Option<i16>,
    pub base_sequence: Option<i32>,
    pub last_sequence: Option<i32>,
    pub transactional: bool,
    pub control: bool,
    /// `commit` or `abort`.
    pub marker: Option<&'static str>,
    pub coordinator_epoch: Option<i32>,
    pub crc: u32,
    pub crc_valid: bool,
}

impl BatchFacts {
    fn of(batch: &BatchView<'_>) -> BatchFacts {
        let header = batch.header();
        let delete_horizon = header.delete_horizon().map(|time| time.0);
        let has_producer = header.producer_id.0 >= 0;
        let sequences = header.producer().filter(|_| header.base_sequence.0 >= 0);
        let end = EndTransaction::from_batch(batch).ok().flatten();
        BatchFacts {
            base_offset: header.base_offset.0,
            last_offset: header.last_offset().0,
            record_count: header.records_count,
            size_bytes: batch.size(),
            codec: batch.codec().map_or("unknown", |codec| codec.name()),
            timestamp_type: match batch.timestamp_type() {
                TimestampType::CreateTime => "CreateTime",
                TimestampType::LogAppendTime => "LogAppendTime",
            },
            base_timestamp: Some(header.base_timestamp.0).filter(|time| *time >= 0 && delete_horizon.is_none()),
            max_timestamp: Some(header.max_timestamp.0).filter(|time| *time >= 0),
            delete_horizon,
            leader_epoch: header.partition_leader_epoch.0,
            producer_id: has_producer.then_some(header.producer_id.0),
            producer_epoch: has_producer.then_some(header.producer_epoch.0),
            base_sequence: sequences.map(|it| it.base_sequence.0),
            last_sequence: sequences.map(|it| it.last_sequence.0),
            transactional: batch.is_transactional(),
            control: batch.is_control(),
            marker: end.map(|end| if end.committed { "commit" } else { "abort" }),
            coordinator_epoch: end.map(|end| end.coordinator_epoch),
            crc: header.crc,
            crc_valid: batch.check_crc().is_ok(),
        }
    }
}

/// The next batches that end at `offset` or later, from the leader or from the replica on `node`. The list is empty
/// only at the high watermark of that replica.
pub fn fetch_batches(
    cluster: &mut Cluster,
    partition: &TopicPartition,
    node: Option<i32>,
    offset: i64,
) -> Result<Vec<BatchFacts>> {
    let subject = partition.subject();
    let asked = FetchPartition {
        partition: partition.partition,
        fetch_offset: offset,
        partition_max_bytes: RESPONSE_BYTES_MAX,
        ..Default::default()
    };
    let request = FetchRequest {
        max_wait_ms: WAIT_MS,
        min_bytes: 1,
        max_bytes: RESPONSE_BYTES_MAX,
        topics: vec![FetchTopic {
            topic: partition.topic.as_str().into(),
            partitions: vec![asked],
            ..Default::default()
        }],
        ..Default::default()
    };
    cluster.retry(|cluster| {
        let node = node.map_or_else(|| cluster.topic(&partition.topic)?.leader(partition.partition), Ok)?;
        let response = cluster.call(Target::Node(node), FETCH_VERSION, &request)?;
        check(response.error_code, None, Subject::Node(node))?;
        // A broker that throttles this client leaves the partition out.
        let found = only_entry(response.responses, subject).and_then(|topic| only_entry(topic.partitions, subject));
        let found = found.map_err(|error| error.retriable(true))?;
        // A follower has the offset, but does not know yet that it is committed.
        if found.error_code == ErrorCode::OffsetNotAvailable.code() {
            return Ok(Vec::new());
        }
        check(found.error_code, None, subject)?;
        let failure = |reason: &dyn std::fmt::Display| {
            ClientError::new(ErrorKind::Protocol, format!("cannot read {subject} at offset {offset}: {reason}"))
        };
        match read_batches(found.records.as_deref().unwrap_or_default(), offset) {
            Err(error) => Err(failure(&error).with_advice("start at a later offset")),
            Ok(batches) if batches.is_empty() && offset < found.high_watermark => {
                Err(failure(&"the broker sends no batch").retriable(true).with_advice("look at the broker's log"))
            }
            Ok(batches) => Ok(batches),
        }
    })
}

/// Stops before bytes that are no batch. They are an error only if they come first.
fn read_batches(bytes: &[u8], offset: i64) -> Result<Vec<BatchFacts>, BatchError> {
    let mut found = Vec::new();
    for batch in Batches::new(bytes) {
        match batch.and_then(|batch| batch.check_counts().map(|()| batch)) {
            Ok(batch) if batch.last_offset().0 < offset => {}
            Ok(batch) => found.push(BatchFacts::of(&batch)),
            Err(error) if found.is_empty() => return Err(error),
            Err(_) => break,
        }
    }
    Ok(found)
}

#[cfg(test)]
mod tests {
    use super::*;
    use base::{Offset, WallMillis};
    use batch::BatchBuilder;

    fn batch(offset: i64) -> Vec<u8> {
        BatchBuilder::new().base_offset(Offset(offset)).append(WallMillis(5), None, Some(b"value"), &[]).build()
    }

    #[test]
    fn a_wrong_crc_is_shown_and_a_wrong_header_ends_the_list() {
        let mut damaged = batch(1);
        *damaged.last_mut().unwrap() ^= 1;
        let bytes = [batch(0), damaged, batch(2), batch(-7), batch(4)].concat();
        let found = read_batches(&bytes, 1).unwrap();
        assert_eq!(Vec::from_iter(found.iter().map(|it| (it.base_offset, it.crc_valid))), [(1, false), (2, true)]);
        assert!(read_batches(&bytes, 3).is_err());
    }
}
