//! Deletes the committed offsets of deleted topics. A shard that is loading does this later.

use crate::group::{Groups, delete_topic};
use crate::runtime::ShardContext;
use crate::shards::Shards;
use base::{PartitionIndex, TopicId};
use wire::KafkaString;

#[derive(Debug, Default)]
pub(crate) struct DeletedTopics {
    /// Each topic with a shard that still has to delete its offsets.
    pending: Vec<(PartitionIndex, TopicId, KafkaString)>,
}

impl DeletedTopics {
    pub fn add(&mut self, shards: &Shards<Groups>, topic: TopicId, name: &KafkaString) {
        self.pending.extend(shards.refusals().map(|(at, _)| (at, topic, name.clone())));
    }

    /// Deletes the offsets in the shards that are active, and forgets the shards that this node no longer has.
    pub fn delete_offsets(&mut self, shards: &mut Shards<Groups>, context: &mut ShardContext<'_>) {
        self.pending.retain(|(at, topic, name)| match shards.active(*at) {
            Some(shard) => {
                shard.run(context, |groups, _| delete_topic(groups, *topic, name));
                false
            }
            None => shards.contains(*at),
        });
    }
}
