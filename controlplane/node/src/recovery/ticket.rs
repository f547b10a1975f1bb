//! The text that tells another survivor which quorum it joins, and from which log that quorum was made. It is no secret.

use super::surviving_log::SurvivingLog;
use base::{LeaderEpoch, Offset, Uuid};
use quorum::OffsetAndEpoch;
use std::fmt;
use std::str::FromStr;

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RecoveryTicket {
    source_end: OffsetAndEpoch,
    /// The epoch at which the log of the new quorum begins.
    start_epoch: LeaderEpoch,
    cluster_id: Uuid,
    former_cluster_id: String,
}

impl RecoveryTicket {
    pub(super) fn new(cluster_id: Uuid, source: &SurvivingLog, start_epoch: LeaderEpoch) -> RecoveryTicket {
        RecoveryTicket {
            source_end: source.end(),
            start_epoch,
            cluster_id,
            former_cluster_id: source.cluster_id().to_owned(),
        }
    }

    pub fn cluster_id(&self) -> String {
        self.cluster_id.to_string()
    }

    pub fn former_cluster_id(&self) -> &str {
        &self.former_cluster_id
    }

    /// Whether the new quorum may lack records of this log.
    pub fn is_older_than(&self, log: &SurvivingLog) -> bool {
        self.source_end < log.end()
    }

    /// Whether the new quorum may give out numbers again that a node has seen, going by its log and by the ticket of its
    /// last recovery. Two recoveries from logs of one quorum begin a few epochs apart, so being higher is not enough.
    pub fn may_repeat_numbers(&self, log: Option<&SurvivingLog>, earlier: Option<&RecoveryTicket>) -> bool {
        let seen = log.map(SurvivingLog::highest_epoch).max(earlier.map(RecoveryTicket::start_epoch));
        seen.is_some_and(|seen| seen.0 > self.start_epoch.0.saturating_sub(tier_manager::RECOVERY_EPOCH_GAP / 2))
    }

    pub(super) fn start_epoch(&self) -> LeaderEpoch {
        self.start_epoch
    }
}

fn checksum_of(fields: &str) -> String {
    format!("{:08x}", checksum::crc32c(fields.as_bytes()))
}

/// The checksum catches a typing error, with which a node would join a quorum that does not exist. The former id comes
/// last, because it may be any text.
impl fmt::Display for RecoveryTicket {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let OffsetAndEpoch { offset, epoch } = self.source_end;
        let fields =
            format!("{}:{}:{}:{}:{}", epoch.0, offset.0, self.start_epoch.0, self.cluster_id, self.former_cluster_id);
        write!(f, "{}:{fields}", checksum_of(&fields))
    }
}

impl FromStr for RecoveryTicket {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<RecoveryTicket, &'static str> {
        let parse = || {
            let (_, fields) = text.split_once(':').filter(|(checksum, fields)| *checksum == checksum_of(fields))?;
            let mut parts = fields.splitn(5, ':');
            let epoch = LeaderEpoch(parts.next()?.parse().ok()?);
            let offset = Offset(parts.next()?.parse().ok()?);
            let start_epoch = LeaderEpoch(parts.next()?.parse().ok()?);
            let cluster_id = parts.next()?.parse().ok()?;
            let former_cluster_id = parts.next().filter(|id| !id.is_empty())?.to_owned();
            Some(RecoveryTicket {
                source_end: OffsetAndEpoch { offset, epoch },
                start_epoch,
                cluster_id,
                former_cluster_id,
            })
        };
        parse().ok_or(
            "the ticket is incomplete or mistyped; give it exactly as `pollux recover-quorum create` has printed it",
        )
    }
}
