//! DescribeShareGroupOffsets. The start offsets come from the share coordinators. The lag (KIP-1226) also needs the
//! high watermarks from the leaders.

use super::flows::Flow;
use super::terms::{
    NO_COUNT, NO_START, ShareError, StateTask, TaskResult, check_request_size, partition_id, per_topic,
};
use crate::combined_responses::Parts;
use crate::group::initialized_partitions;
use crate::mentions::Mentions;
use crate::modern_requests::Access;
use crate::response::{CombinedId, Reply, ResponsePart, WaitingClient};
use access::{AclOperation, AclResource, Rights};
use base::{PartitionId, SortedMap, TopicId};
use wire::messages::DescribeShareGroupOffsetsRequest;
use wire::messages::describe_share_group_offsets_request::DescribeShareGroupOffsetsRequestTopic as WantedTopic;
use wire::messages::describe_share_group_offsets_response::{
    DescribeShareGroupOffsetsResponseGroup as GroupOffsets,
    DescribeShareGroupOffsetsResponsePartition as PartitionOffset,
    DescribeShareGroupOffsetsResponseTopic as TopicOffsets,
};
use wire::{ErrorCode, KafkaString};

pub(super) fn describe_offsets(
    flow: &mut Flow<'_, '_>,
    client: WaitingClient,
    access: &Access,
    mut request: DescribeShareGroupOffsetsRequest,
) {
    let topics = request.groups.iter().flat_map(|group| group.topics.iter().flatten());
    let size = check_request_size(request.groups.len() + topics.map(|it| 1 + it.partitions.len()).sum::<usize>());
    if size.is_err() {
        request.groups.truncate(1);
    }
    let response = flow.turn().combine(client, request.groups.len(), Parts::ShareOffsets(SortedMap::new()));
    let mut mentions = Mentions::default();
    for (position, wanted) in request.groups.into_iter().enumerate() {
        let id = wanted.group_id;
        let group = GroupOffsets { group_id: id.clone(), ..Default::default() };
        let mut part = OffsetsPart { response, position, group };
        if let Err(error) = access.check(AclOperation::Describe, &id) {
            part.group.error_code = error.code();
            part.respond(flow);
        } else if let Err(error) = &size {
            part.refuse(flow, error);
        } else if let Some(topics) = wanted.topics {
            part.describe_named(flow, access.rights(), topics);
        } else if mentions.admit(&id).is_ok() {
            part.describe_all(flow, access.rights().clone());
        } else {
            let text = "The request asks too often for all offsets of this group. Name the group once.";
            part.refuse(flow, &ShareError::new(ErrorCode::InvalidRequest, text));
        }
    }
}

/// One group of the response.
struct OffsetsPart {
    response: CombinedId,
    position: usize,
    group: GroupOffsets,
}

impl OffsetsPart {
    fn respond(self, flow: &mut Flow<'_, '_>) {
        let part = ResponsePart::ShareOffsets(self.position, self.group);
        flow.turn().context.replies.push(Reply::Part(self.response, part));
    }

    fn refuse(mut self, flow: &mut Flow<'_, '_>, error: &ShareError) {
        self.group.topics.clear();
        self.group.error_code = error.code();
        self.group.error_message = error.text();
        self.respond(flow);
    }

    fn describe_all(self, flow: &mut Flow<'_, '_>, rights: Rights) {
        let id = self.group.group_id.clone();
        let may_see = |topic: &str| rights.allows_quietly(AclOperation::Describe, AclResource::Topic(topic));
        flow.in_group(
            &id,
            |context, groups| Ok(initialized_partitions(context, groups, &id, may_see)),
            |flow, partitions| match partitions {
                Ok(partitions) => self.describe(flow, partitions),
                Err(error) => self.refuse(flow, &error),
            },
        );
    }

    /// As in Kafka, this needs no group, and any broker answers it.
    fn describe_named(mut self, flow: &mut Flow<'_, '_>, rights: &Rights, topics: Vec<WantedTopic>) {
        let may_see = |it: &WantedTopic| rights.allows(AclOperation::Describe, AclResource::Topic(&it.topic_name));
        let (allowed, denied): (Vec<_>, Vec<_>) = topics.into_iter().partition(may_see);
        let mut partitions = Vec::new();
        for topic in allowed {
            let Some(id) = flow.turn().context.topics.id(&topic.topic_name) else {
                self.group.topics.push(without_offsets(topic, ErrorCode::None));
                continue;
            };
            if self.group.group_id.is_empty() || topic.partitions.iter().min().is_none_or(|lowest| *lowest < 0) {
                // Kafka has no better code for these mistakes.
                return self.refuse(flow, &ErrorCode::UnknownServerError.into());
            }
            partitions.extend(topic.partitions.iter().map(|index| partition_id(id.0, *index)));
        }
        self.group.topics.extend(denied.into_iter().map(|it| without_offsets(it, ErrorCode::TopicAuthorizationFailed)));
        self.describe(flow, partitions);
    }

    fn describe(mut self, flow: &mut Flow<'_, '_>, partitions: Vec<PartitionId>) {
        let id = self.group.group_id.clone();
        let topics = flow.turn().context.topics;
        let name = |it: &PartitionId| (it.topic, topics.name(it.topic).unwrap_or_default());
        let names: SortedMap<TopicId, KafkaString> = partitions.iter().map(name).collect();
        let tasks = partitions.into_iter().map(|partition| (partition, StateTask::Summarize)).collect();
        flow.call(&id.clone(), tasks, move |flow, summaries| {
            let has_lag =
                |it: &TaskResult| it.as_ref().is_ok_and(|it| it.start != NO_START && it.complete_count != NO_COUNT);
            let with_lag = summaries.iter().filter(|(_, summary)| has_lag(summary));
            let tasks = with_lag.map(|(at, _)| (*at, StateTask::ListEnd { topic: names[&at.topic].clone() })).collect();
            flow.call(&id, tasks, move |flow, ends| {
                let offsets = summaries.iter().map(|(at, summary)| (*at, offset_of(*at, summary, ends.get(at))));
                let topics = per_topic(offsets).map(|(topic_id, partitions)| {
                    let topic_name = names[&TopicId(topic_id)].clone();
                    TopicOffsets { topic_name, topic_id, partitions, ..Default::default() }
                });
                self.group.topics.splice(..0, topics);
                self.respond(flow);
            });
        });
    }
}

/// As in Kafka, a partition whose state cannot be read has no start offset and no error.
fn offset_of(partition: PartitionId, summary: &TaskResult, end: Option<&TaskResult>) -> PartitionOffset {
    let empty = PartitionOffset { partition_index: partition.index.0, ..Default::default() };
    let Ok(summary) = summary else { return PartitionOffset { start_offset: NO_START, ..empty } };
    let lag = match end {
        Some(Err(error)) => return PartitionOffset { error_code: error.code(), error_message: error.text(), ..empty },
        Some(Ok(end)) => end.start.saturating_sub(summary.start).saturating_sub(summary.complete_count.into()),
        None => empty.lag,
    };
    PartitionOffset { start_offset: summary.start, leader_epoch: summary.leader_epoch, lag, ..empty }
}

fn without_offsets(topic: WantedTopic, error: ErrorCode) -> TopicOffsets {
    let partitions = topic.partitions.into_iter().map(|partition_index| PartitionOffset {
        partition_index,
        start_offset: NO_START,
        error_code: error.code(),
        error_message: ShareError::from(error).text(),
        ..Default::default()
    });
    TopicOffsets { topic_name: topic.topic_name, partitions: partitions.collect(), ..Default::default() }
}
