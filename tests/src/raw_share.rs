//! A share consumer made of raw requests, and the wait for the share coordinators.

use crate::raw::RawConnection;
use crate::transactional::{error_codes, insist};
use crate::{Result, wait};
use base::Uuid;
use serde_json::Value;
use std::net::SocketAddr;
use std::ops::{Range, RangeInclusive};
use std::time::Duration;
use wire::messages::alter_share_group_offsets_request::{
    AlterShareGroupOffsetsRequestPartition, AlterShareGroupOffsetsRequestTopic,
};
use wire::messages::read_share_group_state_summary_request::{PartitionData, ReadStateSummaryData};
use wire::messages::share_acknowledge_request::{AcknowledgePartition, AcknowledgeTopic, AcknowledgementBatch};
use wire::messages::share_fetch_request::{FetchPartition, FetchTopic};
use wire::messages::{
    AlterShareGroupOffsetsRequest, FindCoordinatorRequest, ReadShareGroupStateSummaryRequest, ShareAcknowledgeRequest,
    ShareFetchRequest,
};
use wire::{ErrorCode, KafkaString, RequestKind};

const PATIENCE: Duration = Duration::from_secs(60);
/// The key type of FindCoordinator for a share partition.
const SHARE_KEY: i8 = 2;
/// The keys of so many partitions of one topic reach each share coordinator.
const PROBES: i32 = 100;
const NO_SUCH_TOPIC: Uuid = Uuid(7);
const ACCEPT: i8 = 1;

/// Waits until `__share_group_state` exists and all its partitions are loaded.
pub fn wait_for_coordinators(raw: &mut RawConnection) -> Result<()> {
    let coordinator_keys = vec![format!("any:{NO_SUCH_TOPIC}:0").as_str().into()];
    insist(raw, 6, FindCoordinatorRequest { coordinator_keys, key_type: SHARE_KEY, ..Default::default() })?;
    let partitions = (0..PROBES).map(|partition| PartitionData { partition, ..Default::default() }).collect();
    let topics = vec![ReadStateSummaryData { topic_id: NO_SUCH_TOPIC, partitions, ..Default::default() }];
    let request = ReadShareGroupStateSummaryRequest { group_id: "any".into(), topics, ..Default::default() }.into();
    wait::until("the share coordinators", PATIENCE, || {
        let errors = error_codes(&raw.ask(1, &request)?);
        Ok((errors == [i64::from(ErrorCode::UnknownTopicOrPartition.code()); PROBES as usize]).then_some(()))
    })
}

/// The request that lets a group begin at offset 0. It creates the group.
pub(crate) fn start_at_zero(group: &str, topic: &str, partitions: Range<i32>) -> AlterShareGroupOffsetsRequest {
    let start = |partition_index| AlterShareGroupOffsetsRequestPartition { partition_index, ..Default::default() };
    let partitions = partitions.map(start).collect();
    let topic = AlterShareGroupOffsetsRequestTopic { topic_name: topic.into(), partitions, ..Default::default() };
    AlterShareGroupOffsetsRequest { group_id: group.into(), topics: vec![topic], ..Default::default() }
}

/// A share session for one topic, on its own connection. It sends no heartbeats.
pub(crate) struct RawShareConsumer {
    raw: RawConnection,
    group: KafkaString,
    member: KafkaString,
    topic_id: Uuid,
    /// Of the next request.
    epoch: i32,
}

impl RawShareConsumer {
    pub(crate) fn new(address: SocketAddr, group: &str, member: &str, topic_id: Uuid) -> RawShareConsumer {
        let raw = RawConnection::new(address);
        RawShareConsumer { raw, group: group.into(), member: member.into(), topic_id, epoch: 0 }
    }

    /// Adds partitions to the session, and asks for as many records as possible.
    pub(crate) fn fetch(&mut self, partitions: Range<i32>, max_wait_ms: i32) -> Result<Value> {
        let partitions = partitions.map(|partition_index| FetchPartition { partition_index, ..Default::default() });
        let topic = FetchTopic { topic_id: self.topic_id, partitions: partitions.collect(), ..Default::default() };
        self.ask(ShareFetchRequest {
            group_id: Some(self.group.clone()),
            member_id: Some(self.member.clone()),
            share_session_epoch: self.epoch,
            max_wait_ms,
            min_bytes: 1,
            max_records: i32::MAX,
            batch_size: i32::MAX,
            topics: vec![topic],
            ..Default::default()
        })
    }

    /// Fetches until partition 0 delivers records. Returns their offsets.
    pub(crate) fn acquire(&mut self) -> Result<Vec<i64>> {
        let mut told = Value::Null;
        let acquired = wait::until("records of a share partition", PATIENCE, || {
            told = self.fetch(0..1, 500)?;
            let ranges = told["answer"]["Responses"][0]["Partitions"][0]["AcquiredRecords"].as_array();
            let offsets = |range: &Value| Some(range["FirstOffset"].as_i64()?..=range["LastOffset"].as_i64()?);
            let all: Vec<i64> = ranges.into_iter().flatten().filter_map(offsets).flatten().collect();
            Ok((!all.is_empty()).then_some(all))
        });
        acquired.map_err(|fault| wait::reworded(&fault, format!("{fault}: {told}")))
    }

    /// Accepts offsets of partition 0. Fails unless the response has the expected error, and no other.
    pub(crate) fn accept(&mut self, offsets: RangeInclusive<i64>, expected: ErrorCode) -> Result<()> {
        self.accept_ranges(std::iter::once(offsets), expected)
    }

    /// As [`Self::accept`], with a batch of acknowledgements for each range.
    pub(crate) fn accept_ranges(
        &mut self,
        ranges: impl IntoIterator<Item = RangeInclusive<i64>>,
        expected: ErrorCode,
    ) -> Result<()> {
        let batches = ranges.into_iter().map(|range| AcknowledgementBatch {
            first_offset: *range.start(),
            last_offset: *range.end(),
            acknowledge_types: vec![ACCEPT],
            ..Default::default()
        });
        let partitions =
            vec![AcknowledgePartition { acknowledgement_batches: batches.collect(), ..Default::default() }];
        let told = self.ask(ShareAcknowledgeRequest {
            group_id: Some(self.group.clone()),
            member_id: Some(self.member.clone()),
            share_session_epoch: self.epoch,
            topics: vec![AcknowledgeTopic { topic_id: self.topic_id, partitions, ..Default::default() }],
            ..Default::default()
        })?;
        let answer = &told["answer"];
        if answer["ErrorCode"] != 0 || answer["Responses"][0]["Partitions"][0]["ErrorCode"] != expected.code() {
            return Err(format!("an acknowledgement should get {expected:?}, and is answered with {told}").into());
        }
        Ok(())
    }

    fn ask(&mut self, request: impl Into<RequestKind>) -> Result<Value> {
        let told = self.raw.ask(2, &request.into())?;
        self.epoch = if told["answer"]["ErrorCode"] == 0 { self.epoch + 1 } else { 0 };
        Ok(told)
    }
}
