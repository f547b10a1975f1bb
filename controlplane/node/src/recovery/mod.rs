//! Makes the first state of a new quorum from a metadata log that has survived the loss of most voters
//! (controlplane/README.md rules 30 to 35).

mod min_isr;
mod partitions;
pub(crate) mod plan;
pub(crate) mod surviving_log;
#[cfg(test)]
mod tests;
pub(crate) mod ticket;

use crate::metadata::startup::InitialVoter;
use base::{
    BrokerEpoch, LeaderEpoch, NodeId, Now, Offset, PartitionId, PartitionIndex, SortedMap, SortedSet, TopicId, Uuid,
};
use bytes::Bytes;
use image::{
    BrokerRegistration, CowMap, MetadataImage, MetadataRecord, MetadataVersion, PartitionRegistration, Resource,
};
use partitions::Survivors;
use plan::{PartitionAtRisk, RecoveryPlan};
use quorum::{MetaProperties, SnapshotId, Step};
use settings::BrokerSettings;
use std::sync::Arc;
use surviving_log::SurvivingLog;
use ticket::RecoveryTicket;
use wire::MetadataRecordKind;

/// The most metadata records that the lost quorum is taken to have written after the surviving log ends.
const OFFSET_GAP: i64 = 10_000_000_000;
/// The most elections, and the most changes of one partition, among those records. An epoch has room for 200 such gaps.
const EPOCH_GAP: i32 = tier_manager::RECOVERY_EPOCH_GAP;
/// Each of those records may have given out a block of 1,000 producer ids.
const PRODUCER_ID_GAP: i64 = 1_000 * OFFSET_GAP;

/// What the operator has decided.
#[derive(Clone, Debug)]
pub struct RecoveryRequest {
    /// The id of the recovered cluster. Nodes of the lost quorum refuse it, and it refuses them.
    pub cluster_id: Uuid,
    /// The only voter of the new quorum.
    pub voter: InitialVoter,
    /// The brokers whose records are gone. All others are expected to join.
    pub lost_brokers: SortedSet<NodeId>,
    pub allows_unclean_elections: bool,
    pub lowers_min_isr: bool,
    /// The ticket of the last recovery in which the new voter took part.
    pub earlier: Option<RecoveryTicket>,
    /// The settings of the new voter.
    pub settings: BrokerSettings,
}

#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum RecoveryRefusal {
    #[error("this metadata log is empty; use the log of a node that has run in the cluster")]
    EmptyLog,
    #[error("the metadata knows no broker {unknown}; its brokers are {known:?}")]
    UnknownBroker { unknown: NodeId, known: Vec<i32> },
    #[error("the epochs or ids of this cluster are too high to be raised again; copy its records to a new cluster")]
    Exhausted,
}

/// Returns what the recovery does, and the steps that write it to an empty directory. The numbers also continue above
/// those in `replaced`, which is the new voter's own log if `source` is another one.
pub fn recover_quorum(
    source: &SurvivingLog,
    replaced: Option<&SurvivingLog>,
    request: &RecoveryRequest,
    now: Now,
) -> Result<(RecoveryPlan, Vec<Step>), RecoveryRefusal> {
    let level = source.image().features.metadata_version.ok_or(RecoveryRefusal::EmptyLog)?;
    let brokers = &source.image().cluster.brokers;
    if let Some(unknown) = request.lost_brokers.iter().find(|id| !brokers.contains(id)) {
        return Err(RecoveryRefusal::UnknownBroker {
            unknown: *unknown,
            known: brokers.keys().map(|id| id.0).collect(),
        });
    }
    let logs = [source, replaced.unwrap_or(source)];
    let rise = Rise::of(logs, request.earlier.as_ref());
    let start = first_position(logs, rise)?;
    let next_producer_id = rise.above(logs.map(|log| log.image().next_producer_id.unwrap_or(0)), PRODUCER_ID_GAP)?;

    let mut image = source.image().clone();
    image.next_producer_id = Some(next_producer_id);
    image.cluster.controllers = CowMap::default();
    fence_brokers(&mut image, start.offset);
    keep_remote_objects(&mut image);
    pause_deletion(&mut image);
    let survivors = Survivors::of(&image, &request.lost_brokers);
    let lowered_min_isr =
        if request.lowers_min_isr { min_isr::lower(&mut image, &survivors, &request.settings) } else { Vec::new() };
    let (partitions, partitions_at_risk) =
        recover_partitions(&image, logs[1].image(), &survivors, source.node(), request, rise)?;

    let meta = MetaProperties {
        cluster_id: request.cluster_id.to_string(),
        node_id: request.voter.node,
        directory_id: request.voter.directory_id,
    };
    let records = encode(&image, &partitions, level);
    let steps = quorum::format_with_state(&meta, request.voter.as_voter(), start, &records, now);
    let plan = RecoveryPlan {
        source: source.summary(),
        ticket: RecoveryTicket::new(request.cluster_id, source, start.epoch).to_string(),
        cluster_id: meta.cluster_id,
        voter: request.voter.node.0,
        epoch: start.epoch.0,
        offset: start.offset.0,
        next_producer_id,
        surviving_brokers: survivors.ids().map(|id| id.0).collect(),
        lost_brokers: request.lost_brokers.iter().map(|id| id.0).collect(),
        partitions_at_risk,
        lowered_min_isr,
        unusable_internal_topics: min_isr::unusable_internal_topics(&image, &survivors, &request.settings),
    };
    Ok((plan, steps.ok_or(RecoveryRefusal::Exhausted)?))
}

/// By how many gaps the numbers of the source rise: one, and one more for each recovery that has followed the source.
/// That also covers a partition which the replaced log lacks, and a replaced log that cannot be read.
#[derive(Clone, Copy)]
struct Rise(i64);

impl Rise {
    fn of([source, replaced]: [&SurvivingLog; 2], earlier: Option<&RecoveryTicket>) -> Rise {
        let seen = earlier.map(RecoveryTicket::start_epoch).unwrap_or_default().max(replaced.highest_epoch());
        let ahead = (i64::from(seen.0) - i64::from(source.highest_epoch().0)).max(0);
        let gap = i64::from(EPOCH_GAP);
        Rise(1 + (ahead + gap / 2) / gap)
    }

    /// The successor of a number that has these values in the source and in the replaced log.
    fn above(self, [source, replaced]: [i64; 2], gap: i64) -> Result<i64, RecoveryRefusal> {
        let raised = source.checked_add(self.0 * gap).zip(replaced.checked_add(gap));
        raised.map(|(one, other)| one.max(other)).ok_or(RecoveryRefusal::Exhausted)
    }

    fn epoch_above(self, epochs: [i32; 2]) -> Result<i32, RecoveryRefusal> {
        self.above(epochs.map(i64::from), EPOCH_GAP.into())?.try_into().map_err(|_| RecoveryRefusal::Exhausted)
    }
}

/// Where the log of the new quorum begins. The gap has further room for the epochs of the registered brokers.
fn first_position(logs: [&SurvivingLog; 2], rise: Rise) -> Result<SnapshotId, RecoveryRefusal> {
    let gap = OFFSET_GAP + logs[0].image().cluster.brokers.len() as i64;
    let offset = rise.above(logs.map(|log| log.end().offset.0), gap)?;
    let epoch = rise.epoch_above(logs.map(|log| log.highest_epoch().0))?;
    Ok(SnapshotId { offset: Offset(offset), epoch: LeaderEpoch(epoch) })
}

/// Gives each broker an epoch just below `start`, so that no request of an earlier run counts. A lost broker stays
/// registered: topics with three replicas can then still be created, and a new node with its id refills its replicas.
fn fence_brokers(image: &mut MetadataImage, start: Offset) {
    for (before, broker) in (1..).zip(image.cluster.brokers.clone().values()) {
        let fenced = BrokerRegistration { epoch: BrokerEpoch(start.0 - before), fenced: true, ..(**broker).clone() };
        image.cluster.brokers.insert(fenced.id, Arc::new(fenced));
    }
}

/// The lost quorum may have switched tiering on again, so this cancels earlier orders to delete a topic's objects.
fn keep_remote_objects(image: &mut MetadataImage) {
    const DISCARDS: &str = "remote.log.delete.on.disable";
    for (name, _) in image.topics.clone().names() {
        let resource = Resource::topic(name.clone());
        let Some(overrides) = image.overrides(&resource).filter(|it| it.contains_key(DISCARDS)) else { continue };
        if settings::topic_override(overrides, "remote.storage.enable").and_then(|it| it.as_boolean()) != Some(true) {
            Arc::make_mut(image.configs.get_or_default(resource)).remove(DISCARDS);
        }
    }
}

/// The lost quorum may have raised a retention or ended a compaction, so the operator has to confirm the settings.
fn pause_deletion(image: &mut MetadataImage) {
    let defaults = Arc::make_mut(image.configs.get_or_default(Resource::broker_default()));
    defaults.insert(settings::DELETION_PAUSED.to_owned(), true.to_string());
}

type Partitions = SortedMap<PartitionId, PartitionRegistration>;

fn recover_partitions(
    image: &MetadataImage,
    replaced: &MetadataImage,
    survivors: &Survivors,
    best_informed: NodeId,
    request: &RecoveryRequest,
    rise: Rise,
) -> Result<(Partitions, Vec<PartitionAtRisk>), RecoveryRefusal> {
    let settings = controller::effective_broker_settings(&request.settings, image, request.voter.node).0;
    let minimums = min_isr::Minimums::of(image, survivors, &request.settings);
    let mut recovered = Partitions::new();
    let mut at_risk = Vec::new();
    for topic in image.topics.names().filter_map(|(_, id)| image.topics.get(id)) {
        let rules = partitions::Rules {
            survivors,
            best_informed,
            min_isr: minimums.of_topic(image, topic.id),
            has_elr: image.features.has_eligible_leader_replicas(),
            allows_unclean_election: request.allows_unclean_elections
                || controller::allows_unclean_election(image, &settings, topic.id),
        };
        for (index, before) in topic.partitions.iter() {
            let id = PartitionId { topic: topic.id, index: *index };
            let (mut partition, fates) = rules.recover(before);
            let other = replaced.topics.partition(id).unwrap_or(before);
            partition.leader_epoch.0 = rise.epoch_above([before.leader_epoch.0, other.leader_epoch.0])?;
            partition.partition_epoch.0 = rise.epoch_above([before.partition_epoch.0, other.partition_epoch.0])?;
            at_risk.extend(fates.into_iter().map(|fate| PartitionAtRisk {
                topic: topic.name.to_string(),
                partition: index.0,
                fate,
                surviving_replicas: survivors.among(&before.replicas).map(|id| id.0).collect(),
            }));
            recovered.insert(id, partition);
        }
    }
    Ok((recovered, at_risk))
}

/// The snapshot of `image`, with `partitions` in place of its own.
fn encode(image: &MetadataImage, partitions: &Partitions, level: MetadataVersion) -> Vec<Bytes> {
    let has_elr = image.features.has_eligible_leader_replicas();
    let replace = |record: MetadataRecord| {
        let MetadataRecordKind::Partition(old) = &record.kind else { return record };
        let id = PartitionId { topic: TopicId(old.topic_id), index: PartitionIndex(old.partition_id) };
        partitions[&id].to_record(id.topic, id.index, level, has_elr)
    };
    image::snapshot_records(image).map(|record| replace(record).encode()).collect()
}
