//! The requests that this node's broker sends to the controller, as Kafka's brokers do.

use crate::balancing::relay;
use crate::broker::run_record::RunRecord;
use crate::metadata::features::supported_features;
use base::{ColdSort, NodeId, Uuid};
use image::{BrokerRegistration, FeatureRange, MetadataImage};
use link::{BoundListener, DataplaneHello, Drive, DriveState};
use settings::BrokerSettings;
use wire::messages::broker_registration_request::{Feature, Listener};
use wire::messages::{AllocateProducerIdsRequest, BrokerHeartbeatRequest, BrokerRegistrationRequest};
use wire::{KafkaString, ResponseKind};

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

    pub fn registration(
        &self,
        hello: &DataplaneHello,
        known: Option<&BrokerRegistration>,
        run: &RunRecord,
    ) -> BrokerRegistrationRequest {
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
        // Only a heartbeat can tell the controller of a drive that has failed in this run.
        let is_registered = |drive: &&Drive| match drive.state {
            DriveState::Working => true,
            DriveState::Failed if hello.working_drives().next().is_none() => true,
            DriveState::Failed => known.is_some_and(|known| known.directories.contains(&drive.id)),
            DriveState::Absent => false,
        };
        BrokerRegistrationRequest {
            broker_id: self.node.0,
            cluster_id: self.cluster_id.clone(),
            incarnation_id: run.incarnation,
            listeners: hello.listeners.iter().map(listener).collect(),
            features: supported_features().iter().map(feature).collect(),
            rack: self.rack.clone(),
            log_dirs: hello.drives.iter().filter(is_registered).map(|drive| drive.id).collect(),
            previous_broker_epoch: run.previous_epoch.unwrap_or(-1),
            ..Default::default()
        }
    }

    pub fn heartbeat(&self, epoch: i64, metadata_offset: i64) -> BrokerHeartbeatRequest {
        BrokerHeartbeatRequest {
            broker_id: self.node.0,
            broker_epoch: epoch,
            current_metadata_offset: metadata_offset,
            unknown_tags: relay::messages::mark(),
            ..Default::default()
        }
    }

    /// The directories that take no new replicas. `None` if the controller knows them, or cannot store them.
    pub fn cordon(
        &self,
        hello: &DataplaneHello,
        image: &MetadataImage,
        settings: &BrokerSettings,
    ) -> Option<Vec<Uuid>> {
        let own = image.cluster.broker(self.node)?;
        let is_supported = image.features.metadata_version?.has_cordoned_directories();
        let is_cordoned =
            |id: &Uuid| hello.drives.iter().any(|it| it.id == *id && settings.is_drive_cordoned(&it.name));
        let cordoned = Vec::from_iter(own.directories.iter().copied().filter(is_cordoned));
        let known = own.cordoned_directories.as_deref().unwrap_or_default();
        let is_known = known.len() == cordoned.len() && known.iter().all(|id| cordoned.contains(id));
        (is_supported && !is_known).then_some(cordoned)
    }

    pub fn producer_ids(&self, epoch: i64) -> AllocateProducerIdsRequest {
        AllocateProducerIdsRequest { broker_id: self.node.0, broker_epoch: epoch, ..Default::default() }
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
    directories.cold_sort_by_key(image::cluster::directory_order);
    known.incarnation == request.incarnation_id
        && same_listeners
        && same_features
        && known.rack == request.rack
        && known.directories == directories
}

/// The registration has directories, and none of them is this data plane's.
pub(crate) fn is_of_other_node(known: &BrokerRegistration, hello: &DataplaneHello) -> bool {
    !known.directories.is_empty() && !known.directories.iter().any(|directory| hello.has_drive(*directory))
}

/// The blocks to allocate for a data plane that has this many producer ids left.
pub(crate) fn missing_producer_id_blocks(left: u32) -> u32 {
    (PRODUCER_ID_BLOCKS * PRODUCER_ID_BLOCK).saturating_sub(left) / PRODUCER_ID_BLOCK
}

/// The first id and the length of the block. `None` if the controller has refused.
pub(crate) fn producer_id_block(response: &ResponseKind) -> Option<(i64, u32)> {
    let ResponseKind::AllocateProducerIds(response) = response else {
        unreachable!("a response has the API of its request")
    };
    if response.error_code != 0 {
        tracing::warn!(code = response.error_code, "the controller refused to allocate producer ids");
        return None;
    }
    Some((response.producer_id_start, u32::try_from(response.producer_id_len).unwrap_or(0)))
}
