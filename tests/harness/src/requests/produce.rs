//! Builds Produce requests with `acks=all`. `client::connection::produce_request` builds one for a single batch.

use crate::{Result, succeeded};
use base::WallMillis;
use batch::BatchBuilder;
use bytes::Bytes;
use std::time::{Duration, UNIX_EPOCH};
use wire::messages::produce_request::{PartitionProduceData, TopicProduceData};
use wire::messages::{ProduceRequest, ProduceResponse};

/// A batch of one record without a key.
pub fn one_record_at(time: WallMillis, value: &[u8]) -> Vec<u8> {
    let mut builder = BatchBuilder::new();
    builder.append(time, None, Some(value), &[]);
    builder.build()
}

/// The same with the present time.
pub fn one_record(value: &[u8]) -> Vec<u8> {
    one_record_at(WallMillis(UNIX_EPOCH.elapsed().unwrap_or_default().as_millis() as i64), value)
}

/// A request for one topic. Each batch comes with the index of its partition.
pub fn request(topic: &str, batches: impl IntoIterator<Item = (i32, Bytes)>, timeout: Duration) -> ProduceRequest {
    request_for_topics([topic_data(topic, batches)], timeout)
}

pub fn request_for_topics(topics: impl IntoIterator<Item = TopicProduceData>, timeout: Duration) -> ProduceRequest {
    let topic_data = topics.into_iter().collect();
    ProduceRequest { acks: -1, timeout_ms: timeout.as_millis() as i32, topic_data, ..Default::default() }
}

pub fn topic_data(topic: &str, batches: impl IntoIterator<Item = (i32, Bytes)>) -> TopicProduceData {
    let data = |(index, records)| PartitionProduceData { index, records: Some(records), ..Default::default() };
    TopicProduceData {
        name: topic.into(),
        partition_data: batches.into_iter().map(data).collect(),
        ..Default::default()
    }
}

/// Fails unless the response has partitions, and each has stored its batch.
pub fn check_produced(response: &ProduceResponse) -> Result<()> {
    let partitions = response.responses.iter().flat_map(|topic| &topic.partition_responses);
    succeeded("Produce", partitions.map(|partition| partition.error_code).max_by_key(|code| *code != 0))
}
