//! OffsetFetch for one group.

use super::modern::commits::check_fetcher;
use super::operation::GroupOutcome;
use super::state::any_group::Group;
use super::state::groups::Groups;
use super::state::offsets::{CommittedOffsets, TopicOffsets};
use super::state::records::Commit;
use crate::response::{CombinedId, Reply, ResponsePart};
use base::PartitionIndex;
use wire::messages::offset_fetch_request::{OffsetFetchRequestGroup, OffsetFetchRequestTopics};
use wire::messages::offset_fetch_response::{
    OffsetFetchResponseGroup, OffsetFetchResponsePartitions, OffsetFetchResponseTopics,
};
use wire::{ErrorCode, KafkaString};

/// Kafka's value for a partition without a committed offset.
const NO_OFFSET: i64 = -1;

/// Fetches the committed offsets of one group, whose position in the request is `position`. `metadata_left` counts how
/// many bytes of metadata the response may still contain. A partition that needs more gets INVALID_REQUEST.
pub(crate) fn fetch_offsets(
    groups: &Groups,
    id: CombinedId,
    (position, request): (usize, &OffsetFetchRequestGroup),
    require_stable: bool,
    metadata_left: &mut usize,
) -> GroupOutcome {
    let (offsets, group) = (groups.offsets(), &request.group_id);
    let allowed = match groups.get(group) {
        Some(Group::Consumer(group)) => check_fetcher(group, request),
        Some(Group::Streams(group)) => check_fetcher(group, request),
        Some(Group::Classic(_) | Group::Share(_)) | None => Ok(()),
    };
    let topics = match &request.topics {
        _ if allowed.is_err() => Vec::new(),
        Some(topics) => {
            let topic = |topic| fetch_topic(offsets, group, topic, require_stable, metadata_left);
            topics.iter().map(topic).collect()
        }
        None => fetch_all_topics(offsets, group, require_stable),
    };
    let error_code = allowed.err().unwrap_or(ErrorCode::None).code();
    let response = OffsetFetchResponseGroup { group_id: group.clone(), topics, error_code, ..Default::default() };
    GroupOutcome::reply(Reply::Part(id, ResponsePart::Fetched(position, response)))
}

fn fetch_topic(
    offsets: &CommittedOffsets,
    group: &str,
    topic: &OffsetFetchRequestTopics,
    require_stable: bool,
    metadata_left: &mut usize,
) -> OffsetFetchResponseTopics {
    let mut response = |index: &i32| {
        let partition = PartitionIndex(*index);
        if require_stable && offsets.is_pending(group, &topic.name, partition) {
            return no_offset(*index, ErrorCode::UnstableOffsetCommit);
        }
        // The commit may be for a deleted topic of the same name.
        let is_same =
            |commit: &&Commit| topic.topic_id.is_zero() || commit.topic.is_none_or(|known| known.0 == topic.topic_id);
        let Some(commit) = offsets.get(group, &topic.name, partition).filter(is_same) else {
            return no_offset(*index, ErrorCode::None);
        };
        let Some(left) = metadata_left.checked_sub(commit.metadata.len()) else {
            return no_offset(*index, ErrorCode::InvalidRequest);
        };
        *metadata_left = left;
        committed(*index, commit)
    };
    OffsetFetchResponseTopics {
        name: topic.name.clone(),
        topic_id: topic.topic_id,
        partitions: topic.partition_indexes.iter().map(&mut response).collect(),
        ..Default::default()
    }
}

fn fetch_all_topics(offsets: &CommittedOffsets, group: &str, require_stable: bool) -> Vec<OffsetFetchResponseTopics> {
    let response = |(name, partitions): (&KafkaString, &TopicOffsets)| {
        let partition = |(index, commit): (&PartitionIndex, &Commit)| {
            if require_stable && offsets.is_pending(group, name, *index) {
                no_offset(index.0, ErrorCode::UnstableOffsetCommit)
            } else {
                committed(index.0, commit)
            }
        };
        let partitions = partitions.iter().map(partition).collect();
        OffsetFetchResponseTopics { name: name.clone(), partitions, ..Default::default() }
    };
    offsets.of_group(group).into_iter().flatten().map(response).collect()
}

fn committed(partition: i32, commit: &Commit) -> OffsetFetchResponsePartitions {
    OffsetFetchResponsePartitions {
        partition_index: partition,
        committed_offset: commit.offset,
        committed_leader_epoch: commit.leader_epoch.map_or(-1, |epoch| epoch.0),
        metadata: Some(commit.metadata.clone()),
        ..Default::default()
    }
}

/// The response for a partition without a committed offset, or with an error.
pub(crate) fn no_offset(partition: i32, error: ErrorCode) -> OffsetFetchResponsePartitions {
    OffsetFetchResponsePartitions {
        partition_index: partition,
        committed_offset: NO_OFFSET,
        committed_leader_epoch: -1,
        metadata: Some(KafkaString::default()),
        error_code: error.code(),
        ..Default::default()
    }
}
