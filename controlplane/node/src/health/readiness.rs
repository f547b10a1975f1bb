//! Why a node is not ready, and whether its replicas have caught up since its start.

use base::health::Illness;
use base::{NodeId, PartitionId, PartitionIndex};
use image::TopicsImage;

/// Partitions that one event looks at.
const PARTITIONS_A_STEP: usize = 10_000;

#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Unready {
    #[error("the node is stopping")]
    Stopping,
    #[error("the node is stalled: {}", .0.description())]
    Stalled(Illness),
    #[error("the metadata quorum has no leader")]
    NoLeader,
    #[error("the data plane is not connected")]
    NoDataplane,
    #[error("the node is loading the metadata, or registering with the controller")]
    Starting,
    #[error("the broker is fenced")]
    Fenced,
    #[error("the broker is probably fenced: no heartbeat has succeeded for a session, and no follower fetches")]
    NoSession,
    #[error("the data plane has not applied all metadata yet")]
    Applying,
}

/// Goes through the partitions once, and stops at each replica of this node until that is in sync.
#[derive(Debug, Default)]
pub(crate) struct CatchUp {
    next: PartitionId,
    is_done: bool,
    /// The metadata offset at which `next` was out of sync.
    waits_at: Option<i64>,
}

impl CatchUp {
    pub fn is_done(&self) -> bool {
        self.is_done
    }

    pub fn has_work(&self, metadata_offset: i64) -> bool {
        !self.is_done && self.waits_at != Some(metadata_offset)
    }

    /// A move may take days, and a partition without a leader may wait for a node that starts after this one.
    pub fn advance(&mut self, node: NodeId, topics: &TopicsImage, metadata_offset: i64) {
        let from = self.next;
        let partitions = topics.iter_from(&from.topic).flat_map(|topic| {
            let first = if topic.id == from.topic { &from.index } else { &PartitionIndex(0) };
            topic
                .partitions
                .range_from(first)
                .map(|(index, partition)| (PartitionId { topic: topic.id, index: *index }, partition))
        });
        for (count, (id, partition)) in partitions.enumerate() {
            let is_exempt = partition.leader.is_none() || partition.is_reassigning();
            let lags = partition.replicas.contains(&node) && !partition.isr.contains(&node) && !is_exempt;
            if lags || count == PARTITIONS_A_STEP {
                self.next = id;
                self.waits_at = lags.then_some(metadata_offset);
                return;
            }
        }
        self.is_done = true;
    }
}
