//! Stores offsets for a group, from outside the group.

use super::model::{GroupKind, active_group};
use base::SortedSet;
use client::{
    ClientError, ClientResult as Result, Cluster, CoordinatorType, PerPartition, Session, Subject, Target,
    TopicPartition, check, check_in_group,
};
use wire::ErrorCode;
use wire::messages::alter_share_group_offsets_request::{
    AlterShareGroupOffsetsRequestPartition, AlterShareGroupOffsetsRequestTopic,
};
use wire::messages::offset_commit_request::{OffsetCommitRequestPartition, OffsetCommitRequestTopic};
use wire::messages::{AlterShareGroupOffsetsRequest, OffsetCommitRequest};

#[derive(Clone, Copy, Debug)]
pub struct NewOffset<'a> {
    pub topic: &'a str,
    pub partition: i32,
    pub offset: i64,
    /// A share group has no place for it.
    pub metadata: &'a str,
}

/// For a group without members. `offsets` are sorted by topic.
///
/// A broker may refuse some topics and accept others. The error then names those that have moved.
pub fn store_offsets(cluster: &mut Cluster, group: &str, kind: GroupKind, offsets: &[NewOffset<'_>]) -> Result<()> {
    let store = if kind == GroupKind::Share { alter_share_offsets } else { commit_offsets };
    let mut moved = SortedSet::new();
    let outcome = cluster.retry(|cluster| {
        let mut results = store(cluster.session(Target::Coordinator(CoordinatorType::Group, group))?, group, offsets)?;
        moved.extend(results.iter().filter(|(_, result)| result.is_ok()).map(|(key, _)| key.topic.clone()));
        let mut asked = offsets.iter().map(|it| TopicPartition::new(it.topic, it.partition));
        asked.try_for_each(|key| results.remove(&key).ok_or_else(|| ClientError::unanswered(key.subject()))?)
    });
    outcome.map_err(|error| match error.code() {
        _ if !moved.is_empty() => {
            error.with_advice(&format!("offsets have moved nevertheless in {}", Vec::from_iter(moved).join(", ")))
        }
        // A member has joined since the caller has looked.
        Some(ErrorCode::UnknownMemberId | ErrorCode::NonEmptyGroup) => active_group(group),
        _ if error.is_outcome_unknown() => error.with_advice("the offsets may have moved, so look at them first"),
        _ => error,
    })
}

fn commit_offsets(session: &mut Session, group: &str, offsets: &[NewOffset<'_>]) -> Result<PerPartition<()>> {
    let partition = |it: &NewOffset<'_>| OffsetCommitRequestPartition {
        partition_index: it.partition,
        committed_offset: it.offset,
        committed_metadata: Some(it.metadata.into()),
        ..Default::default()
    };
    let topics = offsets.chunk_by(|a, b| a.topic == b.topic).map(|of_topic| OffsetCommitRequestTopic {
        name: of_topic[0].topic.into(),
        partitions: of_topic.iter().map(partition).collect(),
        ..Default::default()
    });
    let group_id = group.into();
    let request = OffsetCommitRequest { group_id, topics: topics.collect(), ..Default::default() };
    let mut results = PerPartition::new();
    for topic in session.call(9, &request)?.topics {
        for found in topic.partitions {
            let result = check_in_group(found.error_code, None, group, &topic.name);
            results.insert(TopicPartition::new(&topic.name, found.partition_index), result);
        }
    }
    Ok(results)
}

fn alter_share_offsets(session: &mut Session, group: &str, offsets: &[NewOffset<'_>]) -> Result<PerPartition<()>> {
    let partition = |it: &NewOffset<'_>| AlterShareGroupOffsetsRequestPartition {
        partition_index: it.partition,
        start_offset: it.offset,
        ..Default::default()
    };
    let topics = offsets.chunk_by(|a, b| a.topic == b.topic).map(|of_topic| AlterShareGroupOffsetsRequestTopic {
        topic_name: of_topic[0].topic.into(),
        partitions: of_topic.iter().map(partition).collect(),
        ..Default::default()
    });
    let group_id = group.into();
    let request = AlterShareGroupOffsetsRequest { group_id, topics: topics.collect(), ..Default::default() };
    let response = session.call(0, &request)?;
    check(response.error_code, response.error_message.as_deref(), Subject::Group(group))?;
    let mut results = PerPartition::new();
    for topic in response.responses {
        for it in topic.partitions {
            let result = check_in_group(it.error_code, it.error_message.as_deref(), group, &topic.topic_name);
            results.insert(TopicPartition::new(&topic.topic_name, it.partition_index), result);
        }
    }
    Ok(results)
}
