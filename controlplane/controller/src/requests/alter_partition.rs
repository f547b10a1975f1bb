//! AlterPartition: leaders report new ISRs (KIP-497, KIP-903).

use crate::cluster_state::ClusterState;
use crate::error::ApiResult;
use crate::request_context::{ActiveController, Decision};
use base::health::in_sync_to_keep;
use base::{BrokerEpoch, LeaderEpoch, NodeId, PartitionEpoch, PartitionId, PartitionIndex, SortedSet, TopicId};
use image::topics::ids;
use image::{MetadataRecord, PartitionRegistration, TopicImage};
use wire::messages::alter_partition_request::{PartitionData, TopicData};
use wire::messages::{AlterPartitionRequest, AlterPartitionResponse, alter_partition_response as response};
use wire::{ErrorCode, MetadataRecordKind};

pub(super) fn decide(controller: &ActiveController<'_>, request: &AlterPartitionRequest) -> ApiResult<Decision> {
    let state = &controller.state;
    let leader = state.requesting_broker(request.broker_id, request.broker_epoch)?.id;
    let mut records = Vec::new();
    let topic = |topic: &TopicData| {
        let found = state.image.topics.get(TopicId(topic.topic_id)).ok_or(ErrorCode::UnknownTopicId);
        let result = |proposal: &PartitionData| {
            let isr = proposed_isr(proposal, controller.version);
            let altered = found.and_then(|found| alter_isr(state, leader, found, proposal, &isr, &mut records));
            altered.unwrap_or_else(|code| response::PartitionData {
                partition_index: proposal.partition_index,
                error_code: code.code(),
                ..Default::default()
            })
        };
        response::TopicData {
            topic_id: topic.topic_id,
            partitions: topic.partitions.iter().map(result).collect(),
            unknown_tags: Default::default(),
        }
    };
    let topics = request.topics.iter().map(topic).collect();
    Ok(Decision::divisible(records, AlterPartitionResponse { topics, ..Default::default() }))
}

/// A member of a proposed ISR. Its broker epoch is `None` if the request does not name one.
type Member = (NodeId, Option<BrokerEpoch>);

fn proposed_isr(proposal: &PartitionData, version: i16) -> Vec<Member> {
    if version < 3 {
        return proposal.new_isr.iter().map(|id| (NodeId(*id), None)).collect();
    }
    let epoch = |epoch: i64| (epoch != -1).then_some(BrokerEpoch(epoch));
    let members = proposal.new_isr_with_epochs.iter();
    members.map(|member| (NodeId(member.broker_id), epoch(member.broker_epoch))).collect()
}

fn alter_isr(
    state: &ClusterState<'_>,
    broker: NodeId,
    topic: &TopicImage,
    proposal: &PartitionData,
    isr: &[Member],
    records: &mut Vec<MetadataRecord>,
) -> Result<response::PartitionData, ErrorCode> {
    let id = PartitionId { topic: topic.id, index: PartitionIndex(proposal.partition_index) };
    let partition = topic.partition(id.index).ok_or(ErrorCode::UnknownTopicOrPartition)?;
    check_proposal(state, broker, partition, proposal, isr)?;
    let is_large_enough = || partition.isr.len() >= in_sync_to_keep(state.min_isr(id.topic));
    let is_kept_out =
        |node: NodeId| state.leaving.contains(&node) || (state.illness(node).is_some() && is_large_enough());
    if isr.iter().any(|(node, _)| !partition.isr.contains(node) && is_kept_out(*node)) {
        return Err(ErrorCode::IneligibleReplica);
    }
    let record = state.change_partition(id, partition, |target| {
        target.election = state.automatic_election(id.topic);
        target.isr = isr.iter().map(|(node, _)| *node).collect();
        target.recovering = proposal.leader_recovery_state == 1;
    });
    let mut changed = partition.clone();
    if let Some(record) = record {
        if let MetadataRecordKind::PartitionChange(change) = &record.kind {
            changed = partition.changed(change).expect("the controller's own change is valid");
        }
        records.push(record);
        // The new ISR may have completed a reassignment that removed this leader.
        if changed.leader_epoch != partition.leader_epoch && changed.leader != Some(broker) {
            return Err(ErrorCode::NewLeaderElected);
        }
    }
    Ok(response::PartitionData {
        partition_index: proposal.partition_index,
        error_code: 0,
        leader_id: changed.leader.map_or(-1, |leader| leader.0),
        leader_epoch: changed.leader_epoch.0,
        isr: ids(&changed.isr),
        leader_recovery_state: i8::from(changed.recovering),
        partition_epoch: changed.partition_epoch.0,
        unknown_tags: Default::default(),
    })
}

/// The checks have Kafka's order, because a leader acts on the error code.
fn check_proposal(
    state: &ClusterState<'_>,
    broker: NodeId,
    partition: &PartitionRegistration,
    proposal: &PartitionData,
    isr: &[Member],
) -> Result<(), ErrorCode> {
    let leader_epoch = LeaderEpoch(proposal.leader_epoch);
    let partition_epoch = PartitionEpoch(proposal.partition_epoch);
    // The leader has read metadata that this controller does not have, so another node is the controller now.
    if leader_epoch > partition.leader_epoch || partition_epoch > partition.partition_epoch {
        return Err(ErrorCode::NotController);
    }
    if leader_epoch < partition.leader_epoch {
        return Err(ErrorCode::FencedLeaderEpoch);
    }
    if partition.leader != Some(broker) {
        return Err(ErrorCode::InvalidRequest);
    }
    if partition_epoch < partition.partition_epoch {
        return Err(ErrorCode::InvalidUpdateVersion);
    }
    let unique: SortedSet<NodeId> = isr.iter().map(|(node, _)| *node).collect();
    let are_replicas = unique.len() == isr.len() && unique.iter().all(|node| partition.replicas.contains(node));
    if isr.is_empty() || !are_replicas || !unique.contains(&broker) {
        return Err(ErrorCode::InvalidRequest);
    }
    let recovering = match proposal.leader_recovery_state {
        0 => false,
        1 => true,
        _ => return Err(ErrorCode::InvalidRequest),
    };
    // A leader that recovers is alone in the ISR. Once it has recovered, it cannot report that it recovers again.
    if recovering && (isr.len() > 1 || !partition.recovering) {
        return Err(ErrorCode::InvalidRequest);
    }
    let is_eligible = |(node, epoch): &Member| {
        let broker = state.image.cluster.broker(*node);
        // A Fetch from before a repair says nothing about what the replica has now.
        let is_under_repair = partition.directory(*node).is_some_and(image::cluster::directory_is_for_repair);
        (partition.isr.contains(node) || !is_under_repair)
            && broker.is_some_and(|broker| broker.is_active() && epoch.is_none_or(|epoch| epoch == broker.epoch))
    };
    if isr.iter().all(is_eligible) { Ok(()) } else { Err(ErrorCode::IneligibleReplica) }
}
