//! The replicas that fill again on another drive (dataplane/DRIVES.md#refills). Such a replica lacks records, and may
//! still be an eligible leader replica. No controller elects it, because its directory in the metadata is offline.

use crate::node::{LogRole, Node, NodeLog};
use base::{NodeId, PartitionId, SortedMap, Uuid};
use image::MetadataImage;
use image::cluster::DIRECTORY_REFILLING;

/// What the control plane of a node knows about one of its replicas.
#[derive(Clone, Copy, Debug)]
pub struct NamedDirectory {
    id: Uuid,
    is_offline: bool,
}

impl NamedDirectory {
    pub fn of(image: &MetadataImage, partition: PartitionId, node: NodeId) -> Option<NamedDirectory> {
        let id = image.topics.partition(partition)?.directory(node)?;
        let is_offline = image.cluster.broker(node).is_some_and(|broker| !broker.has_online_directory(id));
        Some(NamedDirectory { id, is_offline })
    }
}

#[derive(Debug, Default)]
pub struct Refills {
    /// The offline directory of each replica: `DIRECTORY_REFILLING`, or the failed drive with the old copy.
    directories: SortedMap<(PartitionId, NodeId), Uuid>,
}

impl Refills {
    pub fn contains(&self, partition: PartitionId, node: NodeId) -> bool {
        self.directories.contains_key(&(partition, node))
    }

    /// Takes a changed log that is, or was, the replica.
    pub fn on_replica(&mut self, node: NodeId, data_plane: &Node, log: &NodeLog<'_>, named: NamedDirectory) {
        let key = (log.log.id(), node);
        let is_served = log.role == LogRole::Current;
        let is_beside_old_copy = is_served && named.is_offline && data_plane.lacks_directory(named.id);
        if named.id == DIRECTORY_REFILLING || is_beside_old_copy {
            self.directories.insert(key, named.id);
        } else if is_served {
            self.directories.remove(&key);
        }
    }

    /// Takes a changed spare log on `drive`. Returns true if it is the old copy, whose return ends the refill.
    pub fn on_spare(
        &mut self,
        node: NodeId,
        partition: PartitionId,
        drive: Uuid,
        named: Option<NamedDirectory>,
    ) -> bool {
        let key = (partition, node);
        let has_returned = self.directories.get(&key) == Some(&drive) && named.is_none_or(|named| named.id == drive);
        if has_returned {
            self.directories.remove(&key);
        }
        has_returned
    }
}
