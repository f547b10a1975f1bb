//! Finds what a caller needs to turn the names of topics into ids, and ids into names.

use crate::access::overlay::Overlay;
use crate::access::source::DeviceSource;
use crate::access::trial;
use crate::error::ToolError;
use base::{DeviceName, LeaderEpoch, Offset, PartitionId, SortedSet};
use nvme_log::{SavedView, StoreSeed};

/// What the next start would find in a namespace.
#[derive(Clone, Debug, Default)]
pub struct StoredTopics {
    pub partitions: SortedSet<PartitionId>,
    /// The node's last view of the cluster, as `dataplane/view` encodes it.
    pub view: Option<SavedView>,
}

pub fn stored_topics(name: &DeviceName) -> Result<StoredTopics, ToolError> {
    let opened = trial::opened(&mut Overlay::new(DeviceSource::open(name)?), false)?;
    let partitions = opened.seeds.iter().flat_map(StoreSeed::partition_ids).collect();
    Ok(StoredTopics { partitions, view: opened.view })
}

/// The last leader epoch and the end of a partition. Of two copies, the one with the higher pair has all records.
pub fn log_end(name: &DeviceName, partition: PartitionId) -> Result<(Option<LeaderEpoch>, Offset), ToolError> {
    let blob = trial::opened_partition(&mut Overlay::new(DeviceSource::open(name)?), partition)?;
    Ok((blob.epochs.last().map(|start| start.epoch), blob.end))
}
