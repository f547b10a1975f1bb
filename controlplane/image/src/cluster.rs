//! Registrations of brokers and controllers.

use crate::cow_map::CowMap;
use crate::record::{MetadataRecord, MetadataVersion};
use base::{BrokerEpoch, ColdSort, NodeId, SortedMap, Uuid};
use std::sync::Arc;
use wire::KafkaString;
use wire::messages::broker_registration_change_record::BrokerRegistrationChangeRecord;
use wire::messages::register_broker_record::{BrokerEndpoint, BrokerFeature, RegisterBrokerRecord};
use wire::messages::register_controller_record::RegisterControllerRecord;

/// Reserved directory ids (KIP-858). The broker has replicas in a directory without an id.
pub const DIRECTORY_MIGRATING: Uuid = Uuid(0);
/// The broker has not reported a directory yet.
pub const DIRECTORY_UNASSIGNED: Uuid = Uuid(1);
/// The directory has failed.
const DIRECTORY_LOST: Uuid = Uuid(2);

/// No broker has this directory, so a replica in it is offline. The replica is under repair and has dropped nothing.
/// Tools print the id as `pollux-withdrawn-AAAAA`.
pub const DIRECTORY_WITHDRAWN: Uuid = Uuid(0xa68965bb_1fb08ad8_5dadac27_f8000000);
/// As `DIRECTORY_WITHDRAWN`, but the replica may have dropped records. Tools print `pollux-refilling-AAAAA`.
pub const DIRECTORY_REFILLING: Uuid = Uuid(0xa68965bb_1fab79f8_a59629e0_f8000000);

pub fn directory_is_for_repair(directory: Uuid) -> bool {
    matches!(directory, DIRECTORY_WITHDRAWN | DIRECTORY_REFILLING)
}

/// Kafka reserves the first hundred ids.
pub fn directory_is_reserved(directory: Uuid) -> bool {
    directory.0 < 100
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RegisteredEndpoint {
    pub name: KafkaString,
    pub host: KafkaString,
    pub port: u16,
    pub security_protocol: i16,
}

/// The levels of a feature that a node supports, both ends included.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct FeatureRange {
    pub min: i16,
    pub max: i16,
}

impl FeatureRange {
    /// The range of a feature that a node does not name.
    pub const DISABLED: FeatureRange = FeatureRange { min: 0, max: 0 };

    pub fn contains(self, level: i16) -> bool {
        self.min <= level && level <= self.max
    }
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct BrokerRegistration {
    pub id: NodeId,
    pub epoch: BrokerEpoch,
    pub incarnation: Uuid,
    /// In the order of the record. Each name occurs once.
    pub endpoints: Vec<RegisteredEndpoint>,
    pub features: SortedMap<KafkaString, FeatureRange>,
    pub rack: Option<KafkaString>,
    pub fenced: bool,
    pub in_controlled_shutdown: bool,
    pub is_migrating_zk_broker: bool,
    /// The online directories in Kafka's order, see `directory_order`.
    pub directories: Vec<Uuid>,
    /// `None` if the broker has not reported any.
    pub cordoned_directories: Option<Vec<Uuid>>,
}

/// Kafka compares the two halves of a UUID as signed numbers.
pub fn directory_order(directory: &Uuid) -> (i64, i64) {
    ((directory.0 >> 64) as i64, directory.0 as i64)
}

fn sorted(mut directories: Vec<Uuid>) -> Vec<Uuid> {
    directories.cold_sort_by_key(directory_order);
    directories
}

impl BrokerRegistration {
    pub fn from_record(record: &RegisterBrokerRecord) -> BrokerRegistration {
        let mut endpoints: Vec<RegisteredEndpoint> = Vec::with_capacity(record.end_points.len());
        for e in &record.end_points {
            let endpoint = RegisteredEndpoint {
                name: e.name.detached(),
                host: e.host.detached(),
                port: e.port,
                security_protocol: e.security_protocol,
            };
            match endpoints.iter_mut().find(|known| known.name == endpoint.name) {
                Some(known) => *known = endpoint,
                None => endpoints.push(endpoint),
            }
        }
        let range = |f: &BrokerFeature| FeatureRange { min: f.min_supported_version, max: f.max_supported_version };
        BrokerRegistration {
            id: NodeId(record.broker_id),
            epoch: BrokerEpoch(record.broker_epoch),
            incarnation: record.incarnation_id,
            endpoints,
            features: record.features.iter().map(|f| (f.name.detached(), range(f))).collect(),
            rack: record.rack.as_ref().map(KafkaString::detached),
            fenced: record.fenced,
            in_controlled_shutdown: record.in_controlled_shutdown,
            is_migrating_zk_broker: record.is_migrating_zk_broker,
            directories: sorted(record.log_dirs.clone()),
            cordoned_directories: record.cordoned_log_dirs.clone(),
        }
    }

    pub fn to_record(&self, level: MetadataVersion) -> MetadataRecord {
        let version = level.register_broker_record_version();
        let endpoint = |e: &RegisteredEndpoint| BrokerEndpoint {
            name: e.name.clone(),
            host: e.host.clone(),
            port: e.port,
            security_protocol: e.security_protocol,
            ..Default::default()
        };
        let feature = |(name, range): (&KafkaString, &FeatureRange)| BrokerFeature {
            name: name.clone(),
            min_supported_version: range.min,
            max_supported_version: range.max,
            ..Default::default()
        };
        let record = RegisterBrokerRecord {
            broker_id: self.id.0,
            is_migrating_zk_broker: self.is_migrating_zk_broker && version >= 2,
            incarnation_id: self.incarnation,
            broker_epoch: self.epoch.0,
            end_points: self.endpoints.iter().map(endpoint).collect(),
            features: self.features.iter().map(feature).collect(),
            rack: self.rack.clone(),
            fenced: self.fenced,
            in_controlled_shutdown: self.in_controlled_shutdown,
            log_dirs: if version >= 3 { self.directories.clone() } else { Vec::new() },
            cordoned_log_dirs: self.cordoned_directories.clone().filter(|_| version >= 4),
            unknown_tags: Default::default(),
        };
        MetadataRecord::new(record, version)
    }

    /// The registration after a change. `None` if the record is invalid.
    pub(crate) fn changed(&self, record: &BrokerRegistrationChangeRecord) -> Option<BrokerRegistration> {
        let mut next = self.clone();
        match record.fenced {
            0 => {}
            1 => next.fenced = true,
            -1 => next.fenced = false,
            _ => return None,
        }
        match record.in_controlled_shutdown {
            0 => {}
            1 => next.in_controlled_shutdown = true,
            _ => return None,
        }
        if !record.log_dirs.is_empty() {
            next.directories = sorted(record.log_dirs.clone());
        }
        if record.cordoned_log_dirs.is_some() {
            next.cordoned_directories.clone_from(&record.cordoned_log_dirs);
        }
        Some(next)
    }

    /// Whether the broker may lead partitions and join ISRs.
    pub fn is_active(&self) -> bool {
        !self.fenced && !self.in_controlled_shutdown
    }

    /// If the broker has reported no directories, all of them count as online.
    pub fn has_online_directory(&self, directory: Uuid) -> bool {
        match directory {
            DIRECTORY_UNASSIGNED | DIRECTORY_MIGRATING => true,
            DIRECTORY_LOST => false,
            _ => self.directories.is_empty() || self.directories.contains(&directory),
        }
    }

    pub fn has_uncordoned_directory(&self) -> bool {
        let Some(cordoned) = &self.cordoned_directories else { return true };
        self.directories.is_empty() || self.directories.iter().any(|directory| !cordoned.contains(directory))
    }

    /// The directory of a new replica until the broker reports one: the only directory, or none yet.
    pub fn default_directory(&self) -> Uuid {
        match self.directories.as_slice() {
            [] => DIRECTORY_MIGRATING,
            [only] => *only,
            _ => DIRECTORY_UNASSIGNED,
        }
    }
}

#[derive(Clone, Debug, Default, PartialEq)]
pub struct ClusterImage {
    pub brokers: CowMap<NodeId, Arc<BrokerRegistration>>,
    pub controllers: CowMap<NodeId, Arc<RegisterControllerRecord>>,
}

impl ClusterImage {
    pub fn broker(&self, id: NodeId) -> Option<&BrokerRegistration> {
        self.brokers.get(&id).map(|broker| &**broker)
    }

    pub fn is_active(&self, id: NodeId) -> bool {
        self.broker(id).is_some_and(BrokerRegistration::is_active)
    }
}
