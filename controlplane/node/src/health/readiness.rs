//! Why a node is not ready, and whether its replicas have caught up since its start.

use crate::dataplane::link_end::DataplaneLink;
use base::health::Illness;
use base::{Monotonic, NodeId, PartitionId, PartitionIndex};
use image::TopicsImage;
use std::time::Duration;

/// Partitions that one event looks at.
const PARTITIONS_A_STEP: usize = 10_000;
/// A ready node becomes unready if metadata waits, and its data plane confirms none of it for this long.
const APPLY_PAUSE_MAX: Duration = Duration::from_secs(5);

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

/// Keeps a ready node ready while its data plane works through new metadata. A failover sends much of that to all healthy
/// nodes at once, and a load balancer would otherwise have no node left.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) enum Backlog {
    /// The node has not been ready since its start, or since another obstacle.
    #[default]
    Inexcusable,
    Empty,
    Waiting {
        /// The applied offset of the view or of the assignments, whichever is further behind.
        /// So progress of one cannot hide that the other is stuck.
        applied: Option<i64>,
        /// When the backlog began, or when `applied` last changed.
        since: Monotonic,
    },
}

impl Backlog {
    pub fn observe(&mut self, obstacle: Option<Unready>, link: &DataplaneLink, now: Monotonic) {
        let applied = link.applied().lowest_behind(link.sent());
        *self = match (obstacle, *self) {
            (None, _) => Backlog::Empty,
            (Some(Unready::Applying), Backlog::Inexcusable) => return,
            (Some(Unready::Applying), Backlog::Waiting { applied: before, .. }) if before == applied => return,
            (Some(Unready::Applying), _) => Backlog::Waiting { applied, since: now },
            (Some(_), _) => Backlog::Inexcusable,
        };
    }

    pub fn is_excused(&self, now: Monotonic) -> bool {
        matches!(self, Backlog::Waiting { since, .. } if now.since(*since) < APPLY_PAUSE_MAX)
    }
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
