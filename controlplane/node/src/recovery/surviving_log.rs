//! The metadata log of a stopped voter or observer, and how it compares with those of other survivors.

use crate::metadata::start_error::ControlPlaneStartError;
use crate::metadata::stored_image::stored_image;
use base::{LeaderEpoch, NodeId, TopicId};
use image::MetadataImage;
use quorum::{DirectoryReader, OffsetAndEpoch, StoredQuorum};
use serde::{Deserialize, Serialize};

#[derive(Clone, Debug)]
pub struct SurvivingLog {
    quorum: StoredQuorum,
    /// It has all stored records, because the node cannot know which of the last ones were committed.
    image: MetadataImage,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct LogSummary {
    pub cluster_id: String,
    pub node: i32,
    /// The epoch of the last record, and the offset after it.
    pub epoch: i32,
    pub end_offset: i64,
    /// When the last record was written, in milliseconds since 1970. `None` if the log ends with a snapshot.
    pub last_record_ms: Option<i64>,
    pub voters: Vec<i32>,
    pub brokers: Vec<i32>,
    pub topics: usize,
}

impl SurvivingLog {
    pub fn read(directory: &dyn DirectoryReader) -> Result<SurvivingLog, ControlPlaneStartError> {
        Ok(SurvivingLog { quorum: quorum::read_stored_quorum(directory)?, image: stored_image(directory)? })
    }

    pub fn cluster_id(&self) -> &str {
        &self.quorum.meta.cluster_id
    }

    /// Raft's order: the log with the higher end has every committed record of the other.
    pub fn end(&self) -> OffsetAndEpoch {
        self.quorum.log_end
    }

    pub fn node(&self) -> NodeId {
        self.quorum.meta.node_id
    }

    /// Whether the node has a majority by itself.
    pub fn is_of_sole_voter(&self) -> bool {
        self.quorum.voters == [self.quorum.meta.node_id]
    }

    pub fn has_broker(&self, node: NodeId) -> bool {
        self.image.cluster.broker(node).is_some()
    }

    pub fn topic_name(&self, id: TopicId) -> Option<&str> {
        self.image.topics.get(id).map(|topic| topic.name.as_str())
    }

    pub fn summary(&self) -> LogSummary {
        LogSummary {
            cluster_id: self.cluster_id().to_owned(),
            node: self.quorum.meta.node_id.0,
            epoch: self.end().epoch.0,
            end_offset: self.end().offset.0,
            last_record_ms: Some(self.image.provenance.append_time).filter(|time| *time >= 0),
            voters: self.quorum.voters.iter().map(|id| id.0).collect(),
            brokers: self.image.cluster.brokers.keys().map(|id| id.0).collect(),
            topics: self.image.topics.len(),
        }
    }

    pub(super) fn highest_epoch(&self) -> LeaderEpoch {
        self.quorum.epoch
    }

    pub(super) fn image(&self) -> &MetadataImage {
        &self.image
    }
}
