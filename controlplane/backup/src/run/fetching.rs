//! Fetches the next batches of many partitions from all their leaders at once.

use super::sources::Source;
use base::SortedMap;
use bytes::Bytes;
use client::{ClientResult, Cluster, Subject, check};
use std::collections::VecDeque;
use std::time::Duration;
use wire::messages::FetchRequest;
use wire::messages::fetch_request::{FetchPartition, FetchTopic};

const VERSION: i16 = 13;
const PARTITIONS_PER_REQUEST_MAX: usize = 500;
/// The limits for the response of one leader, and for those of all. A first batch may exceed them.
const RESPONSE_BYTES_MAX: u64 = 8 << 20;
const ALL_RESPONSES_BYTES_MAX: u64 = 32 << 20;
/// A broker waits only for the records that it has to get from a drive or from tiered storage.
const WAIT_MS: i32 = 500;
const THROTTLE_MAX: Duration = Duration::from_secs(30);

/// The partitions that have more to read, by leader. Those that have waited longest come first.
#[derive(Default)]
pub(super) struct Backlog(SortedMap<i32, VecDeque<usize>>);

pub(super) struct Fetched {
    /// The index of the source. It has left the backlog.
    pub source: usize,
    pub batches: ClientResult<Bytes>,
    /// The leader was free to send batches of this partition. No other had used up the response.
    pub had_room: bool,
}

impl Backlog {
    pub fn is_empty(&self) -> bool {
        self.0.values().all(VecDeque::is_empty)
    }

    pub fn push_back(&mut self, sources: &[Source], source: usize) {
        self.0.entry(sources[source].leader).or_default().push_back(source);
    }

    pub fn push_front(&mut self, sources: &[Source], source: usize) {
        self.0.entry(sources[source].leader).or_default().push_front(source);
    }

    /// `offset_of` tells where a source goes on.
    pub fn fetch(
        &mut self,
        cluster: &mut Cluster,
        sources: &[Source],
        mut offset_of: impl FnMut(usize) -> i64,
        bytes_max: u64,
    ) -> ClientResult<Vec<Fetched>> {
        self.0.retain(|_, waiting| !waiting.is_empty());
        let share = bytes_max.min(ALL_RESPONSES_BYTES_MAX) / self.0.len().max(1) as u64;
        let max_bytes = share.clamp(1, RESPONSE_BYTES_MAX) as i32;
        let mut asked = SortedMap::new();
        let mut requests = SortedMap::new();
        for (leader, waiting) in &mut self.0 {
            let indexes: Vec<usize> = waiting.drain(..waiting.len().min(PARTITIONS_PER_REQUEST_MAX)).collect();
            requests.insert(*leader, request(sources, &indexes, &mut offset_of, max_bytes));
            asked.insert(*leader, indexes);
        }
        let mut fetched = Vec::new();
        let mut throttle = Duration::ZERO;
        for (leader, response) in cluster.call_each(VERSION, &requests) {
            let response = response?;
            check(response.error_code, None, Subject::Node(leader))?;
            throttle = throttle.max(Duration::from_millis(response.throttle_time_ms.max(0) as u64));
            let mut answers = SortedMap::new();
            for topic in &response.responses {
                for partition in &topic.partitions {
                    answers.insert((&*topic.topic, topic.topic_id, partition.partition_index), partition);
                }
            }
            let is_empty =
                answers.values().all(|answer| answer.records.as_ref().is_none_or(|records| records.is_empty()));
            for index in &asked[&leader] {
                let Source { name, topic_id, .. } = &sources[*index];
                let by_id = answers.get(&("", *topic_id, name.partition));
                let answer = by_id.or_else(|| answers.get(&(name.topic.as_str(), base::Uuid::ZERO, name.partition)));
                let batches = answer.map_or(Ok(Bytes::new()), |answer| {
                    check(answer.error_code, None, name.subject()).map(|()| answer.records.clone().unwrap_or_default())
                });
                let had_room = is_empty && answer.is_some() && response.throttle_time_ms == 0;
                fetched.push(Fetched { source: *index, batches, had_room });
            }
        }
        std::thread::sleep(throttle.min(THROTTLE_MAX));
        Ok(fetched)
    }
}

fn request(
    sources: &[Source],
    indexes: &[usize],
    offset_of: &mut dyn FnMut(usize) -> i64,
    max_bytes: i32,
) -> FetchRequest {
    let topics = indexes.chunk_by(|a, b| sources[*a].name.topic == sources[*b].name.topic).map(|run| {
        let partitions = run.iter().map(|index| FetchPartition {
            partition: sources[*index].name.partition,
            current_leader_epoch: sources[*index].leader_epoch,
            fetch_offset: offset_of(*index),
            partition_max_bytes: max_bytes,
            ..Default::default()
        });
        let first = &sources[run[0]];
        FetchTopic {
            topic: first.name.topic.as_str().into(),
            topic_id: first.topic_id,
            partitions: partitions.collect(),
            ..Default::default()
        }
    });
    FetchRequest { max_wait_ms: WAIT_MS, min_bytes: 1, max_bytes, topics: topics.collect(), ..Default::default() }
}
