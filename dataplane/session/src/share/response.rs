//! The responses to ShareFetch and ShareAcknowledge. Records are not copied into a response, but sent from where they
//! are. Nothing here belongs to a core, so that a helper thread can make a long response.

use crate::cluster::client_view::{BrokerEndpoint, ClientView};
use crate::fetch::fetch_response::FetchResponse;
use crate::fetch::partition_response::Records;
use crate::request::{RequestInfo, errors};
use base::{NodeId, PartitionId, SortedMap};
use bytes::{BufMut, BytesMut};
use codec::{put_length, put_string};
use handoff::{AcquiredRecords, ShareError};
use std::time::Duration;
use wire::{ApiKey, EncodeError, ErrorCode, ErrorSet, put_response_header};

/// From this version on, a ShareAcknowledge response has the duration of locks.
const LOCK_DURATION_SINCE: i16 = 2;
/// All versions have the compact encoding. This byte ends a struct without tagged fields.
const NO_TAGS: u8 = 0;

/// Kafka's error code, and the message that goes with it if an acknowledgement has failed.
pub(super) fn error_of_share(error: &ShareError) -> (ErrorCode, Option<&'static str>) {
    let (code, message) = match error {
        ShareError::Log(error) => return (errors::of_fetch(*error), None),
        ShareError::NoMemory => return (ErrorCode::KafkaStorageError, None),
        ShareError::NotLoaded => (
            ErrorCode::UnknownTopicOrPartition,
            "The group has acquired no records of this partition here. Fetch them again.",
        ),
        ShareError::NotAcquired => (
            ErrorCode::InvalidRecordState,
            "A record is not acquired. It was acknowledged before, or its lock has expired.",
        ),
        ShareError::AcquiredByAnother => {
            (ErrorCode::InvalidRecordState, "Another member has acquired one of the records.")
        }
        ShareError::NeverDelivered => (ErrorCode::InvalidRequest, "An offset lies after all acquired records."),
        ShareError::RenewDisabled => (
            ErrorCode::InvalidRecordState,
            "The group may not renew locks. Set share.renew.acknowledge.enable to true.",
        ),
        ShareError::CoordinatorAway => (
            ErrorCode::CoordinatorNotAvailable,
            "The share coordinator is away or has no space. Send the acknowledgements again.",
        ),
        ShareError::Fenced => {
            (ErrorCode::NotLeaderOrFollower, "The partition has a newer leader, or the group's offsets were altered.")
        }
        ShareError::Refused(code) => {
            let passed_on = [ErrorCode::GroupIdNotFound, ErrorCode::UnknownTopicOrPartition];
            let code = ErrorCode::from_code(*code).filter(|code| passed_on.contains(code));
            (
                code.unwrap_or(ErrorCode::UnknownServerError),
                "The share coordinator has refused the write. The broker's log says why.",
            )
        }
    };
    (code, Some(message))
}

#[derive(Debug, Default)]
struct PartitionAnswer {
    fetch_error: i16,
    records: Option<Box<AcquiredRecords>>,
    acknowledge_error: i16,
    acknowledge_message: Option<&'static str>,
}

/// What a response says.
#[derive(Debug, Default)]
pub(super) struct ShareAnswers {
    /// The error of the whole request.
    error: i16,
    partitions: SortedMap<PartitionId, PartitionAnswer>,
}

impl ShareAnswers {
    pub(super) fn refusal(error: ErrorCode) -> ShareAnswers {
        ShareAnswers { error: error.code(), partitions: SortedMap::new() }
    }

    pub(super) fn len(&self) -> usize {
        self.partitions.len()
    }

    pub(super) fn acknowledged(&mut self, partition: PartitionId, error: ErrorCode, message: Option<&'static str>) {
        let answer = self.partitions.entry(partition).or_default();
        answer.acknowledge_error = error.code();
        answer.acknowledge_message = message;
    }

    pub(super) fn fetched(&mut self, partition: PartitionId, error: ErrorCode, records: Option<Box<AcquiredRecords>>) {
        let answer = self.partitions.entry(partition).or_default();
        answer.fetch_error = error.code();
        answer.records = records;
    }

    pub(super) fn encode(self, cluster: ClientView<'_>, info: RequestInfo, lock_duration: Duration) -> FetchResponse {
        let failed = self.partitions.values().any(|answer| answer.fetch_error != 0 || answer.acknowledge_error != 0);
        let mut writer = Writer {
            cluster,
            is_fetch: info.api == ApiKey::ShareFetch,
            out: BytesMut::with_capacity(256),
            records: Vec::new(),
            record_bytes: 0,
            errors: ErrorSet::default(),
            leaders: Vec::new(),
        };
        writer.response(info, lock_duration, self).expect("all lengths fit their fields");
        FetchResponse::of_parts(writer.out.into(), writer.records, writer.record_bytes as u64, failed, writer.errors)
    }
}

/// The response to ShareAcknowledge is that to ShareFetch without the fields about fetching.
struct Writer<'a> {
    cluster: ClientView<'a>,
    is_fetch: bool,
    out: BytesMut,
    /// Each with its position in `out`.
    records: Vec<(usize, Vec<Records>)>,
    record_bytes: usize,
    errors: ErrorSet,
    /// The leaders that errors have named.
    leaders: Vec<NodeId>,
}

impl Writer<'_> {
    fn response(
        &mut self,
        info: RequestInfo,
        lock_duration: Duration,
        answers: ShareAnswers,
    ) -> Result<(), EncodeError> {
        self.out.put_i32(0);
        let size_end = self.out.len();
        put_response_header(&mut self.out, info.api, info.version, info.correlation_id)?;
        self.out.put_u32(info.throttle_ms);
        self.error(answers.error, None)?;
        if self.is_fetch || info.version >= LOCK_DURATION_SINCE {
            self.out.put_i32(lock_duration.as_millis() as i32);
        }
        let mut partitions: Vec<(PartitionId, PartitionAnswer)> = answers.partitions.into_iter().collect();
        let topics: Vec<_> = partitions.chunk_by_mut(|(one, _), (next, _)| one.topic == next.topic).collect();
        self.length(topics.len())?;
        for partitions in topics {
            self.out.put_u128(partitions[0].0.topic.0.0);
            self.length(partitions.len())?;
            partitions.iter_mut().try_for_each(|(id, answer)| self.partition(*id, answer))?;
            self.out.put_u8(NO_TAGS);
        }
        self.endpoints()?;
        self.out.put_u8(NO_TAGS);
        let size = (self.out.len() - size_end + self.record_bytes) as u32;
        self.out[..size_end].copy_from_slice(&size.to_be_bytes());
        Ok(())
    }

    fn partition(&mut self, id: PartitionId, answer: &mut PartitionAnswer) -> Result<(), EncodeError> {
        self.out.put_i32(id.index.0);
        if self.is_fetch {
            self.error(answer.fetch_error, None)?;
        }
        self.error(answer.acknowledge_error, answer.acknowledge_message)?;
        self.current_leader(id, if self.is_fetch { answer.fetch_error } else { answer.acknowledge_error });
        match answer.records.take() {
            Some(records) => self.records(*records)?,
            None if self.is_fetch => {
                self.length(0)?;
                self.length(0)?;
            }
            None => {}
        }
        self.out.put_u8(NO_TAGS);
        Ok(())
    }

    /// Both numbers are 0 unless the leader has moved, and -1 if it is unknown then (KIP-951).
    fn current_leader(&mut self, id: PartitionId, error: i16) {
        if error == ErrorCode::NotLeaderOrFollower.code() {
            // The saved view of an earlier run may name leaders of that time.
            let topic = self.cluster.view.topic_by_id(id.topic).filter(|_| self.cluster.view.is_confirmed());
            let partition = topic.and_then(|topic| topic.partition(id.index));
            let leader = partition.and_then(|partition| partition.leader);
            self.leaders.extend(leader);
            self.out.put_i32(leader.map_or(-1, |leader| leader.0));
            self.out.put_i32(partition.map_or(-1, |partition| partition.leader_epoch.0));
        } else {
            self.out.put_i32(0);
            self.out.put_i32(0);
        }
        self.out.put_u8(NO_TAGS);
    }

    fn records(&mut self, records: AcquiredRecords) -> Result<(), EncodeError> {
        let AcquiredRecords { ranges, mut stored, ready } = records;
        self.length(stored.length as usize)?;
        self.record_bytes += stored.length as usize;
        let mut parts = Vec::with_capacity(ready.len() + 1);
        for parcel in ready {
            let length = parcel.len() as u32;
            parts.push(Records::Cached(parcel, stored.first(length)));
            stored = stored.after(length);
        }
        parts.extend((stored.length > 0).then_some(Records::Stored(stored)));
        self.records.push((self.out.len(), parts));
        self.length(ranges.len())?;
        for range in ranges {
            self.out.put_i64(range.offsets.start);
            self.out.put_i64(range.offsets.end - 1);
            self.out.put_i16(range.delivery_count);
            self.out.put_u8(NO_TAGS);
        }
        Ok(())
    }

    fn endpoints(&mut self) -> Result<(), EncodeError> {
        let endpoints = self.cluster.endpoints_of(self.leaders.drain(..));
        self.length(endpoints.len())?;
        for BrokerEndpoint { node, host, port, rack } in endpoints {
            self.out.put_i32(node.0);
            put_string(&mut self.out, Some(&host), true)?;
            self.out.put_i32(port);
            put_string(&mut self.out, rack.as_deref(), true)?;
            self.out.put_u8(NO_TAGS);
        }
        Ok(())
    }

    fn error(&mut self, code: i16, message: Option<&str>) -> Result<(), EncodeError> {
        self.errors.insert(code);
        self.out.put_i16(code);
        put_string(&mut self.out, message, true)
    }

    fn length(&mut self, length: usize) -> Result<(), EncodeError> {
        put_length(&mut self.out, Some(length), true)
    }
}
