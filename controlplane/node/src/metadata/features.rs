//! Kafka's feature levels (KIP-584) that this version supports.

use bytes::Bytes;
use image::{
    FEATURE_ELR, FEATURE_GROUP, FEATURE_KRAFT, FEATURE_SHARE, FEATURE_STREAMS, FEATURE_TRANSACTION, FeatureRange,
    MetadataRecord, MetadataVersion,
};
use std::collections::BTreeMap;
use wire::MetadataRecordKind;

const KRAFT_MAX: i16 = 1;

/// The highest levels of the features besides `metadata.version` and `kraft.version`. A new cluster starts with them.
pub(crate) fn highest_levels() -> BTreeMap<String, i16> {
    let levels =
        [(FEATURE_ELR, 1), (FEATURE_GROUP, 1), (FEATURE_SHARE, 2), (FEATURE_STREAMS, 1), (FEATURE_TRANSACTION, 2)];
    levels.into_iter().map(|(name, level)| (name.to_owned(), level)).collect()
}

/// The features that this version supports. All others are supported at level 0 only.
pub(crate) fn supported_features() -> BTreeMap<String, FeatureRange> {
    let (min, max) = (MetadataVersion::MINIMUM.0, MetadataVersion::LATEST.0);
    let others = highest_levels().into_iter().chain([(FEATURE_KRAFT.to_owned(), KRAFT_MAX)]);
    let others = others.map(|(name, max)| (name, FeatureRange { min: 0, max }));
    others.chain([(MetadataVersion::FEATURE.to_owned(), FeatureRange { min, max })]).collect()
}

/// Why this version cannot work in a cluster that has finalized this level.
pub(crate) fn unsupported_level(name: &str, level: i16) -> Option<String> {
    let range = supported_features().remove(name).unwrap_or(FeatureRange::DISABLED);
    let FeatureRange { min, max } = range;
    (!range.contains(level)).then(|| {
        format!(
            "the cluster has {}={level}, but this release supports the levels {min} to {max}; use another release of \
             Pollux, or change the level with `pollux cluster features`",
            name.escape_debug()
        )
    })
}

/// The same for encoded records. Such a level explains why they cannot be loaded.
pub(crate) fn unsupported_level_in(records: &[Bytes]) -> Option<String> {
    records.iter().find_map(|bytes| match MetadataRecord::decode(bytes).ok()?.kind {
        MetadataRecordKind::FeatureLevel(record) => unsupported_level(&record.name, record.feature_level),
        _ => None,
    })
}
