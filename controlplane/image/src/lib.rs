//! The metadata image: the state of the cluster that the records of the metadata log add up to, as in Kafka.
//!
//! `controller` replays its own records into an image before they commit. `node` gives committed records to the loader,
//! and sends each new image to the data plane as assignments and client view. The crate knows no voting, files or
//! sockets. Invariants: the records of a snapshot replay to the same image, and a published image contains whole
//! batches and whole metadata transactions only. Tests: in the modules, and in `tests/` with a log and a snapshot that
//! Apache Kafka wrote.
#![forbid(unsafe_code)]

pub mod assignments;
pub mod client_view;
pub mod cluster;
mod cow_map;
mod delta;
mod feature_levels;
mod image;
mod loader;
mod parts;
mod record;
mod replay;
mod replica_settings;
mod security;
mod snapshot;
pub mod topics;

pub use cluster::{BrokerRegistration, ClusterImage, FeatureRange, RegisteredEndpoint};
pub use cow_map::{CowMap, CowSet};
pub use delta::{MetadataDelta, RemovedTopic};
pub use feature_levels::KnownFeature;
pub use image::{
    FEATURE_ELR, FEATURE_GROUP, FEATURE_KRAFT, FEATURE_SHARE, FEATURE_STREAMS, FEATURE_TRANSACTION, Features,
    MetadataImage, MetadataProvenance, Overrides, QuotaEntity, Resource, ScramUser, resource_type,
};
pub use loader::{MetadataLoadError, MetadataLoader, Publication};
pub use parts::ImageOrigin;
pub use record::{MetadataRecord, MetadataVersion};
pub use replay::{ReplayError, replay};
pub use security::{Credentials, changed_security, scram_record};
pub use snapshot::snapshot_records;
pub use topics::{PartitionRegistration, TopicImage, TopicsImage};
