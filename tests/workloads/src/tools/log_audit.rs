//! Reads topics at rest, from each log start to the end, and lets a workload judge what they have.

use crate::requests::metadata_of;
use crate::{Checked, ClientAction, ClientProgress, History, ModelClient, VersionedRequest, Violation, all_succeed};
use base::Monotonic;
use batch::Batches;
use std::fmt;
use std::ops::Range;
use std::time::Duration;
use wire::messages::fetch_request::{FetchPartition, FetchTopic};
use wire::messages::fetch_response::PartitionData;
use wire::messages::list_offsets_request::{ListOffsetsPartition, ListOffsetsTopic};
use wire::messages::{FetchRequest, ListOffsetsRequest, MetadataResponse};
use wire::{ErrorCode, ResponseKind};

const EARLIEST: i64 = -2;
const LATEST: i64 = -1;
const CONSUMER_REPLICA_ID: i32 = -1;
const FETCH_BYTES: i32 = 1 << 20;
/// With this size, most fetches begin inside a segment.
const SMALL_FETCH_BYTES: i32 = 1000;

#[derive(Default)]
pub struct ReadLog {
    pub topic: &'static str,
    pub index: i32,
    pub batches: Vec<u8>,
    /// The first offset that no batch covers.
    pub first_gap: Option<i64>,
    /// `None` until ListOffsets has answered.
    unread: Option<Range<i64>>,
    /// A Fetch from this offset was out of range. So the log start must have passed it.
    refused: Option<i64>,
}

impl fmt::Debug for ReadLog {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}-{} with the unread offsets {:?}", self.topic, self.index, self.unread)
    }
}

impl ReadLog {
    fn is_whole(&self) -> bool {
        self.unread.as_ref().is_some_and(Range::is_empty)
    }

    fn requests(&self, partition_max_bytes: i32) -> Vec<VersionedRequest> {
        let list = |timestamp| {
            let partitions =
                vec![ListOffsetsPartition { partition_index: self.index, timestamp, ..Default::default() }];
            let topics = vec![ListOffsetsTopic { name: self.topic.into(), partitions, ..Default::default() }];
            VersionedRequest::new(
                7,
                ListOffsetsRequest { replica_id: CONSUMER_REPLICA_ID, topics, ..Default::default() },
            )
        };
        let Some(unread) = &self.unread else { return vec![list(EARLIEST), list(LATEST)] };
        let partition = FetchPartition {
            partition: self.index,
            fetch_offset: unread.start,
            partition_max_bytes,
            ..Default::default()
        };
        let topics = vec![FetchTopic { topic: self.topic.into(), partitions: vec![partition], ..Default::default() }];
        vec![VersionedRequest::new(12, FetchRequest { topics, ..Default::default() })]
    }

    /// Returns whether the read has advanced.
    fn on_responses(&mut self, responses: &[ResponseKind]) -> Checked<bool> {
        match responses {
            [ResponseKind::ListOffsets(start), ResponseKind::ListOffsets(end)] => {
                let [start, end] = [start, end].map(|response| &response.topics[0].partitions[0]);
                if !all_succeed("ListOffsets", [start.error_code, end.error_code])? {
                    return Ok(false);
                }
                self.unread = Some(start.offset..end.offset);
                match self.refused.take().filter(|refused| *refused >= start.offset) {
                    Some(offset) => Err(Violation(format!("the offset {offset} is out of range in {self:?}"))),
                    None => Ok(true),
                }
            }
            [ResponseKind::Fetch(response)] if all_succeed("Fetch", [response.error_code])? => {
                let data = response.responses.first().and_then(|topic| topic.partitions.first());
                data.map_or(Ok(false), |data| self.on_fetched(data))
            }
            _ => Ok(false),
        }
    }

    fn on_fetched(&mut self, data: &PartitionData) -> Checked<bool> {
        let what = format!("a Fetch of {self:?}");
        if data.error_code == ErrorCode::OffsetOutOfRange.code() {
            self.refused = self.unread.take().map(|unread| unread.start);
            self.batches.clear();
            return Ok(false);
        }
        all_succeed(&what, [data.error_code])?;
        let unread = self.unread.as_mut().expect("a Fetch follows ListOffsets");
        let asked = unread.start;
        for batch in Batches::new(data.records.as_deref().unwrap_or_default()).map_while(Result::ok) {
            if batch.next_offset().0 <= unread.start || batch.check_crc().is_err() {
                return Err(Violation(format!("{what} gets a damaged or misplaced batch at {}", batch.base_offset())));
            }
            if batch.base_offset().0 > unread.start {
                self.first_gap.get_or_insert(unread.start);
            }
            unread.start = batch.next_offset().0;
            self.batches.extend_from_slice(batch.bytes());
        }
        Ok(unread.start > asked)
    }
}

type Judge = Box<dyn FnMut(&[ReadLog], &mut History) -> Checked<()> + Send>;

pub struct LogAudit {
    topics: Vec<&'static str>,
    optional_topic: Option<&'static str>,
    fetch_bytes: i32,
    judge: Judge,
    patience: Duration,
    /// The words of the one objection that time can cure.
    curable: Option<&'static str>,
    first_objection_at: Option<Monotonic>,
    /// Empty until Metadata has answered.
    logs: Vec<ReadLog>,
    has_passed: bool,
}

impl fmt::Debug for LogAudit {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "the audit of {:?}: {:?}", self.topics, self.logs)
    }
}

impl LogAudit {
    pub fn new(
        topics: Vec<&'static str>,
        judge: impl FnMut(&[ReadLog], &mut History) -> Checked<()> + Send + 'static,
    ) -> LogAudit {
        LogAudit {
            topics,
            optional_topic: None,
            fetch_bytes: FETCH_BYTES,
            judge: Box::new(judge),
            patience: Duration::ZERO,
            curable: None,
            first_objection_at: None,
            logs: Vec::new(),
            has_passed: false,
        }
    }

    /// Also reads this topic, if it exists.
    pub fn with_optional(mut self, topic: &'static str) -> LogAudit {
        self.topics.push(topic);
        LogAudit { optional_topic: Some(topic), ..self }
    }

    pub fn with_small_fetches(self) -> LogAudit {
        LogAudit { fetch_bytes: SMALL_FETCH_BYTES, ..self }
    }

    /// After an objection with these words, the audit reads everything again, for at most this time.
    pub fn with_patience(self, patience: Duration, words: &'static str) -> LogAudit {
        LogAudit { patience, curable: Some(words), ..self }
    }

    fn on_metadata(&mut self, response: &MetadataResponse) -> Checked<bool> {
        let mut logs = Vec::new();
        all_succeed("Metadata", response.topics.iter().map(|topic| topic.error_code))?;
        for &topic in &self.topics {
            let found = response.topics.iter().find(|one| one.name.as_deref() == Some(topic));
            let partitions = found.map_or(0, |found| found.partitions.len() as i32);
            if partitions == 0 && self.optional_topic != Some(topic) {
                return Ok(false);
            }
            logs.extend((0..partitions).map(|index| ReadLog { topic, index, ..ReadLog::default() }));
        }
        self.logs = logs;
        Ok(true)
    }
}

impl ModelClient for LogAudit {
    fn next_action(&mut self, _: &mut History) -> ClientAction {
        match self.logs.iter().find(|log| !log.is_whole()) {
            Some(log) => ClientAction::Send(log.requests(self.fetch_bytes)),
            None if self.has_passed => ClientAction::Done,
            None => ClientAction::Send(vec![metadata_of(&self.topics)]),
        }
    }

    fn on_responses(&mut self, responses: &[ResponseKind], history: &mut History) -> Checked<ClientProgress> {
        let has_advanced = match (self.logs.iter_mut().find(|log| !log.is_whole()), responses) {
            (Some(log), _) => log.on_responses(responses)?,
            (None, [ResponseKind::Metadata(response)]) => self.on_metadata(response)?,
            (None, _) => false,
        };
        if !has_advanced {
            return Ok(ClientProgress::Retry);
        }
        if self.logs.iter().all(ReadLog::is_whole) {
            if let Err(objection) = (self.judge)(&std::mem::take(&mut self.logs), history) {
                let now = history.true_time();
                let is_curable = self.curable.is_some_and(|words| objection.0.contains(words));
                let is_final = !is_curable || now.since(*self.first_objection_at.get_or_insert(now)) >= self.patience;
                return if is_final { Err(objection) } else { Ok(ClientProgress::Retry) };
            }
            self.has_passed = true;
        }
        Ok(ClientProgress::Made)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use base::WallMillis;
    use batch::BatchBuilder;
    use wire::messages::ListOffsetsResponse;
    use wire::messages::list_offsets_response::{ListOffsetsPartitionResponse, ListOffsetsTopicResponse};

    fn listed(offset: i64) -> ResponseKind {
        let partitions = vec![ListOffsetsPartitionResponse { offset, ..Default::default() }];
        let topics = vec![ListOffsetsTopicResponse { partitions, ..Default::default() }];
        ListOffsetsResponse { topics, ..Default::default() }.into()
    }

    #[test]
    fn a_gap_is_noted_and_a_repeated_batch_fails() {
        let mut batch = BatchBuilder::new().append(WallMillis(0), None, None, &[]).build();
        batch[..8].copy_from_slice(&1i64.to_be_bytes());
        let data = PartitionData { records: Some(batch.into()), ..Default::default() };
        let mut log = ReadLog { unread: Some(0..5), ..ReadLog::default() };
        assert_eq!(log.on_fetched(&data), Ok(true));
        assert_eq!(log.first_gap, Some(0));
        assert!(log.on_fetched(&data).is_err());
    }

    #[test]
    fn only_a_new_log_start_explains_an_offset_out_of_range() {
        for (log_start, is_explained) in [(2, false), (3, true)] {
            let mut log = ReadLog { unread: Some(2..5), ..ReadLog::default() };
            let data = PartitionData { error_code: ErrorCode::OffsetOutOfRange.code(), ..Default::default() };
            assert_eq!(log.on_fetched(&data), Ok(false));
            assert_eq!(log.on_responses(&[listed(log_start), listed(5)]).is_ok(), is_explained);
        }
    }
}
