//! Batches that this node has refused because their partition was not ready (dataplane/PRODUCE.md#the-first-sequence).
//! All cores hear of them, because any core may get the partition.

use base::{PartitionIndex, ProducerEpoch, ProducerId, Sequence, TopicId};
use std::sync::Arc;

/// Refused batches that each core remembers. One takes about 300 bytes and the name of its topic.
pub const REFUSED_BATCHES_MAX: usize = 1 << 14;

/// Refused batches in one message. A core takes up to 0.5 us for each.
pub const REFUSED_BATCHES_A_MESSAGE: usize = 256;

/// The order of the fields keeps the batches of a partition together in a sorted map, and within these those of a
/// producer.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct RefusedBatch {
    pub topic: RefusedTopic,
    pub partition: PartitionIndex,
    pub producer: ProducerId,
    pub epoch: ProducerEpoch,
    /// The sequence of the first record.
    pub sequence: Sequence,
}

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum RefusedTopic {
    /// Also stands for a topic that gets this name later.
    Name(Arc<str>),
    /// Stands for one topic only. A core uses the id if it does not know the name of the topic.
    Id(TopicId),
}
