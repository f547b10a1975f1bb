//! A share session as its client sees it. It builds the requests.

use super::hand::Verdicts;
use crate::dialect::Dialect;
use crate::share::terms::Verdict;
use crate::{VersionedRequest, pick};
use base::{Random, SortedSet, Uuid};
use wire::KafkaString;
use wire::messages::share_acknowledge_request::{self, AcknowledgePartition, AcknowledgeTopic};
use wire::messages::share_fetch_request::{AcknowledgementBatch, FetchPartition, FetchTopic, ForgottenTopic};
use wire::messages::{ShareAcknowledgeRequest, ShareFetchRequest};

const OPENING_EPOCH: i32 = 0;
const CLOSING_EPOCH: i32 = -1;
/// From this version on, there are renewals and the mode `record_limit`.
const RENEW_VERSION: i16 = 2;
const FEW_RECORDS: i32 = 12;

#[derive(Debug)]
pub struct Session {
    group: &'static str,
    member: KafkaString,
    version: i16,
    limits_records: bool,
    max_records: i32,
    max_bytes: i32,
    min_bytes: i32,
    max_wait_ms: i32,
    /// The epoch of the next request.
    epoch: i32,
    partitions: SortedSet<i32>,
}

impl Session {
    pub fn some(group: &'static str, dialect: Dialect, member: KafkaString, random: &mut Random) -> Session {
        let version = if dialect == Dialect::Librdkafka { 1 } else { RENEW_VERSION };
        Session {
            group,
            member,
            version,
            limits_records: version >= RENEW_VERSION && random.chance(1, 2),
            max_records: pick(random, &[7, 30, 500]),
            max_bytes: pick(random, &[1500, 1 << 20, i32::MAX]),
            min_bytes: pick(random, &[1, 1, 1, 500]),
            max_wait_ms: pick(random, &[500, 1500]),
            epoch: OPENING_EPOCH,
            partitions: SortedSet::new(),
        }
    }

    /// With few records in hand, a consumer that acknowledges them in small parts keeps its locks.
    pub fn take_few(&mut self) {
        self.max_records = FEW_RECORDS;
        self.min_bytes = 1;
    }

    pub fn member(&self) -> &KafkaString {
        &self.member
    }

    pub fn partitions(&self) -> &SortedSet<i32> {
        &self.partitions
    }

    pub fn is_open(&self) -> bool {
        self.epoch != OPENING_EPOCH
    }

    pub fn can_renew(&self) -> bool {
        self.version >= RENEW_VERSION && self.epoch != CLOSING_EPOCH
    }

    /// The most records in a response, if the mode promises that.
    pub fn record_limit(&self) -> Option<usize> {
        self.limits_records.then_some(self.max_records as usize)
    }

    pub fn close_with_next_request(&mut self) {
        self.epoch = CLOSING_EPOCH;
    }

    /// The next request opens a new session.
    pub fn reset(&mut self) {
        self.epoch = OPENING_EPOCH;
        self.partitions.clear();
    }

    /// Returns the epoch for this request. After a request that closes the session, the next one opens a new session.
    fn take_epoch(&mut self) -> i32 {
        self.epoch += 1;
        self.epoch - 1
    }

    /// The request names only the partitions that are new or have verdicts.
    pub fn fetch(&mut self, topic_id: Uuid, mut wanted: SortedSet<i32>, verdicts: &Verdicts) -> VersionedRequest {
        wanted.extend(verdicts.keys());
        let partition = |index: &i32| FetchPartition {
            partition_index: *index,
            acknowledgement_batches: verdicts.get(index).into_iter().flat_map(|some| batches_of(some)).collect(),
            ..Default::default()
        };
        let named = wanted.iter().filter(|index| verdicts.contains_key(index) || !self.partitions.contains(index));
        let topic = FetchTopic { topic_id, partitions: named.map(partition).collect(), ..Default::default() };
        let partitions = self.partitions.difference(&wanted).copied().collect();
        let forgotten = ForgottenTopic { topic_id, partitions, ..Default::default() };
        self.partitions = wanted;
        let is_renew_ack = renews(verdicts);
        // A request that renews must not ask for records.
        let limit = |limit: i32| if is_renew_ack { 0 } else { limit };
        let request = ShareFetchRequest {
            group_id: Some(self.group.into()),
            member_id: Some(self.member.clone()),
            share_session_epoch: self.take_epoch(),
            max_wait_ms: limit(self.max_wait_ms),
            min_bytes: limit(self.min_bytes),
            max_bytes: limit(self.max_bytes),
            max_records: limit(self.max_records),
            batch_size: limit(self.max_records / 2),
            share_acquire_mode: self.limits_records.into(),
            is_renew_ack,
            topics: Vec::from_iter((!topic.partitions.is_empty()).then_some(topic)),
            forgotten_topics_data: Vec::from_iter((!forgotten.partitions.is_empty()).then_some(forgotten)),
            ..Default::default()
        };
        VersionedRequest::new(self.version, request)
    }

    pub fn acknowledge(&mut self, topic_id: Uuid, verdicts: &Verdicts) -> VersionedRequest {
        let convert = |batch: AcknowledgementBatch| share_acknowledge_request::AcknowledgementBatch {
            first_offset: batch.first_offset,
            last_offset: batch.last_offset,
            acknowledge_types: batch.acknowledge_types,
            ..Default::default()
        };
        let partitions = verdicts.iter().map(|(index, some)| AcknowledgePartition {
            partition_index: *index,
            acknowledgement_batches: batches_of(some).map(convert).collect(),
            ..Default::default()
        });
        let topic = AcknowledgeTopic { topic_id, partitions: partitions.collect(), ..Default::default() };
        let request = ShareAcknowledgeRequest {
            group_id: Some(self.group.into()),
            member_id: Some(self.member.clone()),
            share_session_epoch: self.take_epoch(),
            is_renew_ack: renews(verdicts),
            topics: Vec::from_iter((!verdicts.is_empty()).then_some(topic)),
            ..Default::default()
        };
        VersionedRequest::new(self.version, request)
    }
}

fn renews(verdicts: &Verdicts) -> bool {
    verdicts.values().flatten().any(|(_, verdict)| *verdict == Verdict::Renew)
}

/// Makes one acknowledgement batch of each range of consecutive offsets.
/// A batch lists a verdict for each offset, or a single verdict if they are all equal.
fn batches_of(verdicts: &[(i64, Verdict)]) -> impl Iterator<Item = AcknowledgementBatch> {
    verdicts.chunk_by(|(offset, _), (next, _)| offset + 1 == *next).map(|run| {
        let (first_offset, first) = run[0];
        let types = if run.iter().all(|(_, verdict)| *verdict == first) { &run[..1] } else { run };
        AcknowledgementBatch {
            first_offset,
            last_offset: first_offset + run.len() as i64 - 1,
            acknowledge_types: types.iter().map(|(_, verdict)| *verdict as i8).collect(),
            ..Default::default()
        }
    })
}
