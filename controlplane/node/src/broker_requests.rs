//! The requests that this node's broker sends to the controller, as Kafka's brokers do.

use crate::features::supported_features;
use crate::run_record::RunRecord;
use base::{NodeId, PartitionId};
use image::{BrokerRegistration, ClusterImage, FeatureRange};
use link::{BoundListener, DataplaneHello};
use settings::BrokerSettings;
use wire::KafkaString;
use wire::messages::alter_partition_request::{BrokerState, PartitionData, TopicData};
use wire::messages::broker_registration_request::{Feature, Listener};
use wire::messages::{
    AllocateProducerIdsRequest, AllocateProducerIdsResponse, AlterPartitionRequest, AlterPartitionResponse,
    BrokerHeartbeatRequest, BrokerRegistrationRequest,
};

/// Producer ids in a block that the controller allocates.
const PRODUCER_ID_BLOCK: u32 = 1_000;
/// Blocks that the data plane keeps in reserve.
const PRODUCER_ID_BLOCKS: u32 = 2;

/// What the broker's requests say about it.
#[derive(Clone, Debug)]
pub(crate) struct BrokerIdentity {
    node: NodeId,
    cluster_id: KafkaString,
    rack: Option<KafkaString>,
}

impl BrokerIdentity {
    pub fn new(node: NodeId, cluster_id: &str, settings: &BrokerSettings) -> BrokerIdentity {
        BrokerIdentity { node, cluster_id: cluster_id.into(), rack: settings.text("broker.rack").map(Into::into) }
    }

    pub fn node(&self) -> NodeId {
        self.node
    }

    pub fn registration(&self, hello: &DataplaneHello, run: &RunRecord) -> BrokerRegistrationRequest {
        let listener = |bound: &BoundListener| Listener {
            name: bound.name.as_str().into(),
            host: bound.advertised_host.as_str().into(),
            port: bound.advertised_port,
            security_protocol: bound.security_protocol,
            ..Default::default()
        };
        let feature = |(name, range): (&String, &FeatureRange)| Feature {
            name: name.as_str().into(),
            min_supported_version: range.min,
            max_supported_version: range.max,
            ..Default::default()
        };
        BrokerRegistrationRequest {
            broker_id: self.node.0,
            cluster_id: self.cluster_id.clone(),
            incarnation_id: run.incarnation,
            listeners: hello.listeners.iter().map(listener).collect(),
            features: supported_features().iter().map(feature).collect(),
            rack: self.rack.clone(),
            log_dirs: hello.directories.clone(),
            previous_broker_epoch: run.previous_epoch.unwrap_or(-1),
            ..Default::default()
        }
    }

    pub fn heartbeat(&self, epoch: i64, metadata_offset: i64) -> BrokerHeartbeatRequest {
        BrokerHeartbeatRequest {
            broker_id: self.node.0,
            broker_epoch: epoch,
            current_metadata_offset: metadata_offset,
            ..Default::default()
        }
    }

    pub fn producer_ids(&self, epoch: i64) -> AllocateProducerIdsRequest {
        AllocateProducerIdsRequest { broker_id: self.node.0, broker_epoch: epoch, ..Default::default() }
    }

    /// Proposes a new ISR. `proposal` has the partition's index and epochs.
    pub fn alter_partition(
        &self,
        epoch: i64,
        partition: PartitionId,
        proposal: PartitionData,
        isr: &[NodeId],
        cluster: &ClusterImage,
    ) -> AlterPartitionRequest {
        let member = |id: &NodeId| BrokerState {
            broker_id: id.0,
            // The controller refuses -1, the epoch of a broker that is not registered.
            broker_epoch: cluster.broker(*id).map_or(-1, |broker| broker.epoch.0),
            ..Default::default()
        };
        let proposal = PartitionData { new_isr_with_epochs: isr.iter().map(member).collect(), ..proposal };
        let topic = TopicData { topic_id: partition.topic.0, partitions: vec![proposal], ..Default::default() };
        AlterPartitionRequest { broker_id: self.node.0, broker_epoch: epoch, topics: vec![topic], ..Default::default() }
    }
}

/// The metadata already has this registration.
pub(crate) fn is_registered_as(known: &BrokerRegistration, request: &BrokerRegistrationRequest) -> bool {
    let same_listeners = known.endpoints.len() == request.listeners.len()
        && known.endpoints.iter().zip(&request.listeners).all(|(a, b)| {
            (&a.name, &a.host, a.port, a.security_protocol) == (&b.name, &b.host, b.port, b.security_protocol)
        });
    let same_features = known.features.len() == request.features.len()
        && request.features.iter().all(|feature| {
            let range = known.features.get(&feature.name);
            range.is_some_and(|r| (r.min, r.max) == (feature.min_supported_version, feature.max_supported_version))
        });
    let mut directories = request.log_dirs.clone();
    directories.sort_by_key(image::cluster::directory_order);
    known.incarnation == request.incarnation_id
        && same_listeners
        && same_features
        && known.rack == request.rack
        && known.directories == directories
}

/// The blocks to allocate for a data plane that has this many producer ids left.
pub(crate) fn missing_producer_id_blocks(left: u32) -> u32 {
    (PRODUCER_ID_BLOCKS * PRODUCER_ID_BLOCK).saturating_sub(left) / PRODUCER_ID_BLOCK
}

/// The first id and the length of the block. `None` if the controller has refused.
pub(crate) fn producer_id_block(response: &AllocateProducerIdsResponse) -> Option<(i64, u32)> {
    if response.error_code != 0 {
        tracing::warn!(code = response.error_code, "the controller refused to allocate producer ids");
        return None;
    }
    Some((response.producer_id_start, u32::try_from(response.producer_id_len).unwrap_or(0)))
}

/// The data plane needs no answer: the next assignment has the partition's real state.
pub(crate) fn log_isr_error(partition: PartitionId, response: &AlterPartitionResponse) {
    let partitions = response.topics.iter().flat_map(|topic| &topic.partitions);
    let codes = std::iter::once(response.error_code).chain(partitions.map(|partition| partition.error_code));
    if let Some(code) = codes.into_iter().find(|code| *code != 0) {
        tracing::warn!(%partition, code, "the controller refused to change the ISR of a partition");
    }
}
