//! The state of the cluster at one offset of the metadata log. Cloning an image costs a few reference counts.

use crate::cluster::ClusterImage;
use crate::cow_map::CowMap;
use crate::record::MetadataVersion;
use crate::topics::TopicsImage;
use base::{SortedMap, Uuid};
use std::sync::Arc;
use wire::KafkaString;
use wire::messages::{AccessControlEntryRecord, DelegationTokenRecord, UserScramCredentialRecord};

/// The position of an image in the metadata log.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct MetadataProvenance {
    /// The offset of the last record in the image, or -1 if the image is empty.
    pub offset: i64,
    pub epoch: i32,
    /// The append time of the last batch in the image, in milliseconds since 1970.
    pub append_time: i64,
}

/// The position of an empty image.
impl Default for MetadataProvenance {
    fn default() -> MetadataProvenance {
        MetadataProvenance { offset: -1, epoch: -1, append_time: -1 }
    }
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Features {
    pub metadata_version: Option<MetadataVersion>,
    /// The finalized levels above 0 of all other features. The quorum keeps kraft.version in its control records.
    pub levels: SortedMap<KafkaString, i16>,
}

pub const FEATURE_KRAFT: &str = "kraft.version";
pub const FEATURE_TRANSACTION: &str = "transaction.version";
pub const FEATURE_GROUP: &str = "group.version";
pub const FEATURE_SHARE: &str = "share.version";
pub const FEATURE_STREAMS: &str = "streams.version";
pub const FEATURE_ELR: &str = "eligible.leader.replicas.version";

impl Features {
    pub fn level(&self, name: &str) -> i16 {
        self.levels.get(name).copied().unwrap_or(0)
    }

    /// Returns the level of metadata.version, and then those of the other features in the order of their names.
    pub fn all_levels(&self) -> impl Iterator<Item = (KafkaString, i16)> {
        let version = self.metadata_version.map(|level| (MetadataVersion::FEATURE.into(), level.0));
        version.into_iter().chain(self.levels.iter().map(|(name, level)| (name.clone(), *level)))
    }

    pub fn has_eligible_leader_replicas(&self) -> bool {
        self.level(FEATURE_ELR) >= 1
    }
}

/// Kafka's numbers for the types of configured resources.
pub mod resource_type {
    pub const TOPIC: i8 = 2;
    pub const BROKER: i8 = 4;
    pub const BROKER_LOGGER: i8 = 8;
    pub const CLIENT_METRICS: i8 = 16;
    pub const GROUP: i8 = 32;
    pub const ALL: [i8; 5] = [TOPIC, BROKER, BROKER_LOGGER, CLIENT_METRICS, GROUP];

    pub fn name(kind: i8) -> &'static str {
        match kind {
            TOPIC => "topic",
            BROKER => "broker",
            BROKER_LOGGER => "broker logger",
            CLIENT_METRICS => "client metrics",
            GROUP => "group",
            _ => "unknown",
        }
    }
}

/// A resource that can be configured. The broker with the empty name has the defaults of all brokers.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Resource {
    pub resource_type: i8,
    pub name: KafkaString,
}

impl Resource {
    pub fn topic(name: impl Into<KafkaString>) -> Resource {
        Resource { resource_type: resource_type::TOPIC, name: name.into() }
    }

    pub fn broker(id: base::NodeId) -> Resource {
        Resource { resource_type: resource_type::BROKER, name: id.to_string().into() }
    }

    pub fn broker_default() -> Resource {
        Resource { resource_type: resource_type::BROKER, name: KafkaString::default() }
    }
}

/// The configuration stored for one resource. An image has no empty ones.
pub type Overrides = SortedMap<String, String>;

/// The users, client ids or addresses that a quota applies to, as types and names, sorted by type. `None` means the
/// default of the type.
pub type QuotaEntity = Vec<(KafkaString, Option<KafkaString>)>;

/// A user and the number of a SCRAM mechanism.
pub type ScramUser = (i8, KafkaString);

#[derive(Clone, Debug, Default, PartialEq)]
pub struct MetadataImage {
    pub provenance: MetadataProvenance,
    pub features: Features,
    pub cluster: ClusterImage,
    pub topics: TopicsImage,
    pub configs: CowMap<Resource, Arc<Overrides>>,
    pub quotas: CowMap<QuotaEntity, Arc<SortedMap<KafkaString, f64>>>,
    pub next_producer_id: Option<i64>,
    pub acls: CowMap<Uuid, Arc<AccessControlEntryRecord>>,
    pub scram: CowMap<ScramUser, Arc<UserScramCredentialRecord>>,
    pub tokens: CowMap<KafkaString, Arc<DelegationTokenRecord>>,
}

impl MetadataImage {
    /// The configuration stored for a resource.
    pub fn overrides(&self, resource: &Resource) -> Option<&Overrides> {
        self.configs.get(resource).map(|overrides| &**overrides)
    }

    /// Whether two images are equal apart from their positions in the log.
    pub fn has_same_content(&self, other: &MetadataImage) -> bool {
        let moved = MetadataImage { provenance: other.provenance, ..self.clone() };
        moved == *other
    }
}
