//! The levels of Kafka 4.4's features, and the release to which each belongs.

use crate::image::{FEATURE_ELR, FEATURE_GROUP, FEATURE_SHARE, FEATURE_STREAMS, FEATURE_TRANSACTION};
use crate::record::MetadataVersion;

/// A feature besides metadata.version and kraft.version.
#[derive(Clone, Copy, Debug)]
pub struct KnownFeature {
    pub name: &'static str,
    /// For each level above 0, the metadata.version from which a new cluster has it.
    default_from: &'static [i16],
    /// The metadata.version that the levels above 0 require.
    required: i16,
}

impl KnownFeature {
    /// Sorted by name.
    pub const ALL: [KnownFeature; 5] = [
        KnownFeature { name: FEATURE_ELR, default_from: &[26], required: 23 },
        KnownFeature { name: FEATURE_GROUP, default_from: &[22], required: 0 },
        KnownFeature { name: FEATURE_SHARE, default_from: &[28, 31], required: 0 },
        KnownFeature { name: FEATURE_STREAMS, default_from: &[29], required: 0 },
        KnownFeature { name: FEATURE_TRANSACTION, default_from: &[24, 24], required: 0 },
    ];

    pub fn named(name: &str) -> Option<KnownFeature> {
        KnownFeature::ALL.into_iter().find(|feature| feature.name == name)
    }

    pub fn highest_level(self) -> i16 {
        self.default_from.len() as i16
    }

    /// The level of a new cluster of this release.
    pub fn default_level(self, release: MetadataVersion) -> i16 {
        self.default_from.iter().filter(|from| **from <= release.0).count() as i16
    }

    /// The lowest metadata.version that allows a level. `None` if the feature has no such level.
    pub fn required_version(self, level: i16) -> Option<MetadataVersion> {
        let required = if level == 0 { 0 } else { self.required };
        (0..=self.highest_level()).contains(&level).then_some(MetadataVersion(required))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// As `kafka-storage version-mapping` prints them.
    #[test]
    fn a_release_has_kafkas_levels() {
        for (release, levels) in [
            ("3.9-IV0", [0, 0, 0, 0, 0]),
            ("4.0-IV1", [0, 1, 0, 0, 0]),
            ("4.0-IV3", [0, 1, 0, 0, 2]),
            ("4.1-IV1", [1, 1, 0, 0, 2]),
            ("4.2-IV0", [1, 1, 1, 0, 2]),
            ("4.3-IV0", [1, 1, 1, 1, 2]),
            ("4.4-IV0", [1, 1, 2, 1, 2]),
        ] {
            let version = MetadataVersion::of_release(release).unwrap();
            assert_eq!(KnownFeature::ALL.map(|feature| feature.default_level(version)), levels, "{release}");
        }
    }
}
