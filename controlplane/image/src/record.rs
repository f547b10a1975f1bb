//! A record of the metadata log, and the levels of metadata.version, which decide the versions of records.

use bytes::{Bytes, BytesMut};
use std::fmt;
use wire::{DecodeError, Decoder, MetadataRecordKind};

/// A record and the version in which it is written.
#[derive(Clone, Debug, PartialEq)]
pub struct MetadataRecord {
    pub kind: MetadataRecordKind,
    pub version: i16,
}

impl MetadataRecord {
    pub fn new(kind: impl Into<MetadataRecordKind>, version: i16) -> MetadataRecord {
        let kind = kind.into();
        debug_assert!(kind.versions().contains(version), "{} has no version {version}", kind.name());
        MetadataRecord { kind, version }
    }

    /// A record of version 0.
    pub fn v0(kind: impl Into<MetadataRecordKind>) -> MetadataRecord {
        MetadataRecord::new(kind, 0)
    }

    /// Reads the value of a log record: frame version, type, version and body.
    pub fn decode(value: &[u8]) -> Result<MetadataRecord, DecodeError> {
        let (kind, version) = MetadataRecordKind::decode(&mut Decoder::new(value))?;
        Ok(MetadataRecord { kind, version })
    }

    /// `None` if the record cannot be encoded, because a text is too long.
    pub fn encoded_size(&self) -> Option<usize> {
        let mut out = BytesMut::new();
        self.kind.encode(&mut out, self.version).ok().map(|()| out.len())
    }

    pub fn encode(&self) -> Bytes {
        let mut out = BytesMut::new();
        // The code that makes a record takes the version from `MetadataVersion`. A field that this version lacks is a
        // bug.
        self.kind.encode(&mut out, self.version).expect("the record has only fields of its version");
        out.freeze()
    }
}

/// A level of metadata.version. It decides which records and fields may be written.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct MetadataVersion(pub i16);

impl MetadataVersion {
    pub const FEATURE: &'static str = "metadata.version";
    /// 3.3-IV3. Kafka 4 does not read older levels.
    pub const MINIMUM: MetadataVersion = MetadataVersion(7);
    /// 3.9-IV0. Below it, a cluster of Apache Kafka may have brokers that lack requests which Pollux sends.
    pub const OLDEST_TO_JOIN: MetadataVersion = MetadataVersion(21);
    /// 4.4-IV2.
    pub const LATEST: MetadataVersion = MetadataVersion(33);
    /// 4.5-IV0. Kafka 4.4 knows this level, but allows it for tests only.
    pub const LATEST_TESTING: MetadataVersion = MetadataVersion(34);

    pub fn has_scram(self) -> bool {
        self >= MetadataVersion(11)
    }

    pub fn has_delegation_tokens(self) -> bool {
        self >= MetadataVersion(14)
    }

    /// Whether the host of an ACL may be a network.
    pub fn has_acl_networks(self) -> bool {
        self >= MetadataVersion(32)
    }

    pub fn has_transactions(self) -> bool {
        self >= MetadataVersion(13)
    }

    pub fn has_directories(self) -> bool {
        self >= MetadataVersion(17)
    }

    pub fn has_eligible_leader_replicas(self) -> bool {
        self >= MetadataVersion(23)
    }

    pub fn has_cordoned_directories(self) -> bool {
        self >= MetadataVersion(30)
    }

    pub fn has_controller_registration(self) -> bool {
        self >= MetadataVersion(15)
    }

    pub fn has_controller_unregistration(self) -> bool {
        self >= MetadataVersion(33)
    }

    /// Whether a smaller ISR raises the leader epoch. This was so before Kafka 3.6.
    pub fn raises_epoch_on_isr_shrink(self) -> bool {
        self < MetadataVersion(12)
    }

    /// The version of PartitionRecord and PartitionChangeRecord.
    pub fn partition_record_version(self) -> i16 {
        match self {
            v if v.has_eligible_leader_replicas() => 2,
            v if v.has_directories() => 1,
            _ => 0,
        }
    }

    pub fn register_broker_record_version(self) -> i16 {
        match self {
            v if v.has_cordoned_directories() => 4,
            v if v.has_directories() => 3,
            v if v >= MetadataVersion(8) => 2,
            _ => 1,
        }
    }

    /// Whether records at one of the two levels may have content that the other level cannot read. If so, a downgrade
    /// is refused.
    pub fn metadata_differs(self, other: MetadataVersion) -> bool {
        // The levels that introduced a record or a field.
        const CHANGED: [i16; 11] = [7, 8, 11, 13, 14, 15, 17, 23, 30, 32, 33];
        let (low, high) = if self < other { (self.0, other.0) } else { (other.0, self.0) };
        CHANGED.iter().any(|level| low < *level && *level <= high)
    }

    /// Reads `4.1-IV0`. With `4.1` or `4.1.2`, it is the last level of that release. `None` for a level above `LATEST`.
    pub fn of_release(text: &str) -> Option<MetadataVersion> {
        let name = text.match_indices('.').nth(1).map_or(text, |(at, _)| &text[..at]);
        let is_named = |level: &MetadataVersion| {
            level.release() == name || level.release().split_once('-').is_some_and(|(release, _)| release == name)
        };
        (MetadataVersion::MINIMUM.0..=MetadataVersion::LATEST.0).rev().map(MetadataVersion).find(is_named)
    }

    /// Kafka's name of the level, such as `4.4-IV2`.
    pub fn release(self) -> &'static str {
        const NAMES: [&str; 28] = [
            "3.3-IV3", "3.4-IV0", "3.5-IV0", "3.5-IV1", "3.5-IV2", "3.6-IV0", "3.6-IV1", "3.6-IV2", "3.7-IV0",
            "3.7-IV1", "3.7-IV2", "3.7-IV3", "3.7-IV4", "3.8-IV0", "3.9-IV0", "4.0-IV0", "4.0-IV1", "4.0-IV2",
            "4.0-IV3", "4.1-IV0", "4.1-IV1", "4.2-IV0", "4.2-IV1", "4.3-IV0", "4.4-IV0", "4.4-IV1", "4.4-IV2",
            "4.5-IV0",
        ];
        let at = usize::try_from(self.0 - MetadataVersion::MINIMUM.0).unwrap_or(usize::MAX);
        NAMES.get(at).copied().unwrap_or("unknown")
    }
}

impl fmt::Display for MetadataVersion {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.release())
    }
}

#[cfg(test)]
mod tests {
    use super::MetadataVersion;

    #[test]
    fn levels_have_kafkas_names() {
        let cases =
            [(7, "3.3-IV3"), (17, "3.7-IV2"), (23, "4.0-IV1"), (30, "4.3-IV0"), (33, "4.4-IV2"), (35, "unknown")];
        for (level, name) in cases {
            assert_eq!(MetadataVersion(level).to_string(), name);
        }
    }

    #[test]
    fn a_release_stands_for_its_last_level() {
        for (text, level) in [("3.3-IV3", Some(7)), ("4.0", Some(25)), ("4.0.1", Some(25)), ("4.0-IV1", Some(23))] {
            assert_eq!(MetadataVersion::of_release(text), level.map(MetadataVersion), "{text}");
        }
        assert!(
            ["", "4", "3.2", "4.5", "4.0-IV9", "33"].iter().all(|text| MetadataVersion::of_release(text).is_none())
        );
    }

    #[test]
    fn levels_differ_if_a_new_record_or_field_is_between_them() {
        let differs = |a, b| MetadataVersion(a).metadata_differs(MetadataVersion(b));
        assert!(!differs(33, 33) && !differs(28, 23) && !differs(31, 30) && !differs(33, 34));
        assert!(differs(33, 32) && differs(30, 28) && differs(23, 22) && differs(7, 8));
    }
}
