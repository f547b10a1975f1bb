//! What the life cycle reads of the rest of the node.

use crate::broker::lineage::{Evidence, Lineage};
use crate::broker::run_record::RunRecord;
use crate::dataplane::stored_partitions::StoredPartitions;
use crate::drives::Drives;
use base::{Monotonic, Uuid};
use image::MetadataImage;
use link::{DataplaneHello, DriveState};
use settings::BrokerSettings;
use std::time::Duration;
use wire::messages::DescribeQuorumResponse;

/// The state of other components that the broker's decisions depend on.
#[derive(Clone, Copy)]
pub(crate) struct BrokerContext<'a> {
    pub now: Monotonic,
    pub hello: &'a DataplaneHello,
    /// `None` until the data plane has reported all, and once it is served.
    pub stored: Option<&'a StoredPartitions>,
    pub is_served: bool,
    pub image: &'a MetadataImage,
    pub settings: &'a BrokerSettings,
    /// The cluster has another voter or another broker.
    pub has_other_nodes: bool,
    /// The image includes everything that is committed.
    pub has_caught_up: bool,
    /// The data plane has not answered for a whole session timeout.
    pub dataplane_is_silent: bool,
    pub drives: &'a Drives,
}

impl BrokerContext<'_> {
    /// The cluster knows directories, but the broker's registration has none.
    pub(super) fn lacks_directories(&self) -> bool {
        self.image.features.metadata_version.is_some_and(|level| level.has_directories())
            && self.image.cluster.broker(self.hello.node_id).is_some_and(|own| own.directories.is_empty())
    }

    /// Those that have failed in this run of the data plane. The others are in no registration.
    pub(super) fn failed_directories(&self) -> Vec<Uuid> {
        self.hello.drives.iter().filter(|drive| drive.state == DriveState::Failed).map(|drive| drive.id).collect()
    }

    /// Whether only a fence takes the partitions off the failed drives.
    ///
    /// A broker without any drive must not leave the ISRs before its fence. A leader of Apache Kafka would go on waiting
    /// for it, and would not look at its high watermark again until the next append.
    pub(super) fn needs_fence_for_drives(&self) -> bool {
        let Some(own) = self.image.cluster.broker(self.hello.node_id).filter(|_| self.has_other_nodes) else {
            return false;
        };
        // Without directories in the metadata, all replicas are on the first drive.
        let usable = if own.directories.is_empty() { 1 } else { self.hello.drives.len() };
        let has_none = self.hello.drives.iter().take(usable).all(|drive| drive.state != DriveState::Working);
        let timeout = Duration::from_millis(self.settings.typed().log_dir_failure_timeout_ms.max(0).unsigned_abs());
        let is_unheard =
            self.drives.first_failure_among(&own.directories).is_some_and(|at| self.now.since(at) >= timeout);
        has_none || is_unheard
    }

    /// The lineage for the next run file. That of a data plane which is served already needs no second check.
    pub(super) fn lineage(&self, last: Option<&RunRecord>, applied: Option<i64>) -> Option<Lineage> {
        let lineage = last.and_then(|last| last.lineage.as_ref());
        let Some(stored) = self.stored else { return lineage.cloned() };
        let node = self.hello.node_id;
        let known = self.image.cluster.broker(node);
        let has_last_registration = known.zip(last).is_some_and(|(known, last)| known.incarnation == last.incarnation);
        Some(Lineage::check(lineage, &Evidence { node, image: self.image, stored, applied, has_last_registration }))
    }

    /// Static voters have no directory ids, so the leader cannot tell a voter from another node with its id.
    pub(super) fn poses_as_voter(&self, quorum: &DescribeQuorumResponse) -> bool {
        let cluster = self.settings.cluster();
        let node = self.hello.node_id;
        let voters = || quorum.topics.iter().flat_map(|topic| &topic.partitions).flat_map(|one| &one.current_voters);
        let are_static = voters().any(|voter| voter.replica_directory_id == Uuid::ZERO);
        are_static
            && cluster.has_peers
            && cluster.voter(node).is_none()
            && voters().any(|voter| voter.replica_id == node.0)
    }
}
