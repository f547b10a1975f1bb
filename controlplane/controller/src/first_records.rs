//! The first records that a new controller writes.

use crate::error::ApiError;
use crate::options::ControllerOptions;
use crate::records::{config, feature_level};
use base::SortedMap;
use image::{FEATURE_ELR, MetadataImage, MetadataRecord, MetadataVersion, resource_type};
use wire::messages::{AbortTransactionRecord, BeginTransactionRecord, EndTransactionRecord};
use wire::{ErrorCode, MetadataRecordKind};

/// The records of a bootstrap snapshot, in Kafka's order: metadata.version first, then the other features above level 0
/// by name.
pub fn bootstrap_records(version: MetadataVersion, features: &SortedMap<String, i16>) -> Vec<MetadataRecord> {
    let others = features.iter().filter(|(_, level)| **level > 0);
    let others = others.map(|(name, level)| feature_level(name, *level));
    std::iter::once(feature_level(MetadataVersion::FEATURE, version.0)).chain(others).collect()
}

/// Aborts a metadata transaction that the last controller left open, and writes the bootstrap records if the log has
/// none. `before_transaction` is the image before the open transaction, if there is one.
pub(crate) fn first_records(
    options: &ControllerOptions,
    image: &MetadataImage,
    before_transaction: Option<&MetadataImage>,
) -> Result<Vec<MetadataRecord>, ApiError> {
    let mut records = Vec::new();
    let level = before_transaction.unwrap_or(image).features.metadata_version;
    let bootstrap = level_in(&options.bootstrap, MetadataVersion::FEATURE).map(MetadataVersion);
    let Some(effective) = level.or(bootstrap) else {
        let message = "the bootstrap snapshot contains no metadata.version";
        return Err(ApiError::new(ErrorCode::UnknownServerError, message));
    };
    if before_transaction.is_some() {
        if !effective.has_transactions() {
            let message = format!(
                "the log has an open metadata transaction, which metadata.version {effective} does not support"
            );
            return Err(ApiError::new(ErrorCode::UnknownServerError, message));
        }
        records.push(MetadataRecord::v0(AbortTransactionRecord {
            reason: Some("Controller failover".into()),
            unknown_tags: Default::default(),
        }));
    }
    if level.is_some() {
        return Ok(records);
    }
    // In a transaction, all bootstrap records take effect together, or none if this controller fails meanwhile.
    if effective.has_transactions() {
        records.push(MetadataRecord::v0(BeginTransactionRecord {
            name: Some("Bootstrap records".into()),
            unknown_tags: Default::default(),
        }));
    }
    records.extend(options.bootstrap.iter().cloned());
    if level_in(&options.bootstrap, FEATURE_ELR).is_some_and(|level| level > 0) {
        let minimum = options.settings.typed().min_insync_replicas.to_string();
        records.push(config(resource_type::BROKER, "", "min.insync.replicas", Some(&minimum)));
    }
    if effective.has_transactions() {
        records.push(MetadataRecord::v0(EndTransactionRecord::default()));
    }
    Ok(records)
}

fn level_in(records: &[MetadataRecord], feature: &str) -> Option<i16> {
    records.iter().rev().find_map(|record| match &record.kind {
        MetadataRecordKind::FeatureLevel(r) if r.name == feature => Some(r.feature_level),
        _ => None,
    })
}
