//! The requests of one share consumer, and the checks of their responses.

use super::queue::Queue;
use base::Uuid;
use batch::Batches;
use harness::{Result, succeeded};
use std::ops::Range;
use std::time::Duration;
use wire::KafkaString;
use wire::messages::share_acknowledge_request::{AcknowledgePartition, AcknowledgeTopic, AcknowledgementBatch};
use wire::messages::share_fetch_request::{FetchPartition, FetchTopic};
use wire::messages::share_fetch_response::AcquiredRecords;
use wire::messages::{
    ShareAcknowledgeRequest, ShareAcknowledgeResponse, ShareFetchRequest, ShareFetchResponse,
    ShareGroupHeartbeatRequest, ShareGroupHeartbeatResponse,
};

/// The Java client's default of `fetch.max.bytes`.
const FETCH_BYTES_MAX: i32 = 50 << 20;
const ACCEPT: i8 = 1;

pub(super) struct Consumer {
    group_id: KafkaString,
    topic_id: Uuid,
    member_id: KafkaString,
    member_epoch: i32,
    /// The epoch of the next request in the share session.
    session_epoch: i32,
    is_assigned: bool,
    /// The offsets that the consumer holds, until the broker confirms their acknowledgement.
    acquired: Vec<Range<i64>>,
}

impl Consumer {
    pub fn new(queue: &Queue, member_id: Uuid) -> Consumer {
        Consumer {
            group_id: queue.name(),
            topic_id: queue.topic_id(),
            member_id: member_id.to_string().into(),
            member_epoch: 0,
            session_epoch: 0,
            is_assigned: false,
            acquired: Vec::new(),
        }
    }

    pub fn is_assigned(&self) -> bool {
        self.is_assigned
    }

    pub fn heartbeat(&self) -> ShareGroupHeartbeatRequest {
        ShareGroupHeartbeatRequest {
            group_id: self.group_id.clone(),
            member_id: self.member_id.clone(),
            member_epoch: self.member_epoch,
            // The topic has the name of the group.
            subscribed_topic_names: (self.member_epoch == 0).then(|| vec![self.group_id.clone()]),
            ..Default::default()
        }
    }

    pub fn on_heartbeat(&mut self, response: &ShareGroupHeartbeatResponse) -> Result<()> {
        succeeded("ShareGroupHeartbeat", Some(response.error_code))?;
        self.member_epoch = response.member_epoch;
        let Some(assignment) = &response.assignment else { return Ok(()) };
        let mut topics = assignment.topic_partitions.iter();
        let has_partition = topics.any(|topic| topic.topic_id == self.topic_id && topic.partitions == [0]);
        if self.is_assigned && !has_partition {
            return Err("a share consumer has lost its only partition".into());
        }
        self.is_assigned = has_partition;
        Ok(())
    }

    pub fn next_fetch(&mut self, records_max: i32, wait_max: Duration) -> ShareFetchRequest {
        debug_assert!(self.is_assigned && self.acquired.is_empty());
        let mut topics = Vec::new();
        if self.session_epoch == 0 {
            let partitions = vec![FetchPartition::default()];
            topics.push(FetchTopic { topic_id: self.topic_id, partitions, ..Default::default() });
        }
        ShareFetchRequest {
            group_id: Some(self.group_id.clone()),
            member_id: Some(self.member_id.clone()),
            share_session_epoch: self.next_session_epoch(),
            max_wait_ms: wait_max.as_millis() as i32,
            min_bytes: 1,
            max_bytes: FETCH_BYTES_MAX,
            max_records: records_max,
            batch_size: records_max,
            topics,
            ..Default::default()
        }
    }

    /// Returns the offsets that the consumer has acquired.
    pub fn on_fetch(&mut self, response: &ShareFetchResponse) -> Result<&[Range<i64>]> {
        succeeded("ShareFetch", Some(response.error_code))?;
        for partition in response.responses.iter().flat_map(|topic| &topic.partitions) {
            succeeded("ShareFetch", Some(partition.error_code))?;
            for acquired in &partition.acquired_records {
                self.acquired.push(checked_offsets(acquired, &partition.records)?);
            }
        }
        Ok(&self.acquired)
    }

    /// Accepts all records that the consumer holds.
    pub fn next_acknowledgement(&mut self) -> ShareAcknowledgeRequest {
        let accept = |offsets: &Range<i64>| AcknowledgementBatch {
            first_offset: offsets.start,
            last_offset: offsets.end - 1,
            acknowledge_types: vec![ACCEPT],
            ..Default::default()
        };
        let acknowledgement_batches = self.acquired.iter().map(accept).collect();
        let partitions = vec![AcknowledgePartition { acknowledgement_batches, ..Default::default() }];
        ShareAcknowledgeRequest {
            group_id: Some(self.group_id.clone()),
            member_id: Some(self.member_id.clone()),
            share_session_epoch: self.next_session_epoch(),
            topics: vec![AcknowledgeTopic { topic_id: self.topic_id, partitions, ..Default::default() }],
            ..Default::default()
        }
    }

    /// Returns the offsets whose acknowledgement the broker has confirmed.
    pub fn on_acknowledgement(&mut self, response: &ShareAcknowledgeResponse) -> Result<Vec<Range<i64>>> {
        succeeded("ShareAcknowledge", Some(response.error_code))?;
        let partition = response.responses.first().and_then(|topic| topic.partitions.first());
        succeeded("ShareAcknowledge", partition.map(|partition| partition.error_code))?;
        Ok(std::mem::take(&mut self.acquired))
    }

    fn next_session_epoch(&mut self) -> i32 {
        self.session_epoch += 1;
        self.session_epoch - 1
    }
}

/// Fails unless this is the first delivery of the records, and `batches` has all of them.
fn checked_offsets(acquired: &AcquiredRecords, batches: &[u8]) -> Result<Range<i64>> {
    let offsets = acquired.first_offset..acquired.last_offset.saturating_add(1);
    if offsets.is_empty() || acquired.delivery_count != 1 {
        return Err(
            format!("ShareFetch has acquired {offsets:?} with the delivery count {}", acquired.delivery_count).into()
        );
    }
    let mut missing = offsets.start;
    for batch in Batches::new(batches) {
        let batch = batch?;
        if batch.base_offset().0 <= missing {
            missing = missing.max(batch.next_offset().0);
        }
        if missing >= offsets.end {
            return Ok(offsets);
        }
    }
    Err(format!("ShareFetch has acquired the offset {missing} without its record").into())
}

#[cfg(test)]
mod tests {
    use super::*;
    use base::{Offset, WallMillis};
    use batch::BatchBuilder;

    #[test]
    fn a_second_delivery_and_an_offset_without_its_record_are_refused() {
        let batch =
            |offset| BatchBuilder::new().base_offset(Offset(offset)).append(WallMillis(0), None, None, &[]).build();
        let batches = [3, 4, 6].map(batch).concat();
        let check = |first_offset, last_offset, delivery_count| {
            let acquired = AcquiredRecords { first_offset, last_offset, delivery_count, ..Default::default() };
            checked_offsets(&acquired, &batches).ok()
        };
        assert_eq!(check(3, 4, 1), Some(3..5));
        assert_eq!(check(6, 6, 1), Some(6..7));
        assert_eq!(check(3, 4, 2), None);
        for (first, last) in [(2, 4), (3, 6), (6, 7), (4, 3)] {
            assert_eq!(check(first, last, 1), None, "{first} to {last}");
        }
    }
}
