//! Kafka's feature levels (KIP-584) that this version supports.

use base::SortedMap;
use bytes::Bytes;
use image::{FEATURE_KRAFT, FeatureRange, KnownFeature, MetadataRecord, MetadataVersion};
use wire::MetadataRecordKind;

const KRAFT_MAX: i16 = 1;

/// The features that this version supports. All others are supported at level 0 only.
pub(crate) fn supported_features() -> SortedMap<String, FeatureRange> {
    let (min, max) = (MetadataVersion::MINIMUM.0, MetadataVersion::LATEST.0);
    let others = KnownFeature::ALL.map(|feature| (feature.name, feature.highest_level())).into_iter();
    let others = others.chain([(FEATURE_KRAFT, KRAFT_MAX)]);
    let others = others.map(|(name, max)| (name.to_owned(), FeatureRange { min: 0, max }));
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
