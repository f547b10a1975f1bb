//! A read of `__remote_log_metadata` at another broker, with the requests of an ordinary consumer.

use crate::network::events::PeerKind;
use crate::network::partition_leader::PartitionLeader;
use crate::network::peer_client::PeerRequest;
use base::Offset;
use tier_manager::{TopicRead, TopicReadResult};
use wire::messages::fetch_request::{FetchPartition, FetchTopic};
use wire::messages::list_offsets_request::{ListOffsetsPartition, ListOffsetsTopic};
use wire::messages::{FetchRequest, FetchResponse, ListOffsetsRequest};
use wire::{ApiKey, ErrorCode, RequestKind, ResponseKind};

/// The manager applies about a thousand records in one event.
pub(super) const READ_BYTES: u32 = 128 << 10;
/// A broker sends at least one batch, so asking for less than this changes little.
const THROTTLED_BYTES_MIN: u32 = 512;
const CONSUMER: i32 = -1;
const LATEST: i64 = -1;
const EARLIEST: i64 = -2;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum RemoteReadStep {
    /// A new leader answers a Fetch with a high watermark that may be stale, but it refuses ListOffsets (KIP-207).
    ConfirmWatermark,
    Fetch,
    /// The answer to a Fetch that is out of range lacks the log start.
    FindLogStart,
}

pub(super) struct RemoteRead {
    pub read: TopicRead,
    pub leader: PartitionLeader,
    pub step: RemoteReadStep,
    pub bytes: u32,
}

pub(super) enum RemoteReadProgress {
    Next(RemoteReadStep),
    Done(TopicReadResult),
}

impl PeerRequest for RemoteRead {
    const PEER: PeerKind = PeerKind::Broker;

    fn api(&self) -> ApiKey {
        if self.step == RemoteReadStep::Fetch { ApiKey::Fetch } else { ApiKey::ListOffsets }
    }

    fn in_version(&self, _: i16) -> Result<RequestKind, String> {
        Ok(match self.step {
            RemoteReadStep::ConfirmWatermark => self.list_offsets(LATEST).into(),
            RemoteReadStep::Fetch => self.fetch().into(),
            RemoteReadStep::FindLogStart => self.list_offsets(EARLIEST).into(),
        })
    }
}

/// A broker withholds the whole response if it exceeds a quota.
fn is_withheld(response: &FetchResponse) -> bool {
    response.throttle_time_ms > 0 && response.responses.is_empty()
}

impl RemoteRead {
    /// How many bytes the next read of this partition asks for. A withheld read shrinks that number, because a large
    /// response may never fit into a quota of bytes.
    pub fn next_bytes(&self, response: Option<&ResponseKind>) -> u32 {
        match response {
            Some(ResponseKind::Fetch(it)) if is_withheld(it) => (self.bytes / 4).max(THROTTLED_BYTES_MIN),
            Some(ResponseKind::Fetch(_)) => (self.bytes * 4).min(READ_BYTES),
            _ => self.bytes,
        }
    }

    pub fn on_response(&self, response: Option<ResponseKind>) -> RemoteReadProgress {
        let failed = |problem| RemoteReadProgress::Done(TopicReadResult::Failed(problem));
        match response.and_then(|response| self.progress(response)) {
            Some(Ok(progress)) => progress,
            Some(Err(code)) => failed(format!("broker {} answers {}", self.leader.node, ErrorCode::name_of(code))),
            None => failed(format!("broker {} has not answered for the partition", self.leader.node)),
        }
    }

    fn progress(&self, response: ResponseKind) -> Option<Result<RemoteReadProgress, i16>> {
        use RemoteReadProgress::{Done, Next};
        match response {
            ResponseKind::ListOffsets(response) => {
                let partition = response.topics.first()?.partitions.first()?;
                Some(match (partition.error_code, self.step) {
                    (0, RemoteReadStep::ConfirmWatermark) => Ok(Next(RemoteReadStep::Fetch)),
                    (0, _) => Ok(Done(TopicReadResult::OutOfRange { log_start: Offset(partition.offset) })),
                    (code, _) => Err(code),
                })
            }
            // The manager pauses after an error. Asking again at once would use up a quota of request time.
            ResponseKind::Fetch(response) if is_withheld(&response) => {
                Some(Err(ErrorCode::ThrottlingQuotaExceeded.code()))
            }
            ResponseKind::Fetch(response) => {
                let partition = response.responses.first()?.partitions.first()?;
                let batches = partition.records.clone().unwrap_or_default();
                let end = Offset(partition.high_watermark);
                Some(match partition.error_code {
                    0 if end < Offset::ZERO => return None,
                    0 => Ok(Done(TopicReadResult::Slice { batches, next: self.read.offset, end })),
                    code if code == ErrorCode::OffsetOutOfRange.code() => Ok(Next(RemoteReadStep::FindLogStart)),
                    code => Err(code),
                })
            }
            _ => None,
        }
    }

    fn list_offsets(&self, timestamp: i64) -> ListOffsetsRequest {
        let partitions = vec![ListOffsetsPartition {
            partition_index: self.read.index.0,
            current_leader_epoch: self.leader.epoch.0,
            timestamp,
            ..Default::default()
        }];
        let topics = vec![ListOffsetsTopic { name: self.leader.topic.clone(), partitions, ..Default::default() }];
        ListOffsetsRequest { replica_id: CONSUMER, topics, ..Default::default() }
    }

    fn fetch(&self) -> FetchRequest {
        let partitions = vec![FetchPartition {
            partition: self.read.index.0,
            current_leader_epoch: self.leader.epoch.0,
            fetch_offset: self.read.offset.0,
            partition_max_bytes: self.bytes as i32,
            ..Default::default()
        }];
        let topic_id = self.leader.partition.topic.0;
        let topics = vec![FetchTopic { topic: self.leader.topic.clone(), topic_id, partitions, ..Default::default() }];
        FetchRequest { topics, ..Default::default() }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use base::{LeaderEpoch, NodeId, PartitionId, PartitionIndex, TopicId, Uuid};

    #[test]
    fn a_throttled_read_names_the_quota_and_the_next_asks_for_less() {
        let index = PartitionIndex(0);
        let partition = PartitionId { topic: TopicId(Uuid::ZERO), index };
        let leader = PartitionLeader { topic: "topic".into(), partition, node: NodeId(3), epoch: LeaderEpoch(1) };
        let read = TopicRead { id: 1, index, offset: Offset::ZERO };
        let mut remote = RemoteRead { read, leader, step: RemoteReadStep::Fetch, bytes: READ_BYTES };
        let response = |throttle_time_ms| ResponseKind::from(FetchResponse { throttle_time_ms, ..Default::default() });
        let RemoteReadProgress::Done(result) = remote.on_response(Some(response(5))) else { panic!("it asks at once") };
        assert!(matches!(result, TopicReadResult::Failed(problem) if problem.contains("THROTTLING_QUOTA_EXCEEDED")));
        let asked = [5, 5, 5, 5, 5, 0, 0, 0, 0, 0].map(|throttle| {
            remote.bytes = remote.next_bytes(Some(&response(throttle)));
            remote.fetch().topics[0].partitions[0].partition_max_bytes >> 9
        });
        assert_eq!(asked, [64, 16, 4, 1, 1, 4, 16, 64, 256, 256]);
    }
}
