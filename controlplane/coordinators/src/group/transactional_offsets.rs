//! TxnOffsetCommit: offsets that count only when the marker of their transaction commits them (KIP-98, KIP-447).

use super::commit_offsets::{check_without_group, is_metadata_too_large, merge_topics, new_commit, partition_id};
use super::modern::commits::{Committer, check_committer};
use super::operation::{GroupContext, GroupOutcome};
use super::state::any_group::Group;
use super::state::groups::Groups;
use super::state::records::{CommitKey, GroupRecord};
use crate::messages::TopicLookup;
use crate::response::{Reply, WaitingClient};
use crate::runtime::BatchOwner;
use crate::transaction_terms::ProducerIdentity;
use base::{PartitionIndex, TopicId};
use batch::control::EndTransaction;
use link::TransactionMarker;
use wire::ErrorCode;
use wire::messages::offset_commit_request::OffsetCommitRequestPartition;
use wire::messages::txn_offset_commit_request::{TxnOffsetCommitRequestPartition, TxnOffsetCommitRequestTopic};
use wire::messages::txn_offset_commit_response::{TxnOffsetCommitResponsePartition, TxnOffsetCommitResponseTopic};
use wire::messages::{TxnOffsetCommitRequest, TxnOffsetCommitResponse};

/// From this version on, a commit of a group that does not exist gets GROUP_ID_NOT_FOUND.
const GROUP_ID_NOT_FOUND_SINCE: i16 = 6;
/// From this version on, producers know the error STALE_MEMBER_EPOCH.
const STALE_EPOCH_SINCE: i16 = 6;
/// From this version on, TxnOffsetCommit names topics by their ids.
const TOPIC_IDS_SINCE: i16 = 6;

/// A TxnOffsetCommit. After its checks, the topics of the request exist, and have both their names and their ids.
#[derive(Clone, Debug)]
pub(crate) struct TransactionalCommit {
    pub client: WaitingClient,
    pub request: TxnOffsetCommitRequest,
    /// Results for partitions that are no longer in the request.
    pub refused: Vec<TxnOffsetCommitResponseTopic>,
}

impl TransactionalCommit {
    /// Adds an error for some partitions of a topic to the response.
    pub fn refuse(
        &mut self,
        topic: &TxnOffsetCommitRequestTopic,
        partitions: &[TxnOffsetCommitRequestPartition],
        error: ErrorCode,
    ) {
        self.refused.push(results(topic, partitions, |_| error));
    }

    pub fn names_topics_by_id(&self) -> bool {
        self.client.version >= TOPIC_IDS_SINCE
    }

    /// Refuses the topics that were deleted after the checks. Nothing would delete their offsets any more.
    pub fn refuse_deleted(&mut self, topics: &dyn TopicLookup) {
        let error =
            if self.names_topics_by_id() { ErrorCode::UnknownTopicId } else { ErrorCode::UnknownTopicOrPartition };
        let deleted = self.request.topics.extract_if(.., |topic| topics.name(TopicId(topic.topic_id)).is_none());
        self.refused.extend(deleted.map(|topic| results(&topic, &topic.partitions, |_| error)));
    }

    /// The response in which all partitions of the request have this error.
    pub fn refused_with(self, error: ErrorCode) -> Reply {
        self.reply(|_, _| error)
    }

    fn reply(
        mut self,
        mut error: impl FnMut(&TxnOffsetCommitRequestTopic, &TxnOffsetCommitRequestPartition) -> ErrorCode,
    ) -> Reply {
        for topic in &self.request.topics {
            self.refused.push(results(topic, &topic.partitions, |partition| error(topic, partition)));
        }
        let topics = merge_topics(self.refused, |topic| (topic.name.clone(), topic.topic_id, &mut topic.partitions));
        Reply::whole(self.client, TxnOffsetCommitResponse { topics, ..Default::default() })
    }
}

fn results(
    topic: &TxnOffsetCommitRequestTopic,
    partitions: &[TxnOffsetCommitRequestPartition],
    mut error: impl FnMut(&TxnOffsetCommitRequestPartition) -> ErrorCode,
) -> TxnOffsetCommitResponseTopic {
    let result = |partition: &TxnOffsetCommitRequestPartition| TxnOffsetCommitResponsePartition {
        partition_index: partition.partition_index,
        error_code: error(partition).code(),
        ..Default::default()
    };
    let partitions = partitions.iter().map(result).collect();
    TxnOffsetCommitResponseTopic {
        name: topic.name.clone(),
        topic_id: topic.topic_id,
        partitions,
        ..Default::default()
    }
}

/// `has_current_epoch` says that the transaction coordinator knows the producer's epoch as the current one.
pub(crate) fn commit_transactional_offsets(
    context: &mut GroupContext<'_>,
    groups: &Groups,
    commit: TransactionalCommit,
    has_current_epoch: bool,
) -> GroupOutcome {
    if let Err(error) = check_member(groups, &commit.request, commit.client.version) {
        return GroupOutcome::reply(commit.refused_with(error));
    }
    let producer = ProducerIdentity::new(commit.request.producer_id, commit.request.producer_epoch);
    let (group, mut records) = (commit.request.group_id.detached(), Vec::new());
    let reply = commit.reply(|topic, partition| {
        let offset = OffsetCommitRequestPartition {
            partition_index: partition.partition_index,
            committed_offset: partition.committed_offset,
            committed_leader_epoch: partition.committed_leader_epoch,
            committed_metadata: partition.committed_metadata.clone(),
            ..Default::default()
        };
        if is_metadata_too_large(context, &offset) {
            return ErrorCode::OffsetMetadataTooLarge;
        }
        let partition = PartitionIndex(offset.partition_index);
        let key = CommitKey { group: group.clone(), topic: topic.name.clone(), partition };
        let commit = new_commit(&offset, TopicId(topic.topic_id), context.now.wall, None);
        records.push(GroupRecord::PendingCommit(producer, key, commit));
        ErrorCode::None
    });
    let owner = BatchOwner::Transaction { producer, has_current_epoch };
    GroupOutcome { owner, ..GroupOutcome::records(records) }.with_reply(reply)
}

/// Whether the consumer for which the producer commits is a member of the group's current generation. Producers that
/// name no consumer are not checked. A rebalance is no obstacle: the next owner of a partition waits for the marker.
fn check_member(groups: &Groups, request: &TxnOffsetCommitRequest, version: i16) -> Result<(), ErrorCode> {
    let generation = request.generation_id_or_member_epoch;
    let Some(group) = groups.get(&request.group_id) else {
        return check_without_group(generation, version >= GROUP_ID_NOT_FOUND_SINCE);
    };
    let names_member = !request.member_id.is_empty() || request.group_instance_id.is_some();
    let committer = Committer { member: &request.member_id, epoch: generation, is_classic_only: false };
    let partitions = request.topics.iter().flat_map(|topic| {
        topic.partitions.iter().map(|one| (topic.name.as_str(), partition_id(topic.topic_id, one.partition_index)))
    });
    let result = match group {
        Group::Share(_) => Err(ErrorCode::GroupIdNotFound),
        _ if generation < 0 && (group.is_empty() || !names_member) => Ok(()),
        Group::Classic(group) => group.validate(&request.member_id, request.group_instance_id.as_ref(), generation),
        Group::Consumer(group) => check_committer(group, &committer, partitions),
        Group::Streams(group) => check_committer(group, &committer, partitions),
    };
    match result {
        Err(ErrorCode::StaleMemberEpoch) if version < STALE_EPOCH_SINCE => Err(ErrorCode::IllegalGeneration),
        other => other,
    }
}

/// Writes a marker, which commits or drops the offsets of its producer. `has_current_epoch` says that it is the first
/// attempt of a transaction coordinator of this node.
pub(crate) fn end_transaction(
    groups: &Groups,
    marker: TransactionMarker,
    has_current_epoch: bool,
    reply: Reply,
) -> GroupOutcome {
    let producer = ProducerIdentity { id: marker.producer_id, epoch: marker.producer_epoch };
    // Such a marker is late: it belongs to the transaction before the open one (KIP-1228).
    if marker.raises_epoch && groups.offsets().open_epoch(producer.id) >= Some(producer.epoch) {
        return GroupOutcome::reply(reply.failed(ErrorCode::InvalidProducerEpoch));
    }
    let end = EndTransaction { committed: marker.commits, coordinator_epoch: marker.coordinator_epoch };
    let outcome = GroupOutcome::records(vec![GroupRecord::Marker(producer.id, end)]).with_reply(reply);
    GroupOutcome { owner: BatchOwner::Marker { producer, has_current_epoch }, ..outcome }
}
