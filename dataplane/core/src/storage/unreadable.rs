//! The warning about records that a consumer has asked for, and that the device cannot deliver.

use base::{Offset, PartitionId};
use nvme_log::ReadError;
use view::View;

pub(crate) fn warn_of_unreadable(view: &View, partition: PartitionId, from: Offset, error: ReadError) {
    let topic = view.topic_by_id(partition.topic);
    tracing::warn!(
        topic = topic.map(|topic| &*topic.name),
        %partition,
        from = from.0,
        %error,
        "cannot read records from about this offset on; fetches of other records continue. If no other replica \
         repairs them, stop the node and run `pollux repair --extents`, which prints the damaged offsets"
    );
}
