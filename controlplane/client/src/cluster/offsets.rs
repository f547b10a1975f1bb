//! Asks the leaders of many partitions at once, such as for their offsets.

use super::Cluster;
use super::metadata::TopicPartition;
use crate::error::{ClientError, Result, check};
use crate::position::SeekPosition;
use base::SortedMap;
use wire::Request;
use wire::messages::list_offsets_request::{ListOffsetsPartition, ListOffsetsTopic};
use wire::messages::offset_for_leader_epoch_request::{OffsetForLeaderPartition, OffsetForLeaderTopic};
use wire::messages::{
    ListOffsetsRequest, ListOffsetsResponse, OffsetForLeaderEpochRequest, OffsetForLeaderEpochResponse,
};

/// Has an entry for each partition that was asked for.
pub type PerPartition<T> = SortedMap<TopicPartition, Result<T>>;
/// The partitions of one leader, by topic.
pub type LedPartitions<'a> = SortedMap<&'a str, Vec<i32>>;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum OffsetSpec {
    Start,
    /// The first offset on the leader's own storage. Earlier records of a tiered topic are remote.
    LocalStart,
    /// The high watermark.
    End,
    /// The end for consumers that read only committed transactions.
    StableEnd,
    /// The first record at or after this time, in milliseconds since 1970. The end if there is no such record.
    Time(i64),
}

/// Where a position lies in one partition.
#[derive(Clone, Copy, Debug)]
pub struct Location {
    pub start: i64,
    pub end: i64,
    /// It may lie before the start or after the end.
    pub offset: i64,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct LeaderEpochEnd {
    /// The epoch that was asked for, or the latest one before it.
    pub epoch: i32,
    pub offset: i64,
}

impl Location {
    /// The nearest offset from the start to the end.
    pub fn nearest(&self) -> i64 {
        self.offset.max(self.start).min(self.end)
    }
}

/// The offset of each partition that is nearest to a position. `end` tells which end counts.
pub fn offsets_at(
    cluster: &mut Cluster,
    partitions: &[TopicPartition],
    position: SeekPosition,
    end: OffsetSpec,
) -> Result<SortedMap<TopicPartition, i64>> {
    if position == SeekPosition::Start {
        return partition_offsets(cluster, partitions, OffsetSpec::Start);
    }
    let locations = locate_position(cluster, partitions, position, end)?;
    Ok(locations.into_iter().map(|(partition, location)| (partition, location.nearest())).collect())
}

pub fn locate_position(
    cluster: &mut Cluster,
    partitions: &[TopicPartition],
    position: SeekPosition,
    end: OffsetSpec,
) -> Result<SortedMap<TopicPartition, Location>> {
    let starts = partition_offsets(cluster, partitions, OffsetSpec::Start)?;
    let mut at_time = SortedMap::new();
    if let SeekPosition::Time(time) = position {
        at_time = partition_offsets(cluster, partitions, OffsetSpec::Time(time))?;
    }
    let locations = partition_offsets(cluster, partitions, end)?.into_iter().map(|(partition, end)| {
        let start = starts[&partition];
        let offset = position.offset(start, end, at_time.get(&partition).copied());
        (partition, Location { start, end, offset })
    });
    Ok(locations.collect())
}

/// The offset of every partition. Waits for leaders, and fails if one partition fails.
pub fn partition_offsets(
    cluster: &mut Cluster,
    partitions: &[TopicPartition],
    query: OffsetSpec,
) -> Result<SortedMap<TopicPartition, i64>> {
    list_offsets(cluster, partitions, query).into_iter().map(|(partition, offset)| Ok((partition, offset?))).collect()
}

/// For views: leaves out the partitions that are deleted, forbidden or offline, and waits only briefly.
pub fn available_offsets(
    cluster: &mut Cluster,
    partitions: &[TopicPartition],
    query: OffsetSpec,
) -> Result<SortedMap<TopicPartition, i64>> {
    let metadata = cluster.metadata(Some(&topic_names(partitions.iter())))?;
    let mut led = partitions.to_vec();
    led.retain(|asked| metadata.topic(&asked.topic).is_ok_and(|topic| topic.leader(asked.partition).is_ok()));
    let offsets = cluster.within(cluster.detail_time(), |cluster| list_offsets(cluster, &led, query));
    Ok(offsets.into_iter().filter_map(|(partition, offset)| Some((partition, offset.ok()?))).collect())
}

/// Where the given leader epoch of each partition ends in its leader's log. `None` if the log has no such epoch and no
/// earlier one.
pub fn epoch_ends(
    cluster: &mut Cluster,
    epochs: &SortedMap<TopicPartition, i32>,
) -> PerPartition<Option<LeaderEpochEnd>> {
    let request = |led: &LedPartitions<'_>| {
        let topics = led.iter().map(|(name, indexes)| {
            let partitions = indexes.iter().map(|index| OffsetForLeaderPartition {
                partition: *index,
                leader_epoch: epochs[&TopicPartition::new(name, *index)],
                ..Default::default()
            });
            OffsetForLeaderTopic { topic: (*name).into(), partitions: partitions.collect(), ..Default::default() }
        });
        OffsetForLeaderEpochRequest { replica_id: -1, topics: topics.collect(), ..Default::default() }
    };
    ask_leaders(cluster, &epochs.keys().cloned().collect::<Vec<_>>(), 4, &request, read_epoch_ends)
}

fn read_epoch_ends(response: OffsetForLeaderEpochResponse) -> PerPartition<Option<LeaderEpochEnd>> {
    let mut ends = PerPartition::new();
    for topic in response.topics {
        for found in topic.partitions {
            let partition = TopicPartition::new(&topic.topic, found.partition);
            let end = (found.end_offset >= 0)
                .then_some(LeaderEpochEnd { epoch: found.leader_epoch, offset: found.end_offset });
            let end = check(found.error_code, None, partition.subject()).map(|()| end);
            ends.insert(partition, end);
        }
    }
    ends
}

fn list_offsets(cluster: &mut Cluster, partitions: &[TopicPartition], query: OffsetSpec) -> PerPartition<i64> {
    // The ends come first. Otherwise a record that arrives between the two requests would count as an old one.
    let is_time = matches!(query, OffsetSpec::Time(_));
    let ends = if is_time { list_offsets(cluster, partitions, OffsetSpec::End) } else { PerPartition::new() };
    let version = if query == OffsetSpec::LocalStart { 8 } else { 7 };
    let mut offsets = ask_leaders(cluster, partitions, version, &|led| offsets_request(led, query), read_offsets);
    for (partition, end) in ends {
        if matches!(offsets.get(&partition), Some(Ok(..0))) {
            offsets.insert(partition, end);
        }
    }
    offsets
}

/// Sends each leader one idempotent request, and repeats it for the partitions that have a retriable error.
pub fn ask_leaders<R: Request, T>(
    cluster: &mut Cluster,
    partitions: &[TopicPartition],
    newest: i16,
    request: &dyn Fn(&LedPartitions<'_>) -> R,
    read: fn(R::Response) -> PerPartition<T>,
) -> PerPartition<T> {
    let mut results = PerPartition::new();
    let mut open: Vec<&TopicPartition> = partitions.iter().collect();
    open.sort_unstable();
    open.dedup();
    let outcome = cluster.retry(|cluster| {
        if open.is_empty() {
            return Ok(());
        }
        let metadata = cluster.metadata(Some(&topic_names(open.iter().copied())))?;
        let leader = |asked: &TopicPartition| metadata.topic(&asked.topic)?.leader(asked.partition);
        let mut by_leader: SortedMap<i32, LedPartitions<'_>> = SortedMap::new();
        for asked in &open {
            if let Ok(node) = leader(asked) {
                by_leader.entry(node).or_default().entry(&asked.topic).or_default().push(asked.partition);
            }
        }
        let requests = by_leader.iter().map(|(node, led)| (*node, request(led))).collect();
        let responses = cluster.call_each(newest, &requests).into_iter();
        let mut answers: SortedMap<_, _> = responses.map(|(node, response)| (node, response.map(read))).collect();
        let mut outcome = Ok(());
        for asked in std::mem::take(&mut open) {
            let result = leader(asked).and_then(|node| match answers.get_mut(&node).expect("it was asked") {
                Ok(answer) => answer.remove(asked).ok_or_else(|| ClientError::unanswered(asked.subject()))?,
                Err(error) => Err(error.clone()),
            });
            if let Some(error) = result.as_ref().err().filter(|error| error.is_retriable()) {
                outcome = Err(error.clone());
                open.push(asked);
            }
            results.insert(asked.clone(), result);
        }
        outcome
    });
    if let Err(error) = outcome {
        for asked in open {
            results.entry(asked.clone()).or_insert_with(|| Err(error.clone()));
        }
    }
    debug_assert!(partitions.iter().all(|asked| results.contains_key(asked)));
    results
}

fn topic_names<'a>(partitions: impl Iterator<Item = &'a TopicPartition>) -> Vec<&'a str> {
    let mut names: Vec<&str> = partitions.map(|partition| partition.topic.as_str()).collect();
    names.sort_unstable();
    names.dedup();
    names
}

fn offsets_request(led: &LedPartitions<'_>, query: OffsetSpec) -> ListOffsetsRequest {
    let timestamp = match query {
        OffsetSpec::Start => -2,
        OffsetSpec::LocalStart => -4,
        OffsetSpec::End | OffsetSpec::StableEnd => -1,
        OffsetSpec::Time(time) => time.max(0),
    };
    let partition = |index: &i32| ListOffsetsPartition { partition_index: *index, timestamp, ..Default::default() };
    let topics = led.iter().map(|(name, indexes)| ListOffsetsTopic {
        name: (*name).into(),
        partitions: indexes.iter().map(partition).collect(),
        ..Default::default()
    });
    let isolation_level = i8::from(query == OffsetSpec::StableEnd);
    ListOffsetsRequest { replica_id: -1, isolation_level, topics: topics.collect(), ..Default::default() }
}

fn read_offsets(response: ListOffsetsResponse) -> PerPartition<i64> {
    let mut offsets = PerPartition::new();
    for topic in response.topics {
        for found in topic.partitions {
            let partition = TopicPartition::new(&topic.name, found.partition_index);
            let offset = check(found.error_code, None, partition.subject()).map(|()| found.offset);
            offsets.insert(partition, offset);
        }
    }
    offsets
}
