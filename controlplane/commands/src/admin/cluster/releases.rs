//! The releases of Apache Kafka, and the levels of the features with which each of them begins.

use image::{
    FEATURE_ELR, FEATURE_GROUP, FEATURE_KRAFT, FEATURE_SHARE, FEATURE_STREAMS, FEATURE_TRANSACTION, MetadataVersion,
};
use std::collections::BTreeMap;

/// For each level above 0, the first metadata.version that has it by default.
const DEFAULT_SINCE: [(&str, &[i16]); 6] = [
    (FEATURE_KRAFT, &[21]),
    (FEATURE_GROUP, &[22]),
    (FEATURE_TRANSACTION, &[24, 24]),
    (FEATURE_ELR, &[26]),
    (FEATURE_SHARE, &[28, 31]),
    (FEATURE_STREAMS, &[29]),
];

/// Reads `4.1-IV0`. `4.1` and `4.1.2` stand for the last level of that release.
pub(super) fn parse_release(text: &str) -> Result<MetadataVersion, String> {
    let without_patch =
        text.rsplit_once('.').filter(|(release, patch)| release.contains('.') && patch.parse::<u16>().is_ok());
    let wanted = without_patch.map_or(text, |(release, _)| release);
    let is_meant = |version: &MetadataVersion| {
        let name = version.release();
        name.eq_ignore_ascii_case(wanted) || name.split_once('-').is_some_and(|(release, _)| release == wanted)
    };
    let mut newest_first = (MetadataVersion::MINIMUM.0..=MetadataVersion::LATEST.0).rev().map(MetadataVersion);
    newest_first.find(is_meant).ok_or_else(|| {
        format!("write a release from {} to {}, such as 4.1", MetadataVersion::MINIMUM, MetadataVersion::LATEST)
    })
}

/// The level of each feature in a cluster that was formatted for this release.
pub(super) fn levels_of(release: MetadataVersion) -> BTreeMap<String, i16> {
    let level = |since: &[i16]| since.iter().filter(|first| **first <= release.0).count() as i16;
    let others = DEFAULT_SINCE.iter().map(|(name, since)| ((*name).to_owned(), level(since)));
    others.chain([(MetadataVersion::FEATURE.to_owned(), release.0)]).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_release_stands_for_its_last_level() {
        for (text, level) in [("3.9", 21), ("4.0", 25), ("4.0-IV1", 23), ("4.1.2", 27), ("4.4", 33)] {
            assert_eq!(parse_release(text), Ok(MetadataVersion(level)), "{text}");
        }
        assert!(["", "4", "33", "3.2", "4.5", "4.1-IV7", "4.1.x"].iter().all(|text| parse_release(text).is_err()));
    }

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
