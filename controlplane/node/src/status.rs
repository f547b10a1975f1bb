//! The state of the control plane for metrics and readiness.

use crate::broker::Broker;
use crate::broker::custody::RepairStatistics;
use crate::broker::life_cycle::BrokerPhase;
use crate::dataplane::link_end::{DataplaneLink, LinkOffsets};
use crate::dead_letters::DeadLetterStatistics;
use crate::drives::DriveStatus;
use crate::health::readiness::Unready;
use crate::health::{Health, HealthStatus};
use crate::metadata::pipeline::MetadataPipeline;
use crate::surroundings::SharedParts;
use base::Now;
use inquiry::LeaderDefect;
use quorum::StateName;
use std::time::Duration;

#[derive(Clone, Debug, PartialEq)]
pub struct ControlPlaneStatus {
    pub quorum_state: StateName,
    pub quorum_epoch: i32,
    pub quorum_leader: Option<i32>,
    pub high_watermark: i64,
    pub log_end: i64,
    pub log_start: i64,
    pub latest_snapshot: Option<i64>,
    pub active_controller: bool,
    /// The last metadata offset that the published image includes, and the time of its append.
    pub published_offset: i64,
    pub published_at: i64,
    pub metadata_version: Option<i16>,
    pub broker: BrokerPhase,
    pub link_up: bool,
    /// Time since the last message from the connected data plane.
    pub link_silence: Option<Duration>,
    /// What the data plane was sent, and what it has applied.
    pub sent: LinkOffsets,
    pub applied: LinkOffsets,
    pub stray_partitions: usize,
    /// Empty while no data plane is connected.
    pub drives: Vec<DriveStatus>,
    pub repairs: RepairStatistics,
    pub leader_defects: Vec<LeaderDefect>,
    pub dead_letters: DeadLetterStatistics,
    pub active_brokers: usize,
    pub fenced_brokers: usize,
    pub topics: usize,
    pub partitions: usize,
    pub offline_partitions: usize,
    pub under_min_isr_partitions: usize,
    pub at_min_isr_partitions: usize,
    /// Those of them that have a replica out of sync.
    pub at_min_isr_under_replicated_partitions: usize,
    pub reassigning_partitions: usize,
    /// Decided by this node, while it was the active controller.
    pub unclean_elections: u64,
    pub non_preferred_leaders: usize,
    /// The topics for which automatic balancing finds no broker with safe settings.
    pub held_back_topics: usize,
    pub pending_responses: usize,
    pub forwarded_requests: u64,
    pub answered_requests: u64,
    pub malformed_requests: u64,
    /// Clients can be served.
    pub ready: bool,
    /// The replicas of this node have all been in sync since its start.
    pub has_caught_up: bool,
    pub health: HealthStatus,
}

impl ControlPlaneStatus {
    /// The part that metadata and link know. The caller fills in the rest.
    pub(crate) fn read(metadata: &MetadataPipeline, link: &DataplaneLink, now: Now) -> ControlPlaneStatus {
        let (image, quorum) = (metadata.image(), metadata.quorum());
        let fenced_brokers = image.cluster.brokers.values().filter(|broker| broker.fenced).count();
        let (mut partitions, mut offline, mut under_min_isr, mut non_preferred) = (0, 0, 0, 0);
        let mut own_replicas = 0;
        let mut at_min_isr = 0;
        let mut at_min_isr_under_replicated = 0;
        let mut reassigning = 0;
        let state = metadata.controller().state();
        for topic in image.topics.iter() {
            let min_isr = state.min_isr(topic.id);
            for partition in topic.partitions.values() {
                partitions += 1;
                own_replicas += usize::from(partition.replicas.contains(&quorum.local().id));
                offline += usize::from(partition.leader.is_none());
                under_min_isr += usize::from(partition.isr.len() < min_isr);
                let is_at_min_isr = partition.isr.len() == min_isr;
                // A replica that a reassignment adds is not expected in the ISR yet.
                let lacks_replica = partition.isr.len() + partition.adding.len() < partition.replicas.len();
                at_min_isr += usize::from(is_at_min_isr);
                at_min_isr_under_replicated += usize::from(is_at_min_isr && lacks_replica);
                reassigning += usize::from(partition.is_reassigning());
                non_preferred += usize::from(!partition.has_preferred_leader());
            }
        }
        ControlPlaneStatus {
            quorum_state: quorum.state(),
            quorum_epoch: quorum.epoch().0,
            quorum_leader: quorum.live_leader(now).map(|node| node.0),
            high_watermark: quorum.high_watermark().map_or(-1, |watermark| watermark.0),
            log_end: quorum.log_end().offset.0,
            log_start: quorum.log_start().0,
            latest_snapshot: quorum.latest_snapshot().map(|id| id.offset.0),
            active_controller: metadata.is_controller(),
            published_offset: image.provenance.offset,
            published_at: image.provenance.append_time,
            metadata_version: image.features.metadata_version.map(|version| version.0),
            broker: BrokerPhase::Waiting,
            link_up: link.is_connected(),
            link_silence: link.silence(now.monotonic),
            sent: link.sent(),
            applied: link.applied(),
            stray_partitions: link.strays(),
            drives: link.drives().status(own_replicas),
            repairs: RepairStatistics::default(),
            leader_defects: Vec::new(),
            dead_letters: DeadLetterStatistics::default(),
            active_brokers: image.cluster.brokers.len() - fenced_brokers,
            fenced_brokers,
            topics: image.topics.len(),
            partitions,
            offline_partitions: offline,
            under_min_isr_partitions: under_min_isr,
            at_min_isr_partitions: at_min_isr,
            at_min_isr_under_replicated_partitions: at_min_isr_under_replicated,
            reassigning_partitions: reassigning,
            unclean_elections: metadata.controller().unclean_elections(),
            non_preferred_leaders: non_preferred,
            held_back_topics: 0,
            pending_responses: 0,
            forwarded_requests: 0,
            answered_requests: link.responses(),
            malformed_requests: 0,
            ready: false,
            has_caught_up: false,
            health: HealthStatus::default(),
        }
    }
}

/// A node that is only a controller is ready when it knows the quorum's leader, and has the metadata.
pub(crate) fn obstacle(shared: &SharedParts, broker: Option<&Broker>, health: &Health) -> Option<Unready> {
    let metadata = &shared.metadata;
    let link = &shared.link;
    let obstacles: &[(bool, Unready)] = if let Some(broker) = broker {
        &[
            (!link.is_connected(), Unready::NoDataplane),
            (!broker.life_cycle().is_unfenced() || !link.is_initialized(), Unready::Starting),
            (is_fenced(metadata), Unready::Fenced),
            (health.has_lost_session(), Unready::NoSession),
            (!link.applied().includes(link.sent()), Unready::Applying),
        ]
    } else {
        &[
            (metadata.quorum().leader().is_none(), Unready::NoLeader),
            (metadata.image().features.metadata_version.is_none(), Unready::Starting),
        ]
    };
    let first = obstacles.iter().find_map(|(applies, obstacle)| applies.then_some(*obstacle));
    health.stall().or(first)
}

pub(crate) fn is_fenced(metadata: &MetadataPipeline) -> bool {
    metadata.image().cluster.broker(metadata.quorum().local().id).is_none_or(|own| own.fenced)
}
