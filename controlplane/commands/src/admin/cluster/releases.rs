//! The releases of Apache Kafka, and the levels of the features with which each of them begins.

use base::SortedMap;
use image::{FEATURE_KRAFT, KnownFeature, MetadataVersion};

/// 3.9-IV0 is the first release whose voters can change.
const KRAFT_DEFAULT_FROM: MetadataVersion = MetadataVersion(21);

/// Reads `4.1-IV0`. `4.1` and `4.1.2` stand for the last level of that release.
pub(super) fn parse_release(text: &str) -> Result<MetadataVersion, String> {
    MetadataVersion::of_release(&text.to_ascii_uppercase()).ok_or_else(|| {
        format!("write a release from {} to {}, such as 4.1", MetadataVersion::MINIMUM, MetadataVersion::LATEST)
    })
}

/// The level of each feature in a cluster that was formatted for this release.
pub(super) fn levels_of(release: MetadataVersion) -> SortedMap<String, i16> {
    let others = KnownFeature::ALL.map(|feature| (feature.name, feature.default_level(release)));
    let own = [(MetadataVersion::FEATURE, release.0), (FEATURE_KRAFT, (release >= KRAFT_DEFAULT_FROM).into())];
    others.into_iter().chain(own).map(|(name, level)| (name.to_owned(), level)).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_release_has_the_levels_of_kafka() {
        // In the order of the names: eligible leader replicas, group, kraft, metadata, share, streams, transaction.
        let levels = |text| Vec::from_iter(levels_of(parse_release(text).unwrap()).into_values());
        assert_eq!(levels("3.8"), [0, 0, 0, 20, 0, 0, 0]);
        assert_eq!(levels("4.0"), [0, 1, 1, 25, 0, 0, 2]);
        assert_eq!(levels("4.2"), [1, 1, 1, 29, 1, 1, 2]);
        assert_eq!(levels("4.4"), [1, 1, 1, 33, 2, 1, 2]);
    }
}
