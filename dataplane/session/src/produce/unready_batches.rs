//! The batches of a Produce request that the session refuses because their partitions are not ready. Every core notes
//! them before the client gets the response. So no later batch of the producer overtakes them, whichever connection it
//! takes and whichever core gets the partition (dataplane/PRODUCE.md#the-first-sequence).

use access::{AclOperation, AclResource, AclResourceType, Rights};
use base::{CoreId, PartitionIndex, TopicId};
use batch::BatchView;
use handoff::{
    Command, NoteRefusals, PendingRequestId, REFUSED_BATCHES_A_MESSAGE, REFUSED_BATCHES_MAX, RefusedBatch, RefusedTopic,
};
use std::sync::Arc;
use view::View;

#[derive(Debug, Default)]
pub struct UnreadyBatches {
    unsent: Vec<RefusedBatch>,
    /// Whether the client may write any topic, once that was asked.
    may_write_some: Option<bool>,
}

/// How a request names a topic.
#[derive(Clone, Copy, Debug)]
pub enum NamedTopic<'a> {
    ByName(&'a str),
    ById(TopicId),
}

impl UnreadyBatches {
    /// Adds the records of a partition, if they come from an idempotent producer.
    #[cold]
    pub fn add(
        &mut self,
        view: &View,
        rights: &Rights,
        topic: NamedTopic<'_>,
        partition: PartitionIndex,
        records: &[u8],
    ) {
        let stamp = BatchView::parse(records).ok().and_then(|(batch, _)| batch.producer());
        let Some(stamp) = stamp.filter(|_| self.unsent.len() < REFUSED_BATCHES_MAX) else { return };
        let topic = match topic {
            NamedTopic::ByName(name) if base::is_valid_topic_name(name) => RefusedTopic::Name(name.into()),
            // No topic will ever have this name.
            NamedTopic::ByName(_) => return,
            NamedTopic::ById(id) => {
                view.present_or_former_name(id).cloned().map_or(RefusedTopic::Id(id), RefusedTopic::Name)
            }
        };
        // A note holds back later batches with this producer id, so only a client that may write can leave one.
        let may_write = match &topic {
            RefusedTopic::Name(name) => rights.allows_quietly(AclOperation::Write, AclResource::Topic(name)),
            RefusedTopic::Id(_) => *self
                .may_write_some
                .get_or_insert_with(|| rights.allows_some(AclOperation::Write, AclResourceType::Topic)),
        };
        if !may_write {
            return;
        }
        self.unsent.push(RefusedBatch {
            topic,
            partition,
            producer: stamp.id,
            epoch: stamp.epoch,
            sequence: stamp.base_sequence,
        });
    }

    #[inline]
    pub fn is_empty(&self) -> bool {
        self.unsent.is_empty()
    }

    /// Tells each of the node's `cores` of the next batches. Returns the number of commands.
    #[cold]
    pub fn send(&mut self, request_id: PendingRequestId, cores: u16, commands: &mut Vec<(CoreId, Command)>) -> usize {
        let from = self.unsent.len().saturating_sub(REFUSED_BATCHES_A_MESSAGE);
        let batches: Arc<[RefusedBatch]> = self.unsent.drain(from..).collect();
        let command = || Command::NoteRefusals(NoteRefusals { request_id, batches: Arc::clone(&batches) });
        commands.extend((0..cores).map(|core| (CoreId(core), command())));
        usize::from(cores)
    }
}

// The refusals of a short request fit into one command, so they reach the cores before the connection's next batches.
// A longer request has its connection to itself.
const _: () = assert!(crate::limits::ITEMS_ON_THE_LOOP_MAX <= REFUSED_BATCHES_A_MESSAGE);
